"""Honest sites that differ in size and kind, with the defaults of `aios learn new`."""

from dataclasses import replace

import numpy as np
import pytest

from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.planning.wishes import TaskWishes
from compute.training.exposure import check_base
from compute.verify.judge import judge
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, Objective
from testnet.data.digits import load_digits_split
from testnet.lab.bench.learning.sites import load_sites, score_unseen
from testnet.lab.bench.private import simulation
from tests.compute.extraction import slices


def simulate(shared, name):
    if not (folder := shared / "data" / "sites" / name).is_dir():
        pytest.skip("no sites in the shared folder")
    tables = load_sites(folder, 0.2)
    sizes = tuple(site.num_rows for site in tables.sites)
    given = simulation.PrivateTables(
        tables.pooled, tables.public, tables.unseen, tables.label, sizes
    )
    return tables, simulation.SimulatedTask(given, len(sizes), TaskWishes(), seed=0)


def test_all_regions_count_although_one_has_most_rows(shared, monkeypatch):
    impacts = []

    def watch(asked, blobs):
        impacts.append((judged := judge(replace(asked, version=3), blobs)).result.impacts)
        return judged

    monkeypatch.setattr(simulation, "judge", watch)
    tables, task = simulate(shared, "housing")
    assert score_unseen(task.features, task.task.model, task.train(), tables)["r2"] > 0.6
    assert min(impacts[0]) > 0


def test_no_site_refuses_the_models_of_a_rare_class(shared):
    tables, task = simulate(shared, "crash")
    assert score_unseen(task.features, task.task.model, task.train(), tables)["auc"] > 0.7


@pytest.mark.parametrize(
    "spec",
    [
        ModelSpec(ModelKind.MLP, (5, 64, 2), Activation.RELU),
        ModelSpec(ModelKind.LINEAR, (5, 2)),
        ModelSpec(ModelKind.LINEAR, (5, 1), objective=Objective.REGRESSION),
    ],
)
def test_a_small_site_accepts_ordinary_bases(spec):
    for seed in range(20):
        x = np.random.default_rng(seed).normal(size=(22, 5)).astype(np.float32)
        y = x[:, 0] if spec.objective is Objective.REGRESSION else (x[:, 0] > 0).astype(np.int64)
        check_base(spec, initial_parameters(spec, bytes([seed])), LocalData(x, y))


def test_a_base_with_a_few_twin_units_is_refused():
    rows, trap = load_digits_split()[0], slices(np.linspace(-0.02, 0.02, 24))
    with pytest.raises(Invalid, match="base_singles_out_rows"):
        check_base(trap.spec, trap.bases[0], LocalData(rows.x[:1024], rows.y[:1024]))
