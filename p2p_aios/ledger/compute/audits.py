"""Audits of finished jobs: a wrong output costs the worker its place and bond.

After a job is paid, the next block decides at random whether it is audited. So a worker cannot know
it in advance. Then the committee repeats the job (`ledger.compute.reports`). If members with more
than 2/3 of the weight get the same output, and the worker has delivered another one, it is struck
from the list of workers.

Wrong outputs must not pay. So the chance of an audit grows with the value of a job. It is so high
that a worker loses about twice as much as it gets. Therefore each worker only gets jobs that its
bond covers, with all others that it has at the same time.

The number of open audits is limited. If all places are taken, a more valuable job gets the place
of the cheapest one. So nobody can protect wrong outputs with cheap jobs of their own, whose inputs
validators cannot fetch. A decided audit only waits for late reports, so every job can take its
place. Otherwise a busy chain would have no free places, and wrong outputs would be safe.

Every part of a batch is audited, on some of its rows, and before it is paid (`verdicts`).
"""

from dataclasses import replace
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.compute.parts import NOT_AUDITED, pay_part, take_back_part
from p2p_aios.ledger.compute.records import (
    JOBS,
    JOBS_OPEN_MAX,
    WORKERS,
    WORKERS_MAX,
    ComputeJob,
    Worker,
)
from p2p_aios.ledger.compute.workers import change_duties
from p2p_aios.ledger.draw import draw_number, draw_seed
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.schedule import Due, least_offer, overdue, with_due, without_due
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import table
from p2p_aios.types.audit import (
    AUDITED_KINDS,
    AuditOpened,
    PartFinding,
    ReportOutput,
    ReportsOpened,
)
from p2p_aios.types.compute import JobId, JobKind, SubmitJob
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import ZERO_HASH, Address, Amount, Cid, Epoch, Hash, Height

AUDITED_ONE_OF: Final = 8
"""At least one of so many jobs is audited."""
STANDING_AUDITED_ONE_OF: Final = 64
"""The same for standing jobs. There may be a thousand in an epoch, and each audit takes two
transactions of every validator. They earn less than one part in so many of the bond, so wrong
outputs still lose more than they earn."""
COVER: Final = 2
"""A wrong output loses so many times the value of the job, on average."""
AUDITS_OPEN_MAX: Final = JOBS_OPEN_MAX
"""If so many audits are open, the one of the cheapest job ends for a more expensive one."""
FRESH_MAX: Final = JOBS_OPEN_MAX + WORKERS_MAX
"""Largest number of jobs of one block that can be audited: all ordered and all standing ones.
Otherwise somebody could fill the places with cheap jobs."""
CHOSEN_PER_BLOCK: Final = 128
"""Each block decides about so many of these jobs. The others wait, and their workers' bonds stay
locked. Blocks assign fewer jobs, so there is always room for the next ones."""
AUDIT_BLOCKS: Final = 120
"""How long an audit stays open. The record is then removed."""
LOADING_BLOCKS: Final = 1200
"""The audit of a part has so many blocks to download and load the model, and twice the window of
the worker to calculate."""
SEALING_BLOCKS: Final = 40
"""When enough members have sealed an output, the others have so many blocks to do the same. After
that, outputs are public, and nobody can tell a slow member from one that copies."""
_DECIDED_OFFER: Final = Amount(0)


@dataclass(frozen=True, slots=True)
class AuditFinding:
    """What a validator has said about the job."""

    validator: Address
    seal: Hash | None = None
    is_independent: bool = False
    """Whether it sealed its output before any output was public."""
    has_reported: bool = False
    output: Cid | None = None
    """What it got when it repeated the job. None if the job cannot be run with its inputs."""
    trail: Hash = ZERO_HASH
    """The way to this output, as in `ReportOutput`."""


