"""Workers: contributors that offer computing power.

A worker locks a bond for its place, and gets it back after it has left. The number of places is
limited. If all are taken, a higher bond replaces the lowest one. So the first workers cannot keep
others out forever.
"""

from bisect import bisect_left, insort
from dataclasses import replace

from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.compute.confidential.contacts import check_contact, keep_contact
from p2p_aios.ledger.compute.confidential.records import offered_contact, open_parts_of
from p2p_aios.ledger.compute.engines import check_engines
from p2p_aios.ledger.compute.records import (
    ABSENCES,
    MISSED_BEFORE,
    NO_TERMS,
    WORKER_CLAIMS,
    WORKER_INDEX,
    WORKER_TERMS,
    WORKERS,
    WORKERS_MAX,
    AbsentWorkers,
    Place,
    Worker,
    WorkerClaims,
    WorkerIndex,
    WorkerTerms,
)
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.marks import keep_marks, take_marks
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.registry.records import CHAIN, VALIDATORS
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Table
from p2p_aios.params import Params
from p2p_aios.types.compute import (
    JobKind,
    RegisterWorker,
    RetireWorker,
    WorkerLeft,
    WorkerRegistered,
    WorkerRetired,
)
from p2p_aios.types.protection import check_protection
from p2p_aios.units import Address, Amount, format_amount


def registered_workers(state: State) -> tuple[Worker, ...]:
    """All active workers, ascending by address."""
    places = state.require(WORKER_INDEX).places
    return tuple(state.require(WORKERS, place.address) for place in places)


def arithmetic_of(state: State, address: Address) -> int:
    """The newest version of the exact pass that an active worker has stated."""
    return (state.get(WORKER_CLAIMS, address) or WorkerClaims()).arithmetic


def terms_of(state: State, address: Address) -> WorkerTerms:
    """Read the engines and the lowest price of an active worker."""
    return state.get(WORKER_TERMS, address) or NO_TERMS


def trains_for(worker: Worker) -> tuple[Address, ...]:
    """Accounts whose TRAIN jobs the worker accepts."""
    return (worker.address, *(worker.submitters or ()))


def check_offer(state: State, params: Params, sender: Address, action: RegisterWorker) -> None:
    """Check a worker's registration.

    Raises Invalid: `engine_malformed`, `kinds_malformed`, `submitters_malformed`, `bond_too_low`,
    `bond_in_use`, `unknown_validator`, `too_many_workers`, `protection_malformed`, and as
    `check_contact`.
    """
    check_engines(action.engines)
    check_protection(action.protection)
    if action.contact is not None:
        check_contact(sender, action.contact)
    if list(action.kinds) != sorted(set(action.kinds)):
        raise Invalid("kinds_malformed", "list each job kind once, in ascending order")
    submitters = action.submitters or ()
    if list(submitters) != sorted(set(submitters)):
        raise Invalid("submitters_malformed", "list each submitter once, in ascending order")
    if action.bond < params.worker_bond_min and not _keeps_fined_bond(state, sender, action):
        raise Invalid(
            "bond_too_low",
            f"a worker must lock at least {format_amount(params.worker_bond_min)} AIOS; it gets "
            "them back after it has left",
        )
    known = state.get(WORKERS, sender)
    if known is not None and _is_bound(state, known) and not _keeps_cover(known, action):
        raise Invalid(
            "bond_in_use",
            "the bond covers open jobs and seats; until they are done, do not lower it, and raise "
            "it with the capacity",
            Trait.LATER,
        )
    if state.get(VALIDATORS, action.home) is None:
        raise Invalid("unknown_validator", "home must be the address of a validator")
    _place_to_take(state, sender, action.bond)


