"""Trains the models that the benchmark compares, in this process, and scores them."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np

from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.snapshot import take_snapshot
from compute.contributor.studies.used_rows import UsedRows
from compute.exact.quantize import Float64s
from compute.export.api import TrainedModel
from compute.sdk.studies import order_study
from compute.studies.cohort import read_cohort
from compute.studies.course import StudyCourse
from compute.studies.registry import find_algorithm
from compute.studies.ring import layout_bytes
from compute.studies.rows import RowNeeds, SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.settings import read_settings
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import require

RULES: Final = DisclosureRules(allows_trees=True, allows_wide_models=True)
RESAMPLES: Final = 1000


@dataclass(frozen=True, slots=True)
class DividedTable:
    """Data frames with the column `origin`, which names the site of a row and is no input."""

    given: Any
    unseen: Any
    label: str
    options: Mapping[str, Any] = field(default_factory=dict)

    @property
    def sites(self) -> dict[Any, Any]:
        return {name: rows.drop(columns="origin") for name, rows in self.given.groupby("origin")}

    @property
    def classes(self) -> list[Any]:
        values = sorted(self.given[self.label].unique())
        return values if len(values) < 10 else []

    def predict(self, model: TrainedModel) -> Float64s:
        rows = self.unseen
        return model.predict_proba(rows) if self.classes else model.predict(rows)

    def by_site(self, predictions: Mapping[Any, Float64s]) -> Float64s:
        """For each unseen row, the prediction of its own site."""
        return np.array([predictions[site][row] for row, site in enumerate(self.unseen["origin"])])

    def score(self, predictions: Float64s, rows: Any = slice(None)) -> float:
        """The AUC, as the mean of one class against the rest, or R²."""
        from sklearn.metrics import r2_score, roc_auc_score

        truth = self.unseen[self.label].to_numpy()[rows]
        if self.classes:
            return float(roc_auc_score(truth[:, None] == np.array(self.classes), predictions[rows]))
        return float(r2_score(truth, predictions[rows]))

    def paired_interval(self, ours: Float64s, theirs: Float64s) -> Float64s:
        """Of 95 %, for the difference of their scores, by the bootstrap."""
        samples = np.random.default_rng(0).integers(len(ours), size=(RESAMPLES, len(ours)))
        differences = [self.score(ours, rows) - self.score(theirs, rows) for rows in samples]
        return np.quantile(differences, (0.025, 0.975))


def train_jointly(tables: DividedTable) -> tuple[TrainedModel, list[int]]:
    """The whole algorithm, without masks and chain. Also gives a site's bytes in each step."""
    sites = [*tables.sites.values()]
    with open_course(sites, label=tables.label, **tables.options) as (course, rows):
        sizes = [layout_bytes(question.layout) for question, _ in course.run_locally(rows)]
    return unpack_outcome(require(course.result, "it has ended")), sizes


@contextmanager
def open_course(
    frames: Sequence[Any], conduct: Callable[..., Any] | None = None, **options: Any
) -> Iterator[tuple[StudyCourse, list[SiteRows]]]:
    """conduct: in place of the algorithm's own."""
    # The sites may differ in any column, since the pooled peers get the same values.
    order = order_study("train-private" if "epsilon" in options else "train", accept="*", **options)
    algorithm, names = find_algorithm(order.kind), tuple(map(str, range(len(frames))))
    settings = read_settings(algorithm.settings, order.settings)
    with open_rows(frames, order.needs) as read:
        sites = [replace(rows, attachment=order.attachment) for rows in read]
        algorithm = replace(algorithm, conduct=conduct or algorithm.conduct)
        rules, cohort = (RULES,) * len(names), read_cohort(order.cohort)
        yield StudyCourse(algorithm, settings, names, rules, bytes(32), cohort), sites


@contextmanager
def open_rows(frames: Sequence[Any], needs: RowNeeds) -> Iterator[list[SiteRows]]:
    """Read each data frame as a site would."""
    sites = []
    with TemporaryDirectory(prefix="aios-bench-") as folder:
        for name, frame in enumerate(frames):
            frame.to_parquet(path := Path(folder, f"{name}.parquet"), index=False)
            source = DataOrigin(path, TableUse(), ""), generate_key(), needs, read_cohort("")
            used = UsedRows(Path(folder, "used"))
            sites.append(take_snapshot(Path(folder, str(name)), *source, used).rows())
        yield sites


def predict_by_xgboost(tables: DividedTable, rows: Any) -> Float64s:
    """Rate 0.1. A fifth of the rows chooses the rounds, and the last fit uses all rows."""
    import xgboost

    x, y, unseen = _split_label(tables, rows)
    goal = "count:poisson" if tables.options.get("goal") == "poisson" else "reg:squarederror"
    terms: dict[str, Any] = {"eta": 0.1, "objective": goal, "nthread": 1}
    if len(tables.classes) == 2:
        terms["objective"] = "binary:logistic"
    elif tables.classes:
        terms |= {"objective": "multi:softprob", "num_class": len(tables.classes)}
    whole = xgboost.DMatrix(x, y, enable_categorical=True)
    order = np.random.default_rng(0).permutation(len(y))
    held, rest = map(whole.slice, np.split(order, [len(y) // 5]))
    trial = xgboost.train(
        terms, rest, 1000, evals=[(held, "held")], early_stopping_rounds=20, verbose_eval=False
    )
    said = xgboost.train(terms, whole, trial.best_iteration + 1).inplace_predict(unseen)
    return np.column_stack([1 - said, said]) if len(tables.classes) == 2 else np.asarray(said)


def predict_linearly(tables: DividedTable, rows: Any) -> Float64s:
    """scikit-learn with a penalty of 1, on scaled numbers and one-hot categories."""
    from sklearn import compose, impute, linear_model, pipeline, preprocessing

    x, y, unseen = _split_label(tables, rows)
    numbers = impute.SimpleImputer(add_indicator=True), preprocessing.StandardScaler()
    inputs = compose.make_column_transformer(
        (pipeline.make_pipeline(*numbers), list(x.select_dtypes("number"))),
        remainder=preprocessing.OneHotEncoder(handle_unknown="ignore", sparse_output=False),
    )
    last = linear_model.LogisticRegression(max_iter=999) if tables.classes else linear_model.Ridge()
    if tables.options.get("goal") == "poisson":
        last = linear_model.PoissonRegressor(alpha=1 / len(y), max_iter=999)
    model = pipeline.make_pipeline(inputs, last).fit(x, y)
    return np.asarray(model.predict_proba(unseen) if tables.classes else model.predict(unseen))


def _split_label(tables: DividedTable, rows: Any) -> tuple[Any, Any, Any]:
    import pandas as pd

    x, y = (
        pd.concat([rows, tables.unseen]).drop(columns=["origin", tables.label]),
        rows[tables.label],
    )
    x = x.astype(dict.fromkeys(x.select_dtypes(exclude="number"), "category"))
    return x[: len(y)], y.map(tables.classes.index) if tables.classes else y, x[len(y) :]
