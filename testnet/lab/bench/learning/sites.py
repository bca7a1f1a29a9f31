"""Tables whose sites differ in size and kind, and what a joint model must beat on them."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from statistics import mean
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import ONE, Float64s, Int32s, quantize
from compute.features.api import transform_labelled
from compute.features.document import FeaturesDocument, NumberLabel
from compute.models.dense import DenseFamily
from compute.models.local_data import Labels
from compute.planning.split import hold_back
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import load_table
from p2p_aios.types.model import ModelSpec

LABELS: Final = {"heart": "disease", "bank": "y", "housing": "median_house_value", "crash": "dead"}
RUNS: Final = 3


@dataclass(frozen=True, slots=True)
class SiteTables:
    sites: tuple[pa.Table, ...]
    public: pa.Table
    unseen: pa.Table
    label: str

    @property
    def pooled(self) -> pa.Table:
        return _join(self.sites)


def load_sites(folder: Path, share: float) -> SiteTables:
    """It has `site-*.csv` and `unseen.csv`. Without a `public.csv`, each site publishes this share
    of its rows. Raises Invalid: `too_few_rows`, and as `load_table`."""
    label, unseen = LABELS[folder.name], _read(folder / "unseen.csv")
    if not (sites := tuple(map(_read, sorted(folder.glob("site-*.csv"))))):
        raise Invalid("too_few_rows", f"{folder} has no file site-*.csv")
    if (folder / "public.csv").exists():
        return SiteTables(sites, _read(folder / "public.csv"), unseen, label)
    sites, held = zip(*(hold_back(site, label, share) for site in sites), strict=True)
    return SiteTables(sites, _join(held), unseen, label)


def score_unseen(
    features: FeaturesDocument, model: ModelSpec, parameters: Int32s, tables: SiteTables
) -> dict[str, float]:
    unseen = transform_labelled(features, tables.unseen)
    z = DenseFamily(model).outputs(parameters, quantize(unseen.x)) / ONE
    if isinstance(features.label, NumberLabel):
        return _score(unseen.y, z[:, 0])
    odds = np.exp(z - z.max(axis=1, keepdims=True))
    return _score(unseen.y, odds / odds.sum(axis=1, keepdims=True))


def report_missing_rivals(report: Callable[[str], None]) -> None:
    if not find_spec("sklearn"):
        report("scikit-learn: left out, because it needs the extra `bench`")


def score_rivals(features: FeaturesDocument, tables: SiteTables) -> dict[str, float]:
    """A constant, and scikit-learn's linear model of the public rows alone and of all rows."""
    if not find_spec("sklearn"):
        return {}
    from sklearn.dummy import DummyClassifier, DummyRegressor
    from sklearn.linear_model import LogisticRegression, Ridge

    is_regression = isinstance(features.label, NumberLabel)
    figures: dict[str, float] = {}
    linear = Ridge() if is_regression else LogisticRegression(max_iter=1000)
    everything = _join([*tables.sites, tables.public])
    unseen = transform_labelled(features, tables.unseen)
    for name, learner, table in (
        ("constant", DummyRegressor() if is_regression else DummyClassifier(), everything),
        ("public", linear, tables.public),
        ("pooled", linear, everything),
    ):
        given = transform_labelled(features, table)
        learner.fit(given.x, given.y)
        answers = (learner.predict if is_regression else learner.predict_proba)(unseen.x)
        figures |= {f"{name}_{key}": value for key, value in _score(unseen.y, answers).items()}
    return figures


def mean_of_runs(runs: Sequence[dict[str, float]]) -> dict[str, float]:
    return {key: mean(run[key] for run in runs) for key in runs[0]}


def _score(truth: Labels, answers: Float64s) -> dict[str, float]:
    """`risk_ratio`: the mean probability of the rarer class, against its true share."""
    if answers.ndim == 1:
        return {"r2": float(1 - np.mean((answers - truth) ** 2) / np.var(truth))}
    of_truth = answers[np.arange(len(truth)), truth.astype(int)].clip(np.finfo(answers.dtype).eps)
    figures = {
        "accuracy_percent": 100 * float(np.mean(answers.argmax(axis=1) == truth)),
        "loss": float(-np.log(of_truth).mean()),
    }
    if answers.shape[1] == 2:
        rare = int(truth.mean() < 0.5)
        noes, yeses = np.sort(answers[truth == 0, 1]), answers[truth == 1, 1]
        below = (noes.searchsorted(yeses) + noes.searchsorted(yeses, "right")) / 2
        figures["auc"] = float(below.mean() / len(noes))
        figures["risk_ratio"] = float(answers[:, rare].mean() / np.mean(truth == rare))
    return figures


def _read(path: Path) -> pa.Table:
    return load_table(path, TableOptions()).table


def _join(tables: Sequence[pa.Table]) -> pa.Table:
    return pa.concat_tables(tables, promote_options="permissive")
