"""What the reports on a part of a batch decide, and what a wrong output costs its worker."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace

from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.compute.audits import (
    AUDIT_INDEX,
    AUDITS,
    JobAudit,
    end_without_verdict,
    release_place,
)
from p2p_aios.ledger.compute.confidential.closing import refund_buyer
from p2p_aios.ledger.compute.confidential.records import open_parts_of
from p2p_aios.ledger.compute.parts import pay_part, take_back_part
from p2p_aios.ledger.compute.records import JOBS, WORKERS
from p2p_aios.ledger.compute.trainings.struck import mark_struck_seats
from p2p_aios.ledger.compute.workers import strike_worker
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.scores.scoring import forfeit_reputation
from p2p_aios.ledger.state import State
from p2p_aios.types.audit import AuditPassed, PartFinding, WorkerStruck
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.compute import JobId
from p2p_aios.types.confidential import OUTPUT_WRONG
from p2p_aios.types.contribution import Kind
from p2p_aios.units import Address


def decide_part(env: Environment, audit: JobAudit, weights: Mapping[Address, int]) -> None:
    """Store the audit with its new report. End it if the missing reports cannot change its result.

    No report is paid or punished: a worker can make honest members differ, if it shows its output
    only to some of them.
    """
    state, total = env.state, sum(weights.values())
    if audit.is_decided:
        state.put(AUDITS, audit.job, audit)
        return
    right, wrong, withheld, unable = weigh_findings(audit, weights)
    silent = total - right - wrong - withheld - unable
    audit = replace(audit, is_doubted=not is_quorum(total - wrong - withheld, total))
    state.put(AUDITS, audit.job, audit)
    can_agree = is_quorum(max(right, wrong) + silent, total)
    if is_quorum(right, total):
        _close(state, replace(audit, right=audit.output))
        env.events.append(AuditPassed(audit.job, audit.worker))
        pay_part(env, state.require(JOBS, audit.job))
    elif is_quorum(wrong, total):
        punish_worker(env, audit.job, audit.worker)
    elif not can_agree and (audit.is_doubted or is_quorum(right + unable, total)):
        _close(state, audit)
        end_without_verdict(env, audit)


def weigh_findings(audit: JobAudit, weights: Mapping[Address, int]) -> list[int]:
    """Add up the weight behind each `PartFinding`, in their order."""
    by_trail: Counter[bytes] = Counter()
    for finding in audit.findings:
        by_trail[finding.trail] += weights[finding.validator]
    return [by_trail[audit.report(kind).trail] for kind in PartFinding]


def punish_worker(env: Environment, job: JobId, worker: Address, code: str = OUTPUT_WRONG) -> None:
    """Strike the worker of a wrong output of any kind. No bond covers its open parts any more, so
    they go to others. Confidential ones are refunded with `code`."""
    state = env.state
    lost = strike_worker(env, worker)
    if (active_version(state, "compute") or 1) >= 5:
        mark_struck_seats(env)
    for kind in (Kind.COMPUTE, Kind.STANDING):
        forfeit_reputation(state, worker, kind)
    env.events.append(WorkerStruck(job, worker, lost))
    confidential = open_parts_of(state, worker)
    public = [id for id in state.require(WORKERS, worker).parts if id not in confidential]
    for id in confidential:
        refund_buyer(env, replace(state.require(JOBS, id), struck=(worker,)), code)
    for id in public:
        if (begun := state.get(AUDITS, id)) is not None:
            _close(state, begun)
        index = state.require(AUDIT_INDEX)
        fresh = tuple(other for other in index.fresh if other != id)
        state.put(AUDIT_INDEX, b"", replace(index, fresh=fresh))
        take_back_part(env, state.require(JOBS, id), is_struck=True)


def _close(state: State, audit: JobAudit) -> None:
    """The record stays, so that reports that are on their way remain valid."""
    state.put(AUDITS, audit.job, replace(audit, is_decided=True))
    release_place(state, audit)
