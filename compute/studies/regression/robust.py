"""The meat of a sandwich estimator: the summed outer products of the scores of rows or persons.

Source: White (1980); Liang and Zeger (1986). A person's rows lie at one site, which adds up their
scores at home, so no identifier leaves it.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from hashlib import blake2b
from itertools import islice
from typing import Final, NamedTuple

import numpy as np

from compute.exact.quantize import Float64s, Int64s
from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts
from compute.studies.quality.accepting import ACCEPT_REPEATS
from compute.studies.regression.cross_products import cross_products
from compute.studies.regression.newton import FRACTION_BITS
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

FEW_UNITS: Final = 40
"""With fewer independent rows or persons, a sandwich is noticeably too small."""
DISCLOSES: Final = (
    "For robust errors, the other sites also see the products of all terms, weighted by squared "
    "residuals. A person with an extreme outcome can dominate these sums, which then show that "
    "person's terms."
)
DISCLOSES_PERSONS: Final = (
    "No identifier of a person leaves, but the numbers of persons, and of those with several rows, "
    "are summed. So are the persons and rows of each level and on each side of a mean, even if "
    "few."
)


class ChunkScores(NamedTuple):
    scores: Float64s
    """(rows, width), already multiplied by any weights."""
    persons: Int64s | None
    """The `person_keys` of these rows. None: each row stands for itself."""


def person_keys(column: str, chunk: RowChunk) -> Int64s:
    """Give each row a key for its identifier, which is the same in all chunks."""
    numbers = chunk.numbers(column) + 0.0
    if not np.isnan(numbers).any():
        return numbers.view(np.int64)
    places, labels = chunk.labels(column)
    digests = b"".join(blake2b(label.encode(), digest_size=8).digest() for label in labels)
    return np.frombuffer(digests, np.int64)[places]


def count_persons(column: str, width: int, study: StudyFacts) -> Asking[int]:
    """Count the persons, before any sum by person leaves. width: the model's parameters.

    Raises Invalid(`model_disclosive`).
    """
    rules = study.rules
    persons, repeated = yield CountPersons(column)
    least = max(rules.cohort_min, width + 1, -(-100 * width // rules.parameters_percent))
    if persons < least:
        raise Invalid(
            "model_disclosive",
            f"this model needs at least {least} persons in column {quoted(column)}; check that "
            "--person names their identifier, or use fewer terms",
        )
    # The meats with and without --person differ by the scores of just these persons.
    if 0 < repeated < rules.cell_min:
        raise Invalid(
            "model_disclosive",
            f"fewer than {rules.cell_min} persons have several rows, and errors by person could "
            f"show them; give --robust and {ACCEPT_REPEATS} in place of --person",
        )
    warn_of_few(persons, "persons", study)
    return persons


def warn_of_few(count: int, units: str, study: StudyFacts) -> None:
    if count < FEW_UNITS:
        study.warnings.append(
            f"With only {count} {units}, robust errors tend to be too small, and so do p-values."
        )


@dataclass(frozen=True, slots=True)
class CountPersons:
    """All persons, and those with several rows."""

    TAG = "CountPersons"

    column: str

    @property
    def layout(self) -> SumLayout:
        return ((2, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        count, repeated = _find_repeated(rows.chunks.map(partial(person_keys, self.column)))
        return [count, len(repeated)]


def meat_layout(width: int) -> SumLayout:
    return ((width * (width + 1) // 2, 320),)


def sum_meat(read: Callable[[], Iterable[ChunkScores]], width: int, by_person: bool) -> list[int]:
    """Make a site's vector. read: gives the scores in parts; by person, it is called twice."""
    total = [0] * meat_layout(width)[0][0]
    for scores in sum_by_person(read, width) if by_person else (p.scores for p in read()):
        total = [a + b for a, b in zip(total, cross_products(scores), strict=True)]
    return total


def read_meat(
    total: Sequence[int], width: int, factor: Decimal = Decimal(1)
) -> list[list[Decimal]]:
    """Read the lower triangle, and multiply it by a factor such as G / (G - 1)."""
    values = (factor * value / 2**FRACTION_BITS for value in total)
    return [list(islice(values, place + 1)) for place in range(width)]


def sum_by_person(read: Callable[[], Iterable[ChunkScores]], width: int) -> Iterator[Float64s]:
    """Add up each person's rows. Only those who lie in several parts are held until the end."""
    _, scattered = _find_repeated(np.unique(np.asarray(part.persons)) for part in read())
    held = np.zeros((len(scattered), width))
    for part in read():
        persons, owners = np.unique(np.asarray(part.persons), return_inverse=True)
        sums = np.zeros((len(persons), width))
        np.add.at(sums, owners, part.scores)
        places = np.searchsorted(scattered, persons)
        is_scattered = np.searchsorted(scattered, persons, side="right") > places
        held[places[is_scattered]] += sums[is_scattered]
        yield sums[~is_scattered]
    yield held


def _find_repeated(parts: Iterable[Int64s]) -> tuple[int, Int64s]:
    """Count the distinct keys, and list in order those that occur more than once."""
    keys = np.concatenate([np.zeros(0, np.int64), *parts])
    keys.sort()
    again = keys[1:][keys[1:] == keys[:-1]]
    return len(keys) - len(again), np.unique(again)