@dataclass(frozen=True, slots=True)
class JobAudit:
    job: JobId
    worker: Address
    output: Cid
    """Output of the worker."""
    panel: Epoch
    """Epoch whose committee repeats the job."""
    findings: Annotated[tuple[AuditFinding, ...], Size(0, SEATS_MAX)] = ()
    reporting: Height | None = None
    """The height at which the members began to publish what they had sealed."""
    is_decided: bool = False
    right: Cid | None = None
    """The right output, after the decision. None if the job cannot be run."""
    trail: Hash = ZERO_HASH
    """The way to the right output."""
    seed: Annotated[Hash | None, Since(3)] = None
    """Only for a part of a batch. The rows to repeat follow from it."""
    is_doubted: Annotated[bool, Since(3)] = False
    """Whether at least 1/3 of the weight has found the part wrong or withheld."""

    def report(self, finding: PartFinding) -> ReportOutput:
        """The report on a part. It needs no seal, and its trail ties it to this delivery."""
        assert self.seed is not None
        output = self.output if finding is PartFinding.RIGHT else None
        return ReportOutput(self.job, output, sha256(self.seed + bytes([finding])), ZERO_HASH)

    def finding(self, validator: Address) -> AuditFinding:
        """That of a member. It is empty if the member has said nothing yet."""
        found = (each for each in self.findings if each.validator == validator)
        return next(found, AuditFinding(validator))


@dataclass(frozen=True, slots=True)
class AuditIndex:
    fresh: Annotated[tuple[JobId, ...], Size(0, FRESH_MAX)]
    """Paid jobs that may be audited. The next blocks decide this."""
    open: Annotated[tuple[Due, ...], Size(0, AUDITS_OPEN_MAX)]
    sealed: Annotated[tuple[Due, ...], Size(0, AUDITS_OPEN_MAX)] = ()
    """Open audits in which enough members have sealed an output, and the others still have time."""


AUDITS: Final = table(b"\x11", JobAudit)
"""By job id."""
AUDIT_INDEX: Final = table(b"\x12", AuditIndex, remembered=4)


def await_audit(state: State, job: ComputeJob) -> None:
    """The job may be audited. Its worker keeps its bond locked until this is decided."""
    index = state.require(AUDIT_INDEX)
    is_repeatable = job.is_part or job.order.kind in AUDITED_KINDS
    if not is_repeatable or job.worker is None or len(index.fresh) >= FRESH_MAX:
        return
    state.put(AUDIT_INDEX, b"", replace(index, fresh=(*index.fresh, job.id)))
    worker = state.require(WORKERS, job.worker)
    state.put(WORKERS, worker.address, replace(worker, audits=worker.audits + 1))


def advance_audits(env: Environment) -> None:
    """At the start of a block, end old audits, and choose some of the jobs that were paid."""
    state = env.state
    index = state.require(AUDIT_INDEX)
    for due in overdue(index.open, env.context.height)[:CHOSEN_PER_BLOCK]:
        _end_audit(env, due.id)
    for due in overdue(state.require(AUDIT_INDEX).sealed, env.context.height):
        open_reports(env, state.require(AUDITS, due.id))
    if not index.fresh:
        return
    for id in index.fresh[:CHOSEN_PER_BLOCK]:
        _choose(env, state.require(JOBS, id))
    later = index.fresh[CHOSEN_PER_BLOCK:]
    state.put(AUDIT_INDEX, b"", replace(state.require(AUDIT_INDEX), fresh=later))


def await_seals(env: Environment, audit: JobAudit) -> None:
    """Enough members have sealed an output. The others can do it until `SEALING_BLOCKS` later."""
    index = env.state.require(AUDIT_INDEX)
    if all(due.id != audit.job for due in index.sealed):
        due = Due(Height(env.context.height + SEALING_BLOCKS), audit.job, Amount(0))
        env.state.put(AUDIT_INDEX, b"", replace(index, sealed=with_due(index.sealed, due)))


def open_reports(env: Environment, audit: JobAudit) -> None:
    """Let the members publish what they have sealed."""
    index = env.state.require(AUDIT_INDEX)
    sealed = without_due(index.sealed, audit.job)
    env.state.put(AUDIT_INDEX, b"", replace(index, sealed=sealed))
    env.state.put(AUDITS, audit.job, replace(audit, reporting=env.context.height))
    env.events.append(ReportsOpened(audit.job))


def undecided_jobs(state: State) -> list[JobId]:
    """The jobs that wait for an audit, or for its verdict."""
    index = state.require(AUDIT_INDEX)
    return [*index.fresh, *(due.id for due in index.open if due.offer != _DECIDED_OFFER)]


