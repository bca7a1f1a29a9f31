"""A random intercept for the site, against lme4."""

from dataclasses import replace
from decimal import Decimal, localcontext

import numpy as np
import pytest
from scipy.optimize import least_squares
from scipy.special import log_expit, logsumexp

from compute.studies.algorithm import JointQuestion
from compute.studies.course import DECIMALS
from compute.studies.kinds.regress.algorithm import ALGORITHM
from compute.studies.kinds.regress.report import present
from compute.studies.mixed.api import split_random
from compute.studies.mixed.moments import MixedMoments, SiteMeans
from compute.studies.mixed.quadrature import SumMarginalLikelihood
from compute.studies.regression.newton import Derivatives, read_derivatives
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from tests.studies.centres import invent_centres
from tests.studies.local import OPEN, begin, check_golden, frame_of, rows_of, run, trace
from tests.studies.oracle import from_r

CENTRES = invent_centres()
FITS = {
    "linear": "lmer(%s, d, control = lmerControl('bobyqa'))",
    "logistic": "glmer(%s, d, binomial, nAGQ = 25, control = glmerControl('bobyqa'))",
}
FIGURES = """library(lme4); m <- %s
list(estimate = fixef(m), error = sqrt(diag(vcov(m))), site = sqrt(VarCorr(m)$site[1]),
     residual = sigma(m), likelihood = as.numeric(logLik(m)))"""


def settings_of(formula):
    return ALGORITHM.make(formula, family="logistic" if formula.startswith("ill") else "linear")


def fit(formula, frames=CENTRES, **options):
    course, steps = trace(ALGORITHM, settings_of(formula), frames, **options)
    assert len(steps) <= 20
    return course.result


def figures_of(result):
    return frame_of(result, "coefficients").set_index("term")[["estimate", "std_error"]]


@pytest.mark.parametrize(
    ("name", "fixed", "frames"),
    [
        ("linear", "score ~ stage + arm + age", CENTRES),
        ("linear-origin", "score ~ 0 + stage + offset(age)", CENTRES),
        ("logistic", "ill ~ stage + arm + age", CENTRES),
        ("logistic-offset", "ill ~ arm + offset(years)", invent_centres([5, 12, 30] * 5)),
        ("logistic-no-events", "ill ~ arm", [*CENTRES, CENTRES[0][:20].assign(ill=0)]),
    ],
)
def test_fit_equals_that_of_lme4(name, fixed, frames):
    formula, family = f"{fixed} + (1 | site)", name.split("-")[0]
    expected = from_r(f"mixed-{name}", FIGURES % (FITS[family] % formula), frames)
    result = fit(formula, frames)
    figures, facts = figures_of(result), result.facts
    assert list(figures.estimate) == pytest.approx(expected["estimate"], rel=5e-5)
    assert list(figures.std_error) == pytest.approx(expected["error"], rel=5e-4)
    assert facts["site_deviation"] == pytest.approx(expected["site"], rel=5e-5)
    within = expected["residual"] ** 2 if family == "linear" else np.pi**2 / 3
    assert facts["icc"] == pytest.approx(1 / (1 + within / expected["site"] ** 2), rel=1e-4)
    likelihood = facts["reml_criterion"] / -2 if family == "linear" else facts["log_likelihood"]
    assert likelihood == pytest.approx(expected["likelihood"])
    assert any("very uncertain" in warning for warning in result.warnings) == (len(frames) < 10)


@pytest.mark.parametrize("outcome", ["score", "ill"])
def test_sites_that_are_alike_give_the_ordinary_fit(outcome):
    frames = [CENTRES[2]] * 3
    result, ordinary = (fit(f"{outcome} ~ age{end}", frames) for end in (" + (1|site)", ""))
    assert result.facts["site_deviation"] == result.facts["icc"] == 0
    assert any("estimated as zero" in warning for warning in result.warnings)
    np.testing.assert_allclose(figures_of(result), figures_of(ordinary), rtol=1e-5)


@pytest.mark.parametrize("outcome", ["score", "ill"])
def test_chunks_an_empty_site_and_a_collinear_term_change_nothing(outcome):
    frames = [frame.assign(twice=2 * frame.age) for frame in (CENTRES[0][:0], *CENTRES)]
    result = fit(f"{outcome} ~ age + twice + (1 | site)", frames, chunk_rows=50)
    plain = fit(f"{outcome} ~ age + (1 | site)")
    np.testing.assert_allclose(figures_of(result).dropna(), figures_of(plain), rtol=1e-7)
    assert result.facts["sites_fitted"] == 6


def test_extreme_differences_between_sites_get_a_warning():
    result = fit("ill ~ arm + (1 | site)", [*CENTRES[:2], CENTRES[4].assign(ill=0)])
    assert any("differ extremely" in warning for warning in result.warnings)


def test_a_separated_level_has_no_estimate_and_the_rest_are_at_their_limit():
    frames = [frame.assign(ill=frame.ill * (frame.stage != "c")) for frame in CENTRES]
    result = fit(formula := "ill ~ stage + age + (1 | site)", frames)
    rest = fit(formula, [frame[frame.stage != "c"] for frame in frames])
    np.testing.assert_allclose(figures_of(result).dropna(), figures_of(rest), rtol=1e-4)
    assert any("Separated" in warning for warning in result.warnings)


@pytest.mark.parametrize(
    ("frames", "why"),
    [
        (CENTRES[:1], "two sites"),
        ([*CENTRES, CENTRES[0][:2]], "3 rows at each site"),
        ([frame.assign(age=f"s{n}") for n, frame in enumerate(CENTRES)], "tell all sites apart"),
        ([frame.assign(score=frame.age + n) for n, frame in enumerate(CENTRES)], "exactly"),
        ([f.assign(age=n + (f.index == 200)) for n, f in enumerate(CENTRES)], "leverage"),
    ],
)
def test_unfit_rows_are_refused(frames, why):
    with pytest.raises(Invalid, match=why):
        fit("score ~ age + (1 | site)", frames)


