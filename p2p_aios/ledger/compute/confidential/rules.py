"""What confidential parts add to the chapter `compute`."""

from typing import Any, Final

from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Rule, on_state
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.confidential import records
from p2p_aios.ledger.compute.confidential.closing import pay_worker, refund_undelivered
from p2p_aios.ledger.compute.confidential.deadlines import drop_deadline, due_at
from p2p_aios.ledger.compute.confidential.disputes import (
    admit_dispute,
    check_payment,
    dispute_part,
    end_dispute,
    pay_parts,
)
from p2p_aios.ledger.compute.records import JOBS, JobStatus
from p2p_aios.ledger.environment import Environment
from p2p_aios.types.confidential import (
    NOT_CHECKED,
    DemandEnded,
    DisputePart,
    PartDisputed,
    PayParts,
    WorkerFined,
)

PAYMENT_WEIGHT: Final = 256
"""To close one part."""
REPORTS_BYTES: Final = 16 * weights.RECORD
"""In the fee of a dispute, because the validators' reports pay none."""


def advance_parts(env: Environment) -> None:
    """At the start of a block, handle the parts whose time is over."""
    state = env.state
    for id in due_at(state, env.context.height - 1):
        job, audit = state.require(JOBS, id), state.get(AUDITS, id)
        drop_deadline(state, job)
        if job.status is JobStatus.ASSIGNED:
            refund_undelivered(env, job, "deadline_missed")
        elif audit is not None and not audit.is_decided:
            end_dispute(env, audit)
        elif job.status is JobStatus.DELIVERED:
            pay_worker(env, job, NOT_CHECKED)
        if audit is not None and not state.require(JOBS, id).status.is_open:
            state.put(AUDITS, id, None)


CONFIDENTIAL_RULES: Final[tuple[Rule[Any], ...]] = (
    Rule(
        PayParts,
        pay_parts,
        check=on_state(check_payment),
        weight=lambda action: PAYMENT_WEIGHT * len(action.jobs),
        priority=16,  # An order also pays for its window, and would outbid it in full blocks.
        senders=("researcher",),
    ),
    Rule(
        DisputePart,
        dispute_part,
        check=admit_dispute,
        stores=lambda _, __: REPORTS_BYTES,
        weight=weights.always(weights.LARGE_RECORD),
        priority=16,
        senders=("researcher",),
    ),
)
CONFIDENTIAL_EVENTS: Final = (PartDisputed, DemandEnded, WorkerFined)
CONFIDENTIAL_TABLES: Final = (
    records.CONFIDENTIAL_WORKERS,
    records.PART_HOLDERS,
    records.DUE_PARTS,
    records.PART_CHECKS,
    records.ACCUSATIONS,
)