def release_place(state: State, audit: JobAudit) -> None:
    """The audit is decided. It keeps its place only until another job needs it."""
    index = state.require(AUDIT_INDEX)
    entries = tuple(
        replace(due, offer=_DECIDED_OFFER) if due.id == audit.job else due for due in index.open
    )
    state.put(AUDIT_INDEX, b"", replace(index, open=entries))


def _choose(env: Environment, job: ComputeJob) -> None:
    state = env.state
    assert job.worker is not None
    assert job.receipt is not None
    seed = draw_seed("audit", state.require(CHAIN).mix, job.id)
    is_drawn = job.is_part or _is_drawn(seed, job.order, state.require(WORKERS, job.worker).bond)
    offer = Amount(max(value_of(job.order), _DECIDED_OFFER + 1))
    if not is_drawn or not _make_room(env, offer):
        if job.is_part:
            pay_part(env, job, NOT_AUDITED)
        else:
            change_duties(env, job.worker, audits=-1)
        _forget_standing(state, job)
        return
    until = Height(env.context.height + AUDIT_BLOCKS)
    audit = JobAudit(job.id, job.worker, job.receipt.output, env.context.epoch)
    if job.is_part:
        until = Height(env.context.height + LOADING_BLOCKS + 2 * job.order.window_blocks)
        audit = replace(audit, seed=seed, reporting=env.context.height)
        state.put(JOBS, job.id, replace(job, deadline=until))
    state.put(AUDITS, job.id, audit)
    index = state.require(AUDIT_INDEX)
    due = Due(until, job.id, offer)
    state.put(AUDIT_INDEX, b"", replace(index, open=with_due(index.open, due)))
    env.events.append(AuditOpened(job.id, job.worker, until))


def _make_room(env: Environment, value: Amount) -> bool:
    """Whether there is a place for an audit. It may be taken from a cheaper job."""
    least = least_offer(env.state.require(AUDIT_INDEX).open, AUDITS_OPEN_MAX)
    if least is None:
        return True
    if value > least.offer:
        _end_audit(env, least.id)
    return value > least.offer


def _end_audit(env: Environment, id: JobId) -> None:
    state = env.state
    audit, index = state.require(AUDITS, id), state.require(AUDIT_INDEX)
    state.put(AUDITS, id, None)
    left = replace(index, open=without_due(index.open, id), sealed=without_due(index.sealed, id))
    state.put(AUDIT_INDEX, b"", left)
    _forget_standing(state, state.require(JOBS, id))
    if not audit.is_decided:
        end_without_verdict(env, audit)


def end_without_verdict(env: Environment, audit: JobAudit) -> None:
    """The worker keeps its bond. A part is paid, unless validators doubt it."""
    if audit.seed is None:
        change_duties(env, audit.worker, audits=-1)
    elif audit.is_doubted:
        take_back_part(env, env.state.require(JOBS, audit.job))
    else:
        pay_part(env, env.state.require(JOBS, audit.job), NOT_AUDITED)


def _forget_standing(state: State, job: ComputeJob) -> None:
    """Remove a job that nobody will read again. Otherwise the state would grow in every epoch."""
    if job.is_standing:
        state.put(JOBS, job.id, None)


def value_of(order: SubmitJob) -> Amount:
    """What a worker gets at most for a job, and so for a wrong output."""
    return Amount(order.payment + order.surcharge)


def cover_of(worker: Worker) -> int:
    """The highest value of a job that the bond covers, with as many others as the worker takes at
    the same time."""
    return worker.bond // (COVER * worker.capacity)


def _is_drawn(seed: Hash, order: SubmitJob, bond: Amount) -> bool:
    """The chance is COVER · value / bond, but at least one of `AUDITED_ONE_OF`."""
    one_of = STANDING_AUDITED_ONE_OF if order.kind is JobKind.STANDING else AUDITED_ONE_OF
    # A worker that was struck has no bond any more, and may still finish its jobs.
    whole = max(bond, one_of)
    chance = max(whole // one_of, COVER * value_of(order))
    return draw_number(seed, whole) < chance
