"""What a buyer can do with a delivered confidential part: pay, demand its output, or accuse.

A dispute is a `JobAudit`, and validators send `ReportOutput`. No report is paid or punished. Only
one finding counts against the bond: WITHHELD in a demand, and WRONG in an accusation, where the
buyer itself has to show the output. `OUTPUT_LATE` in a demand counts only against the payment.
"""

from collections.abc import Mapping
from dataclasses import replace

from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.ledger.chapter import Situation
from p2p_aios.ledger.compute.audits import AUDITS, LOADING_BLOCKS, JobAudit
from p2p_aios.ledger.compute.confidential.closing import pay_worker, refund_buyer
from p2p_aios.ledger.compute.confidential.contacts import check_node
from p2p_aios.ledger.compute.confidential.deadlines import begin_stage
from p2p_aios.ledger.compute.confidential.records import (
    ACCUSATIONS,
    PART_CHECKS,
    check_of,
    open_parts,
)
from p2p_aios.ledger.compute.parts import NOT_AUDITED, envelope_of, part_of
from p2p_aios.ledger.compute.records import JOBS, WORKERS, ComputeJob
from p2p_aios.ledger.compute.verdicts import punish_worker, weigh_findings
from p2p_aios.ledger.compute.windows import added_blocks
from p2p_aios.ledger.compute.workers import fine_worker
from p2p_aios.ledger.draw import draw_seed
from p2p_aios.ledger.environment import Environment, epoch_of
from p2p_aios.ledger.registry.records import CHAIN, COMMITTEES, epoch_key
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.audit import AuditPassed
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.compute import JobId
from p2p_aios.types.confidential import (
    CHECK_BLOCKS,
    DEMAND_BLOCKS,
    OUTPUT_DOUBTED,
    OUTPUT_WITHHELD,
    Accusation,
    CheckStage,
    DemandEnded,
    DisputePart,
    PartDisputed,
    PayParts,
    WorkerFined,
)
from p2p_aios.units import Address


def check_payment(state: State, sender: Address, action: PayParts) -> None:
    """Refuse a payment that would pay nothing. Raises `job_closed`, and as `_find_own_part`."""
    if not _payable(state, sender, action):
        raise Invalid("job_closed", "all these parts are already settled, refunded or accused")


def pay_parts(env: Environment, sender: Address, action: PayParts) -> None:
    """Pay the workers of the parts that the buyer accepts. Raises as `_find_own_part`."""
    for job in _payable(env.state, sender, action):
        pay_worker(env, job)


def _payable(state: State, sender: Address, action: PayParts) -> list[ComputeJob]:
    """An accusation cannot be taken back, or a liar could buy its way out of the strike."""
    found = [_find_own_part(state, sender, id) for id in dict.fromkeys(action.jobs)]
    return [job for job, stage in found if stage not in (None, CheckStage.ACCUSED)]


def _find_own_part(
    state: State, sender: Address, id: JobId
) -> tuple[ComputeJob, CheckStage | None]:
    """Find a delivered part and its stage, which is None for a closed job.

    Raises Invalid: `unknown_job`, `not_submitter`, `not_confidential`; Unavailable:
    `part_not_delivered`.
    """
    job = state.get(JOBS, id)
    if job is None:
        raise Invalid("unknown_job", "the job does not exist at this height")
    if job.submitter != sender:
        raise Invalid("not_submitter", "only the buyer of a part can pay or dispute it")
    if (check := check_of(state, id)) is not None:
        return job, check.stage
    if not job.status.is_open:
        return job, None
    if envelope_of(job.order) is None:
        raise Invalid("not_confidential", "the chain itself audits and pays a public job")
    raise Unavailable("part_not_delivered", "the part has no receipt yet", Trait.EARLY)


def admit_dispute(here: Situation, sender: Address, action: DisputePart) -> None:
    """Check a dispute for the next block. Raises as `_check_dispute`."""
    _check_dispute(here.state, here.params, here.next_height, sender, action)


def dispute_part(env: Environment, sender: Address, action: DisputePart) -> None:
    """Ask the committee for its reports. Raises as `_check_dispute`."""
    state, height, accusation = env.state, env.context.height, action.accusation
    job = _check_dispute(state, env.context.params, height, sender, action)
    if accusation is None:
        stage, panel, blocks = CheckStage.DEMANDED, env.context.epoch, DEMAND_BLOCKS
    else:
        stage, panel = CheckStage.ACCUSED, accusation.panel
        blocks = LOADING_BLOCKS + 2 * job.order.window_blocks
        state.put(ACCUSATIONS, job.id, accusation)
    # With the stage in the seed, no report on a demand is valid in an accusation.
    seed = draw_seed("audit", state.require(CHAIN).mix, job.id + bytes([stage]))
    worker, receipt = (
        require(job.worker, "it is delivered"),
        require(job.receipt, "it is delivered"),
    )
    audit = JobAudit(job.id, worker, receipt.output, panel, reporting=height, seed=seed)
    state.put(AUDITS, job.id, audit)
    until = begin_stage(env, job, stage, blocks)
    env.events.append(PartDisputed(job.id, worker, stage, until))