@pytest.mark.parametrize(
    ("formula", "fixed"),
    [
        ("y ~ (1|site)", "y ~ 1"),
        ("y ~ ( 1 | Site ) + x - 1", "y ~ 1 + x - 1"),
        ("y ~ I(a > 1 | b > 1) + (1 | site) + `(c|d)`", "y ~ I(a > 1 | b > 1) + `(c|d)`"),
    ],
)
def test_the_random_intercept_is_taken_out_of_a_formula(formula, fixed):
    assert split_random(formula) == (fixed, True)
    assert split_random(fixed) == (fixed, False)


@pytest.mark.parametrize(
    ("terms", "why"),
    [
        ("(1 + log(age) | site)", "random slopes"),
        ("(age || site)", "random slopes"),
        ("(1 | ward)", "other groups, such as 'ward'"),
        ("(1 | site/ward)", "further levels"),
        ("(1 | site) + (1 | ward)", "further levels"),
        ("age * (1 | site)", "with +"),
    ],
)
def test_other_random_effects_are_refused_by_name(terms, why):
    with pytest.raises(Invalid, match=why):
        settings_of(f"score ~ arm + {terms}")


def test_without_consent_only_the_census_leaves():
    settings = settings_of("score ~ age + (1 | site)")
    course = begin(ALGORITHM, settings, 3, [OPEN, OPEN, DisclosureRules()])
    sites = [rows_of(frame, ALGORITHM.needs(settings)) for frame in CENTRES[:3]]
    with pytest.raises(Invalid, match="--allow-site-figures"):
        next(course.run_locally(sites))
    assert ALGORITHM.shows_own_sums(settings)
    assert "your number of rows" in ALGORITHM.discloses(settings, OPEN)


def test_masked_totals_of_a_linear_fit_would_give_each_sites_size_and_mean():
    """This is why consent is needed, and why asking for these figures outright costs nothing."""
    zero, frames = Decimal(0), CENTRES[:3]
    sites = [SiteMeans(len(f), [Decimal(1)], Decimal(f.score.mean()), zero) for f in frames]
    moments = MixedMoments(Derivatives(zero, [zero], [[zero]], []), sites)
    ratios = np.array([0, 0.003, 0.01, 0.03, 0.1])
    with localcontext(DECIMALS):
        totals = [moments.least_squares(Decimal(ratio)) for ratio in ratios]
    ones, outcomes = np.array([(t.information[0][0], t.gradient[0]) for t in totals], float).T

    def weights(sizes):
        return sizes / (1 + np.outer(ratios, sizes))

    found = least_squares(lambda sizes: weights(sizes).sum(1) - ones, [30, 100, 200], method="lm")
    sizes = np.sort(found.x).round()
    assert list(sizes) == [len(frame) for frame in frames]
    means = np.linalg.lstsq(weights(sizes), outcomes, rcond=None)[0]
    assert means == pytest.approx([frame.score.mean() for frame in frames])


def test_masked_totals_of_a_logistic_fit_give_each_sites_size_and_events():
    """One of four sites takes its own part from the totals of the iterations, and solves."""
    settings, frames = settings_of("ill ~ (1 | site)"), CENTRES[:4]
    own, seen = rows_of(frames[3], ALGORITHM.needs(settings)), []
    for asked, total in trace(ALGORITHM, settings, frames, rules=replace(OPEN, cell_min=1))[1]:
        question = asked.parts[0] if isinstance(asked, JointQuestion) else asked
        if isinstance(question, SumMarginalLikelihood):
            others = [a - b for a, b in zip(total, question.measure(own), strict=False)]
            seen.append((question, read_derivatives(others, 2)))
    rows, events = sum(map(len, frames[:3])), sum(frame.ill.sum() for frame in frames[:3])
    u = np.linspace(-8, 8, 321)

    def misfit(guess):
        n, k = guess.reshape(2, 3, 1)
        errors = [n.sum() - rows, k.sum() - events]
        for question, total in seen:
            eta = question.coefficients[0] + question.deviation * u
            logs = k * log_expit(eta) + (n - k) * log_expit(-eta) - u**2 / 2
            integrals = logsumexp(logs, axis=1, keepdims=True)
            slopes = np.exp(logs - integrals) * (k - n * np.exp(log_expit(eta)))
            made = (integrals - logsumexp(-(u**2) / 2)).sum(), slopes.sum(), (slopes * u).sum()
            errors += list(made - np.array([total.likelihood, *total.gradient], float))
        return errors

    for shares in np.random.default_rng(0).uniform(0.2, 0.8, (20, 3)):
        sizes = np.array([50, 100, 150])
        if (found := least_squares(misfit, [*sizes, *sizes * shares], method="lm")).cost < 1e-18:
            break
    pairs = sorted(map(tuple, found.x.round().reshape(2, 3).T))
    assert pairs == [(len(frame), frame.ill.sum()) for frame in frames[:3]]


@pytest.mark.parametrize(("outcome", "method"), [("score", "REML"), ("ill", "quadrature")])
def test_the_report_names_the_method_and_stored_totals_give_the_same_result(outcome, method):
    settings = settings_of(f"{outcome} ~ arm + (1 | site)")
    report = present(settings, run(ALGORITHM, settings, CENTRES))
    assert method in report.methods
    assert "least squares" not in report.methods
    assert "the sites of this study" in str(report.blocks)
    check_golden(f"regress-mixed-{settings.family}", ALGORITHM, settings, CENTRES)
