"""Runs a standalone contributor or examiner. This process imports no Ray."""

from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace

import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.approval.desk import RequestDesk
from compute.contributor.approval.limits import check_limits
from compute.contributor.approval.tasks import TaskRequests
from compute.contributor.data.origin import DataOrigin, has_images
from compute.contributor.enrolment import holding_folder
from compute.contributor.last_start import note_start
from compute.contributor.loading import await_data, load_granted
from compute.contributor.log.checking import keep_blocks
from compute.contributor.orders import ChainSource, ProvenOrders
from compute.contributor.registration import WorkerOffer, measure_speed
from compute.contributor.standalone.contact import PATIENCE_S_MAX, NodeContact
from compute.contributor.standalone.errands import NodeVisit, open_tasks
from compute.contributor.standalone.own_cluster import ClusterRunner, OwnCluster, open_runner
from compute.contributor.standalone.own_head import ComingCluster, OwnHead, open_cluster
from compute.contributor.standalone.performing import DutyPerformer
from compute.contributor.standalone.place import PlaceKeeper
from compute.contributor.standalone.presence import PresenceKeeper
from compute.contributor.standalone.watch import DutyWatch
from compute.contributor.studies.opening import SiteOpening
from compute.contributor.training_table import BUDGET
from compute.privacy.accounts import name_place
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.names import keep_names
from p2p_aios.types.compute import JobKind
from p2p_aios.units import Amount


@dataclass(frozen=True, slots=True)
class StandaloneConfig:
    source: ChainSource
    """Its nodes, and its folder."""
    data: DataOrigin | None
    policy: Policy
    offer: WorkerOffer | None
    """None: it does not register."""
    cluster: OwnCluster | OwnHead | None = None
    """None: it calculates in this process."""
    further: tuple[DataOrigin, ...] = ()
    """Its tables after `data`."""
    page: int | None = None
    """The port of its page on loopback; 0 takes a free one."""


async def run_standalone(
    config: StandaloneConfig, key: KeyPair, registered: Callable[[Amount], None] = lambda _: None
) -> None:
    """Contribute until cancelled. registered: is called with the bond.

    Without kinds of job it is only a site: no worker, with a bond of 0, and no table in memory.

    Raises as `holding_folder`, `load_granted`, `Agent.receive`, `open_runner`, `follow_chain`,
    `StudyConsent.validate`, `check_limits`, `open_cluster` and `SiteOpening.open`.
    """
    policy, source = config.policy, config.source
    policy.studies.validate(policy.consent, needs_approval=policy.needs_approval)
    with holding_folder(config.source.folder):
        threads = policy.batches.threads if policy.batches else None
        note_start(source.folder, key.address, source.url, source.ca_file, threads)
        RequestDesk(config.source.folder).give_partners(policy.consent.partners or ())
        async with open_cluster(config.cluster, config.source.folder, config.source.url) as coming:
            await _run(config, coming, key, registered)


