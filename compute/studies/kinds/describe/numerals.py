"""Explains why a column of numbers has no mean: a few cells, such as `>80`, have made it text."""

from dataclasses import dataclass
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts
from compute.studies.result import in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

_QUANTITY: Final = r"^[-+]?(0|[1-9][0-9]*)([.,][0-9]+)?$"
"""With a leading zero, it would be a code."""


def warn_of_numerals(column: str, study: StudyFacts) -> Asking[None]:
    """Warn if over two thirds of a column's values are numbers."""
    values, numbers = yield CountNumerals(column)
    if values >= study.rules.cell_min and 3 * numbers > 2 * values:
        study.warnings.append(
            f"Column {in_quotes(column)} has mostly numbers, but is read as text, so it gets no "
            "mean. Look for cells with a word or a sign such as < or >. Replace them in the files "
            "or with a site's --recode, or name them in --missing. For codes, use --categorical."
        )


@dataclass(frozen=True, slots=True)
class CountNumerals:
    """A column's values, and those of them that are numbers."""

    TAG = "CountNumerals"

    column: str
    layout: SumLayout = ((2, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._count)

    def _count(self, chunk: RowChunk) -> list[int]:
        if self.column not in chunk.table.column_names:
            return [0, 0]
        texts = chunk.table[self.column].drop_null().cast(pa.string())
        return [len(texts), len(texts.filter(pc.match_substring_regex(texts, _QUANTITY)))]
