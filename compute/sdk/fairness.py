"""Fairness: measure a model on a table, publish a standard, and have a model audited under one.

A table is a path, or what `TrainedModel.predict` takes. `groups` has an entry for each sensitive
column: `sex`, `race=White,Black` or `age:30,50`. `ideal` is f_ideal of eq. (9): None for the column
`label` of the table, a model or its folder, or a table of decisions (`compute.fairness.ideal`).
"""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from compute.export.chain_api import ProvenModel, check_proofs, read_proofs
from compute.export.manifest import read_manifest
from compute.fairness.words import Course, describe_mitigation
from compute.planning.api import OnWarning, log
from compute.sdk.measuring import measure_fairness
from compute.sdk.standards import StandardDraft as StandardDraft
from compute.sdk.standards import draft_standard
from compute.verify.api import tally_audit
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.fairness import queries
from p2p_aios.ledger.fairness.chapter import AUDIT_BLOCKS, NAME, check_auditable
from p2p_aios.ledger.fairness.gate import find_objections
from p2p_aios.ledger.fairness.queries import AuditStatus, FairnessVerdict, Objections
from p2p_aios.ledger.fairness.records import Standard, counting_request
from p2p_aios.ledger.fairness.report import FairnessReport, make_report
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.ledger.learning.pricing import price_of_work
from p2p_aios.sdk import Client
from p2p_aios.sdk.adoption import active_versions, read_chapters
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.sdk.storage.deals import OnProgress
from p2p_aios.types.standards import GateLimits, OrderAudit, StandardPublished
from p2p_aios.types.views import PAGE_MAX, TransactionStatus
from p2p_aios.types.workload import audit_work
from p2p_aios.units import Amount, format_amount

__all__ = [
    "GateLimits", "audit_model", "draft_standard", "find_verdict", "list_standards",
    "measure_fairness", "plot_fairness", "preview_audit", "publish_standard", "read_fairness",
]  # fmt: skip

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
class AuditPreview:
    """What validators would find, by a calculation on this machine."""

    report: FairnessReport
    objections: Objections
    price: Amount
    """Without the fee."""


def read_fairness(
    model: str | os.PathLike[str] | ProvenModel, *, last: bool = False
) -> TaskFairness:
    """The validators' reports in a model folder, as its proofs give them.

    Raises Invalid: `unknown_report`, and as `read_manifest` and `check_proofs`.
    """
    if not isinstance(model, ProvenModel):
        if not (source := read_manifest(Path(model)).source):
            raise Invalid("unknown_report", "no task has measured it; give a table and --group")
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
    report: FairnessReport,
    course: Course | None = None,
    file_format: str = "png",
    subject: str = "",
) -> bytes:
    """A `png`, `svg` or `pdf` file. subject: a line above it that says what was measured."""
    # Importing matplotlib takes about a second.
    from compute.fairness.plot import draw_report

    return draw_report(report, course or {}, file_format, subject)


async def publish_standard(
    client: Client,
    key: KeyPair,
    draft: StandardDraft,
    *,
    fee: Amount | None = None,
    timeout_s: float = 30,
) -> Standard:
    """All its rows become public. Raises as `require_newest` and `Client.send_and_wait`."""
    await require_newest(client, "a standard", NAME)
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
    on_warning: OnWarning = log.info,
) -> FairnessVerdict:
    """The verdict of the validators. If there is none yet, this pays for an audit.

    Before that, it calls `preview_audit`, so that nobody pays for an audit that cannot count.
    key: a function is called only then. timeout_s: for the order; the chain limits the audit.

    Raises as `require_newest`, `preview_audit` and `Client.send_and_wait`.
    """
    await require_newest(client, "an audit", NAME)
    verdict = await find_verdict(client, model, standard)
    if verdict is None or verdict.status in (AuditStatus.UNFIT, AuditStatus.EXPIRED):
        price = (await preview_audit(client, model, standard)).price
        signer, order = key if isinstance(key, KeyPair) else key(), OrderAudit(model, standard)
        try:
            await client.send_and_wait(signer, order, fee=fee, timeout_s=timeout_s)
        except Invalid, Unavailable:
            if await find_verdict(client, model, standard) == verdict:  # else another was quicker
                raise
        else:
            on_warning(f"the audit has cost {format_amount(price)} AIOS, and the fee")
    while True:
        verdict = await client.read(queries.get_verdict, queries.GetVerdict(model, standard))
        if verdict.status is not AuditStatus.OPEN or not waits:
            return verdict
        blocks = (await client.status()).height - verdict.ordered
        on_progress("the validators count, until their time is over", blocks / AUDIT_BLOCKS)
        await trio.sleep(LOOK_S)


async def preview_audit(client: Client, model: int, standard: int) -> AuditPreview:
    """Nothing is sent. Raises Invalid: `unknown_model`, `unknown_standard`, and as
    `check_auditable` and `tally_audit`; Unavailable(`blob_unavailable`)."""
    record = await client.read(get_model, GetModel(model))
    published = await client.read(queries.get_standard, queries.GetStandard(standard))
    spec = published.spec
    check_auditable(record, spec)
    learning = active_versions(await read_chapters(client))["learning"]
    asked = counting_request(record, published, learning)
    blobs = [await client.get_blob(cid) for cid in asked.blobs]
    try:
        tallies = await trio.to_thread.run_sync(tally_audit, asked, blobs)
    except Invalid as fault:
        why = f"model {model} cannot be applied to the rows of standard {standard}: {fault.message}"
        raise Invalid(fault.code, why) from None
    report = make_report(spec.terms, spec.objective, tallies, spec.group_rows_min)
    price = price_of_work(
        await client.params(), audit_work(record.model, spec.row_count, spec.size)
    )
    return AuditPreview(report, find_objections(report, spec.limits), price)


def _number_in(status: TransactionStatus) -> int:
    events = status.receipt.events if status.receipt else ()
    return next(event.number for event in events if isinstance(event, StandardPublished))
