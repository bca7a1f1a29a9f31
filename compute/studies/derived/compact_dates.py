"""Finds dates that are written as numbers, since 20210101 - 20201231 is not one day."""

import re
from collections.abc import Collection, Iterator
from typing import Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.studies.derived.evaluation import as_texts, evaluate_parts, map_values
from compute.studies.derived.expression import CONDITIONS, RowExpression

_MONTH: Final = r"(18|19|20)\d\d(0[1-9]|1[0-2])"
_DATE: Final = re.compile(rf"{_MONTH}(0[1-9]|[12]\d|3[01])(\d{{4}}|\d{{6}})?(\.0+)?")
_PLACEHOLDER: Final = re.compile(r"-.*|0|9+|99991231")
"""What tables write where there is no date."""


def are_dates(distinct: Collection[str]) -> bool:
    """Tell whether most of these numbers are dates such as 20241231, with a time, or 202412."""
    filled = [text for text in distinct if not _PLACEHOLDER.fullmatch(text)]
    dates = [text for text in filled if _DATE.fullmatch(text) or re.fullmatch(_MONTH, text)]
    return 2 * len(dates) > len(filled)


def find_carried(part: RowExpression) -> Iterator[str]:
    """Find the columns whose dates would still be dates in the value of this expression."""
    operands = part.operands
    match part.operator:
        case "column":
            yield part.values[0]
        case "ifelse":
            operands = operands[1:]
        case "%%":
            return
        case "/" | "%/%" if _gives_years(operands[1]):
            return
        case operator if operator in (*CONDITIONS, "cut"):
            return
    for operand in operands:
        yield from find_carried(operand)


def find_subtracted(expression: RowExpression, rows: pa.Table) -> npt.NDArray[np.bool_]:
    """Find the rows in which an expression subtracts one such date from another."""
    is_wrong = np.zeros(len(rows), bool)
    for part, _, operands in evaluate_parts(expression, rows):
        if part.operator == "-":
            is_wrong |= _flag_dates(operands[0]) & _flag_dates(operands[1])
    return is_wrong


def _flag_dates(cells: pa.Array) -> npt.NDArray[np.bool_]:
    flags = map_values(as_texts(cells), lambda text: bool(_DATE.fullmatch(text)), pa.bool_())
    return np.asarray(flags.fill_null(False))


def _gives_years(divisor: RowExpression) -> bool:
    return divisor.operator == "number" and float(divisor.values[0]) in (1e2, 1e4, 1e8, 1e10)
