"""The engines that workers and validators list. The ledger knows only their names and versions.

A worker's list decides which parts it gets. A validator's list binds nobody: it tells a submitter,
before it pays, whether its parts will be audited. A public part with a brought model is refused
unless enough of them accept it.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Annotated, Final

from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid, Trait
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.environment import Environment, epoch_of
from p2p_aios.ledger.registry.records import CHAIN, COMMITTEES, VALIDATORS, epoch_key
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import table
from p2p_aios.params import Params
from p2p_aios.types.brought import BroughtMib
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.engines import ENGINE_NAME, EngineId, EngineSpec, ListedEngines, ListEngines
from p2p_aios.units import Address, Height

LISTING_PAUSE_BLOCKS: Final = 240
"""Between two lists of a validator. They need no fee."""


@dataclass(frozen=True, slots=True)
class EnginesStatement:
    engines: ListedEngines
    height: Height
    brought_mib: Annotated[BroughtMib, Since(5)] = 0


VALIDATOR_ENGINES: Final = table(b"\x54", EnginesStatement)
"""By address of the validator key."""


def check_engines(engines: Sequence[EngineId]) -> None:
    """Check the names and their order. Raises Invalid(`engine_malformed`)."""
    names = [engine.name for engine in engines]
    if not all(map(ENGINE_NAME.fullmatch, names)):
        raise Invalid(
            "engine_malformed",
            "an engine is named TASK/FORMAT; each is a small letter, followed by up to 19 small "
            "letters, digits and hyphens",
        )
    if names != sorted(set(names)):
        raise Invalid("engine_malformed", "list each engine once, in ascending order")


def listing_of(state: State, validator: Address) -> ListEngines:
    """Read what a validator says that it audits."""
    if (statement := state.get(VALIDATOR_ENGINES, validator)) is None:
        return ListEngines(())
    return ListEngines(statement.engines, statement.brought_mib)


def check_auditors(state: State, params: Params, spec: EngineSpec) -> None:
    """Check that the committee can audit a brought model. Raises Invalid(`model_not_accepted`)."""
    epoch = epoch_of(state.require(CHAIN).height, params)
    members, able = state.require(COMMITTEES, epoch_key(epoch)).members, 0
    for member in members:
        listing = listing_of(state, member.address)
        has_engine = any(engine.covers(spec.engine) for engine in listing.engines)
        able += member.weight if has_engine and spec.brought_mib <= listing.brought_mib else 0
    if not is_quorum(able, sum(member.weight for member in members)):
        raise Invalid(
            "model_not_accepted",
            f"too few validators audit {spec.engine.title} with a model of {spec.brought_mib} MiB; "
            "their operators can raise compute.brought_mib",
        )


def check_listing(state: State, sender: Address, action: ListEngines) -> None:
    """Check that a validator may change its list now, which needs no fee.

    Raises Invalid: `unknown_validator`, `engine_malformed`, `engines_unchanged`,
    `engines_too_soon`.
    """
    validator = state.get(VALIDATORS, sender)
    if validator is None or not validator.is_active:
        raise Invalid("unknown_validator", "only an active validator can say this")
    check_engines(action.engines)
    if listing_of(state, sender) == action:
        raise Invalid("engines_unchanged", "the validator lists just these engines already")
    last = state.get(VALIDATOR_ENGINES, sender)
    if last is not None and state.require(CHAIN).height < last.height + LISTING_PAUSE_BLOCKS:
        why = f"a validator can change its engines once in {LISTING_PAUSE_BLOCKS} blocks"
        raise Invalid("engines_too_soon", why, Trait.LATER)


def record_listing(env: Environment, sender: Address, action: ListEngines) -> None:
    """Store a validator's list. Raises as `check_listing`."""
    check_listing(env.state, sender, action)
    statement = EnginesStatement(action.engines, env.context.height, action.brought_mib)
    env.state.put(VALIDATOR_ENGINES, sender, statement)


def audited_engines(lists: Iterable[tuple[ListedEngines, int]], total: int) -> tuple[EngineId, ...]:
    """Find the newest engines that lists with more than 2/3 of the `total` weight cover."""
    by_name: dict[str, list[tuple[EngineId, int]]] = defaultdict(list)
    for engines, weight in lists:
        for engine in engines:
            by_name[engine.name].append((engine, weight))
    return tuple(sorted(engine for listed in by_name.values() for engine in _newest(listed, total)))


def _newest(listed: Sequence[tuple[EngineId, int]], total: int) -> Iterator[EngineId]:
    """There can be several, if one quorum has a newer task, and another a newer format."""
    by_format = sorted(listed, key=lambda entry: -entry[0].format_version)
    reached = 0
    for task_version in sorted({engine.task_version for engine, _ in listed}, reverse=True):
        able = 0
        for engine, weight in by_format:
            able += weight if engine.task_version >= task_version else 0
            if is_quorum(able, total) and engine.format_version > reached:
                reached = engine.format_version
                yield EngineId(engine.name, task_version, reached)
