"""Registers a contributor as a worker on the chain, with its speed. Its agent signs."""

import logging
import time
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
import trio

from compute.contributor.agent import Agent
from compute.contributor.offering import ANY_PRICE, CAPACITY_MAX, COVERED_MIN
from compute.exact import transformer
from compute.exact.shard import Shard
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import AiosError, Invalid, Trait
from p2p_aios.ledger.chapter import Chapter
from p2p_aios.ledger.compute.audits import COVER
from p2p_aios.ledger.compute.chapter import COMPUTE_5
from p2p_aios.ledger.compute.confidential.records import CONFIDENTIAL_WORKERS
from p2p_aios.ledger.compute.presence import MISS_AVOIDED_BLOCKS
from p2p_aios.ledger.compute.queries import WorkerView, view_worker
from p2p_aios.ledger.compute.records import ABSENCES, WORKER_CLAIMS, WORKER_TERMS, WORKERS
from p2p_aios.ledger.membership.chapter import MEMBERSHIP
from p2p_aios.ledger.membership.guards import not_admitted
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.signing import choose_terms
from p2p_aios.ledger.studies.chapter import STUDY_CHAPTER
from p2p_aios.ledger.studies.queries import GetStudySite, get_site
from p2p_aios.ledger.studies.records import SITE_PRESENCES
from p2p_aios.node.work.worker_duties import choose_listing
from p2p_aios.sdk.chapters import ADOPTING, follows_chapter, require_newest
from p2p_aios.sdk.client import Client, require_success
from p2p_aios.types.action import Action
from p2p_aios.types.compute import (
    JobKind,
    NamedBases,
    RegisterWorker,
    ReportWorker,
    WorkerCondition,
)
from p2p_aios.types.confidential import WorkerContact
from p2p_aios.types.model import Activation, ModelKind, ModelSpec
from p2p_aios.types.pretrained import AcceptedBases
from p2p_aios.types.sites import DescribeSite
from p2p_aios.types.views import GatewayState
from p2p_aios.types.workload import evaluation_work
from p2p_aios.units import AIOS, Address, Amount, Hash, format_amount

RETRY_S: Final = 3.0
PLACE_S: Final = 20.0
"""Time between two checks whether the worker is still registered."""
STOPPING_S: Final = 2.0
"""Longest time for telling a node that the worker stops."""
PASSING: Final = (Trait.LATER, Trait.OUTRUN, Trait.PAST)
"""Traits of errors after which another attempt can succeed, for example when the account gets its
first coins."""
SPARE: Final = 10 * AIOS
"""What a new contributor should have besides its bond."""
DISPLACED: Final = (
    "this worker is no longer registered: it was retired, a higher bond took its place, or it lost "
    "its bond in an audit (see `aios worker status`); to get a new place, start it again, perhaps "
    "with a higher --bond"
)
UNCHANGED: Final = (
    "this worker keeps its last registration, and has no lowest price, until the chain adopts "
    f"version {COMPUTE_5.version} of compute. {ADOPTING}"
)

log = logging.getLogger(__name__)
MEASURE_S: Final = 0.1
_MODEL: Final = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)
_ROWS: Final = 2000


