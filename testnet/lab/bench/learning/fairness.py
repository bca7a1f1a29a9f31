"""Measure what mitigation does to the gap between women and men on the Adult census.

The same task runs three times, each on a network of its own: plain, with reweighing, and with the
penalty. The figures come from `adult.test`, which no task has seen. The peer is Fairlearn's
`ExponentiatedGradient`, with a logistic regression on the same features, in one place.
"""

import time
from collections.abc import Callable
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from compute.export.api import TrainedModel
from compute.features.api import transform_labelled
from compute.features.document import FeaturesDocument
from compute.planning.api import TaskWishes
from compute.planning.split import hold_back
from compute.sdk.fairness import measure_fairness
from p2p_aios.errors import require
from p2p_aios.progress import ProgressEvent
from p2p_aios.types.learning import METRIC_ONE
from testnet.lab.bench import Measured, TrainWork
from testnet.lab.bench.learning.train import blamed_percent
from testnet.lab.bench.learning.train_tables import BenchTable, load_work
from testnet.trials.request import TrainingRequest
from testnet.trials.training import train_blocking

CONTRIBUTORS: Final = 10
PREFIXES: Final = {"none": "plain_", "reweighing": "reweighing_", "penalty": ""}
"""For the figures of each mitigation."""
PEER_BOUND: Final = 0.04
"""Fairlearn limits the distance of each group from all rows. This gives about the penalty's gap."""


def measure(data: Path, report: Callable[[str], None], protection: str = "none") -> Measured:
    """data: has the folder `adult`. Raises as `load_work` and `train_blocking`."""
    table = load_work(TrainWork.ADULT, data)
    figures: dict[str, float] = {}
    for mitigation, prefix in PREFIXES.items():
        request = request_of(table, mitigation, protection)
        news: list[ProgressEvent] = []
        began = time.monotonic()
        model = train_blocking(request, news.append)
        own = {"time_s": time.monotonic() - began, "blamed_percent": blamed_percent(news)}
        own = _score(model, table) | own
        report(f"{mitigation}: {', '.join(f'{key} {value:.4g}' for key, value in own.items())}")
        figures |= {prefix + key: value for key, value in own.items()}
    if not find_spec("fairlearn"):
        report("fairlearn: left out, because it is not installed; it comes with the extra `test`")
        return figures, {}
    return figures, _measure_fairlearn(model.features, table)


def request_of(table: BenchTable, mitigation: str, protection: str) -> TrainingRequest:
    """A task with a guarantee holds back no rows by itself, because they become public."""
    wishes = TaskWishes(groups=("sex",), mitigation=mitigation, protection=protection)
    given, test = hold_back(table.given, table.label) if wishes.is_private else (table.given, None)
    return TrainingRequest((given,), table.label, wishes, test, contributors=CONTRIBUTORS)


def _score(model: TrainedModel, table: BenchTable) -> dict[str, float]:
    measured = measure_fairness(model, table.unseen)
    (sex,), why = measured.columns, "Adult has many women and many men"
    parity, odds = require(sex.parity_difference, why), require(sex.equalized_odds_difference, why)
    return {
        "accuracy": 1 - require(measured.f_normalised, why).value / METRIC_ONE,
        "parity_difference": parity.value / METRIC_ONE,
        "parity_upper_bound": parity.high / METRIC_ONE,
        "equalized_odds_difference": odds.value / METRIC_ONE,
    }


def _measure_fairlearn(features: FeaturesDocument, table: BenchTable) -> dict[str, float]:
    from sklearn.linear_model import LogisticRegression

    metrics, reductions = import_module("fairlearn.metrics"), import_module("fairlearn.reductions")
    given, unseen = (transform_labelled(features, rows) for rows in (table.given, table.unseen))
    plain = LogisticRegression(max_iter=1000)
    fair = reductions.ExponentiatedGradient(
        plain, reductions.DemographicParity(difference_bound=PEER_BOUND)
    )
    fair.fit(given.x, given.y, sensitive_features=given.groups)
    decisions = {
        "fairlearn_plain_": plain.fit(given.x, given.y).predict(unseen.x),
        "fairlearn_": fair.predict(unseen.x, random_state=0),
    }
    figures: dict[str, float] = {}
    for prefix, decided in decisions.items():
        rows = {"y_true": unseen.y, "y_pred": decided, "sensitive_features": unseen.groups}
        figures |= {
            f"{prefix}accuracy": float((decided == unseen.y).mean()),
            f"{prefix}parity_difference": float(metrics.demographic_parity_difference(**rows)),
            f"{prefix}equalized_odds_difference": float(metrics.equalized_odds_difference(**rows)),
        }
    return figures
