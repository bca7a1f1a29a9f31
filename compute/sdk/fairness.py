"""Fairness: measure a model on a table, publish a standard, and have a model audited under one.

A table is a path, or what `TrainedModel.predict` takes. `groups` has an entry for each sensitive
column: `sex`, `race=White,Black` or `age:30,50`. `ideal` is f_ideal of eq. (9): None for the column
`label` of the table, a `TrainedModel`, or a table of decisions (`compute.fairness.ideal`).
"""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import trio

from compute.export.manifest import read_manifest
from compute.export.model import TrainedModel
from compute.export.proofs import ProvenModel, check_proofs, read_proofs
from compute.fairness.audit_rows import write_audit_rows
from compute.fairness.ideal import look_up
from compute.fairness.tally import Decisions, tally
from compute.fairness.words import Course, describe_mitigation, describe_objection
from compute.features.cells import value_key
from compute.features.columns import TableColumns
from compute.features.document import ClassLabel, FeatureLabel
from compute.features.fit import MISSING, LearningGoal, fit_label
from compute.features.groups import choose_positive, fit_terms
from compute.features.transform import number_groups, read_labels
from compute.planning.split import locating
from compute.planning.tables import OnWarning, log, read_noted, warn_of_unknown
from compute.sdk.learning import require_chapter
from compute.verify.audits import tally_audit
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.fairness import queries
from p2p_aios.ledger.fairness.chapter import AUDIT_BLOCKS, NAME, check_auditable, check_standard
from p2p_aios.ledger.fairness.gate import find_objections
from p2p_aios.ledger.fairness.queries import AuditStatus, FairnessVerdict
from p2p_aios.ledger.fairness.records import Standard, counting_request
from p2p_aios.ledger.fairness.report import GROUP_ROWS_MIN, FairnessReport, make_report
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage.deals import OnProgress
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.types.fairness import DEVIATION_MAX, REPORTED_GROUPS_MAX
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.model import Objective
from p2p_aios.types.standards import GateLimits, OrderAudit, PublishStandard, StandardPublished
from p2p_aios.types.views import PAGE_MAX, TransactionStatus
from p2p_aios.units import Amount

__all__ = [
    "GateLimits", "audit_model", "draft_standard", "find_verdict", "list_standards",
    "measure_fairness", "plot_fairness", "publish_standard", "read_fairness",
]  # fmt: skip

