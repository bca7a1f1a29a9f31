"""The slope and the intercept of calibration are those of R on the pooled rows."""

import numpy as np
import pytest

from tests.studies.oracle import from_r
from tests.studies.test_score import line, people, request_for, sites_of, validate

LOGISTIC = """
tight <- glm.control(1e-14, 100)
slope <- glm(y == "b" ~ x, binomial, d, control = tight)
level <- glm(y == "b" ~ offset(x), binomial, d, control = tight)
list(c(coef(slope)[2], confint.default(slope)[2, ]), c(coef(level), confint.default(level)))
"""
LINEAR = """
slope <- lm(y ~ x, d)
level <- lm(y ~ offset(x), d)
list(c(coef(slope)[2], confint(slope)[2, ]), c(coef(level), confint(level)))
"""


def calibration_of(rows, classes=2):
    request = request_for(line(classes), "b" if classes else "0")
    table = validate(request, rows, chunk_rows=200).tables.get("calibration_fit")
    return table and [row[1:] for row in table.rows]


@pytest.mark.parametrize(
    ("name", "classes", "center", "factor", "shift"),
    [
        ("right", 2, 0, 1, 0),
        ("overconfident", 2, 0, 4, 2),
        ("rare", 2, -5, 0.5, 3),
        ("reversed", 2, 1, -1, 0),
        ("numbers", 0, 3, 1.5, -1),
    ],
)
def test_they_equal_r(name, classes, center, factor, shift):
    rows = people(600, classes, center=center)
    rows["x"] = rows.x * factor + shift
    right = from_r(f"calibration-{name}", LOGISTIC if classes else LINEAR, sites_of(rows))
    found, right = np.array(calibration_of(rows, classes)), np.array(right)
    assert found[:, 0] == pytest.approx(right[:, 0], abs=1e-6)
    assert found[:, 1:] == pytest.approx(right[:, 1:], abs=1e-4)


def test_constant_and_perfect_predictions_have_no_slope():
    rows = people(200)
    for changed in (rows.assign(x=0.5), rows.assign(y=np.where(rows.x > 0, "b", "a"))):
        slope, intercept = calibration_of(changed)
        assert slope == [None] * 3
        assert None not in intercept


def test_a_small_class_hides_both():
    assert calibration_of(people(200).assign(y=["b"] * 2 + ["a"] * 198)) is None