def register_worker(env: Environment, sender: Address, action: RegisterWorker) -> None:
    """Register the sender, or change its registration.

    Raises as `check_offer`, and Invalid(`funds_insufficient`).
    """
    state = env.state
    check_offer(state, env.context.params, sender, action)
    least = _place_to_take(state, sender, action.bond)
    if least is not None:
        _withdraw(env, state.require(WORKERS, least.address))
    known = state.get(WORKERS, sender)
    held = 0 if known is None else known.bond
    if action.bond > held:
        debit(state, sender, action.bond - held)
    else:
        credit(state, sender, held - action.bond)
    worker = Worker(
        sender,
        action.home,
        action.capacity,
        action.kinds,
        held=0 if known is None else known.held,
        seats=0 if known is None else known.seats,
        bond=action.bond,
        submitters=action.submitters,
        audits=0 if known is None else known.audits,
        speed=action.speed,
        missed=take_marks(state, MISSED_BEFORE, sender) if known is None else known.missed,
        protection=action.protection,
        bases=action.bases,
        batches=action.batches,
        parts=() if known is None else known.parts,
    )
    state.put(WORKERS, sender, worker)
    claims = WorkerClaims(action.models, action.machines, action.cores, action.arithmetic)
    terms = WorkerTerms(action.engines, action.price_min, action.brought_mib)
    _keep_stated(state, sender, claims, terms)
    keep_contact(state, sender, action.contact)
    end_absence(state, sender)
    hire(state)
    _index(env, action, sender)
    env.events.append(WorkerRegistered(sender, action.home, action.bond, Amount(held)))


def retire_worker(env: Environment, sender: Address, _: RetireWorker) -> None:
    """Retire the sender. Raises Invalid(`not_a_worker`)."""
    worker = env.state.get(WORKERS, sender)
    if worker is None or not worker.kinds:
        raise Invalid("not_a_worker", "the sender is not an active worker", Trait.ABSENT)
    _withdraw(env, worker)


def hire(state: State) -> None:
    """Let the next block look for workers, because there is a new job or a new free place."""
    chain = state.require(CHAIN)
    if not chain.is_hiring:
        state.put(CHAIN, b"", replace(chain, is_hiring=True))


def change_duties(
    env: Environment, address: Address, *, jobs: int = 0, seats: int = 0, audits: int = 0
) -> None:
    """Add to the worker's numbers of duties. A retired worker without any leaves."""
    worker = env.state.require(WORKERS, address)
    if jobs < 0 or audits < 0:
        hire(env.state)
    changed = replace(
        worker,
        held=worker.held + jobs,
        seats=worker.seats + seats,
        audits=worker.audits + audits,
    )
    _keep(env, changed)


def leave_if_done(env: Environment, address: Address) -> None:
    """Let a retired worker leave, if its last duty has ended."""
    if not (worker := env.state.require(WORKERS, address)).kinds:
        _keep(env, worker)


def note_presence(state: State, address: Address, *, is_present: bool) -> None:
    """Remember whether the worker has delivered its standing job. Only the chain orders these jobs,
    and they need no inputs. So nobody else can be at fault."""
    worker = state.get(WORKERS, address)
    if worker is not None and (worker.missed or not is_present):
        missed = 0 if is_present else worker.missed + 1
        state.put(WORKERS, address, replace(worker, missed=missed))


def end_absence(state: State, address: Address) -> None:
    """The worker is back, or has lost its place."""
    absences = state.get(ABSENCES) or AbsentWorkers()
    others = [absent for absent in absences.workers if absent.address != address]
    if len(others) < len(absences.workers):
        state.put(ABSENCES, b"", AbsentWorkers(tuple(others)))
        hire(state)


def strike_worker(env: Environment, address: Address) -> Amount:
    """Move the worker's bond to the reserve, and take its place. Returns the bond.

    It has to finish the jobs and seats that it has. To get a new place, it must lock a new bond.
    """
    worker = env.state.require(WORKERS, address)
    add(env.state, "reserve", worker.bond)
    struck = replace(worker, bond=Amount(0))
    env.state.put(WORKERS, address, struck)
    if struck.kinds:
        _withdraw(env, struck)
    return worker.bond


def fine_worker(state: State, address: Address, fine: Amount) -> None:
    """Move a part of the worker's bond to the reserve. It keeps its place, with what is left."""
    worker = state.require(WORKERS, address)
    bond = Amount(worker.bond - fine)
    add(state, "reserve", fine)
    state.put(WORKERS, address, replace(worker, bond=bond))
    if worker.kinds:
        places = list(state.require(WORKER_INDEX).places)
        at = bisect_left(places, address, key=lambda place: place.address)
        places[at] = replace(places[at], bond=bond)
        state.put(WORKER_INDEX, b"", WorkerIndex(tuple(places)))


