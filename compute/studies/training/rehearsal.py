"""A training on a few invented rows, after which Numba's cache has the compiled loops."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, TypeVar

import numpy as np
import pyarrow as pa

from compute.studies.algorithms.train import ALGORITHM
from compute.studies.course import StudyCourse
from compute.studies.rows import RowChunk, SiteRows
from compute.studies.rules import DisclosureRules

ROWS: Final = 100

T = TypeVar("T")


class _InventedChunk:
    def map(self, function: Callable[..., T], *arguments: Iterable[Any]) -> Iterator[T]:
        x = np.arange(ROWS) % 20 / 4
        return map(function, [RowChunk(pa.table({"x": x, "y": x // 3}))], *arguments)


def rehearse_training(*, has_trees: bool) -> None:
    """Otherwise all sites of one machine would compile the same loops at the same time."""
    rules = DisclosureRules(allows_two_sites=True, allows_site_figures=True, allows_trees=has_trees)
    settings = ALGORITHM.make("y", depth=2, rounds=2)
    course = StudyCourse(ALGORITHM, settings, ("site",), (rules,), bytes(32))
    rows = SiteRows(_InventedChunk(), {"x": "number", "y": "number"}, ROWS, 0)
    deque(course.run_locally([rows]), maxlen=0)
