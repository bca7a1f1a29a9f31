"""Finds a class or level that one site writes as 1.1 and another as 1.10.

Both are one number, but they may be two codes. The sites first add up who writes last zeros. Only
if some site does, each says whether it differs, so no total counts the sites that have a value.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts
from compute.studies.quality.accepting import is_refused, refuse_columns
from compute.studies.result import in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from compute.studies.spelling import split_zeros
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key


def compare_zeros(
    column: str, levels: Iterable[str], remedy: str, study: StudyFacts
) -> Asking[None]:
    """Refuse levels whose last zeros differ between the sites. Raises Invalid(`sites_differ`).

    remedy: what the sites can do to keep such values apart.
    """
    fractions = tuple(sorted({split_zeros(level)[0] for level in levels} - {""}))
    if not (fractions and is_refused(column, study)):
        return
    question = CountZeros(column, fractions)
    total = yield question
    if not any(total):
        return
    (sites,) = yield FlagOtherZeros(question, tuple(total))
    if sites:
        raise refuse_zeros(column, remedy)


def refuse_zeros(column: str, remedy: str) -> Invalid:
    """Make Invalid(`sites_differ`). remedy: as for `compare_zeros`."""
    finding = (
        f"Column {in_quotes(column)} has values such as 1.1 at one site and 1.10 at another, "
        f"which would count as one. If they differ, the sites must {remedy}."
    )
    return refuse_columns([column], [finding])


@dataclass(frozen=True, slots=True)
class CountZeros:
    """For each fraction, whether a site writes it with last zeros. Then the numbers of these."""

    TAG = "CountZeros"

    column: str
    fractions: tuple[str, ...]

    @property
    def layout(self) -> SumLayout:
        return ((2 * len(self.fractions), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        written = self.find_zeros(rows)
        zeros = [written.get(fraction, 0) for fraction in self.fractions]
        return [*(count > 0 for count in zeros), *zeros]

    def find_zeros(self, rows: SiteRows) -> dict[str, int]:
        """Find the last zeros of each fraction that a site's rows have."""
        key = column_key(self.column)
        texts = (text for it in rows.padded if column_key(it.column) == key for text in it.texts)
        in_file = dict(map(split_zeros, texts))
        held = sorted({pair for part in rows.chunks.map(self._split) for pair in part})
        return {fraction: zeros or in_file.get(fraction, 0) for fraction, zeros in held}

    def _split(self, chunk: RowChunk) -> set[tuple[str, int]]:
        _, labels = chunk.labels(self.column)
        return {pair for pair in map(split_zeros, labels) if pair[0] in self.fractions}


@dataclass(frozen=True, slots=True)
class FlagOtherZeros:
    """Whether a site writes a fraction otherwise than those that add zeros do on average."""

    TAG = "FlagOtherZeros"

    counted: CountZeros
    total: tuple[int, ...]
    layout: SumLayout = ((1, 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        fractions, written = self.counted.fractions, self.counted.find_zeros(rows)
        sums = zip(fractions, self.total, self.total[len(fractions) :], strict=False)
        return [
            any(name in written and written[name] * sites != zeros for name, sites, zeros in sums)
        ]
