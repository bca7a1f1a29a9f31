"""The functions of `--derive`, with the names and arguments that they have in R."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import reduce
from typing import Final

from compute.studies.cohort import as_day
from compute.studies.derived.expression import CHOICES, FUNCTIONS, CutBands, RowExpression
from compute.studies.unsupported import refuse_unsupported
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

CallArgument = RowExpression | tuple[str, ...]
"""A tuple is a list of constants, as in c(1, 2)."""
_Written = Sequence[tuple[str, CallArgument]]
"""Each with its name, which may be empty."""
_Given = Mapping[str, CallArgument]

_PARAMETERS: Final[dict[str, tuple[str, ...]]] = {
    **dict.fromkeys((*FUNCTIONS, "is.na", "year", "as.numeric", "as.Date", "I"), ("x",)),
    **dict.fromkeys(("factor", "ordered"), ("x", "levels", "labels", "ordered")),
    "round": ("x", "digits"),
    "ifelse": ("test", "yes", "no"),
    "difftime": ("time1", "time2", "units"),
    "cut": ("x", "breaks", "labels", "include.lowest", "right"),
}
_NAMES: Final = sorted([*_PARAMETERS, *CHOICES, "fct_collapse"], key=str.lower)
_FALSE: Final = RowExpression("number", values=("0",))
_OF_ALL_ROWS: Final = ("mean", "median", "sd", "scale", "quantile", "rank", "sum", "min", "max")


def check_function(name: str) -> None:
    """Raises Invalid(`study_malformed`)."""
    refuse_unsupported(name, f"{name}()")
    if name in _OF_ALL_ROWS:
        raise _malformed(
            f"{name}() needs all rows, but a derived cell follows from its own row; write the "
            "number, which `aios study describe` gives, or use pmin() or pmax() within a row"
        )
    if name not in _NAMES:
        raise _malformed(f"there is no function {quoted(name)}; there are {', '.join(_NAMES)}")


def build_call(name: str, arguments: _Written) -> RowExpression:
    """The name has passed `check_function`. Raises Invalid(`study_malformed`)."""
    if name in CHOICES:
        return _build_choice(name, arguments)
    if name == "fct_collapse":
        return _build_collapse(arguments)
    given = _bind(name, arguments)
    if name == "ifelse":
        return RowExpression(name, tuple(_operand(given, part) for part in _PARAMETERS[name]))
    if name == "difftime":
        if _constants(given, "units") not in ((), ("days",)):
            raise _malformed("difftime() gives days; divide them, as in (end - start) / 7")
        return RowExpression("-", (_operand(given, "time1"), _operand(given, "time2")))
    inner = _operand(given, "x")
    if name == "I" or (name == "as.numeric" and inner.operator == "-"):
        return inner
    if name == "as.Date" and inner.operator == "text":
        if (day := as_day(inner.values[0])) is None:
            raise _malformed("as.Date() needs a date such as '2024-12-31'")
        return RowExpression("text", values=(day,))
    if name == "round":
        return RowExpression(name, (inner,), _constants(given, "digits") or ("0",))
    if name == "cut":
        bands = RowExpression(name, (inner,), _read_bands(given).values)
        return RowExpression("as.numeric", (bands,)) if given.get("labels") == _FALSE else bands
    if name in ("factor", "ordered"):
        return RowExpression("factor", (inner,), _pair_levels(given))
    return RowExpression(name, (inner,))


def _bind(function: str, arguments: _Written) -> _Given:
    parameters = _PARAMETERS[function]
    if function in ("factor", "ordered") and sum(not name for name, _ in arguments) > 3:
        raise _malformed(f"{function}() has no `exclude`; list only the levels to keep")
    given = {name: argument for name, argument in arguments if name}
    free = (name for name in parameters if name not in given)
    given |= dict(zip(free, (argument for name, argument in arguments if not name), strict=False))
    if len(given) < len(arguments) or not given.keys() <= {*parameters}:
        why = f"write {function}({', '.join(parameters)}), and compare with == in a function"
        raise _malformed(why)
    return given


def _build_choice(function: str, arguments: _Written) -> RowExpression:
    operands = [_operand({"x": argument}, "x") for name, argument in arguments if not name]
    if len(operands) < max(2, len(arguments)):
        raise _malformed(
            f"{function}() takes two values or more, and no options; in place of na.rm, write "
            "coalesce(pmin(a, b), a, b)"
        )
    return reduce(lambda left, right: RowExpression(function, (left, right)), operands)


def _build_collapse(arguments: _Written) -> RowExpression:
    (first_name, first), groups = arguments[0], dict(arguments[1:])
    is_named_once = len(groups) == len(arguments) - 1 and groups.keys().isdisjoint(
        ("", "other_level")
    )
    if first_name or not groups or not is_named_once:
        raise _malformed("write fct_collapse(stage, early = c('I', 'II'), late = c('III', 'IV'))")
    values = (text for new in groups for old in _constants(groups, new) for text in (old, new))
    return RowExpression("fct_collapse", (_operand({"x": first}, "x"),), tuple(values))


def _read_bands(given: _Given) -> CutBands:
    breaks, labels = _constants(given, "breaks"), _constants(given, "labels")
    if len(breaks) < 2:
        raise _malformed("cut() needs all its breaks, as in cut(age, c(-Inf, 50, 65, Inf))")
    if given.get("labels") == _FALSE:
        labels = tuple(map(str, range(1, len(breaks))))
    if labels and len(labels) != len(breaks) - 1:
        raise _malformed(f"{len(breaks)} breaks need {len(breaks) - 1} labels")
    is_right = "right" not in given or _is_true(given, "right")
    bands = CutBands(breaks, labels, is_right, _is_true(given, "include.lowest"))
    return replace(bands, labels=labels or bands.intervals)


def _pair_levels(given: _Given) -> tuple[str, ...]:
    levels = _constants(given, "levels")
    labels = _constants(given, "labels") or levels
    if len(labels) != len(levels):
        raise _malformed("factor() needs as many levels as labels")
    return tuple(text for pair in zip(levels, labels, strict=True) for text in pair)


def _operand(given: _Given, name: str) -> RowExpression:
    if not isinstance(operand := given.get(name), RowExpression):
        raise _malformed(f"the argument {quoted(name)} needs a column or an expression")
    return operand


def _constants(given: _Given, name: str) -> tuple[str, ...]:
    if isinstance(argument := given.get(name, ()), tuple):
        return argument
    if argument.operator not in ("number", "text"):
        why = f"the argument {quoted(name)} takes only numbers, 'text' in quotes, TRUE or FALSE"
        raise _malformed(why)
    return argument.values


def _is_true(given: _Given, name: str) -> bool:
    if (flag := _constants(given, name)) not in ((), ("0",), ("1",)):
        raise _malformed(f"the argument {quoted(name)} takes TRUE or FALSE")
    return flag == ("1",)


def _malformed(why: str) -> Invalid:
    return Invalid("study_malformed", why)