async def _run(
    config: StandaloneConfig,
    coming: ComingCluster,
    key: KeyPair,
    registered: Callable[[Amount], None],
) -> None:
    orders, contact = ProvenOrders(config.source), NodeContact(config.source, key)
    origins = (config.data, *config.further) if config.data else ()
    agent = Agent(key, config.policy, None, config.source.folder, orders, origins)
    agent.batches.cluster = coming.cluster
    limits = agent.gate and check_limits(agent.folder, origins, config.policy.studies.rules)
    place = PlaceKeeper(agent, contact, registered)
    is_worker = bool(config.policy.kinds)
    keep = place.keep if is_worker and config.offer is not None else None

    def offered() -> None:
        if not is_worker:
            registered(Amount(0))

    site = SiteOpening(key, config.policy, origins, agent.folder, coming.cluster, offered)
    tasks = TaskRequests(agent, agent.gate) if agent.gate and JobKind.TRAIN in agent.kinds else None
    presence = PresenceKeeper(key, origins, agent.folder, config.policy.needs_approval)

    async def attend(visit: NodeVisit) -> None:
        async with open_tasks() as errands:
            errands.start_soon(presence.errand.run, visit)
            if tasks is not None:
                errands.start_soon(tasks.attend, visit)
            await site.attend(visit)

    async def follow() -> None:
        try:
            await follow_chain(agent, orders, contact, keep, attend)
        finally:
            if contact.is_removed:
                await site.close_all()
            else:
                await place.stop(orders.trusted)

    async with open_tasks() as nursery, AsyncExitStack() as stack:
        stack.callback(agent.batches.close)
        # After a crash, a reveal may be due. It must not wait for the data.
        nursery.start_soon(follow)
        if config.page is not None:
            from compute.contributor.log.page import serve_page

            nursery.start_soon(serve_page, agent.folder, origins, config.page)
        await coming.wait()
        await stack.enter_async_context(site.open())
        if limits:  # Only now, so that a mistyped column is not kept.
            limits.keep(agent.folder)
        if not is_worker:
            await trio.sleep_forever()
        if coming.cluster is not None:
            opening = open_runner(coming.cluster, config.policy.consent.device)
            _use_runner(agent, await stack.enter_async_context(opening))
        is_for_studies = config.policy.studies.kinds and any(has_images(o.place) for o in origins)
        if config.data is None or config.further or config.policy.needs_approval or is_for_studies:
            _leave_unread(agent, origins, config.policy)
        elif (data := await load_granted(config.data, config.policy, key)) is None:
            nursery.start_soon(await_data, config.data, config.policy, agent, key)
        else:
            await trio.to_thread.run_sync(agent.receive, data)
        if tasks is not None:
            await tasks.ready.wait()
        await presence.wait_described()
        if config.offer is not None:
            speed = await trio.to_thread.run_sync(measure_speed)
            await place.begin(replace(config.offer, speed=speed), config.policy.batches)
        await trio.sleep_forever()


def _leave_unread(agent: Agent, origins: tuple[DataOrigin, ...], policy: Policy) -> None:
    """A table may be meant only for studies, and be too small or too large for training."""
    for origin in origins:
        table = agent.table(origin.name)
        table.unread = origin
        if JobKind.TRAIN in agent.kinds and not policy.studies.kinds:
            # It says now if the budget is used up. A site of studies has done so.
            table.budget.belong_to(name_place(origin.place), agent.folder / BUDGET)


def _use_runner(agent: Agent, runner: ClusterRunner) -> None:
    for table in agent.tables.values():
        table.trainer.runner = runner
    if JobKind.TRAIN not in agent.kinds:
        runner.close()  # It has checked the cluster, and starts again if a job needs it.


async def follow_chain(
    agent: Agent,
    orders: ProvenOrders,
    contact: NodeContact,
    keep_place: Callable[[Client], Awaitable[None]] | None = None,
    attend: Callable[[NodeVisit], Awaitable[None]] | None = None,
) -> None:
    """Do the duties of the agent until cancelled, through one node after the other.

    Raises Corrupt, and as `NodeContact.leave`.
    """
    watch = DutyWatch(agent.address, agent.folder, orders, contact)
    performer = DutyPerformer(agent, orders, contact, watch)
    params: Params | None = None
    while True:
        try:
            async with await contact.open(orders.trusted) as client, open_tasks() as nursery:
                orders.use(client)
                if params is None:
                    # It may have to follow the committees of many hours.
                    with contact.patiently(PATIENCE_S_MAX):
                        _, genesis = await client.chain()
                        await orders.prove(CHAIN)
                    params = genesis.params
                if keep_place is None:
                    contact.is_established = True
                else:
                    nursery.start_soon(keep_place, client)
                if attend is not None:
                    visit = NodeVisit(client, params, contact, orders, watch, performer)
                    nursery.start_soon(attend, visit)
                nursery.start_soon(keep_names, client)
                nursery.start_soon(watch.listen, client)
                nursery.start_soon(keep_blocks, agent.log, agent.address, orders.connect)
                await performer.run(client, params)
        except (Invalid, Unavailable) as fault:
            await contact.leave(fault)