def _check_dispute(
    state: State, params: Params, height: int, sender: Address, action: DisputePart
) -> ComputeJob:
    """Raises `job_closed`, `part_disputed`, and as `_find_own_part` and `_check_accusation`."""
    job, stage = _find_own_part(state, sender, action.job)
    if stage in (CheckStage.DEMANDED, CheckStage.ACCUSED):
        raise Invalid("part_disputed", "validators are looking at this part already")
    if stage is None or job.deadline < height:
        raise Invalid("job_closed", "the part is closed, or the time to check it is over")
    if action.accusation is not None:
        _check_accusation(state, params, height, action.accusation)
        if action.accusation.row >= part_of(job.order).rows:
            raise Invalid("accusation_malformed", "the part has no such row")
    elif stage is CheckStage.SERVED:
        raise Invalid("part_disputed", "the output of a part can be demanded only once")
    return job


def _check_accusation(state: State, params: Params, height: int, accusation: Accusation) -> None:
    """The panel may be any committee under which a transaction of this block can have been signed.

    Raises Invalid: `node_address_malformed`, `panel_not_current`, `accusation_malformed`.
    """
    check_node(accusation.node)
    oldest = epoch_of(height - params.transaction_lifetime_blocks - 1, params)
    # A node that admits the transaction may be just behind the buyer's, at the end of an epoch.
    is_current = oldest <= accusation.panel <= epoch_of(height, params) + 1
    committee = state.get(COMMITTEES, epoch_key(accusation.panel)) if is_current else None
    if committee is None:
        raise Invalid("panel_not_current", "wrap the keys for the committee of the current epoch")
    if len(accusation.keys) != len(committee.members):
        raise Invalid("accusation_malformed", "an accusation needs one key for each seat")


def decide_dispute(env: Environment, audit: JobAudit, weights: Mapping[Address, int]) -> None:
    """Store an open dispute with its new report. End it if the missing ones cannot change it."""
    state, total = env.state, sum(weights.values())
    is_demand = state.require(PART_CHECKS, audit.job).stage is CheckStage.DEMANDED
    right, wrong, withheld, unable = weigh_findings(audit, weights)
    silent = total - right - wrong - withheld - unable
    against, doubting = (withheld, withheld + wrong) if is_demand else (wrong, wrong)
    audit = replace(audit, is_doubted=not is_quorum(total - doubting, total))
    if is_quorum(right, total):
        audit = replace(audit, right=audit.output)
    state.put(AUDITS, audit.job, audit)
    is_cleared = is_quorum(total - doubting - silent, total)
    can_agree = is_quorum(max(right, against) + silent, total)
    if is_quorum(against, total):
        if is_demand:
            _fine(env, audit)
        else:
            punish_worker(env, audit.job, audit.worker)
    elif audit.right is not None or (not can_agree and (audit.is_doubted or is_cleared)):
        end_dispute(env, audit)


def end_dispute(env: Environment, audit: JobAudit) -> None:
    """End a dispute that has no quorum against the worker, which so keeps its bond."""
    state, job = env.state, env.state.require(JOBS, audit.job)
    is_demand = state.require(PART_CHECKS, job.id).stage is CheckStage.DEMANDED
    if audit.is_doubted:
        refund_buyer(env, job, OUTPUT_WITHHELD if is_demand else OUTPUT_DOUBTED)
    elif is_demand:
        state.put(AUDITS, job.id, replace(audit, is_decided=True))
        blocks = CHECK_BLOCKS + added_blocks(env.context.params, job.order)
        until = begin_stage(env, job, CheckStage.SERVED, blocks)
        env.events.append(DemandEnded(job.id, audit.worker, until))
    elif audit.right is None:
        pay_worker(env, job, NOT_AUDITED)
    else:
        env.events.append(AuditPassed(job.id, audit.worker))
        pay_worker(env, job)


def _fine(env: Environment, audit: JobAudit) -> None:
    """A fine that takes the last of a bond is a strike: nothing would cover the other parts."""
    job = env.state.require(JOBS, audit.job)
    if job.escrow >= env.state.require(WORKERS, audit.worker).bond:
        punish_worker(env, job.id, audit.worker, OUTPUT_WITHHELD)
        return
    fine_worker(env.state, audit.worker, job.escrow)
    env.events.append(WorkerFined(job.id, audit.worker, job.escrow))
    refund_buyer(env, job, OUTPUT_WITHHELD)


def open_disputes(state: State) -> list[JobAudit]:
    """List the disputes that wait for reports. It looks at every open part."""
    audits = (state.get(AUDITS, id) for id in open_parts(state))
    return [audit for audit in audits if audit is not None and not audit.is_decided]
