"""Makes a standard from a table: a part of `compute.sdk.fairness`."""

from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any, Final

import numpy as np

from compute.fairness.audit_rows import write_audit_rows
from compute.fairness.tally import Decisions, tally
from compute.features.api import (
    MISSING,
    LearningGoal,
    TableColumns,
    choose_label,
    find_identifiers,
    find_twins,
    fit_terms,
    number_groups,
    plain_types,
    summarize,
)
from compute.features.cells import value_key
from compute.features.document import ClassLabel, FeatureLabel
from compute.planning.api import OnWarning, log, read_noted
from compute.planning.split import locating
from compute.sdk.measuring import find_ideal, read_ideal
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.fairness.chapter import check_standard
from p2p_aios.ledger.fairness.gate import find_objections
from p2p_aios.ledger.fairness.intervals import estimate_gap, estimate_share
from p2p_aios.ledger.fairness.report import GROUP_ROWS_MIN, FairnessReport, make_report
from p2p_aios.ledger.fairness.words import LIMITS, describe_objection, number_text
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.types.fairness import DEVIATION_MAX
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.model import Objective
from p2p_aios.types.standards import GateLimits, PublishStandard

USUAL_LIMITS: Final = GateLimits(parity_difference=METRIC_ONE // 10)
_OF_ERRORS: Final = ("error_difference", "f_normalised")
"""For a regression, these have the unit of the label. All other limits are shares."""


@dataclass(frozen=True, slots=True)
class StandardDraft:
    spec: PublishStandard
    rows: bytes
    """The blob that it names."""
    report: FairnessReport
    """Of a model that always makes the ideal decision."""


def draft_standard(
    name: str,
    rows: Any,
    label: str,
    groups: Sequence[str],
    limits: GateLimits = USUAL_LIMITS,
    *,
    ideal: Any = None,
    positive: str | None = None,
    goal: str | None = None,
    left_out: Sequence[str] = (),
    group_rows_min: int = GROUP_ROWS_MIN,
    reading: TableOptions = DEFAULT_OPTIONS,
    on_warning: OnWarning = log.warning,
    kept: Sequence[str] = (),
) -> StandardDraft:
    """A standard with these audit rows. Nothing is sent. No model gets the column `label`.

    Columns that look like identifiers are left out, unless they are `kept` or define groups.

    Without a limit for F, it is the error of the best constant decision: a model that selects
    nobody has no gap. Raises Invalid: `standard_impassable`, `number_malformed`, and as
    `measure_fairness`, `write_audit_rows` and `check_standard`.
    """
    loaded = _read_plainly(rows, reading, on_warning)
    missing = {*map(value_key, (*MISSING, *reading.missing))}
    decisions = find_ideal(loaded, label, ideal)
    with locating(decisions) as cells:
        summary = summarize(cells, missing=missing)
        target = choose_label(summary, label, LearningGoal(goal) if goal else None)
    if isinstance(target, ClassLabel) and (twins := find_twins(summary.column(0), target)):
        on_warning(f"in {quoted(label)}, {twins}; if they differ, give them other names")
    objective = Objective.CLASSIFICATION if isinstance(target, ClassLabel) else Objective.REGRESSION
    _check_limits(limits, objective)
    wanted, is_given = read_ideal(target, decisions, missing, on_warning)
    shown = {*loaded.find(*kept)}
    hidden = {*loaded.find(*left_out), TableColumns(loaded.table).spelling(label)}
    hidden |= {*loaded.key} - shown
    with locating(loaded) as table:
        table = table.drop_columns([name for name in hidden if name])
        summary = summarize(table, missing=missing)
        terms = fit_terms(TableColumns(summary), groups, target, positive)
        used = {column_key(name) for name in (*shown, *(c.name for c in terms.columns))}
        for column, identifier in find_identifiers(table, missing).items():
            if column_key(column) not in used:
                table = table.drop_columns(column)
                on_warning(f"left out: {quoted(column)}: {identifier.why} (--keep)")
        table, wanted = table.filter(is_given), wanted[is_given]
        blob = write_audit_rows(table, label, decisions.table.column(0).filter(is_given))
        numbers = number_groups(terms, TableColumns(table), ())
    tallies = tally(terms, target, wanted, wanted, numbers)
    report = make_report(terms, objective, tallies, group_rows_min)
    if small := find_objections(report, GateLimits()):
        raise Invalid(
            "standard_impassable",
            f"no model could pass: {'; '.join(map(describe_objection, small[:4]))}. Use more rows, "
            "or name the groups to compare, as in --group race=White,Black",
        )
    if limits.f_normalised is None:
        limits = replace(limits, f_normalised=_constant_error(target, wanted))
    spec = PublishStandard(
        name, cid_of(blob), len(wanted), len(blob), objective, terms, group_rows_min, limits
    )
    check_standard(spec)
    _warn_of_few_rows(report, limits.parity_difference, on_warning)
    on_warning(
        f"a published standard shows everybody the ideal decisions, and every cell of "
        f"{table.num_columns} columns: {listed(table.column_names)} (--leave-out)"
    )
    return StandardDraft(spec, blob, report)


def _read_plainly(rows: Any, reading: TableOptions, on_warning: OnWarning) -> LoadedTable:
    """Audit rows are texts, so durations and periods must be as models learn them."""
    loaded = read_noted(rows, reading, on_warning)
    return replace(loaded, table=plain_types(loaded.table))


def _check_limits(limits: GateLimits, objective: Objective) -> None:
    """A share beyond 1 would switch its limit off for ever."""
    for name, limit in asdict(limits).items():
        is_share = objective is Objective.CLASSIFICATION or name not in _OF_ERRORS
        most = METRIC_ONE if is_share else DEVIATION_MAX
        if limit is not None and not (type(limit) is int and 0 < limit <= most):
            raise Invalid(
                "number_malformed",
                f"the limit of the {LIMITS[name]} must be above 0 and at most "
                f"{most // METRIC_ONE:,}. For 10 %, write 0.1, or in Python 100_000 millionths",
            )


def _warn_of_few_rows(report: FairnessReport, limit: int | None, on_warning: OnWarning) -> None:
    for column in report.columns if limit else ():
        rates = [(g.rows, g.selection_rate) for g in column.groups if g.is_compared]
        selected = sum(rows * rate.value for rows, rate in rates if rate)
        whole = METRIC_ONE * sum(rows for rows, _ in rates)
        gap = estimate_gap([partial(estimate_share, n * selected // whole, n) for n, _ in rates])
        if gap and limit and 2 * gap.high > limit:
            on_warning(
                f"with so few rows, even equal rates in {quoted(column.name)} give an upper bound "
                f"of {number_text(gap.high)}, and the limit is {number_text(limit)}"
            )


def _constant_error(label: FeatureLabel, ideal: Decisions) -> int:
    if isinstance(label, ClassLabel):
        error = 1 - np.bincount(ideal).max() / len(ideal)
    else:
        error = np.abs(ideal - np.median(ideal)).mean()
    return int(min(error * METRIC_ONE, DEVIATION_MAX))
