"""The parameters that the DAO can set, one at a time and by name.

They stay in the editions of their chapters, where every client looks for them. An edition holds all
parameters of its chapter, so the chain makes the next one from the current one, at the end of an
epoch. Changes to different parameters therefore add up.
"""

from collections.abc import Mapping
from dataclasses import astuple, fields, replace
from decimal import Decimal
from enum import IntEnum
from typing import Any, Final, get_args

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range
from p2p_aios.codec.versions import record_fields
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import ACTIVE, ActiveChapters
from p2p_aios.ledger.bounds import check_params
from p2p_aios.ledger.compute.records import ComputeParameters
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.governance.records import DAO, NAME, dao_of
from p2p_aios.ledger.learning.records import LearningParameters
from p2p_aios.ledger.scores.records import ScoreParameters
from p2p_aios.ledger.state import State
from p2p_aios.params import ADJUSTABLE, KindTerms, Params
from p2p_aios.types.activation import DatedEdition
from p2p_aios.types.contribution import Kind
from p2p_aios.types.governance import GovernanceParameters
from p2p_aios.types.proposals import ParameterChanged, SetParameter
from p2p_aios.units import FIXED_ONE, Amount, Epoch, Fixed, format_amount

GOVERNED: Final[dict[str, Any]] = {
    "compute": ComputeParameters,
    NAME: GovernanceParameters,
    "learning": LearningParameters,
    "scores": ScoreParameters,
}
"""The record of parameters of each chapter."""
_TERMS: Final = tuple(
    f"{part.name}.{kind.name.lower()}" for kind in Kind for part in fields(KindTerms)
)
"""The names for `Params.contributions`, such as `value.updates`, in its order."""
_RANGES: Final = dict.fromkeys(_TERMS, Range(0, FIXED_ONE)) | {
    field.name: get_args(getattr(field.annotation, "__supertype__", field.annotation))[1]
    for kind in GOVERNED.values()
    if kind is not ScoreParameters
    for field in record_fields(kind)
}


class ParameterUnit(IntEnum):
    COUNT = 1
    AMOUNT = 2
    """10^-8 AIOS."""
    FRACTION = 3
    """10^-9."""


def unit_of(name: str) -> ParameterUnit:
    if name in (*_TERMS, "quorum", "threshold"):
        return ParameterUnit.FRACTION
    is_amount = name in ("work_price", "worker_bond_min")
    return ParameterUnit.AMOUNT if is_amount else ParameterUnit.COUNT


def value_text(name: str, value: int) -> str:
    match unit_of(name):
        case ParameterUnit.AMOUNT:
            return f"{format_amount(Amount(value))} AIOS"
        case ParameterUnit.FRACTION:
            return f"{Decimal(value).scaleb(-9).normalize():f}"
    return str(value)


def governance_terms(state: State) -> GovernanceParameters:
    editions = state.require(ACTIVE).editions
    voted = next((edition.parameters for edition in editions if edition.chapter == NAME), b"")
    return schema.decode(GovernanceParameters, voted) if voted else GovernanceParameters()


def current_values(state: State, params: Params) -> dict[str, int]:
    """All that the DAO can set, by name. params: of the genesis, or of the block."""
    values: dict[str, int] = {}
    for edition in state.require(ACTIVE).editions:
        if (kind := GOVERNED.get(edition.chapter)) is not None:
            unvoted = GovernanceParameters() if edition.chapter == NAME else params
            source = schema.decode(kind, edition.parameters) if edition.parameters else unvoted
            values |= _flatten(kind, source)
    return values


def next_values(state: State, params: Params) -> dict[str, int]:
    """Those of the next epoch."""
    scheduled = {change.name: change.value for change in dao_of(state).scheduled}
    return current_values(state, params) | scheduled


