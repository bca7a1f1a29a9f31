"""What clients can read about workers and jobs."""

from itertools import islice
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.compute.audits import cover_of, undecided_jobs
from p2p_aios.ledger.compute.confidential.records import (
    check_of,
    offered_contact,
    open_parts,
    open_parts_of,
)
from p2p_aios.ledger.compute.engines import audited_engines
from p2p_aios.ledger.compute.fitting import FittingWorkers
from p2p_aios.ledger.compute.legacy_parts import arithmetic_for
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.ledger.compute.records import (
    ABSENCES,
    JOB_INDEX,
    JOBS,
    NO_TERMS,
    REASSIGNMENTS_MAX,
    STRUCK_MAX,
    WORKER_CLAIMS,
    WORKER_INDEX,
    WORKERS,
    WORKERS_MAX,
    AbsentWorkers,
    ComputeJob,
    Declined,
    JobStatus,
    Worker,
    WorkerClaims,
    WorkerTerms,
    declines_of,
)
from p2p_aios.ledger.compute.workers import registered_workers, terms_of
from p2p_aios.ledger.learning.bases import list_bases
from p2p_aios.ledger.query import NoParameters, page, query
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.brought import BroughtMib, quorum_mib
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.compute import (
    JobId,
    JobKind,
    JobReceipt,
    NamedBases,
    SubmitJob,
    Submitters,
    WorkerCondition,
)
from p2p_aios.types.confidential import PartCheck, WorkerContact
from p2p_aios.types.engines import ENGINES_MAX, EngineId, EngineSpec, ListedEngines
from p2p_aios.types.event import Code
from p2p_aios.types.pretrained import AcceptedBases, PretrainedBase
from p2p_aios.types.protection import Protection
from p2p_aios.types.views import LISTING_MAX, PAGE_MAX, Natural
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import Address, Amount, Height

_NOTHING: Final = Amount(0)


@dataclass(frozen=True, slots=True)
class WorkerView:
    address: Address
    home: Address
    """Validator that passes jobs and rounds to it."""
    capacity: Natural
    held: Natural
    """Number of jobs that it has now."""
    kinds: Annotated[tuple[JobKind, ...], Size(0, 8)]
    """Kinds of job that it accepts. Empty if it is retired."""
    is_retired: bool
    bond: Amount
    """Locked coins. It gets them back when it is retired and has no job or seat any more."""
    submitters: Submitters = None
    """Accounts for which it trains with its data, besides itself. Null: all learning tasks."""
    speed: Natural = 0
    """Millions of multiplications per second, as the worker says. 0 if it has not measured."""
    missed: Natural = 0
    """How many jobs of the chain in a row it has not delivered. Each halves its chance to be drawn
    for other jobs."""
    protection: Annotated[Protection | None, Since(2)] = None
    """The least protection of its rows with which it trains. Null if it has not said."""
    bases: Annotated[AcceptedBases | None, Since(2)] = None
    """The pretrained models that it fine-tunes."""
    batches: Annotated[AcceptedBases | None, Since(3)] = None
    """The pretrained models with which it runs batches."""
    condition: Annotated[WorkerCondition, Since(4)] = WorkerCondition.READY
    """Whether it is there. Parts of batches avoid a worker that is not ready."""
    absent_since: Annotated[Height | None, Since(4)] = None
    """The height at which its condition began. Null if it is ready, or the chain does not say."""
    models: Annotated[NamedBases, Since(4)] = ()
    """Names for the ids in `bases` and `batches`, as the worker says."""
    machines: Annotated[Natural, Since(4)] = 0
    """How many it has for batches, as the worker says. 0 if it has not said."""
    cores: Annotated[Natural, Since(4)] = 0
    """Of these machines together."""
    arithmetic: Annotated[Natural, Since(4)] = 1
    """The newest version of the exact pass that it has stated."""
    engines: Annotated[ListedEngines, Since(5)] = ()
    """Those with which it calculates parts of batches."""
    price_min: Annotated[Amount, Since(5)] = NO_TERMS.price_min
    """The lowest payment for which it calculates a part of a batch or of a training."""
    contact: Annotated[WorkerContact | None, Since(5)] = None
    """Null if it takes no confidential parts."""
    brought_mib: Annotated[BroughtMib, Since(5)] = 0
    """The largest brought model that it runs. 0: none."""


Workers = Annotated[tuple[WorkerView, ...], Size(0, LISTING_MAX)]


@dataclass(frozen=True, slots=True)
class JobView:
    id: JobId
    submitter: Address
    specification: SubmitJob
    state: JobStatus
    nonce: Natural
    """Number of the current or last assignment."""
    worker: Address | None
    deadline: Height | None
    """Last height at which the receipt can be included."""
    receipt: JobReceipt | None
    code: Code | None
    """Why it was refunded: `no_worker`, `deadline_missed`, `job_displaced`, `job_declined`, or
    `job_cancelled`, which an open job can have too. `not_audited` for a part that was paid without
    a verdict. A confidential part can also be refunded as `output_wrong`, `output_doubted` or
    `output_withheld`, and paid as `not_checked`."""
    missed: Annotated[tuple[Address, ...], Size(0, REASSIGNMENTS_MAX), Since(3)] = ()
    """Workers that had it before and did not deliver."""
    struck: Annotated[tuple[Address, ...], Size(0, STRUCK_MAX), Since(3)] = ()
    """Workers that lost their bond while they had this part of a batch."""
    declined: Annotated[Declined, Since(5)] = ()
    """Workers that have handed it back, with their reasons."""
    check: Annotated[PartCheck | None, Since(5)] = None
    """Only for a confidential part, while it is delivered."""


