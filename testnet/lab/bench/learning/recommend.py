"""Measure a recommendation that four contributors train through a chain, beside two baselines.

Each item of each test user with at least two items is held out in turn, and is a hit if it is among
the first five that the user lacks. The task chooses its best round on users that it holds back, so
it never sees the test users. The baselines learn from all training users and all items in one
place: popularity, and EASE (Steck, arXiv:1905.03375).
"""

import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s, quantize
from compute.exact.top_items import count_hits
from compute.export.descriptions import metric_values
from compute.export.scoring import score_table
from compute.families.recommender.planning import fit_baskets
from compute.features.api import FitChoices, TableColumns, find_baskets, transform_labelled
from compute.features.document import ClassLabel
from compute.models.metrics import HIT_RATE
from compute.planning.api import TaskWishes
from p2p_aios.tables.reader import read_table
from testnet.trials.request import TrainingRequest
from testnet.trials.training import train_blocking

CONTRIBUTORS: Final = 4
USER: Final = "user"
ITEM: Final = "item"
TEST_SHARE: Final = 0.05
EASE_PENALTY: Final = 200.0
"""λ of the paper."""


@dataclass(frozen=True, slots=True)
class HitRates:
    """In the top 5, in percent of the same held-out items."""

    model_percent: float
    popularity_percent: float
    ease_percent: float
    held_out: int
    training_s: float
    """From reading the table to the end of the network."""


def measure_recommendation(
    folder: Path, report: Callable[[str], None] = lambda _: None, out: Path | None = None
) -> HitRates:
    """folder: has train.csv and test.csv with the columns `user` and `item`. out: where the model
    folder is saved. Raises as `read_table` and `train_blocking`."""
    given, unseen = read_table(folder / "train.csv"), read_table(folder / "test.csv")
    wishes = TaskWishes(per=USER)
    request = TrainingRequest(
        (given,), ITEM, wishes, test_share=TEST_SHARE, contributors=CONTRIBUTORS, out=out
    )
    began = time.monotonic()
    model = train_blocking(request, lambda news: report(news.text))
    seconds = time.monotonic() - began
    scored = score_table(model, unseen)
    own = 100 * metric_values(scored.metrics)[HIT_RATE]
    return HitRates(own, *score_baselines(given, unseen), scored.rows, seconds)


def score_baselines(given: pa.Table, unseen: pa.Table) -> tuple[float, float]:
    """The hit rates of popularity and of EASE, in percent."""
    features = fit_baskets(given, ITEM, USER, FitChoices(category_rows_min=1)).document
    assert isinstance(features.label, ClassLabel)
    baskets = find_baskets(TableColumns(given), USER, features.label, features.missing)
    is_listed = baskets.items < baskets.listed
    owned = np.zeros((baskets.users.max() + 1, baskets.listed))
    owned[baskets.users[is_listed], baskets.items[is_listed]] = 1
    inverse = np.linalg.inv(owned.T @ owned + EASE_PENALTY * np.eye(baskets.listed))
    weights = np.eye(baskets.listed) - inverse / np.diag(inverse)
    test = transform_labelled(features, unseen)

    def hit_percent(scores: Float64s) -> float:
        hits = count_hits(quantize(test.x), quantize(scores), test.y)
        return 100 * hits / (len(test.y) + test.unlisted)

    popularity = np.broadcast_to(owned.mean(axis=0), test.x.shape)
    return hit_percent(popularity), hit_percent(test.x @ weights)
