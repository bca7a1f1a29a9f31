"""The panel of an audit: members of the committee repeat a job, and say which output is right.

Each first seals its output. When all have done this, or some time after members with more than 2/3
of the weight, they publish what they have sealed. So nobody can copy the output of another member.
The same output from more than 2/3 of the weight decides the audit.

The output of the worker is public. So members also seal the trail: a digest of what the job
calculates on its way. Only those know it who have repeated the job.

Members are paid for the right output if they sealed it before any output was public, also if they
publish it after the decision. A wrong output or trail costs reputation.
"""

from dataclasses import replace

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.audits import (
    AUDITS,
    AuditFinding,
    JobAudit,
    await_seals,
    open_reports,
    release_place,
)
from p2p_aios.ledger.compute.confidential.disputes import decide_dispute
from p2p_aios.ledger.compute.confidential.records import check_of
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.compute.verdicts import decide_part, punish_worker
from p2p_aios.ledger.compute.workers import change_duties
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import COMMITTEES, epoch_key
from p2p_aios.ledger.scores.formula import DEFAULT_WORK
from p2p_aios.ledger.scores.scoring import credit_work, judge_work
from p2p_aios.ledger.state import State
from p2p_aios.types.audit import (
    AuditPassed,
    PartFinding,
    ReportOutput,
    SealOutput,
    output_seal,
)
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.compute import JobId
from p2p_aios.types.contribution import Kind
from p2p_aios.units import Address, Epoch, Hash, mul_div_floor


def check_output_seal(state: State, sender: Address, action: SealOutput) -> JobAudit:
    """Raises Invalid: `unknown_audit`, `not_on_panel`, `already_sealed`."""
    audit = _find_audit(state, sender, action.job)
    if audit.seed is not None:
        raise Invalid("unknown_audit", "the audit of a part of a batch has no seals")
    finding = audit.finding(sender)
    if finding.seal is not None or finding.has_reported:
        raise Invalid("already_sealed", "the sender has already sealed or reported an output")
    return audit


def seal_output(env: Environment, sender: Address, action: SealOutput) -> None:
    """Record a seal. Raises Invalid as `check_output_seal`."""
    state, height = env.state, env.context.height
    audit = check_output_seal(state, sender, action)
    # No output can be public in the block that opens the reports.
    is_independent = audit.reporting in (None, height)
    finding = replace(audit.finding(sender), seal=action.seal, is_independent=is_independent)
    sealed, weights = _with_finding(audit, finding), panel_of(state, audit)
    state.put(AUDITS, audit.job, sealed)
    weight = sum(weights[each.validator] for each in sealed.findings if each.seal is not None)
    if sealed.reporting is not None or not is_quorum(weight, sum(weights.values())):
        return
    if weight == sum(weights.values()):
        open_reports(env, sealed)
    else:
        await_seals(env, sealed)


def check_report(state: State, chain_id: Hash, sender: Address, action: ReportOutput) -> JobAudit:
    """Raises Invalid: `unknown_audit`, `not_on_panel`, `audit_not_reporting`, `already_reported`,
    `seal_mismatch`."""
    audit = _find_audit(state, sender, action.job)
    if audit.reporting is None:
        raise Invalid("audit_not_reporting", "too few members have sealed an output")
    finding = audit.finding(sender)
    if finding.has_reported:
        raise Invalid("already_reported", "the sender has already reported its output")
    if audit.seed is not None and action not in map(audit.report, PartFinding):
        raise Invalid("unknown_audit", "the report is not about this delivery of the part")
    found = output_seal(chain_id, action.job, sender, action.output, action.trail, action.salt)
    if finding.seal not in (None, found):
        raise Invalid("seal_mismatch", "output and salt do not match the sender's seal")
    return audit


def report_output(env: Environment, sender: Address, action: ReportOutput) -> None:
    """Record an output. A quorum of equal ones ends the audit. Raises Invalid as `check_report`."""
    state = env.state
    audit = check_report(state, env.context.chain_id, sender, action)
    finding = replace(
        audit.finding(sender), has_reported=True, output=action.output, trail=action.trail
    )
    reported = _with_finding(audit, finding)
    if audit.seed is not None:
        is_disputed = not audit.is_decided and check_of(state, audit.job) is not None
        decide = decide_dispute if is_disputed else decide_part
        decide(env, reported, panel_of(state, audit))
        return
    if audit.is_decided:
        state.put(AUDITS, audit.job, reported)
        _judge(env, reported, finding)
        return
    weights = panel_of(state, audit)
    agreeing = sum(
        weights[each.validator]
        for each in reported.findings
        if each.has_reported and (each.output, each.trail) == (action.output, action.trail)
    )
    if is_quorum(agreeing, sum(weights.values())):
        reported = replace(reported, is_decided=True, right=action.output, trail=action.trail)
        _decide(env, reported)
    state.put(AUDITS, audit.job, reported)


def panel_of(state: State, audit: JobAudit) -> dict[Address, int]:
    return weights_of(state, audit.panel)


def weights_of(state: State, epoch: Epoch) -> dict[Address, int]:
    """Weight by validator. Empty if the committee is no longer in the state."""
    committee = state.get(COMMITTEES, epoch_key(epoch))
    return {member.address: member.weight for member in committee.members} if committee else {}


def _find_audit(state: State, sender: Address, job: JobId) -> JobAudit:
    audit = state.get(AUDITS, job)
    if audit is None:
        raise Invalid("unknown_audit", "this job is not audited")
    if sender not in panel_of(state, audit):
        raise Invalid("not_on_panel", "the sender is not in the committee that repeats this job")
    return audit


def _with_finding(audit: JobAudit, finding: AuditFinding) -> JobAudit:
    others = (each for each in audit.findings if each.validator != finding.validator)
    return replace(audit, findings=(*others, finding))


def _decide(env: Environment, audit: JobAudit) -> None:
    for finding in audit.findings:
        if finding.has_reported:
            _judge(env, audit, finding)
    if audit.right == audit.output:
        env.events.append(AuditPassed(audit.job, audit.worker))
    else:
        punish_worker(env, audit.job, audit.worker)
    change_duties(env, audit.worker, audits=-1)
    release_place(env.state, audit)


def _judge(env: Environment, audit: JobAudit, finding: AuditFinding) -> None:
    """Pay a member by its weight, or lower its reputation."""
    if (finding.output, finding.trail) != (audit.right, audit.trail):
        judge_work(env, finding.validator, Kind.DECISIONS, DEFAULT_WORK, is_good=False)
    elif finding.is_independent:
        job, weights = env.state.require(JOBS, audit.job), panel_of(env.state, audit)
        # Nobody can order standing work, so its audits need no price.
        price = DEFAULT_WORK if job.is_standing else job.order.surcharge
        part = mul_div_floor(price, weights[finding.validator], sum(weights.values()))
        credit_work(env, finding.validator, Kind.DECISIONS, part)