@dataclass(frozen=True, slots=True)
class WorkerOffer:
    """The values for the registration."""

    home: Address | None
    """Validator that passes work to this worker. None: the validator of the node in use."""
    capacity: int
    """Largest number of jobs at the same time."""
    bond: Amount | None = None
    """Coins to lock. None: the current bond of the worker, or else the minimum."""
    speed: int = 0
    """From `measure_speed`. 0 if it is not measured."""
    bases: AcceptedBases | None = None
    batches: AcceptedBases | None = None
    machines: int = 0
    cores: int = 0
    may_grow: bool = False
    """Whether the capacity grows with the cores, because the owner has named none."""
    price_min: Amount = ANY_PRICE

    def choose_capacity(self, bond: Amount) -> int:
        """A place for each core lets a search use them all, but lowers what the bond covers."""
        if not self.may_grow:
            return self.capacity
        return max(self.capacity, min(self.cores, bond // (COVER * COVERED_MIN), CAPACITY_MAX))


async def register(agent: Agent, client: Client, offer: WorkerOffer) -> Amount:
    """Register the agent, and return the locked bond. Tries again if the node does not answer.

    Raises Invalid if the chain will never accept this registration: `unknown_home`,
    `unknown_validator`, `unknown_action`, `fee_over_limit`, …
    """
    told = ""
    while True:
        try:
            return await try_register(agent, client, offer)
        except AiosError as error:
            if isinstance(error, Invalid) and not error.has(*PASSING):
                raise
            if str(error) != told:
                log.warning("not registered yet: %s", error)
            told = str(error)
        await trio.sleep(RETRY_S)


async def try_register(
    agent: Agent, client: Client, offer: WorkerOffer, *, is_start: bool = True
) -> Amount:
    """One attempt of `register`. Also raises the errors after which that tries again."""
    home = offer.home or await _home_of(client)
    listed = await find_place(agent, client)
    if listed is None:
        await require_newest(client, "a new worker", "compute")
    elif not await _follows(client, COMPUTE_5):
        # It must still run, because its bond may depend on open work.
        if is_start:
            log.warning(UNCHANGED)
        await report_return(agent, client, listed, is_start=is_start)
        return listed.bond
    if offer.bond is not None:
        bond = offer.bond
    elif listed is not None:
        bond = listed.bond
    else:
        bond = (await client.params()).worker_bond_min
    action = agent.offer(home, offer.choose_capacity(bond), bond, offer.speed)
    action = replace(action, protection=agent.protection, bases=offer.bases)
    if JobKind.BATCH in agent.kinds:
        action = replace(action, batches=offer.batches)
    if (models := _name_models(action)) or offer.machines:
        action = replace(action, models=models, machines=offer.machines, cores=offer.cores)
    action = await _state_terms(agent, client, action, offer.price_min)
    if listed is None:
        await _require_ready(agent, client, bond)
    if listed is None or not _is_same(listed, action):
        await _submit(agent, client, action)
    else:
        await report_return(agent, client, listed, is_start=is_start)
    return bond


async def _state_terms(
    agent: Agent, client: Client, offer: RegisterWorker, price_min: Amount
) -> RegisterWorker:
    """Add its version of the exact pass. For batches, also add its engines, price and contact."""
    if offer.bases is not None or JobKind.BATCH in offer.kinds:
        offer = replace(offer, arithmetic=transformer.VERSION)
    if JobKind.BATCH not in offer.kinds:
        return offer
    contact = await _find_contact(agent, client)
    listing = choose_listing(agent.engines, agent.pool.brought_mib)
    offer = replace(offer, engines=listing.engines, brought_mib=listing.brought_mib)
    return replace(offer, price_min=price_min, contact=contact)


async def _find_contact(agent: Agent, client: Client) -> WorkerContact:
    return WorkerContact(agent.public_key, await client.transit.node())


async def move_contact(agent: Agent, client: Client) -> RegisterWorker | None:
    """Make its present offer with the node in use. None if it is retired."""
    contact, listed = await _find_contact(agent, client), await find_place(agent, client)
    return None if listed is None else replace(_offer_of(listed), contact=contact)


def _name_models(offer: RegisterWorker) -> NamedBases:
    ids = {id for accepted in (offer.bases, offer.batches) if accepted for id in accepted.ids}
    if not ids:
        return ()
    from compute.pretrained.api import named_bases

    return named_bases(ids)


async def report_return(
    agent: Agent, client: Client, listed: WorkerView, *, is_start: bool
) -> None:
    """Say that it runs, if the chain thinks otherwise. After a miss it first lets others work."""
    account = await client.account(agent.address)
    if listed.absent_since is None:
        # After a quick restart, the report of its stop may still wait for a block.
        is_due = is_start and account.next_nonce > account.nonce
    elif listed.condition is WorkerCondition.MISSED:
        is_due = is_start or account.height >= listed.absent_since + MISS_AVOIDED_BLOCKS
    else:
        is_due = True
    try:
        if is_due:
            await _submit(agent, client, ReportWorker(is_running=True))
    except Invalid as fault:
        if fault.has(Trait.OUTRUN):
            raise
        log.warning("cannot tell the chain that this worker is back: %s", fault)


async def report_pause(agent: Agent, client: Client, listed: WorkerView) -> None:
    """Have the chain take it for stopped, while its process runs."""
    if listed.condition is not WorkerCondition.STOPPED:
        await _submit(agent, client, ReportWorker(is_running=False))


async def report_stop(agent: Agent, client: Client) -> None:
    """Tell the chain that the worker is off, so that its parts go to others at once.

    It works in a cancelled task, and waits for no block.
    """
    outcome = "the chain was not told, and notices it at the next deadline"
    with trio.CancelScope(deadline=trio.current_time() + STOPPING_S, shield=True):
        try:
            await _send(agent, client, ReportWorker(is_running=False))
            outcome = "the chain is told, and its bond stays locked until `aios worker retire`"
        except (AiosError, OSError) as fault:
            log.debug("the chain was not told of the stop: %s", fault)
            if isinstance(fault, Invalid) and fault.has(Trait.ABSENT):
                outcome = "it is no longer registered"
    log.info("this worker is off; %s", outcome)


async def _require_ready(agent: Agent, client: Client, bond: Amount) -> None:
    """Name at once all that a newcomer must ask others for."""
    lacks: list[Invalid] = []
    if await _follows(client, MEMBERSHIP):
        members = (await client.read(list_members, NoParameters())).members
        if agent.address not in members:
            lacks.append(not_admitted(agent.address, "contribute"))
    account = await client.account(agent.address)
    balance = account.balance
    # Before the first block, a node can prove nothing.
    if balance <= bond and not (account.height and await _is_retiring(agent, client)):
        coins = format_amount(Amount(bond + SPARE - balance))
        why = (
            f"the account has {format_amount(balance)} AIOS, but needs {format_amount(bond)} as "
            "its bond, and a few more for updates and fees. Somebody with coins must run: "
            f"aios tx send {format_address(agent.address)} {coins}"
        )
        lacks.append(Invalid("funds_insufficient", why))
    if lacks:
        raise Invalid(lacks[0].code, "; and ".join(each.message for each in lacks), Trait.LATER)


async def _is_retiring(agent: Agent, client: Client) -> bool:
    """Whether its former bond is still locked, and counts. This needs no check of the proof: the
    chain refuses a registration without coins."""
    return (await client.prove_state(WORKERS.prefix + agent.address)).value is not None


async def watch_place(
    agent: Agent, client: Client, bases: AcceptedBases | None = None, price_min: Amount = ANY_PRICE
) -> None:
    """Write a warning to the log when the agent is no longer registered.

    Until then, state its least protection, arithmetic, engines, price and contact as soon as the
    chain has the rules for this, and report that it runs whenever the chain takes it for absent.
    """
    while True:
        await trio.sleep(PLACE_S)
        try:
            listed = await find_place(agent, client)
            if listed is None:
                log.warning(DISPLACED)
                return
            offer = _offer_of(listed)
            if await _follows(client, COMPUTE_5):
                if listed.protection is None:
                    offer = replace(offer, protection=agent.protection, bases=bases)
                offer = await _state_terms(agent, client, offer, price_min)
            if not _is_same(listed, offer):
                await _submit(agent, client, offer)
                log.info(
                    "registered again, to state what the chain's new rules take, or a new node"
                )
            else:
                await report_return(agent, client, listed, is_start=False)
        except AiosError as error:
            log.info("cannot check or renew the registration: %s", error)


async def withdraw_studies(agent: Agent, client: Client) -> None:
    """For a contributor that cannot be a site. Its account may have been one."""
    try:
        if await _follows(client, STUDY_CHAPTER):
            if (await client.prove_state(SITE_PRESENCES.prefix + agent.address)).value is not None:
                await _submit(agent, client, DescribeSite((), needs_approval=False))
            offer = (await client.read(get_site, GetStudySite(agent.address))).offer
            if offer.kinds:
                await _submit(agent, client, replace(offer, kinds=(), submitters=()))
                log.warning("this account no longer offers studies; its open ones wait")
    except AiosError as error:
        if not error.has(Trait.ABSENT):
            log.warning("cannot check or withdraw an offer of studies: %s", error)


async def _follows(client: Client, chapter: Chapter) -> bool:
    return await follows_chapter(client, chapter.name, chapter.version)


async def _home_of(client: Client) -> Address:
    status = await client.status()
    if status.validator is None:
        raise Invalid("unknown_home", "this node is not a validator; choose one with --home")
    if status.gateway is GatewayState.ABSENT:
        log.warning("this node has no Ray cluster in its section [compute]: it passes on no work")
    return status.validator


async def find_place(agent: Agent, client: Client) -> WorkerView | None:
    """Its registration. None if it has none, or is retired."""
    if client.trusted is not None:
        # The list of all workers would need a proof for each.
        worker = await client.record(WORKERS, agent.address)
        if worker is None or not worker.kinds:
            return None
        named = await client.record(WORKER_CLAIMS, agent.address)
        absences = await client.record(ABSENCES)
        terms = await client.record(WORKER_TERMS, agent.address)
        own = await client.record(CONFIDENTIAL_WORKERS, agent.address)
        contact = own.contact if own and own.is_offered else None
        return view_worker(worker, absences, named, terms, contact)
    # Only the page that begins with this address, since every worker asks again and again.
    before = Address((int.from_bytes(agent.address) - 1).to_bytes(len(agent.address)))
    return next(
        (w for w in await client.workers(before, limit=1) if w.address == agent.address), None
    )


def _is_same(worker: WorkerView, offer: RegisterWorker) -> bool:
    """Whether the worker is already registered with this offer. Its speed changes with the load."""
    return replace(_offer_of(worker), speed=offer.speed) == offer


def _offer_of(worker: WorkerView) -> RegisterWorker:
    return RegisterWorker(
        worker.home,
        worker.capacity,
        worker.kinds,
        worker.bond,
        worker.submitters,
        worker.speed,
        worker.protection,
        worker.bases,
        worker.batches,
        worker.models,
        worker.machines,
        worker.cores,
        worker.arithmetic,
        worker.engines,
        worker.price_min,
        worker.contact,
        worker.brought_mib,
    )


async def _submit(agent: Agent, client: Client, offer: Action) -> None:
    require_success(await client.wait(await _send(agent, client, offer)))


async def _send(agent: Agent, client: Client, offer: Action) -> Hash:
    chain_id, genesis = await client.chain()
    account = await client.account(agent.address)
    terms = choose_terms(chain_id, genesis.params, account.height, account.next_nonce, action=offer)
    return await client.submit(agent.sign_offer(terms, offer).raw)


def measure_speed() -> int:
    """Millions of multiplications per second, rounded down to one digit.

    So small differences between two starts do not change the registration.
    """
    parameters = initial_parameters(_MODEL, b"speed")
    rows = Shard(np.zeros((_ROWS, _MODEL.layers[0]), np.int32), np.zeros(_ROWS, np.int64))
    evaluate(_MODEL, parameters, rows)  # prepares tables
    started_s, count = time.perf_counter(), 0
    while (passed_s := time.perf_counter() - started_s) < MEASURE_S:
        evaluate(_MODEL, parameters, rows)
        count += 1
    speed = int(count * evaluation_work(_MODEL, _ROWS) / passed_s / 1e6)
    digit: int = 10 ** (len(str(speed)) - 1)
    return int(speed // digit * digit)
