"""The training with an ε: what one row can change, the noise, and the models."""

import math
from dataclasses import replace
from datetime import date

import numpy as np
import pandas as pd
import pytest

from compute.privacy.discrete import secret_stream
from compute.studies.kinds.train_private.algorithm import ALGORITHM, CompareAtHome
from compute.studies.kinds.train_private.sums import NoisySum
from compute.studies.result import decode_result
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.errors import Invalid
from p2p_aios.types.privacy import COST_ONE
from p2p_aios.types.shared_noise import DEVIATION_MAX
from tests.studies.local import begin, frame_of, rows_of
from tests.studies.snapshots import cells_of, snap

SCHEMA = {
    "age": {"min": 0, "max": 120},
    "day": {"min": date(2020, 1, 1), "max": date(2025, 1, 1)},
    "ward": ["a", "b"],
    "ill": ["yes", "no"],
    "stage": [0, 1, 2],
    "visits": {"min": 0, "max": 30},
}
GOALS = [("ill", None), ("stage", None), ("visits", None), ("visits", "poisson")]


def patients(count, seed=0):
    random = np.random.default_rng(seed)
    age, ward = random.normal(size=count), random.integers(2, size=count)
    risk = 1.5 * age + ward + random.logistic(size=count)
    columns = {
        "age": (50 + 10 * age).round(),
        "day": "2022-03-04",
        "ward": np.where(ward, "b", "a"),
    }
    columns |= {"ill": np.where(risk > 3, "yes", "no"), "stage": np.digitize(risk, [-0.5, 1.5])}
    return pd.DataFrame(columns | {"visits": random.poisson(np.exp(1 + age / 2))})


def order(label="ill", epsilon=1, **options):
    usual = {"schema": SCHEMA, "columns": ["age", "day", "ward"], "rounds": 2}
    return ALGORITHM.make(label, epsilon=epsilon, **usual | options)


def seeded(rows, seed=0):
    return replace(rows, chance=secret_stream(bytes([seed]) * 32))


@pytest.fixture(autouse=True)
def without_comparison(monkeypatch, request):
    """It takes most of the time."""
    if "comparison" not in request.node.name:
        monkeypatch.setattr(CompareAtHome, "measure", lambda *_: [])


def train(made, frames, **changes):
    """The result, and all noisy sums that were asked."""
    course, needs = begin(ALGORITHM, made[0], len(frames)), ALGORITHM.needs(made[0])
    sites = [replace(rows_of(frame, needs), attachment=made[1], **changes) for frame in frames]
    first, *steps = course.run_locally([*map(seeded, sites, range(64))])
    assert first[0] == made[0].start
    sums = [part for question, _ in steps for part in parts_of(question) if part.layout]
    assert all(isinstance(part, NoisySum) for part in sums)
    return course.result, sums


def test_the_event_of_a_known_pair_is_the_positive_class():
    frame = patients(30).replace({"ill": {"yes": "case", "no": "control"}})
    result, _ = train(order(schema=SCHEMA | {"ill": ["control", "case"]}), [frame] * 3)
    assert unpack_outcome(result).features.decision.positive == "case"


def parts_of(question):
    return [own for part in getattr(question, "parts", ()) for own in parts_of(part)] or [question]


@pytest.mark.parametrize(("label", "goal"), GOALS)
def test_no_replaced_row_costs_more_than_is_charged(tmp_path, monkeypatch, label, goal):
    made, others = order(label, goal=goal), patients(30).to_csv(index=False)
    _, sums = train(made, [patients(30)] * 3)
    extremes = ("1e99{},9999-01-01,a,yes,0,1e300", "-1e3{},0001-01-01,b,no,2,0", "{}e9,,a,no,1,0")
    lines = [line.format(n) for line in extremes for n in range(4)]
    lines += ['"1,5",03/04/2021,?,yes,1,inf', "Total,x,x,x,x,x", ",,,,,", *others.split()[:2]]
    answers = []
    monkeypatch.setattr(f"{NoisySum.__module__}.discrete_normals", lambda n, *_: np.zeros(n, int))
    for line in lines:
        (path := tmp_path / "site.csv").write_text(others.replace("\n", f"\n{line}\n", 1))
        rows = snap(path, "not age == 50", ALGORITHM.needs(made[0])).rows()
        answers.append([value for part in sums for value in part.measure(rows)])
    vectors = np.array(answers, float) / (math.sqrt(2) * DEVIATION_MAX)  # Two sites are honest.
    costs = np.square(vectors[:, None] - vectors).sum(axis=2) / 2 * COST_ONE
    assert made[0].privacy.cost / 8 < costs.max() <= made[0].privacy.cost


@pytest.mark.parametrize(("sites", "colluders", "honest"), [(2, 1, 1), (4, 1, 3), (3, 9, 1)])
def test_the_honest_sites_alone_add_the_noise_of_the_guarantee(sites, colluders, honest):
    made = order(colluders=colluders)
    _, sums = train(made, [patients(0)] * sites)
    empty = seeded(rows_of(patients(0), ALGORITHM.needs(made[0])))
    variance = honest * np.var(replace(sums[0], size=20_000).measure(empty))
    for is_held in (False, True):
        own = [part for part in sums if part.is_held == is_held]
        reach = sum(part.levels**2 * (4 if part.is_signed else 2) for part in own)
        # The analytic Gaussian mechanism needs 4.225 sensitivities for ε = 1 at δ = 1e-6.
        assert math.sqrt(variance / reach) == pytest.approx(4.225, rel=0.015)


