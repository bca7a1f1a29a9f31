"""What the planner takes from the public rows for a task with a guarantee."""

from dataclasses import replace

import numpy as np
import pyarrow as pa
import pytest
from sklearn.linear_model import LogisticRegression, Ridge

from compute.exact.shard import read_shard
from compute.planning.public_start import fit_linear, linear_rows
from compute.planning.split import hold_back
from compute.planning.steps import plan_task
from compute.planning.taskfile import read_task
from compute.privacy import discrete, dp_sgd
from compute.privacy.consent import Consent
from compute.sdk.learning import write_task
from p2p_aios.errors import Invalid
from p2p_aios.types.model import ModelKind, ModelSpec, Objective
from p2p_aios.units import FIXED_ONE
from testnet.data.census import LABEL, invent_census, load_adult
from testnet.lab.bench.learning.fairness import request_of
from testnet.lab.bench.learning.sites import SiteTables, load_sites
from testnet.lab.bench.learning.train_tables import BenchTable
from testnet.lab.bench.private.uneven import MASKED, OPEN, PUBLIC_SHARE, measure_case
from testnet.trials.preparation import prepare_training


def table(rows, classes=2):
    """With no classes, the label is a skewed amount."""
    chance = np.random.default_rng(rows)
    x = chance.normal(size=(rows, 4))
    if classes:
        label = (x[:, :classes] + chance.gumbel(size=(rows, classes))).argmax(axis=1)
    else:
        label = chance.exponential(np.exp(x[:, 0] / 2))
    return pa.table({**dict(zip("abcd", x.T, strict=True)), "y": label})


def plan(public, sizes=(20_000, 200), **wishes):
    return plan_task(public, public, "y", sizes, replace(OPEN, **wishes))


@pytest.mark.parametrize(
    ("classes", "model", "peer"),
    [
        (2, ModelSpec(ModelKind.LOGISTIC, (4, 1)), LogisticRegression(C=1 / 8)),
        (3, ModelSpec(ModelKind.LINEAR, (4, 3)), LogisticRegression(C=1 / 8)),
        (0, ModelSpec(ModelKind.LINEAR, (4, 1), objective=Objective.REGRESSION), Ridge(8)),
    ],
)
def test_the_fit_is_that_of_scikit_learn(classes, model, peer):
    *columns, y = (column.to_numpy() for column in table(300, classes).columns)
    x = np.column_stack(columns)
    weights = fit_linear(linear_rows(model, x, y), 8)
    assert weights[:, :-1] == pytest.approx(np.atleast_2d(peer.fit(x, y).coef_), abs=0.005)
    assert weights[:, -1] == pytest.approx(peer.intercept_, abs=0.005)


def test_the_start_has_not_seen_the_rows_that_choose_the_round():
    public = table(200)
    planned = plan(public)
    held, given = hold_back(public, "y", planned.start_share)
    assert len(read_shard(planned.uploads[1], 4, 2).labels) == len(held) == 200 - len(given)

    def with_a_reversed(part):
        a = public["a"].to_numpy().copy()
        is_in = np.isin(a, part["a"].to_numpy())
        a[is_in] = a[is_in][::-1]
        return plan(public.set_column(0, "a", pa.array(a))).task

    other_test, other_start = with_a_reversed(held), with_a_reversed(given)
    assert other_test.base == planned.task.base != other_start.base
    assert other_start.test_shard == planned.task.test_shard != other_test.test_shard


@pytest.mark.parametrize("wishes", [{}, {"model": "mlp"}, {"optimizer": "adam"}])
def test_each_site_takes_a_few_steps_over_all_its_rows(wishes):
    task = plan(table(200), (20_499, 200), **wishes).task
    assert task.plan.batch >= 20_499
    assert task.plan.epochs == 4
    assert task.protection.covers(Consent().protection)


def test_few_private_rows_get_short_steps_and_a_start_from_most_public_rows():
    few, many = plan(table(400), (100, 100)), plan(table(400), (50_000, 50_000))
    assert 10 * few.task.plan.learning_rate < many.task.plan.learning_rate
    assert (few.start_share, many.start_share) == (0.9, 0.25)


def test_screening_among_many_updates_gets_half_of_the_public_rows():
    assert plan(table(400), (100,) * 10).start_share == 0.5


def test_a_rate_and_a_clip_of_the_user_stay():
    task = plan(table(200, 0), rate=0.125, protection="clip=7").task
    assert (task.plan.learning_rate, task.protection.clip) == (FIXED_ONE // 8, 7 * FIXED_ONE)


@pytest.mark.parametrize("rows", [4, 39, 40])
def test_very_few_public_rows_are_not_divided(rows):
    planned = plan(table(rows, 0))
    assert (planned.task.test_rows < rows) == (planned.start_share is not None) == (rows == 40)


@pytest.mark.parametrize("classes", [0, 3])
def test_a_task_file_gives_the_same_start_and_clip(classes, tmp_path):
    public, file = table(200, classes), tmp_path / "task.toml"
    write_task(file, public, "y", OPEN, test=public, rows=20_000)
    assert read_task(file).task == plan(public, (20_000,)).task
    file.write_text(file.read_text().replace("start_share = 0.", "start_share = 1."))
    with pytest.raises(Invalid, match="start_share must be"):
        read_task(file)


def test_skewed_amounts_are_learned_within_the_usual_clip():
    sites = tuple(table(rows, 0) for rows in (9000, 5000, 1000))
    tables = SiteTables(sites, table(400, 0), table(4000, 0), "y")
    assert plan(tables.public).task.protection.covers(Consent().protection)
    own, rivals = measure_case(tables, MASKED, 1)
    assert own["r2"] > max(rivals["public_r2"], rivals["pooled_r2"] - 0.01)


def test_the_periods_of_a_bank_add_to_the_public_rows(shared):
    own, rivals = measure_case(load_sites(shared / "data/sites/bank", PUBLIC_SHARE), MASKED, 1)
    assert own["auc"] > rivals["public_auc"] + 0.015
    assert own["risk_ratio"] == pytest.approx(1, abs=0.15)


def test_noise_does_not_spoil_what_the_public_rows_know_of_rare_deaths(shared):
    own, _ = measure_case(load_sites(shared / "data/sites/crash", PUBLIC_SHARE), MASKED, 3)
    assert own["auc"] >= 0.75


def test_sites_of_20_000_and_200_rows_learn_without_masks(shared, monkeypatch):
    chance = np.random.default_rng(0).bytes
    monkeypatch.setattr(
        dp_sgd, "discrete_normals", lambda *a: discrete.discrete_normals(*a, chance)
    )
    census = load_adult(shared / "data/adult")
    sites = (census.given[:20_000], census.given[20_000:20_200])
    tables = SiteTables(sites, census.unseen[:200], census.unseen[2000:], LABEL)
    own, rivals = measure_case(tables, OPEN, 1)
    assert own["accuracy_percent"] > max(83.5, rivals["public_accuracy_percent"])


def test_the_benchmark_of_fairness_plans_a_guarantee():
    census = invent_census()
    request = request_of(BenchTable(census.given, census.unseen, LABEL), "penalty", "epsilon=8")
    planned = prepare_training(request, lambda _: None).planned
    assert planned.task.guarantee.epsilon == 8 * FIXED_ONE
    assert planned.task.plan.mitigation.penalty
    assert planned.start_share is None