def set_parameter(state: State, params: Params, change: SetParameter) -> ParameterChanged:
    """Call `check_values` after the last one.

    Raises Invalid: `unknown_parameter`, `no_change`, `params_out_of_range`.
    """
    before = next_values(state, params).get(change.name)
    if before is None:
        raise Invalid("unknown_parameter", "the DAO has no parameter with this name")
    if before == change.value:
        raise Invalid("no_change", f"{change.name} has this value already")
    bounds = _RANGES[change.name]
    if not bounds.least <= change.value <= bounds.most:
        least, most = value_text(change.name, bounds.least), value_text(change.name, bounds.most)
        raise Invalid("params_out_of_range", f"{change.name} must be from {least} to {most}")
    dao = dao_of(state)
    others = (other for other in dao.scheduled if other.name != change.name)
    state.put(DAO, b"", replace(dao, scheduled=(*others, change)))
    return ParameterChanged(change.name, before, change.value)


def check_values(state: State, params: Params) -> None:
    """Whether those of the next epoch fit together. Raises Invalid(`params_out_of_range`)."""
    values = next_values(state, params)
    adjusted: dict[str, Any] = {name: values[name] for name in values if name in ADJUSTABLE}
    if _TERMS[0] in values:
        adjusted["contributions"] = _gather(ScoreParameters, values).contributions
    check_params(replace(params, **adjusted))
    for chapter, record in _changed_records(state, params).items():
        try:  # a genesis can have values that no edition can hold
            schema.decode(GOVERNED[chapter], schema.encode(record))
        except Invalid as fault:
            raise Invalid("params_out_of_range", fault.message) from None
    shortest = max(values.get("reveal_blocks_min", 0), values.get("attest_blocks_min", 0))
    if shortest > values.get("window_blocks_max", shortest):
        why = "reveal_blocks_min and attest_blocks_min must not exceed window_blocks_max"
        raise Invalid("params_out_of_range", why)


def begin_scheduled(env: Environment) -> None:
    """At the end of an epoch, put the executed changes into the editions."""
    state, dao = env.state, dao_of(env.state)
    if not dao.scheduled:
        return
    chapters, changed = state.require(ACTIVE), _changed_records(state, env.context.params)
    renewed = {
        edition: replace(edition, parameters=schema.encode(changed[edition.chapter]))
        for edition in chapters.editions
        if edition.chapter in changed
    }
    epoch = Epoch(env.context.epoch + 1)
    active = (
        DatedEdition(renewed[dated.edition], epoch) if dated.edition in renewed else dated
        for dated in chapters.active
    )
    # Validators adopt the active edition to call an upgrade off. That must not undo these changes.
    coming = (replace(v, edition=renewed.get(v.edition, v.edition)) for v in chapters.coming)
    state.put(ACTIVE, b"", ActiveChapters(tuple(active), tuple(coming)))
    state.put(DAO, b"", replace(dao, scheduled=()))


def _changed_records(state: State, params: Params) -> dict[str, Any]:
    """By chapter: its parameters in the next epoch, if they differ."""
    before, after = current_values(state, params), next_values(state, params)
    active = {edition.chapter for edition in state.require(ACTIVE).editions}
    return {
        chapter: _gather(kind, after)
        for chapter, kind in GOVERNED.items()
        if chapter in active and _gather(kind, after) != _gather(kind, before)
    }


def _flatten(kind: Any, source: Any) -> dict[str, int]:
    if kind is ScoreParameters:
        numbers = (number for terms in source.contributions for number in astuple(terms))
        return dict(zip(_TERMS, numbers, strict=True))
    return {field.name: getattr(source, field.name) for field in fields(kind)}


def _gather(kind: Any, values: Mapping[str, int]) -> Any:
    """The inverse of `_flatten`."""
    if kind is ScoreParameters:
        numbers = [Fixed(values[name]) for name in _TERMS]
        return ScoreParameters(tuple(map(KindTerms, numbers[::2], numbers[1::2])))
    return kind(*(values[field.name] for field in fields(kind)))
