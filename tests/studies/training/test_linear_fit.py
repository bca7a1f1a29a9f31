"""The linear model from sums is that of scikit-learn, however the rows are divided."""

from contextlib import suppress
from dataclasses import replace

import numpy as np
import pytest
from sklearn.linear_model import LogisticRegression, PoissonRegressor, Ridge

from compute.exact.margins import margins_of
from compute.exact.quantize import ONE, quantize
from compute.exact.tabular import GAP, InputColumn, TableGoal
from compute.studies.ring import layout_bytes
from compute.studies.rules import DisclosureRules
from compute.studies.training.linear import explain_excess, fit_linear, is_wide
from compute.studies.training.losses import expected_labels, sum_losses
from compute.studies.training.summing import at_home
from compute.studies.training.table import LABEL_MAX, WEIGHT_MAX, CodedRows, PooledTable
from p2p_aios.errors import Invalid
from tests.studies.training.coded import take

BINARY, MULTICLASS, REGRESSION, POISSON = TableGoal
both_solvers = pytest.mark.parametrize("levels", [4, 125])
all_goals = pytest.mark.parametrize("goal", TableGoal)


def sample(goal, levels, size=2000, held=(0,)):
    """The table, its rows and their inputs: a number twice, one with gaps, and categories."""
    random, outputs = np.random.RandomState(1), 3 if goal is MULTICLASS else 1
    (a, b), is_gap = random.normal(0.5, size=(2, size)), random.rand(size) < 0.2
    level = random.randint(levels + 1, size=size)
    x = np.column_stack([a, a, b * ~is_gap, is_gap, np.eye(levels + 1)[level, :-1]])
    z = x @ random.normal(0, 0.5, (x.shape[1], 3))
    labels = {
        BINARY: z[:, 0] > random.logistic(size=size),
        MULTICLASS: (z + random.gumbel(size=z.shape)).argmax(axis=1),
        REGRESSION: random.normal(z[:, 0]),
        POISSON: random.poisson(np.exp(z[:, 0] / 2)),
    }[goal].astype(float)
    codes = np.array([*[quantize(a)] * 2, np.where(is_gap, GAP, quantize(b)), level], np.int32)
    columns = (InputColumn(0), InputColumn(0), InputColumn(0, True), InputColumn(levels, True))
    folds = random.randint(5, size=size).astype(np.uint8)
    rows = CodedRows(codes, labels, random.uniform(0.2, 1.8, size), folds)
    return PooledTable(goal, outputs, columns, ((0,), (0,), (0,), ()), size, held, 3), rows, x


def watched(learner, asked, change=lambda total: total):
    total = None
    while True:
        try:
            asked.append(learner.send(total))
        except StopIteration as end:
            return end.value
        total = change((yield asked[-1]))


def predicted(model, rows):
    return expected_labels(model.goal, margins_of(model, rows.codes))


@both_solvers
@all_goals
def test_fits_are_those_of_scikit_learn(goal, levels):
    (table, rows, x), asked = sample(goal, levels), []
    fitted = at_home(watched(fit_linear(table), asked), rows)
    penalty, is_newton = fitted.facts["penalty"], fitted.facts["solver"] == "Newton"
    assert is_newton == (levels == 4)
    assert len(asked) <= (20 if is_newton else 50)
    for fold, model in zip(table.fits, (*fitted.held, fitted.final), strict=True):
        weights = rows.weights * (rows.folds != fold)
        peer = {
            REGRESSION: Ridge(penalty),
            POISSON: PoissonRegressor(alpha=penalty / weights.sum(), solver="newton-cholesky"),
        }.get(goal, LogisticRegression(C=1 / penalty, solver="newton-cg", tol=1e-7))
        peer.fit(x, rows.labels, weights)
        expected = np.atleast_2d(getattr(peer, "predict_proba", peer.predict)(x).T)[-1]
        assert np.abs(predicted(model, rows)[-1] - expected).mean() < (5e-4 if is_newton else 1e-2)
    held = take(rows, rows.folds == 0)
    margins = margins_of(fitted.held[0], held.codes)
    loss, weight = sum_losses(goal, margins, held.labels, held.weights)
    assert fitted.loss == loss / weight == pytest.approx(min(dict(fitted.curve).values()), 2e-3)


