"""The importances of a linear model are the spread of each column's contribution over the rows."""

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from compute.export.tabular import as_tabular
from compute.features.api import name_columns, transform
from compute.sdk.adapting import adapt_model
from compute.studies.kinds.train import algorithm
from compute.studies.kinds.train.report import present
from compute.studies.reports.table_model import NO_IMPORTANCES
from compute.studies.training.outcome import unpack_outcome
from compute.verify.folder import verify_folder
from tests.studies.local import run
from tests.studies.superseded import superseded
from tests.studies.trained import save_training

CHANCE = np.random.RandomState(0)
RISK, AGE, LEVEL = CHANCE.normal(size=(3, 600))
ROWS = pd.DataFrame({"age": AGE, "lactate": np.where(RISK > 0, LEVEL, np.nan)}).assign(
    sex=CHANCE.choice(["f", "m"], 600),
    seen=(np.datetime64("2020-01-01") + CHANCE.randint(900, size=600)).astype(str),
)


def thirds(label):
    return [ROWS.assign(ill=label)[n::3] for n in range(3)]


def spreads(model, rows):
    inputs = transform(model.features, pa.Table.from_pandas(rows)).astype(float)
    weights, sizes, start = as_tabular(model).weights, {}, 0
    for feature in model.features.features:
        own = slice(start, start := start + sum(c.width for _, c in name_columns(feature)))
        sizes[feature.name] = np.sqrt((inputs[:, own] @ weights[:, own].T).var(axis=0).sum())
    return pytest.approx({name: x / sum(sizes.values()) for name, x in sizes.items()}, abs=6e-4)


@pytest.mark.parametrize("label", [RISK + AGE, np.array([*"abc"])[np.digitize(RISK, [0, 1])]])
def test_gaps_categories_and_the_cycles_of_dates_count(label):
    settings = algorithm.ALGORITHM.make("ill", model="linear", rounds=1, time="age")
    result = run(algorithm.ALGORITHM, settings, thirds(label))
    model = unpack_outcome(result)
    assert model.features.features[2].cycles
    assert dict(result.tables["importances"].rows) == spreads(model, ROWS)


def test_the_folders_of_a_joint_and_an_adapted_model_show_them(tmp_path):
    sites, joint, own = thirds(1 * (RISK > 0)), tmp_path / "joint", tmp_path / "own"
    saved, _ = save_training(joint, sites, model="linear", time="age")
    adapted = adapt_model(joint, sites[0], own).model
    for folder, right in (
        (joint, spreads(unpack_outcome(saved.result), ROWS)),
        (own, spreads(adapted, sites[0])),
    ):
        shares = dict(pd.read_csv(folder / "importances.csv").to_numpy())
        assert shares == right
        assert shares["lactate"] > 0.8
        card = (folder / "README.md").read_text()
        assert f"| lactate | {shares['lactate']:.1%}" in card
        assert "gives away the label" in card
        assert not verify_folder(folder).differences
    adapt_model(joint, sites[1], own, may_replace=True)


def test_a_result_that_has_not_measured_them_shows_none():
    first = superseded("train", 1)
    settings = first.make("ill", model="linear", rounds=1, time="age")
    blocks = present(settings, run(first, settings, thirds(RISK))).blocks
    assert NO_IMPORTANCES in blocks
    assert {row[1] for row in blocks[-1].rows} == {"—"}
