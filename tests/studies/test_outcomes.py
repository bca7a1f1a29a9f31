"""Which value of an outcome is modelled, and which level of a term is the reference."""

import numpy as np
import pytest

from compute.studies.kinds.regress.algorithm import ALGORITHM as REGRESS
from compute.studies.kinds.regress.report import present
from compute.studies.outcomes import known_positive, names_censoring, names_surviving
from p2p_aios.errors import Invalid
from tests.studies.local import run
from tests.studies.superseded import superseded
from tests.studies.test_regress import check, fit, people, pooled, thirds

KNOWN = (
    "1/0", "1.0/-1", "Yes/no", "TRUE/false", "Checked/Unchecked", "case/control", "Dead/alive",
    "died/survived", "POSITIVE/negative", "1_yes/2_no", "1:DECEASED/0:LIVING", "event/no event",
    "diabetic/non-diabetic", "Non-survivor/Survivor", "not censored/censored", "abnormal/normal",
)  # fmt: skip


@pytest.mark.parametrize("pair", KNOWN)
def test_the_event_of_a_known_pair_does_not_depend_on_the_order(pair):
    event, other = pair.split("/")
    assert known_positive([event, other]) == known_positive([other, event]) == event


@pytest.mark.parametrize("values", ["1/2", "f/m", "good/bad", "yes/unknown", "1/yes", "0/1/2", "1"])
def test_other_values_are_no_known_pair(values):
    assert known_positive(values.split("/")) is None


def test_names_that_suggest_the_opposite():
    assert all(map(names_censoring, ["CNSR", "OSCNSR", "os_censor", "isCensored", "Censoring 1"]))
    assert not any(map(names_censoring, ["cens", "census", "uncensored", "not_censored", "alive"]))
    assert all(map(names_surviving, ["alive", "Alive at 30 days", "SURVIVED"]))
    assert not any(map(names_surviving, ["survival_status", "not alive", "died"]))


def spelled(absent, event):
    """The outcome `z` and the term `arm` are `y` and `sex` in words."""
    frame, words = people("logistic"), np.array([absent, event], object)
    return frame.assign(z=words[frame.y], arm=words[frame.sex - 1])


@pytest.mark.parametrize("pair", ["Checked/Unchecked", "case/control", "Dead/alive"])
def test_a_known_pair_decides_outcome_and_reference(pair):
    event, absent = pair.split("/")
    table, result = fit(frame := spelled(absent, event), "z ~ arm + x", "logistic")
    assert [*table.estimate] == pytest.approx([*pooled(frame, "y ~ C(sex) + x", "logistic").params])
    assert (result.facts["positive"], result.facts["references"]) == (event, f"arm = {absent}")
    assert not result.warnings
    first = superseded("regress", 1)
    old = run(first, first.make("z ~ arm", "logistic"), thirds(frame))
    assert (old.facts["positive"], old.facts["references"]) == (absent, f"arm = {event}")


def test_the_title_and_a_warning_say_what_the_order_has_decided():
    _, result = fit(frame := spelled("good", "bad"), "z ~ x", "logistic")
    title = present(REGRESS.make("z ~ x", "logistic"), result).title
    assert title.endswith("z = good (to model the other value, give --positive 'bad')")
    assert "--positive 'bad'" in result.warnings[0]
    table, result = fit(frame, "z ~ x", "logistic", positive="BAD")
    check(table, pooled(frame, "y ~ x", "logistic"))
    assert not result.warnings


def test_a_censoring_flag_needs_an_answer():
    frame = people("logistic").eval("CNSR = 1 - y").eval("survived = y")
    with pytest.raises(Invalid, match=r"study_events_unclear.*--positive"):
        fit(frame, "CNSR ~ x", "logistic")
    expected = pooled(frame, "y ~ x", "logistic")
    check(fit(frame, "CNSR ~ x", "logistic", positive=0)[0], expected)
    check(fit(frame, "survived ~ x", "logistic")[0], expected)


def test_a_reference_that_depends_on_capitals_gets_a_warning():
    _, result = fit(frame := spelled("control", "Tamoxifen"), "x ~ arm")
    assert result.facts["references"] == "arm = control"
    assert (term := "C(arm, Treatment('Tamoxifen'))") in result.warnings[0]
    assert not fit(frame, f"x ~ {term}")[1].warnings


def test_one_capital_changes_neither_outcome_nor_term():
    frame = spelled("control", "case")
    frame.loc[0, ["z", "arm"]] = frame.z[0].title(), frame.arm[0].upper()
    table, _ = fit(frame, "z ~ arm", "logistic", steps_max=25)
    assert [*table.estimate] == pytest.approx([*pooled(frame, "y ~ C(sex)", "logistic").params])
