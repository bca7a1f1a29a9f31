"""Meta-analysis of the sites' own fits, against metafor."""

import numpy as np
import pytest
from scipy.optimize import least_squares

from compute.studies.kinds.regress.algorithm import ALGORITHM
from compute.studies.kinds.regress.report import present
from compute.studies.meta.own_fit import Omission
from compute.studies.meta.steps import CountOmissions
from compute.studies.registry import find_algorithm
from compute.studies.reports.blocks import ForestPlot
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind
from tests.studies.centres import invent_centres
from tests.studies.local import OPEN, check_golden, frame_of, run, trace
from tests.studies.oracle import from_r

CENTRES = invent_centres()
USUAL = DisclosureRules()
FORMULAS = {
    "linear": "score ~ stage + arm + age",
    "logistic": "ill ~ stage + arm + age",
    "poisson": "visits ~ arm + offset(log(years))",
}
POOLED = """fits <- lapply(split(d, d$site), function(s) glm(%s, %s, s, epsilon = 1e-14))
y <- sapply(fits, coef); v <- sapply(fits, function(m) diag(%s))
t(sapply(seq_len(nrow(y)), function(j) with(
  metafor::rma(y[j, ], v[j, ], method = '%s', control = list(threshold = 1e-14, maxiter = 1000)),
  c(beta, se, pval, k, tau2, I2, QE, QEp))))"""


def settings_of(family="logistic", **options):
    return ALGORITHM.make(FORMULAS[family], family=family, meta=True, **options)


def figures_of(result):
    pooled = frame_of(result, "coefficients")[["estimate", "std_error", "p_value"]]
    return np.hstack([pooled, frame_of(result, "heterogeneity").drop(columns="term")])


@pytest.mark.parametrize(
    ("family", "method", "robust"),
    [
        *((family, "dl", False) for family in FORMULAS),
        ("logistic", "reml", False),
        ("poisson", "dl", True),
    ],
)
def test_pooled_figures_equal_those_of_metafor(family, method, robust):
    link = {"linear": "gaussian", "logistic": "binomial"}.get(family, family)
    variance = "sandwich::sandwich(m)" if robust else "vcov(m)"
    code = POOLED % (FORMULAS[family], link, variance, method.upper())
    expected = from_r(f"meta-{family}-{method}{'-robust' if robust else ''}", code, CENTRES)
    settings = settings_of(family, meta_method=method, robust=robust)
    for rules in (OPEN, USUAL) if method == "dl" else (OPEN,):
        result = run(ALGORITHM, settings, CENTRES, rules=rules, chunk_rows=100)
        np.testing.assert_allclose(figures_of(result), expected, rtol=5e-7, atol=1e-9)
        assert ("site_estimates" in result.tables) == (rules is OPEN)


ODD = CENTRES[4]
OF_STAGE = ["Intercept", "stage[T.b]", "stage[T.c]"]
ALL = [*OF_STAGE, "arm", "age"]


@pytest.mark.parametrize(
    ("odd", "terms", "reason"),
    [
        (ODD[:0], ALL, Omission.ROWS),
        (ODD[:14], ALL, Omission.ROWS),
        (ODD.assign(ill=0), ALL, Omission.OUTCOME),
        (ODD.assign(ill=1 * (ODD.index < 2)), ALL, Omission.OUTCOME),
        (ODD.assign(age=ODD.age + 5000 * (ODD.index == 0)), ALL, Omission.REFUSED),
        (ODD[ODD.stage != "b"], ["stage[T.b]"], Omission.ALIASED),
        (ODD[ODD.stage != "a"], OF_STAGE, Omission.ALIASED),
        (ODD[ODD.arm == 1], ["Intercept", "arm"], Omission.ALIASED),
        (ODD.drop(ODD.index[ODD.stage == "a"][2:]), OF_STAGE, Omission.CELL),
        (ODD.assign(ill=ODD.ill * (ODD.arm == 0)), ["arm"], Omission.SEPARATED),
    ],
)
def test_a_site_is_left_out_of_what_it_cannot_estimate(odd, terms, reason):
    result = run(ALGORITHM, settings_of(), [odd, *CENTRES[1:3]])
    left_out = frame_of(result, "site_estimates").dropna(subset="left_out")
    assert list(left_out.term) == terms
    assert (set(left_out.site), set(left_out.left_out)) == ({"site-0"}, {reason.value})
    assert list(frame_of(result, "heterogeneity").sites) == [3 - (term in terms) for term in ALL]
    assert any(reason.value in warning for warning in result.warnings)


