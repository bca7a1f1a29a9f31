"""A training on a few invented rows, after which Numba's cache has the compiled loops."""

from collections import deque
from typing import Final

import numpy as np
import pyarrow as pa

from compute.studies.course import StudyCourse
from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.rows import SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.training.own_rows import OneChunk

ROWS: Final = 100


def rehearse_training(asked: object) -> None:
    """Otherwise all sites of one machine would compile the same loops at the same time."""
    has_trees = getattr(asked, "model", None) in ("auto", "trees")
    rules = DisclosureRules(allows_two_sites=True, allows_site_figures=True, allows_trees=has_trees)
    settings = ALGORITHM.make("y", depth=2, rounds=2)
    course = StudyCourse(ALGORITHM, settings, ("site",), (rules,), bytes(32))
    x = np.arange(ROWS) % 20 / 4
    chunk = OneChunk(pa.table({"x": x, "y": x // 3}))
    rows = SiteRows(chunk, {"x": "number", "y": "number"}, ROWS, 0)
    deque(course.run_locally([rows]), maxlen=0)
