"""A column that leaks the label is named, and so are sites that stand in for it."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.registry import find_kind
from compute.studies.training import shortcuts
from compute.studies.training.preparing import prepare_table
from tests.studies.local import run, trace
from tests.studies.trained import WILLING

CHANCE, N = np.random.RandomState(0), np.arange(300)
X, NOISE, AGE = CHANCE.normal(size=(3, 300))
DAYS = [f"2020-{1 + n % 12:02}-{1 + n % 28:02}" for n in N]


def only_the_checks(settings, study):
    return (yield from shortcuts.find_shortcuts((yield from prepare_table(settings, study)), study))


def divide(x, y, site=N % 3):
    return [rows for _, rows in pd.DataFrame({"age": AGE, "x": x, "y": y}).groupby(site)]


def check(frames, **options):
    algorithm = replace(ALGORITHM, conduct=only_the_checks, checks=None)
    course, steps = trace(algorithm, ALGORITHM.make("y", **options), frames)
    return course.result, steps[-1][1]


LEAKS = {
    "threshold": (X, 1 * (X > 0)),
    "rare class": (X, 1 * (X > 1.7)),
    "normal range": (X, 1 * (abs(X) > 1)),
    "copy with slips": (1 * ((X > 0) ^ (N % 40 == 0)), 1 * (X > 0)),
    "category": (np.array([*"abcdefg"])[N % 7], 1 * (N % 7 % 2)),
    "missing number": (np.where(X > 0, NOISE, np.nan), 1 * (X > 0)),
    "missing date": (np.where(X > 0, DAYS, None), 1 * (X > 0)),
    "missing category": (np.where(X > 0, np.array([*"uv"])[N % 2], None), 1 * (X > 0)),
    "classes": (X, np.array([*"cadb"])[np.digitize(X, [-1, 0, 1])]),
    "logarithm": (X, np.exp(X)),
    "price list": (np.array([*"abcdefg"])[N % 7], N % 7 + NOISE / 9),
}
HONEST = {
    "strong predictor": (X, 1 * (X + NOISE / 2 > 0)),
    "earlier measurement": (X, X + NOISE / 2),
    "repeated persons": (X[N % 30], 1 * (NOISE[N % 30] > 0)),
    "three events at the top": (X, 1 * (np.sort(X)[-3] <= X)),
    "outlier": (X, np.where(X.max() == X, 900, NOISE)),
    "many categories": ([f"w{n % 70}x" for n in N], 1 * (X > 0)),
}


@pytest.mark.parametrize("case", LEAKS)
def test_a_leaking_column_is_named(case):
    result, _ = check(divide(*LEAKS[case]))
    assert (result.facts["leaking_columns"], result.facts["site_determines_label"]) == (1, 0)
    assert result.warnings[-1].startswith("Column 'x' alone nearly gives away the label 'y'")


@pytest.mark.parametrize("case", HONEST)
def test_an_honest_column_is_not(case):
    assert not shortcuts.has_shortcut(check(divide(*HONEST[case]))[0])


def test_small_sites_samples_and_counts_show_a_leak_too(monkeypatch):
    assert check(divide(*LEAKS["threshold"], N % 30))[0].facts["leaking_columns"] == 1
    monkeypatch.setattr(shortcuts, "_JUDGED_ROWS", 50)
    assert check(divide(X, np.exp(X + 2).round()), goal="poisson")[0].facts["leaking_columns"] == 1


@pytest.mark.parametrize(
    ("y", "is_confounded"),
    [
        (np.array([*"abc"])[N % 3], True),
        (np.array([*"abcdefghi"])[N % 9], True),
        (1 * ((N % 3 == 0) ^ (N % 20 == 0)), True),
        (N % 3 + NOISE / 3, True),
        (1 * (N % 3 / 2 + NOISE > 0.5), False),
        (N % 3 / 2 + NOISE, False),
    ],
)
def test_the_site_determines_the_label(y, is_confounded):
    result, _ = check(divide(X, y))
    assert result.facts["site_determines_label"] == is_confounded
    assert ("The site largely determines" in str(result.warnings)) == is_confounded
    assert not any(f"site-{site}" in str(result.warnings) for site in range(3))


def test_the_total_does_not_tell_how_two_partners_share_their_events():
    labels = (1 * (np.array([50, own, 100 - own])[N % 3] > N // 3) for own in (40, 47, 58))
    assert [check(divide(X, y))[1][0] for y in labels] == [0, 0, 0]


@pytest.mark.parametrize(
    ("name", "model"), [("train", "linear"), ("train", "trees"), ("fedavg", "mlp")]
)
def test_the_report_of_such_a_model_promises_nothing(name, model):
    kind, rules = find_kind(name), replace(WILLING, allows_averaging=True)
    algorithm = kind.load("algorithm").ALGORITHM
    settings = algorithm.make("y", model=model, rounds=2, time="age")
    for columns, warning in (
        (LEAKS["missing date"], "Column 'x' alone"),
        ((X, 1 * (N % 3 == 0)), "The site largely"),
        (HONEST["strong predictor"], ""),
    ):
        result = run(algorithm, settings, divide(*columns), rules=rules)
        report = str(kind.load("report").present(settings, result))
        assert warning in str(result.warnings)
        assert ("expect a little less" in report) == (not warning)
        assert ("far too good" in report) == bool(warning)
    assert shortcuts.DISCLOSED in algorithm.discloses(settings, rules)