def test_a_robust_variance_of_zero_does_not_take_all_the_weight():
    settings = ALGORITHM.make("ill ~ arm", meta=True, robust=True)
    result = run(ALGORITHM, settings, [ODD.assign(ill=ODD.ill * ODD.arm), *CENTRES[:2]])
    assert list(frame_of(result, "heterogeneity").sites) == [2, 3]


def test_without_consent_the_estimates_of_two_sites_never_leave():
    frames = [ODD[ODD.stage != "b"], *CENTRES[1:3]]
    course, steps = trace(ALGORITHM, settings_of(), frames, rules=USUAL)
    assert isinstance(steps[-3][0], CountOmissions)
    assert all(list(dict(question.tau2s)) == [0, 2, 3, 4] for question, _ in steps[-2:])
    assert set(course.result.tables["coefficients"].rows[1][1:]) == {None}
    warnings = " ".join(course.result.warnings)
    assert "no pooled estimate of 'stage[T.b]'" in warnings
    assert "site-0" not in warnings + str(present(settings_of(), course.result))


def test_one_of_four_sites_can_work_out_the_others_and_the_request_says_so():
    settings = ALGORITHM.make("score ~ 1", meta=True)
    *_, (_, first), (question, second) = trace(ALGORITHM, settings, CENTRES[:4], rules=USUAL)[1]
    totals, ((_, tau2),) = np.array([n / 2**512 for n in first + second]), question.tau2s
    own, *others = [(frame.score.mean(), frame.score.sem()) for frame in CENTRES[:4]]

    def misfit(guess):
        y, error = np.vstack([own, guess.reshape(3, 2)]).T
        w, random = 1 / error**2, 1 / (error**2 + tau2)
        return np.sum([w, w * y, w * y * y, w * w, random, random * y], axis=1) / totals - 1

    starts = np.random.default_rng(0).normal(own, (3, 0.1), (12, 3, 2))
    found = [least_squares(misfit, start.ravel(), method="lm").x for start in starts]
    assert any(np.allclose(sorted(x.reshape(3, 2).tolist()), sorted(others)) for x in found)
    assert "three or four sites" in ALGORITHM.discloses(settings, USUAL)


@pytest.mark.parametrize("version", [2, 4])
@pytest.mark.parametrize(("named", "fitting"), [(3, 3), (4, 3), (4, 4), (5, 4), (6, 3), (6, 5)])
def test_few_estimates_are_added_only_after_a_concern(version, named, fitting):
    algorithm = find_algorithm(StudyKind("regress", version))
    settings = algorithm.make("score ~ 1", meta=True)
    frames = [*CENTRES[:fitting], *[ODD[:5]] * (named - fitting)]
    _, steps = trace(algorithm, settings, frames, rules=USUAL)
    is_asked = bool(algorithm.concerns(settings, USUAL, named))
    assert is_asked == (named < 5)
    pools_few = is_asked or version == 2
    assert isinstance(steps[-1][0], CountOmissions) == (fitting < 5 and not pools_few)
    assert not algorithm.concerns(settings, OPEN, named)


def test_reml_needs_consent():
    with pytest.raises(Invalid, match="--allow-site-figures"):
        run(ALGORITHM, settings_of(meta_method="reml"), CENTRES, rules=USUAL)


def test_the_report_has_a_forest_plot_of_the_sites():
    report = present(settings_of(), run(ALGORITHM, settings_of(), CENTRES[:3]))
    forest = [block for block in report.blocks if isinstance(block, ForestPlot)][-1]
    assert [row[0] for row in forest.rows] == [
        "site-0",
        "site-1",
        "site-2",
        "Pooled (random effects)",
    ]
    assert "DerSimonian" in report.methods


@pytest.mark.parametrize(("method", "rules"), [("dl", USUAL), ("reml", OPEN)])
def test_stored_totals_give_the_same_result(method, rules):
    settings = settings_of("poisson", meta_method=method)
    check_golden(f"regress-meta-{method}", ALGORITHM, settings, CENTRES, rules=rules)


def test_the_total_of_events_does_not_show_a_site_that_was_left_out():
    assert run(ALGORITHM, settings_of(), [ODD[:1], *CENTRES[1:3]]).facts["events"] is None
