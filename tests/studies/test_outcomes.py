"""Which value of an outcome is modelled, and which level of a term is the reference."""

import pytest

from compute.studies.outcomes import known_positive, names_censoring, names_surviving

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
