"""Labels and faults that must neither lose a model nor spoil it in silence."""

import numpy as np
import pandas as pd
import pytest
from sklearn.metrics import get_scorer

from compute.export.place import own_paths
from compute.planning.tables import refuse_overwriting
from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.training import comparison
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.errors import Invalid
from tests.studies.local import run, trace
from tests.studies.trained import WILLING, save_training

X, NOISE = np.random.default_rng(0).normal(size=(2, 300))
ROWS = pd.DataFrame({"x": X})


@pytest.fixture(autouse=True)
def _fail_at_home(monkeypatch):
    """It also saves most of the time."""

    def fail(*_):
        raise MemoryError

    monkeypatch.setattr(comparison, "fit_site", fail)


def train(y, rows=ROWS, model="linear", **options):
    rows, settings = rows.assign(y=y), ALGORITHM.make("y", model=model, **options)
    return run(ALGORITHM, settings, [rows[:100], rows[100:]], rules=WILLING)


def test_the_event_of_a_known_pair_is_positive_and_only_a_censoring_flag_gets_a_warning():
    is_event = X + NOISE > 1
    known, other = (train(np.where(is_event, *pair)) for pair in (("case", "control"), "ba"))
    assert unpack_outcome(known).features.decision.positive == "case"
    assert "--positive" not in "".join([*known.warnings, *other.warnings])
    assert "positive_class" not in known.facts
    rows, settings = ROWS.assign(CNSR=is_event * 1), ALGORITHM.make("CNSR", model="linear")
    flag = run(ALGORITHM, settings, [rows[:100], rows[100:]], rules=WILLING)
    assert "For the other class, give --positive '0'" in "".join(flag.warnings)
    assert sum(events for _, events, *_ in known.tables["calibration"].rows) == is_event.sum()


def test_the_top_of_a_card_names_the_positive_class_of_an_unknown_pair(tmp_path):
    rows = ROWS.assign(ill=np.where(X > NOISE, "cat", "dog"))
    save_training(tmp_path / "m", [rows[n::3] for n in range(3)], model="linear", rounds=None)
    top = (tmp_path / "m" / "README.md").read_text().partition("\n## ")[0].replace("\\", "")
    assert "The positive class is 'dog'; for the other, give --positive 'cat'." in top


def test_a_label_that_differs_by_site_is_not_said_to_have_other_units():
    said = " ".join(train((20 + X + NOISE) * np.repeat([1, 3], [100, 200])).warnings)
    assert "the label 'y' is much larger or smaller" in said
    assert "other units" not in said


def test_a_fold_that_is_small_by_chance_is_mended_by_another_seed():
    rows, refusals = ROWS.assign(y=X + NOISE), []
    for seed in range(6):
        try:
            run(ALGORITHM, ALGORITHM.make("y", model="linear", seed=seed), [rows[:12], rows[12:24]])
        except Invalid as fault:
            refusals.append(fault.message)
    assert 0 < len(refusals) < 6
    assert all("another --seed" in message for message in refusals)


def test_the_usual_steps_cover_the_fits_without_each_site():
    rows = ROWS.assign(y=(abs(X) > 0.7) * 1)
    settings = ALGORITHM.make("y", model="trees", depth=2, leave_site_out=True)
    _, steps = trace(ALGORITHM, settings, [rows[:150], rows[150:]], rules=WILLING)
    assert 80 < len(steps) <= ALGORITHM.usual_steps(settings)


def test_a_failed_comparison_does_not_lose_the_model(caplog):
    result = train(X + NOISE / 2)
    assert unpack_outcome(result).score(ROWS, X) > 0.98
    assert "sites" not in result.tables
    assert not result.warnings
    assert "has failed (MemoryError)" in caplog.text


@pytest.mark.parametrize("classes", [("no", "Yes"), (False, True), ("Cancer", "COPD", "flu")])
def test_scikit_learn_scores_the_labels_as_pandas_holds_them(classes):
    y = np.array(classes)[pd.qcut(X + NOISE / 9, len(classes), labels=False)]
    model = unpack_outcome(train(y.astype(str)))
    assert model.classes_.tolist() == sorted(classes)
    assert get_scorer("accuracy")(model, ROWS, y) == model.score(ROWS, y) > 0.85
    assert get_scorer("neg_log_loss")(model, ROWS, y) > -0.3
    assert "Yes" not in classes or model.features.decision.positive == "Yes"


@pytest.mark.parametrize("y", [NOISE, 1 * (NOISE > 0)])
def test_a_model_that_has_learned_nothing_says_so(y):
    assert "not clearly better than a constant" in " ".join(train(y).warnings)


def test_a_code_among_the_labels_is_warned_of():
    assert "extreme outliers" in " ".join(train([999, *X[1:]]).warnings)


def test_predicted_costs_add_up_to_the_true_ones():
    costs = (np.arange(300) % 4 == 0) * np.exp(2 * abs(X) + NOISE)
    result = train(costs, model="trees", goal="poisson", rounds=4)
    assert result.facts["trees"]
    assert unpack_outcome(result).predict(ROWS).sum() == pytest.approx(costs.sum(), rel=0.002)


def test_odd_names_of_columns_stop_nothing():
    rows = ROWS.assign(**dict.fromkeys(["a\x96b", "z" * 2000], NOISE))
    result = train(X + NOISE / 9, rows)
    assert unpack_outcome(result).score(rows, X) > 0.99
    assert " ".join(result.warnings).count("its name needs") == 2


def test_no_output_replaces_a_file_of_the_folder(tmp_path):
    save_training(folder := tmp_path / "model", model="linear")
    refuse_overwriting(folder / "predictions.csv", *own_paths(folder))
    for name in ("metrics.csv", "importances.svg", "result.json"):
        with pytest.raises(Invalid, match="output_is_input"):
            refuse_overwriting(folder / name, *own_paths(folder))
