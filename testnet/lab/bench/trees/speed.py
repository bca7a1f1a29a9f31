"""The processor time of one fit and of a prediction, beside XGBoost with as many trees."""

import gc
import time
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

import numpy as np

from compute.exact.margins import margins_of
from compute.exact.tabular import Forest
from compute.export.api import as_trained, encode_xgboost, xgboost_frame
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.result import StudyResult
from compute.studies.training.boosting import fit_trees
from compute.studies.training.preparing import PreparedTable, prepare_table
from compute.studies.training.settings import TrainSettings, TreeSettings
from compute.studies.training.summing import at_home
from p2p_aios.errors import require
from testnet.lab.bench import Measured
from testnet.lab.bench.trees.models import open_course

TREES: Final = TreeSettings(depth=6, rounds=25)
PEER: Final = {"objective": "binary:logistic", "tree_method": "hist", "eta": 0.15, "lambda": 10}
UNSEEN_ROWS: Final = 50_000


def measure_speed(count: int, columns: int) -> Measured:
    """Both sides begin with columns in memory, so both times include the search for bins."""
    import xgboost
    from sklearn.metrics import roc_auc_score

    rows, unseen = _invent_table(count, columns, 0), _invent_table(UNSEEN_ROWS, columns, 1)
    ours, theirs, tables = dict[str, float](), dict[str, float](), list[PreparedTable]()

    def prepare(settings: TrainSettings, study: StudyFacts) -> Asking[StudyResult]:
        tables.append((yield from prepare_table(settings, study)))
        return StudyResult({})

    frames = rows[: count // 10], rows[count // 10 : count // 2], rows[count // 2 :]
    with open_course(frames, prepare, label="y") as (course, sites):
        _timed(ours, "features", lambda: deque(course.run_locally(sites), 0))
        coded = _timed(ours, "features", lambda: [*map(tables[0].read, sites)])
    table, x = replace(tables[0].table, held=()), rows.drop(columns="y")
    margins_of(at_home(fit_trees(table, TreeSettings(6, 1)), coded[0]).final, coded[0].codes)
    fitted = _timed(ours, "fit", lambda: at_home(fit_trees(table, TREES), *coded)).final
    forest = require(fitted if isinstance(fitted, Forest) else None, "these are trees")
    binned = _timed(
        theirs, "features", lambda: xgboost.QuantileDMatrix(x, rows["y"], enable_categorical=True)
    )
    terms = PEER | {"max_depth": TREES.depth, "colsample_bylevel": 0.25}
    peer = _timed(theirs, "fit", lambda: xgboost.train(terms, binned, len(forest.leaves)))
    model = as_trained(tables[0].features, forest)
    ours["auc"] = roc_auc_score(unseen["y"], model.predict_proba(unseen)[:, 1])
    theirs["auc"] = roc_auc_score(unseen["y"], peer.inplace_predict(unseen[x.columns]))
    exported = bytearray(require(encode_xgboost(model.features, forest), "it is small"))
    same, frame = xgboost.Booster(model_file=exported), xgboost_frame(model, rows)
    _timed(ours, "predict", lambda: model.predict_proba(x))
    _timed(theirs, "predict", lambda: same.inplace_predict(frame))
    for side in (ours, theirs):
        side["train_cpu_s"] = side["features_cpu_s"] + side["fit_cpu_s"]
    for name in ("train", "predict"):
        ours[f"{name}_ratio"] = ours[f"{name}_cpu_s"] / theirs[f"{name}_cpu_s"]
    return ours, theirs


def _timed[T](figures: dict[str, float], name: str, work: Callable[[], T]) -> T:
    gc.collect()  # A full collection takes half as long as a prediction, and can hit either side.
    clocks = {f"{name}_cpu_s": time.process_time, f"{name}_s": time.perf_counter}
    began = {name: clock() - figures.get(name, 0) for name, clock in clocks.items()}
    result = work()
    figures |= {name: clock() - began[name] for name, clock in clocks.items()}
    return result


def _invent_table(count: int, columns: int, seed: int) -> Any:
    """Twelve columns matter. One has categories, and one has gaps."""
    import pandas as pd

    chance = np.random.default_rng(seed)
    x, ward = chance.normal(size=(columns - 1, count)), chance.integers(30, size=count)
    odds = np.sin(2 * x[:8]).sum(axis=0) + x[8] * x[9] + x[10] + (ward % 3 - 1)
    x[10, chance.random(count) < 0.1] = np.nan
    wards = pd.Categorical.from_codes(ward, [f"ward {number}" for number in range(30)])
    y = (chance.logistic(size=count) < odds).astype(int)
    return pd.DataFrame(x.T).add_prefix("x").assign(ward=wards, y=y)