LIMITS: Final = GateLimits(parity_difference=METRIC_ONE // 10)
LOOK_S: Final = 0.25


@dataclass(frozen=True, slots=True)
class TaskFairness:
    """What the validators have counted on the test rows of a task."""

    report: FairnessReport
    """Of the best weights, or of the last ones."""
    round: int
    course: Course
    mitigation: str


@dataclass(frozen=True, slots=True)
class StandardDraft:
    spec: PublishStandard
    rows: bytes
    """The blob that it names."""
    report: FairnessReport
    """Of a model that always makes the ideal decision."""


def measure_fairness(
    model: TrainedModel,
    rows: Any,
    groups: Sequence[str] = (),
    *,
    label: str | None = None,
    ideal: Any = None,
    positive: str | None = None,
    group_rows_min: int = GROUP_ROWS_MIN,
    reading: TableOptions = DEFAULT_OPTIONS,
    on_warning: OnWarning = log.warning,
) -> FairnessReport:
    """The report of a model on a table. It needs no node.

    By default, `groups`, `label` and `positive` are those of the model's task. Raises Invalid:
    `groups_malformed`, `unknown_class`, and as `load_table`, `look_up` and `TrainedModel`.
    """
    features, loaded = model.features, read_noted(rows, reading, on_warning)
    target = replace(features.label, name=label or features.label.name)
    missing = {*map(value_key, (*features.missing, *reading.missing))}
    column = _find_ideal(loaded, target.name, ideal, TableColumns(loaded.table, features))
    with locating(loaded) as table:
        columns, terms = TableColumns(table, features), features.fairness
        positive = positive or (terms.positive if terms else None)
        if groups or terms is None:
            terms = fit_terms(columns, groups, target, positive, missing, 1, REPORTED_GROUPS_MAX)
        terms = replace(terms, positive=choose_positive(target, positive))
        wanted, is_given = _read_ideal(target, column, missing, loaded, on_warning)
        numbers = number_groups(terms, columns, missing)
        # A model that takes columns by their order must know which ones are not for it.
        told = replace(features, label=target, fairness=terms)
        decided = replace(model, features=told).decide(table)
    warn_of_unknown(features, loaded, on_warning)
    tallies = tally(terms, target, decided[is_given], wanted[is_given], numbers[is_given])
    return make_report(terms, model.family.spec.objective, tallies, group_rows_min)


def read_fairness(
    model: str | os.PathLike[str] | ProvenModel, *, last: bool = False
) -> TaskFairness:
    """The validators' reports in a model folder, as its proofs give them.

    Raises Invalid: `unknown_report`, and as `read_manifest` and `check_proofs`.
    """
    if not isinstance(model, ProvenModel):
        source = read_manifest(Path(model)).source
        model = check_proofs(read_proofs(Path(model)), source)
    course = model.fairness
    if model.task is None or not course:
        raise Invalid(
            "unknown_report",
            "no task has measured the fairness of this model; give a table and --group",
        )
    number = max(course) if last else model.task.best_round or 0
    mitigation = describe_mitigation(model.task.spec.plan.mitigation)
    return TaskFairness(course[number], number, course, mitigation)


def plot_fairness(
    report: FairnessReport, course: Course | None = None, file_format: str = "png"
) -> bytes:
    """A `png`, `svg` or `pdf` file."""
    # Importing matplotlib takes about a second.
    from compute.fairness.plot import draw_report

    return draw_report(report, course or {}, file_format)


def draft_standard(
    name: str,
    rows: Any,
    label: str,
    groups: Sequence[str],
    limits: GateLimits = LIMITS,
    *,
    ideal: Any = None,
    positive: str | None = None,
    goal: str | None = None,
    group_rows_min: int = GROUP_ROWS_MIN,
    reading: TableOptions = DEFAULT_OPTIONS,
    on_warning: OnWarning = log.warning,
) -> StandardDraft:
    """A standard with these audit rows. Nothing is sent. No model gets the column `label`.

    Without a limit for F, it is the error of the best constant decision: a model that selects
    nobody has no gap. Raises Invalid: `standard_impassable`, and as `measure_fairness`,
    `write_audit_rows` and `check_standard`.
    """
    loaded = read_noted(rows, reading, on_warning)
    missing = {*map(value_key, (*MISSING, *reading.missing))}
    column = _find_ideal(loaded, label, ideal, TableColumns(loaded.table))
    with locating(loaded) as table:
        target = fit_label(
            pa.table({label: column}), label, LearningGoal(goal) if goal else None, missing
        )
        wanted, is_given = _read_ideal(target, column, missing, loaded, on_warning)
        if own := TableColumns(table).spelling(label):
            table = table.drop_columns(own)
        terms = fit_terms(TableColumns(table), groups, target, positive, missing)
        table, wanted = table.filter(is_given), wanted[is_given]
        blob = write_audit_rows(table, label, column.filter(is_given))
        tallies = tally(
            terms, target, wanted, wanted, number_groups(terms, TableColumns(table), ())
        )
    objective = Objective.CLASSIFICATION if isinstance(target, ClassLabel) else Objective.REGRESSION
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
    return StandardDraft(spec, blob, report)


async def publish_standard(
    client: Client,
    key: KeyPair,
    draft: StandardDraft,
    *,
    fee: Amount | None = None,
    timeout_s: float = 30,
) -> Standard:
    """All its rows become public. Raises as `require_chapter` and `Client.send_and_wait`."""
    await require_chapter(client, NAME, 1, "a standard")
    await client.blobs.put_missing([draft.rows])
    status = await client.send_and_wait(key, draft.spec, fee=fee, timeout_s=timeout_s)
    return await client.read(queries.get_standard, queries.GetStandard(_number_in(status)))


async def list_standards(
    client: Client, count: int = PAGE_MAX, before: int | None = None
) -> tuple[Standard, ...]:
    """The newest first, at most a page. before: only those with lower numbers."""
    return await client.read(queries.list_standards, queries.ListStandards(before, count))


async def find_verdict(client: Client, model: int, standard: int) -> FairnessVerdict | None:
    """By the latest audit of a model under a standard. None if there is none."""
    try:
        return await client.read(queries.get_verdict, queries.GetVerdict(model, standard))
    except Invalid as fault:
        if not fault.has(Trait.ABSENT):
            raise
        return None


async def audit_model(
    client: Client,
    key: KeyPair | Callable[[], KeyPair],
    model: int,
    standard: int,
    *,
    fee: Amount | None = None,
    timeout_s: float = 30,
    waits: bool = True,
    on_progress: OnProgress = lambda _step, _share: None,
) -> FairnessVerdict:
    """The verdict of the validators. If there is none yet, this pays for an audit.

    Before that, it applies the model itself, so that nobody pays for an audit that cannot count.
    key: a function is called only then. timeout_s: for the order; the chain limits the audit.

    Raises Invalid: `unknown_model`, `unknown_standard`, and as `require_chapter`, `check_auditable`
    and `tally_audit`; Unavailable(`blob_unavailable`).
    """
    await require_chapter(client, NAME, 1, "an audit")
    verdict = await find_verdict(client, model, standard)
    if verdict is None or verdict.status in (AuditStatus.UNFIT, AuditStatus.EXPIRED):
        await _try_audit(client, model, standard)
        signer, order = key if isinstance(key, KeyPair) else key(), OrderAudit(model, standard)
        try:
            await client.send_and_wait(signer, order, fee=fee, timeout_s=timeout_s)
        except (Invalid, Unavailable):
            if await find_verdict(client, model, standard) == verdict:  # else another was quicker
                raise
    while True:
        verdict = await client.read(queries.get_verdict, queries.GetVerdict(model, standard))
        if verdict.status is not AuditStatus.OPEN or not waits:
            return verdict
        blocks = (await client.status()).height - verdict.ordered
        on_progress("the validators count, until their time is over", blocks / AUDIT_BLOCKS)
        await trio.sleep(LOOK_S)


async def _try_audit(client: Client, model: int, number: int) -> None:
    record = await client.read(get_model, GetModel(model))
    standard = await client.read(queries.get_standard, queries.GetStandard(number))
    check_auditable(record, standard.spec)
    asked = counting_request(record, standard)
    blobs = [await client.get_blob(cid) for cid in asked.blobs]
    try:
        await trio.to_thread.run_sync(tally_audit, asked, blobs)
    except Invalid as fault:
        why = f"model {model} cannot be applied to the rows of standard {number}: {fault.message}"
        raise Invalid(fault.code, why) from None


def _find_ideal(
    loaded: LoadedTable, label: str, ideal: Any, columns: TableColumns
) -> pa.ChunkedArray:
    """The ideal decision for each row, as it is written."""
    if ideal is not None and not isinstance(ideal, TrainedModel):
        return look_up(read_noted(ideal, DEFAULT_OPTIONS, lambda _: None), label, loaded)
    with locating(loaded) as table:
        if ideal is None:
            return columns.require([label])[0]
        return pa.chunked_array([pa.array(ideal.predict(table))])


def _read_ideal(
    label: FeatureLabel,
    column: pa.ChunkedArray,
    missing: set[str],
    loaded: LoadedTable,
    on_warning: OnWarning,
) -> tuple[Decisions, Decisions]:
    wanted, is_given = read_labels(label, column, missing)
    if lacking := int((~is_given).sum()):
        on_warning(f"{loaded.path}: rows without an ideal decision are left out: {lacking:,}")
    return wanted, is_given


def _constant_error(label: FeatureLabel, ideal: Decisions) -> int:
    if isinstance(label, ClassLabel):
        error = 1 - np.bincount(ideal).max() / len(ideal)
    else:
        error = np.abs(ideal - np.median(ideal)).mean()
    return int(min(error * METRIC_ONE, DEVIATION_MAX))


def _number_in(status: TransactionStatus) -> int:
    events = status.receipt.events if status.receipt else ()
    return next(event.number for event in events if isinstance(event, StandardPublished))
