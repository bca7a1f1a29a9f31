"""What follows from the definitions alone: where a column comes from, and when it can have gaps."""

from collections.abc import Iterable, Sequence
from typing import Final

from compute.studies.derived.expression import CutBands, DerivedColumn, RowExpression
from p2p_aios.tables.names import column_key

_PARTIAL: Final = ("log", "log2", "log10", "log1p", "sqrt", "exp", "as.numeric")


def find_lineage(derived: Sequence[DerivedColumn], names: Iterable[str]) -> list[DerivedColumn]:
    """The definitions that these columns need, in their order."""
    keys, needed = {*map(column_key, names)}, []
    for column in reversed(derived):
        if column_key(column.name) in keys:
            keys.update(map(column_key, column.expression.columns))
            needed.append(column)
    return needed[::-1]


def find_sources(derived: Sequence[DerivedColumn], names: Sequence[str]) -> tuple[str, ...]:
    """The table's own columns behind these. One that is not derived stands for itself."""
    lineage = find_lineage(derived, names)
    read = [*names, *(name for column in lineage for name in column.expression.columns)]
    made = {column_key(column.name) for column in lineage}
    return tuple({column_key(name): name for name in read if column_key(name) not in made}.values())


def may_be_undefined(expression: RowExpression) -> bool:
    """Whether ordinary cells can give it no value, as in a division by zero."""
    return any(map(_is_partial, expression.walk()))


def may_choose_gaps(derived: Sequence[DerivedColumn]) -> bool:
    """Whether the values of a row can decide if it is complete, so that gaps act as a cohort."""
    made = {column_key(column.name) for column in derived}
    for part in (part for column in derived for part in column.expression.walk()):
        if _is_partial(part) or part.operator in ("ifelse", "and", "or", "coalesce"):
            return True
        is_nested = part.depth > 2 or not made.isdisjoint(map(column_key, part.columns))
        if is_nested and part.operator in ("*", "/", "%/%", "^"):  # It can be made to overflow.
            return True
    return False


def _is_partial(part: RowExpression) -> bool:
    match part.operator:
        case "/" | "%%" | "%/%":
            return part.operands[1].operator != "number" or not float(part.operands[1].values[0])
        case "^":
            power = part.operands[1]
            return power.operator != "number" or float(power.values[0]) not in (1, 2, 3, 4)
        case "cut":
            breaks = CutBands.read(part.values).breaks
            return (breaks[0], breaks[-1]) != ("-Inf", "Inf")
        case "factor":
            return bool(part.values)
    return part.operator in _PARTIAL