def _is_bound(state: State, worker: Worker) -> bool:
    """Whether its bond can still be lost."""
    return worker.has_duties or bool(open_parts_of(state, worker.address))


def _keep_stated(state: State, address: Address, claims: WorkerClaims, terms: WorkerTerms) -> None:
    """Defaults are not stored, so a chain has no such records before the version that adds them."""

    def keep[Record](table: Table[Record], record: Record, default: Record) -> None:
        if record != default:
            state.put(table, address, record)
        elif state.get(table, address) is not None:
            state.put(table, address, None)

    keep(WORKER_CLAIMS, claims, WorkerClaims())
    keep(WORKER_TERMS, terms, NO_TERMS)


def _keeps_fined_bond(state: State, sender: Address, offer: RegisterWorker) -> bool:
    """A fine can leave less than the least bond. The worker must still be able to name another
    node, or further fines would follow."""
    has_contact = offered_contact(state, sender) is not None
    return has_contact and offer.bond >= state.require(WORKERS, sender).bond


def _keeps_cover(known: Worker, offer: RegisterWorker) -> bool:
    """Whether neither the bond nor its part for each job becomes smaller."""
    part = offer.bond * known.capacity >= known.bond * offer.capacity
    return part and offer.bond >= known.bond


def _withdraw(env: Environment, worker: Worker) -> None:
    index = env.state.require(WORKER_INDEX)
    left = tuple(place for place in index.places if place.address != worker.address)
    env.state.put(WORKER_INDEX, b"", WorkerIndex(left))
    _keep_stated(env.state, worker.address, WorkerClaims(), NO_TERMS)
    keep_contact(env.state, worker.address, None)
    end_absence(env.state, worker.address)
    if env.state.get(ABSENCES) is not None:
        hire(env.state)  # A part may have waited for this worker.
    env.events.append(WorkerRetired(worker.address))
    _keep(env, replace(worker, kinds=()))


def _keep(env: Environment, worker: Worker) -> None:
    """Store the worker. If it is retired and has no duty left, return its bond and remove it."""
    if worker.kinds or _is_bound(env.state, worker):
        env.state.put(WORKERS, worker.address, worker)
        return
    env.state.put(WORKERS, worker.address, None)
    keep_marks(env.state, MISSED_BEFORE, worker.address, worker.missed)
    credit(env.state, worker.address, worker.bond)
    env.events.append(WorkerLeft(worker.address, worker.bond))


def _place_to_take(state: State, sender: Address, bond: Amount) -> Place | None:
    """The place of another worker that the sender would take.

    None if there is a free place, or if the sender already has one. Raises
    Invalid(`too_many_workers`) if the bond is not high enough.
    """
    known = state.get(WORKERS, sender)
    places = state.require(WORKER_INDEX).places
    if len(places) < WORKERS_MAX or (known is not None and known.kinds):
        return None
    least = min(places, key=lambda place: (place.bond, place.address))
    if bond <= least.bond:
        raise Invalid(
            "too_many_workers",
            f"all {WORKERS_MAX} places for workers are taken; to replace the worker with the "
            f"lowest bond, lock more than {format_amount(least.bond)} AIOS",
        )
    return least


def _index(env: Environment, offer: RegisterWorker, sender: Address) -> None:
    places = env.state.require(WORKER_INDEX).places
    known = next((place for place in places if place.address == sender), None)
    since = None
    if JobKind.STANDING in offer.kinds:
        since = env.context.height
        if known is not None and known.standing is not None and offer.bond <= known.bond:
            since = known.standing
    place = Place(sender, offer.bond, since)
    if place != known:
        kept = [each for each in places if each is not known]
        insort(kept, place, key=lambda each: each.address)
        env.state.put(WORKER_INDEX, b"", WorkerIndex(tuple(kept)))