def test_any_term_is_clipped():
    made = order()
    _, (part, *_) = train(made, [patients(0)] * 2)
    tables = [rows_of(patients(count), ALGORITHM.needs(made[0])) for count in (0, 1)]
    wild = np.array([[np.inf], [np.nan], [-1e300], [3]])
    part = replace(part, size=16, is_signed=True, term=lambda *_: (wild, wild))
    part = replace(part, is_held=part.reader.read(tables[1]).folds[0] == 0)
    moved = math.dist(*(part.measure(seeded(rows)) for rows in tables))
    assert 0.999 * part.levels < moved <= part.levels + 4


@pytest.mark.parametrize(("label", "goal"), GOALS[::3])
def test_the_questions_do_not_depend_on_the_rows(label, goal):
    made, odd = order(label, goal=goal), patients(9).assign(age="old", ill="maybe", visits=-1e308)
    runs = [train(made, [frame] * 2) for frame in (patients(0), odd, patients(40))]
    assert runs[0][1] == runs[1][1] == runs[2][1]
    assert "little but noise" in runs[0][0].warnings[-1]
    assert frame_of(runs[0][0], "metrics").estimate.isna().all()


@pytest.mark.parametrize(("label", "goal"), GOALS)
def test_it_learns_and_its_scores_hold_on_new_rows(label, goal):
    result, _ = train(order(label, 5, goal=goal, rounds=25), [patients(2500, n) for n in (1, 2)])
    new, metrics = patients(4000), frame_of(result, "metrics").set_index("metric")
    model = unpack_outcome(result)
    if label == "visits":
        errors = np.asarray(model.predict(new)) - new.visits
        score, stated = 1 - np.square(errors).mean() / new.visits.var(), metrics.loc["r2"]
        assert score > np.corrcoef(new.age, new.visits)[0, 1] ** 2 - (0 if goal else 0.02)
        assert abs(errors.mean()) < 0.25
    else:
        chances, truth = model.predict_proba(new), pd.get_dummies(new[label]).to_numpy()
        score, stated = -np.log(chances[truth]).mean(), metrics.loc["log_loss"]
        assert score < -0.85 * truth.mean(0) @ np.log(truth.mean(0))
        assert chances.mean(0) == pytest.approx(truth.mean(0), abs=0.025)
    assert stated.conf_low < score < stated.conf_high
    assert 0 < stated.noise < 0.1


def test_a_log_loss_that_noise_drowns_is_left_out():
    result, _ = train(order("ill", 1, rounds=5), [patients(900).assign(ill="no")] * 2)
    shown = frame_of(result, "metrics").set_index("metric")
    assert shown.estimate.notna()["accuracy"]
    assert shown.conf_low["log_loss"] != 0


def test_sites_without_rows_leave_the_public_fit():
    result, _ = train(order(schema=None, public=patients(400), rounds=20), [patients(0)] * 3)
    new = patients(2000, 1)
    chances = unpack_outcome(result).predict_proba(new)[:, 1]
    assert np.corrcoef(chances, new.ill == "yes")[0, 1] > 0.42
    assert chances.mean() == pytest.approx((new.ill == "yes").mean(), abs=0.05)


def test_the_comparison_stays_at_home_and_may_fail():
    def fail(*_):
        raise OSError

    kept, frames = {}, [patients(300)] * 2
    result, _ = train(order(), frames, keep=kept.__setitem__)
    assert frame_of(decode_result(kept["comparison.json"]), "comparison").alone[0] > 0.7
    assert list(result.tables) == ["metrics"]
    assert train(order(), frames, keep=fail)[0] == result


def test_where_judges_each_cell_and_a_person_has_one_fold(tmp_path):
    lines = ["9,2021-05-06 10:00,A,no", "old,soon,b,no", "70,2021-05-07,,no"]
    (path := tmp_path / "site.csv").write_text("\n".join(["age,day,ward,ill", *lines]))
    for where, ages in {
        "not age > 10": ["9"],
        "day <= 2021-05-06 or ward is missing": ["9", "70"],
        "ward != 'a' or age == 70.0": ["old", "70"],
    }.items():
        assert cells_of(snap(path, where, ALGORITHM.needs(order()[0])))["age"] == ages
    made, frame = order(person="id"), patients(60).assign(id=np.arange(60) % 30)
    reader = train(made, [frame] * 2)[1][0].reader
    folds = reader.read(rows_of(frame, ALGORITHM.needs(made[0]))).folds.tolist()
    assert (folds[:30], len({*folds})) == (folds[30:], 5)
    with pytest.raises(Invalid, match="unknown_column"):
        snap(path, "", ALGORITHM.needs(made[0]))


@pytest.mark.parametrize(
    ("options", "code"),
    [
        *(({"epsilon": own}, "budget_malformed") for own in (0, 21, math.inf, math.nan)),
        *(
            ({"schema": own}, "wish_malformed")
            for own in (None, "absent.toml", SCHEMA | {"age": 3})
        ),
        ({"schema": SCHEMA | {"age": {"min": 1, "max": 1}}}, "wish_malformed"),
        ({"schema": SCHEMA | {"ill": ["yes"]}}, "features_malformed"),
        ({"schema": SCHEMA | {"ward": [*range(3000)]}}, "study_too_large"),
        ({"model": "trees"}, "wish_malformed"),
        ({"goal": "poisson"}, "wish_malformed"),
        ({"label": "other"}, "unknown_column"),
    ],
)
def test_the_submitter_refuses_wrong_options(options, code):
    with pytest.raises(Invalid, match=code):
        ALGORITHM.needs(order(**options)[0])


def test_another_attachment_is_refused():
    with pytest.raises(Invalid, match="study_malformed"):
        train((order()[0], order("stage")[1]), [patients(0)] * 2)
