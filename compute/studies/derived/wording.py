"""A definition in the grammar of `--derive`, and in plain words. A terminal obeys neither."""

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from compute.studies.cohort import enclose, printable, spell_column
from compute.studies.derived.expression import (
    ARITHMETIC,
    COMPARISONS,
    CONDITIONS,
    NUMBER,
    CutBands,
    DerivedColumn,
    RowExpression,
)
from compute.studies.derived.lineage import may_be_undefined
from p2p_aios.tables.names import quoted

_RESERVED: Final = ("na", "true", "false", "inf")
_INFIX: Final = (*ARITHMETIC, *COMPARISONS, "and", "or")
_WORDS: Final = {
    "+": "{} plus {}",
    "-": "{} minus {}",
    "*": "{} times {}",
    "/": "{} divided by {}",
    "^": "{} to the power of {}",
    "%%": "the remainder of {} divided by {}",
    "%/%": "{} divided by {}, rounded down",
    "negate": "minus {}",
    "<": "{} is below {}",
    "<=": "{} is at most {}",
    ">": "{} is above {}",
    ">=": "{} is at least {}",
    "==": "{} is {}",
    "!=": "{} is not {}",
    "and": "{} and {}",
    "or": "{} or {}",
    "not": "not {}",
    "is.na": "{} is missing",
    "log": "the natural logarithm of {}",
    "log2": "the logarithm to base 2 of {}",
    "log10": "the logarithm to base 10 of {}",
    "log1p": "the natural logarithm of (1 plus {})",
    "exp": "e to the power of {}",
    "sqrt": "the square root of {}",
    "abs": "the absolute value of {}",
    "floor": "{} rounded down",
    "ceiling": "{} rounded up",
    "year": "the year of {}",
    "as.Date": "the calendar day of {}",
    "as.numeric": "{} as a number",
    "pmin": "the lesser of {} and {}",
    "pmax": "the greater of {} and {}",
    "coalesce": "{}, or {} where that is missing",
    "ifelse": "{1} if {0}, otherwise {2}",
    "factor": "{} as categories",
    "NA": "missing",
}


def spell_derived(column: DerivedColumn) -> str:
    """Such as `old = age >= 65`. Parsing it gives the same name and steps."""
    return printable(f"{_spell_name(column.name)} = {spell_expression(column.expression)}")


def describe_derived(column: DerivedColumn) -> str:
    """Such as `old is 1 if age is at least 65, otherwise 0`."""
    expression = column.expression
    words = _say(expression)
    if expression.operator in CONDITIONS:
        words = f"1 if {words}, otherwise 0"
    if may_be_undefined(expression):
        words += ", and missing where that gives no value"
    if column.is_implied:
        words += ", unless the table has a column of this name"
    return printable(f"{_spell_name(column.name)} is {words}")


def word_undefined(counts: Mapping[str, int]) -> list[str]:
    """Tell the owner of a table in how many rows each derived column fails."""
    return [
        f"the derived column {quoted(name)} cannot be calculated in {count:,} of the table's rows, "
        "and is missing there: look for a division by zero, the logarithm of 0, an overflow, a "
        "value outside the bands or levels, or words without codes (list them with factor())"
        for name, count in counts.items()
        if count
    ]


def spell_expression(expression: RowExpression) -> str:
    operator, values = expression.operator, expression.values
    parts = _enclose_operands(expression, spell_expression, _has_sign)
    match operator:
        case "column":
            return printable(_spell_name(values[0]))
        case "number":
            return values[0]
        case "text":
            return printable(enclose(values[0], "'"))
        case "NA":
            return operator
        case "negate":
            return f"-{parts[0]}"
        case "not":
            return f"not {parts[0]}"
        case "in":
            return f"{parts[0]} in ({_list(values)})"
    if operator in _INFIX:
        return f" {operator} ".join(parts)
    return f"{operator}({', '.join([*parts, *_spell_options(expression)])})"


def _spell_options(call: RowExpression) -> list[str]:
    if call.operator == "cut":
        bands = CutBands.read(call.values)
        options = [f"c({', '.join(bands.breaks)})"]
        if bands.labels != bands.intervals:
            options.append(f"labels = c({_list(bands.labels)})")
        if not bands.is_right:
            options.append("right = FALSE")
        if bands.includes_ends:
            options.append("include.lowest = TRUE")
        return options
    if call.operator == "fct_collapse":
        return [f"{_list([new])} = c({_list(old)})" for new, old in _group_levels(call).items()]
    if call.operator == "factor" and call.values:
        old, new = _list(call.new_levels), _list(call.new_levels.values())
        return [f"levels = c({old})", *([f"labels = c({new})"] if old != new else [])]
    return list(call.values)


def _say(expression: RowExpression) -> str:
    parts = _enclose_operands(expression, _say, lambda part: bool(part.operands))
    values = expression.values
    match expression.operator:
        case "column" | "number" | "text":
            return spell_expression(expression)
        case "in":
            return f"{parts[0]} is one of {_list(values)}"
        case "round":
            return f"{parts[0]} rounded to the nearest {10 ** -int(values[0]):g}"
        case "cut":
            bands = CutBands.read(values)
            texts = map(_say_band, bands.labels, bands.intervals)
            return f"{parts[0]} in the bands {', '.join(texts)}"
        case "factor" if values:
            return f"{parts[0]} with the levels {_say_levels(expression)} in this order"
        case "fct_collapse":
            return f"{parts[0]} with the merged levels {_say_levels(expression)}"
    return _WORDS[expression.operator].format(*parts)


def _say_band(label: str, interval: str) -> str:
    low, high = interval[1:-1].split(",")
    ends = []
    if low != "-Inf":
        ends.append(f"{'at least' if interval[0] == '[' else 'above'} {low}")
    if high != "Inf":
        ends.append(f"{'at most' if interval[-1] == ']' else 'below'} {high}")
    return f"{_list([label])} ({' and '.join(ends) or 'any number'})"


def _say_levels(call: RowExpression) -> str:
    return ", ".join(
        _list([new]) if old == [new] else f"{_list([new])} (for {_list(old)})"
        for new, old in _group_levels(call).items()
    )


def _group_levels(call: RowExpression) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for old, new in call.new_levels.items():
        groups.setdefault(new, []).append(old)
    return groups


def _enclose_operands(
    whole: RowExpression,
    write: Callable[[RowExpression], str],
    is_loose: Callable[[RowExpression], bool],
) -> list[str]:
    """Parentheses stand wherever a reader would need a rule of precedence."""
    texts = []
    for place, part in enumerate(whole.operands):
        continues = place == 0 and part.operator == whole.operator in ("+", "*", "and", "or")
        is_clause = whole.operator in ("and", "or") and part.operator in COMPARISONS
        is_clear = continues or is_clause or not (is_loose(whole) and is_loose(part))
        texts.append(write(part) if is_clear else f"({write(part)})")
    return texts


def _has_sign(part: RowExpression) -> bool:
    is_negative = part.operator == "number" and part.values[0].startswith("-")
    return is_negative or part.operator in (*_INFIX, "negate", "not", "in")


def _spell_name(name: str) -> str:
    return enclose(name, "`") if name.lower() in _RESERVED else spell_column(name)


def _list(values: Iterable[str]) -> str:
    texts = (text if re.fullmatch(f"-?{NUMBER}", text) else enclose(text, "'") for text in values)
    return printable(", ".join(texts))