Jobs = Annotated[tuple[JobView, ...], Size(0, PAGE_MAX)]


@dataclass(frozen=True, slots=True)
class ListWorkers:
    after: Address | None = None
    """Last address of the previous page."""
    limit: Annotated[int, Range(1, LISTING_MAX)] = LISTING_MAX


@dataclass(frozen=True, slots=True)
class GetJob:
    id: JobId


@dataclass(frozen=True, slots=True)
class ListJobs:
    after: JobId | None = None
    """Last id of the previous page."""
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX


@dataclass(frozen=True, slots=True)
class GetOffers:
    base: PretrainedBase | None = None
    """Null for a model without a pretrained base."""


@dataclass(frozen=True, slots=True)
class BatchOffer:
    address: Address
    home: Address
    capacity: Natural
    held: Natural
    """Number of its places that jobs and their audits take now."""
    speed: Natural
    """Millions of multiplications per second, as the worker says. 0 if it has not measured."""
    cover: Amount
    """The highest payment for a part that its bond covers."""
    missed: Natural
    """How many jobs of the chain in a row it has not delivered."""
    condition: Annotated[WorkerCondition, Since(4)] = WorkerCondition.READY
    """Whether it is there. Parts of batches avoid a worker that is not ready."""
    cores: Annotated[Natural, Since(4)] = 0
    """Of all its machines, as the worker says. 0 if it has not said."""
    arithmetic: Annotated[Natural, Since(4)] = 1
    """The newest version of the exact pass that it has stated."""
    engines: Annotated[ListedEngines, Since(5)] = ()
    """Those with which it calculates parts of batches."""
    price_min: Annotated[Amount, Since(5)] = NO_TERMS.price_min
    """The lowest payment for which it calculates a part of a batch or of a training."""
    contact: Annotated[WorkerContact | None, Since(5)] = None
    """Null if it takes no confidential parts."""
    bond: Annotated[Amount, Since(5)] = _NOTHING
    """Buyers of confidential parts draw workers by it."""
    unpaid: Annotated[Natural, Since(5)] = 0
    """Its assigned and delivered confidential parts. At 64, further ones wait."""
    brought_mib: Annotated[BroughtMib, Since(5)] = 0
    """The largest brought model that it runs. 0: none."""

    def runs(self, spec: EngineSpec) -> bool:
        """Tell whether it can and will run such parts, as `encode_part` writes them."""
        if (arithmetic := arithmetic_for(spec)) is not None:
            return self.arithmetic >= arithmetic
        is_listed = any(engine.covers(spec.engine) for engine in self.engines)
        return is_listed and spec.brought_mib <= self.brought_mib


@dataclass(frozen=True, slots=True)
class BatchOffers:
    workers: Annotated[tuple[BatchOffer, ...], Size(0, WORKERS_MAX)]
    is_audited: bool
    """Whether validators with more than 2/3 of the weight accept the base."""
    engines: Annotated[tuple[EngineId, ...], Size(0, ENGINES_MAX * SEATS_MAX), Since(5)] = ()
    """The newest engines that validators with more than 2/3 of the weight run with the base."""
    brought_mib: Annotated[BroughtMib, Since(5)] = 0
    """The largest brought model that validators with more than 2/3 of the weight audit."""

    def audits(self, spec: EngineSpec) -> bool:
        """Tell whether enough validators audit such parts. Released work needs no listed engine."""
        is_listed = any(engine.covers(spec.engine) for engine in self.engines)
        is_accepted = self.is_audited and spec.brought_mib <= self.brought_mib
        return is_accepted and (is_listed or arithmetic_for(spec) is not None)


def no_job(asked: GetJob) -> Invalid:
    why = f"no job {asked.id.hex()} in the final state; for an id of job.run, ask job.results"
    return Invalid("unknown_job", why)


@query("worker.list", ListWorkers, Workers)
def list_workers(state: State, _: Params, asked: ListWorkers) -> tuple[WorkerView, ...]:
    """Registered contributors, by address."""
    addresses = [place.address for place in state.require(WORKER_INDEX).places]
    workers = [state.require(WORKERS, address) for address in page(addresses, asked)]
    absences = state.get(ABSENCES)
    return tuple(_read_worker(state, worker, absences) for worker in workers)


@query("job.get", GetJob, JobView, absent=no_job)
def get_job(state: State, _: Params, asked: GetJob) -> JobView | None:
    """A job, its worker and its result."""
    job = state.get(JOBS, asked.id)
    return None if job is None else read_job(state, job)


