"""Tells derived columns apart by what they calculate, because the submitter chooses their names."""

import json
from collections.abc import Mapping, Sequence

from compute.contributor.approval.request import RequestedColumn, UsedData
from compute.contributor.approval.standing import AllowedDerivation
from compute.studies.cohort import Cohort
from compute.studies.derived.expression import DerivedColumn, RowExpression, check_names
from compute.studies.derived.wording import spell_derived
from compute.studies.wording import describe_definition
from p2p_aios.crypto.hashing import sha256
from p2p_aios.tables.names import column_key
from p2p_aios.units import Hash


def list_requested(cohort: Cohort, data: UsedData) -> tuple[RequestedColumn, ...]:
    """Without what only looks like an expression, and is the name of a column of this table."""
    own_keys, tested = {*map(column_key, data.columns)}, {*map(column_key, cohort.columns)}
    derived = [column for column in cohort.derived if column_key(column.name) not in own_keys]
    return tuple(
        RequestedColumn(
            name=column.name,
            definition=spell_derived(column),
            digest=digest,
            words=describe_definition(column, derived),
            is_tested=column_key(column.name) in tested,
        )
        for column, digest in zip(derived, _hash_definitions(derived), strict=True)
    )


def list_allowed(derived: Sequence[DerivedColumn]) -> tuple[AllowedDerivation, ...]:
    """Each can use the earlier ones, as in a study. Raises Invalid(`study_malformed`)."""
    check_names(derived, ())
    return tuple(
        AllowedDerivation(column.name, spell_derived(column), digest)
        for column, digest in zip(derived, _hash_definitions(derived), strict=True)
    )


def _hash_definitions(derived: Sequence[DerivedColumn]) -> list[Hash]:
    digests: dict[str, Hash] = {}
    for column in derived:
        digests[column_key(column.name)] = _hash_expression(column.expression, digests)
    return list(digests.values())


def _hash_expression(part: RowExpression, earlier: Mapping[str, Hash]) -> Hash:
    """A derived column stands for its calculation. Stored rules depend on these bytes."""
    values = part.values
    if part.operator == "number":
        values = (repr(float(values[0])),)
    elif part.operator == "column":
        values = (column_key(values[0]),)
        if values[0] in earlier:
            return earlier[values[0]]
    operands = [_hash_expression(operand, earlier).hex() for operand in part.operands]
    return sha256(json.dumps([part.operator, values, operands]).encode())
