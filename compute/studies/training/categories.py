"""The most frequent values of a column, by the search of `compute.studies.descriptive.levels`."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.exact.quantize import Int64s
from compute.features.api import ColumnSummary
from compute.features.document import CATEGORIES_MAX
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.descriptive import levels
from compute.studies.rows import SiteRows
from compute.studies.training.counting import RowScope, SiteTable, mix_bits
from compute.studies.training.summing import bits_for

SEARCHED_MAX: Final = 2 * CATEGORIES_MAX
"""In a column with more values, a category also needs one row in so many."""


@dataclass(frozen=True, slots=True)
class SpelledColumn:
    """A `LevelSource`. It counts persons, if they are known."""

    TAG = "SpelledColumn"

    name: str
    scope: RowScope
    values_max: int
    salt: bytes = field(repr=False)

    def tally(self, rows: SiteRows) -> dict[int, tuple[bytes, int]] | None:
        return self.scope.open(rows).once(self._tally)

    def _tally(self, site: SiteTable) -> dict[int, tuple[bytes, int]] | None:
        column = site.column(self.name)
        if len(column) > self.values_max and len(pc.unique(column)) > self.values_max:
            return None
        distinct = site.texts(self.name)
        places, size = distinct.indices, len(distinct.texts)
        if self.scope.person:
            places = (
                np.unique(site.once(SiteTable.hashes, self.scope.person) * size + places) % size
            )
        counts = zip(distinct.texts, np.bincount(places).tolist(), strict=True)
        return levels.hash_levels({text.encode(): n for text, n in counts if text}, self.salt)


def limit_values(study: StudyFacts) -> int:
    """The most categories of a column that a model may name."""
    is_lifted = study.rules.allows_trees or study.rules.allows_wide_models
    return CATEGORIES_MAX if is_lifted else max(2, levels.levels_allowed(study))


def find_values(
    name: str, distinct: int, most: int, scope: RowScope, study: StudyFacts, values_max: int = 0
) -> Asking[ColumnSummary]:
    """The `most` frequent spellings with their rows, and those that tie with them.

    distinct: about how many there are. values_max: there is no search if the sites have more.
    """
    source = SpelledColumn(name, scope, values_max or study.rows, study.salt)
    least = max(study.rules.cell_min, study.rows // SEARCHED_MAX * (distinct > SEARCHED_MAX))
    # Spare buckets save steps, but a wide table cannot afford them.
    spare = min(2 * distinct.bit_length() + 4, 17 - len(study.kinds).bit_length())
    buckets = 1 << min(15, max(spare, distinct.bit_length() + 2))
    layout = ((1 + buckets, bits_for(study.rows) + 8),)
    values, *counts = yield levels.CountBuckets(source, layout)
    if values > source.values_max:
        return summary_of(name, {})
    pure = yield from levels.isolate_levels(source, counts, least, study.rows)
    last = min(sorted(count for *_, count in pure)[-most:], default=0)
    rows = yield from levels.spell_levels(source, [own for own in pure if own[2] >= last])
    if scope.person and rows:
        # One person may be at several sites. Each used bucket proves another person.
        texts, size = tuple(rows), 8 * study.rules.cell_min
        asked = (name, texts, scope.person, size)
        total = yield from scope.count(len(texts) * size, _count_holders, *asked)
        held = zip(texts, total.reshape(-1, size), strict=True)
        rows = {
            text: int(own.sum()) for text, own in held if (own > 0).sum() >= study.rules.cell_min
        }
    return summary_of(name, rows)


def summary_of(name: str, rows: Mapping[str, int]) -> ColumnSummary:
    texts = pa.chunked_array([[*rows]], pa.string())
    return ColumnSummary(name, texts, np.array([*rows.values()], np.int64))


def _count_holders(site: SiteTable, name: str, texts: tuple[str], person: str, size: int) -> Int64s:
    known = {text: place for place, text in enumerate(texts)}
    places = site.map(name, lambda text: known.get(text, -1))
    buckets = mix_bits(site.once(SiteTable.hashes, person)) % size
    return np.bincount((places * size + buckets)[places >= 0])