@query("job.list", ListJobs, Jobs)
def list_jobs(state: State, _: Params, asked: ListJobs) -> tuple[JobView, ...]:
    """Waiting, assigned and delivered jobs, by id."""
    indexed = (due.id for due in state.require(JOB_INDEX).open)
    ids = sorted([*indexed, *undecided_jobs(state), *open_parts(state)])
    jobs = (state.require(JOBS, id) for id in ids if id > (asked.after or b""))
    return tuple(islice((read_job(state, job) for job in jobs if job.status.is_open), asked.limit))


@query("batch.offers", GetOffers, BatchOffers)
def get_offers(state: State, params: Params, asked: GetOffers) -> BatchOffers:
    """The workers that run batches with a model, and whether validators audit them."""
    base, members = asked.base, list_bases.project(state, params, NoParameters()) or ()
    total = sum(member.weight for member in members)
    accepting = [member for member in members if base is None or member.bases.covers(base)]
    absences = state.get(ABSENCES)
    workers = FittingWorkers(state, registered_workers(state)).accepting(base)
    return BatchOffers(
        tuple(_read_offer(state, worker, absences) for worker in workers),
        is_quorum(sum(member.weight for member in accepting), total),
        audited_engines(((member.engines, member.weight) for member in accepting), total),
        quorum_mib(((member.brought_mib, member.weight) for member in accepting), total),
    )


def _read_offer(state: State, worker: Worker, absences: AbsentWorkers | None) -> BatchOffer:
    view = _read_worker(state, worker, absences)
    return BatchOffer(
        worker.address,
        worker.home,
        worker.capacity,
        worker.held + worker.audits,
        worker.speed,
        Amount(cover_of(worker)),
        worker.missed,
        view.condition,
        view.cores,
        view.arithmetic,
        view.engines,
        view.price_min,
        view.contact,
        worker.bond,
        len(open_parts_of(state, worker.address)),
        view.brought_mib,
    )


def _read_worker(state: State, worker: Worker, absences: AbsentWorkers | None) -> WorkerView:
    """Each record that is read costs a checking client one more proof."""
    has_batches = JobKind.BATCH in worker.kinds
    claims = state.get(WORKER_CLAIMS, worker.address) if worker.bases or has_batches else None
    terms = terms_of(state, worker.address) if has_batches else None
    contact = offered_contact(state, worker.address) if has_batches else None
    return view_worker(worker, absences, claims, terms, contact)


def _find_condition(
    worker: Worker, absences: AbsentWorkers | None
) -> tuple[WorkerCondition, Height | None]:
    """And since when. Before version 4, only standing work tells."""
    if absences is None:
        return WorkerCondition.SILENT if worker.missed else WorkerCondition.READY, None
    for absent in absences.workers:
        if absent.address == worker.address:
            return absent.condition, absent.since
    return WorkerCondition.READY, None


def view_worker(
    worker: Worker,
    absences: AbsentWorkers | None = None,
    claims: WorkerClaims | None = None,
    terms: WorkerTerms | None = None,
    contact: WorkerContact | None = None,
) -> WorkerView:
    """Join the records of one worker, each of which a client can prove."""
    condition, since = _find_condition(worker, absences)
    claims, terms = claims or WorkerClaims(), terms or NO_TERMS
    return WorkerView(
        address=worker.address,
        home=worker.home,
        capacity=worker.capacity,
        held=worker.held,
        kinds=worker.kinds,
        is_retired=not worker.kinds,
        bond=worker.bond,
        submitters=worker.submitters,
        speed=worker.speed,
        missed=worker.missed,
        protection=worker.protection,
        bases=worker.bases,
        batches=worker.batches,
        condition=condition,
        absent_since=since,
        models=claims.models,
        machines=claims.machines,
        cores=claims.cores,
        arithmetic=claims.arithmetic,
        engines=terms.engines,
        price_min=terms.price_min,
        contact=contact,
        brought_mib=terms.brought_mib,
    )


def read_job(state: State, job: ComputeJob) -> JobView:
    """Show a job with its declines and its check. Most can have none, and need no further proof."""
    may_be_declined = job.nonce or job.status is JobStatus.REFUNDED
    is_checked = job.status is JobStatus.DELIVERED and envelope_of(job.order) is not None
    check = check_of(state, job.id) if is_checked else None
    return view_job(job, declines_of(state, job.id) if may_be_declined else (), check)


def view_job(job: ComputeJob, declined: Declined = (), check: PartCheck | None = None) -> JobView:
    """Show a job to clients."""
    is_assigned = job.status is JobStatus.ASSIGNED
    return JobView(
        id=job.id,
        submitter=job.submitter,
        specification=job.order,
        state=job.status,
        nonce=job.nonce,
        worker=job.worker,
        deadline=job.deadline if is_assigned else None,
        receipt=job.receipt,
        code=job.code,
        missed=job.missed,
        struck=job.struck,
        declined=declined,
        check=check,
    )


QUERIES: Final = (list_workers, get_job, list_jobs)