@both_solvers
@all_goals
def test_the_division_of_rows_changes_no_bit(goal, levels):
    table, rows, _ = sample(goal, levels, 9000)
    sites = [take(rows, places) for places in np.split(rows.labels.argsort(), [0, 1, 700])]
    one, other = at_home(fit_linear(table), rows), at_home(fit_linear(table), *sites)
    assert one.curve == other.curve
    assert (one.final.weights == other.final.weights).all()


@both_solvers
def test_separation_and_a_fold_without_a_class(levels):
    table, rows, x = sample(MULTICLASS, levels, 200, held=(0, 1, 2, 3, 4))
    rows.labels[:] = x[:, 0] > 0
    rows.labels[0] = 2
    fitted = at_home(fit_linear(table), rows)
    assert (predicted(fitted.final, rows).argmax(axis=0) == rows.labels).mean() > 0.97
    assert fitted.loss < 0.2


@both_solvers
@pytest.mark.parametrize("goal", [REGRESSION, POISSON])
def test_an_extreme_row_is_fitted(goal, levels):
    table, rows, _ = sample(goal, levels, held=())
    rows.codes[:2, 0], rows.labels[0] = 16 * ONE, LABEL_MAX
    means = predicted(at_home(fit_linear(table), rows).final, rows)[0]
    assert means @ rows.weights == pytest.approx(rows.labels @ rows.weights, 0.05)
    assert means[0] > 100


@both_solvers
@pytest.mark.parametrize("goal", [REGRESSION, POISSON])
def test_the_worst_rows_cannot_overflow_a_total(goal, levels):
    (table, rows, _), asked, size = sample(goal, levels, 1), [], 2**27 - 1
    rows.codes[:3], rows.labels[:], rows.weights[:] = 127 * ONE, LABEL_MAX, WEIGHT_MAX
    at_home(watched(fit_linear(replace(table, rows=size, cell_min=1)), asked), rows)
    # The sums for the intercepts rely on a mean weight of 1.
    assert int(asked.pop(1).add(rows).max()) // WEIGHT_MAX * size < 2**63
    assert max(int(np.abs(question.add(rows)[2:]).max()) for question in asked) * size < 2**63


def test_a_term_under_the_disclosure_limit_has_no_weight():
    table, rows, _ = sample(REGRESSION, 4)
    rows.codes[2:] = 0
    rows.codes[2, 9], rows.codes[3, :6] = GAP, [1, 1, 2, 2, 2, 3]
    gap, _, two, three, one = at_home(fit_linear(table), rows).final.weights[0, 3:]
    assert three
    assert gap == two == one == 0


@both_solvers
@pytest.mark.parametrize("bits", [20, 30, 62])
def test_false_totals_end_within_the_steps(levels, bits):
    (table, rows, _), asked, random = sample(BINARY, levels, 300), [], np.random.RandomState(0)

    def falsify(total):
        return total + (len(asked) > 2) * random.randint(-(2**bits), 2**bits, len(total))

    with suppress(ArithmeticError):  # A study reports it as `study_failed`.
        at_home(watched(fit_linear(table), asked, falsify), rows)
    assert 3 <= len(asked) <= 100


def test_limits():
    (table, rows, _), rules, asked = sample(BINARY, 115), DisclosureRules(), []
    assert not is_wide(table, rules)
    assert is_wide(replace(table, rows=363), rules)
    assert is_wide(sample(BINARY, 116)[0], rules)
    fits, beyond = (
        replace(table, columns=(*table.columns[:3], InputColumn(n))) for n in (46_743, 46_744)
    )
    learner = watched(fit_linear(replace(fits, cell_min=0)), asked)
    learner.send(learner.send(next(learner).add(rows)).add(rows))
    assert explain_excess(fits) is None
    assert 1.49e6 < layout_bytes(asked[-1].layout) < 1.5e6
    with pytest.raises(Invalid, match="46,749 terms"):
        next(fit_linear(beyond))
