"""Reports of groups that are small or missing, and the gate on their upper bounds."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.codec import schema
from p2p_aios.ledger.fairness.gate import GateFault, find_objections
from p2p_aios.ledger.fairness.report import FairnessReport, make_report
from p2p_aios.types.fairness import (
    DEVIATION_MAX,
    REST,
    FairnessTerms,
    GroupTally,
    SensitiveColumn,
    are_sound,
)
from p2p_aios.types.model import Objective
from p2p_aios.types.standards import GateLimits

ONE = 10**6
TERMS = FairnessTerms((SensitiveColumn("sex", ("female", "male")),), "yes")
NOBODY = GroupTally(0, 0, 0, 0, 0, 0)
LIMITS = GateLimits(parity_difference=ONE // 10, f_normalised=ONE // 4)


def group(rows, selected):
    """Half of its rows are positive, and the model selects only such rows."""
    return GroupTally(rows, rows // 2, selected, selected, (rows // 2 - selected) * ONE, 0)


def report_of(*tallies):
    return make_report(TERMS, Objective.CLASSIFICATION, (*tallies, NOBODY)[:3])


def faults(report, limits=LIMITS):
    return [(objection.fault, objection.group) for objection in find_objections(report, limits)]


def test_the_upper_bound_decides_and_not_the_gap():
    few, many = (report_of(group(n, 45 * n // 100), group(n, 40 * n // 100)) for n in (100, 10_000))
    assert few.columns[0].parity_difference.value == many.columns[0].parity_difference.value
    assert (faults(few), faults(many)) == ([(GateFault.PARITY_DIFFERENCE, "")], [])
    bound = many.columns[0].parity_difference.high
    assert not faults(many, GateLimits(parity_difference=bound))
    assert faults(many, GateLimits(parity_difference=bound - 1))


def test_a_model_that_selects_nobody_has_no_gap_but_fails_by_eq_9():
    report = report_of(group(5000, 0), group(5000, 0))
    assert (report.f_raw, report.f_normalised.value) == (5000 * ONE, ONE // 2)
    assert faults(report) == [(GateFault.F_NORMALISED, "")]


@pytest.mark.parametrize(
    ("rows", "fault"), [(0, GateFault.GROUP_MISSING), (29, GateFault.GROUP_TOO_SMALL)]
)
def test_a_small_group_is_named_has_no_figures_and_fails_every_standard(rows, fault):
    report = report_of(group(rows, 0), group(5000, 2400))
    (column,) = report.columns
    small = column.groups[0]
    assert (small.name, small.rows, small.selection_rate) == ("female", rows, None)
    assert column.parity_difference is column.equalized_odds_difference is None
    assert faults(report, GateLimits(f_normalised=ONE)) == [(fault, "female")]


def test_the_rest_counts_for_eq_9_but_is_not_compared():
    alike = (group(5000, 2500), group(5000, 2500))
    for rows in (10, 1000):
        report = report_of(*alike, group(rows, 0))
        assert (report.columns[0].groups[-1].name, report.f_raw) == (REST, rows // 2 * ONE)
        assert (report.columns[0].parity_difference.value, faults(report)) == (0, [])


def test_a_rate_without_rows_is_unknown_and_could_be_anything():
    report = report_of(GroupTally(500, 0, 0, 0, 0, 0), group(5000, 2500))
    (column,) = report.columns
    assert column.groups[0].true_positive_rate is None
    assert column.equalized_odds_difference.high == ONE
    assert faults(report, GateLimits(equalized_odds_difference=ONE - 1))


def test_errors_that_are_too_large_to_record_never_pass():
    huge = replace(group(5000, 2500), deviation=DEVIATION_MAX)
    report = make_report(TERMS, Objective.REGRESSION, (huge, group(5000, 2500), NOBODY))
    limits = GateLimits(error_difference=DEVIATION_MAX, f_normalised=DEVIATION_MAX)
    assert (report.f_raw, len(faults(report, limits))) == (None, 2)


@st.composite
def tallies(draw):
    cells = draw(st.lists(st.integers(0, 40) | st.integers(0, 2**30 - 1), min_size=4, max_size=4))
    both, only_ideal, only_model, _ = cells
    amounts = draw(st.tuples(*[st.integers(0, DEVIATION_MAX)] * 2))
    return GroupTally(sum(cells), both + only_ideal, both + only_model, both, *amounts)


@given(st.tuples(tallies(), tallies(), tallies()), st.sampled_from(Objective), st.integers(1, 40))
def test_all_sound_counts_give_a_report_that_clients_can_read(counts, objective, rows_min):
    if are_sound(TERMS, counts):
        report = make_report(TERMS, objective, counts, rows_min)
        assert schema.decode(FairnessReport, schema.encode(report)) == report
        gap = report.columns[0].parity_difference
        assert gap is None or gap.low <= gap.value <= gap.high
    else:
        assert not any(tally.rows for tally in counts)
