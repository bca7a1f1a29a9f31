"""Gets the work of a site or examiner over the RPC of its nodes."""

import logging
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from typing import Final

import trio

from compute.cluster.environment import parse_host_port
from compute.contributor.agent import Agent, Policy
from compute.contributor.approval.limits import check_limits
from compute.contributor.approval.tasks import TaskRequests
from compute.contributor.cluster_state import ClusterState
from compute.contributor.config import OwnHead
from compute.contributor.data.origin import DataOrigin, has_images
from compute.contributor.log.checking import keep_blocks
from compute.contributor.offering import ANY_PRICE
from compute.contributor.orders import ProvenOrders
from compute.contributor.site import RunningSite
from compute.contributor.standalone.contact import PATIENCE_S_MAX, NodeContact
from compute.contributor.standalone.errands import NodeVisit, open_tasks
from compute.contributor.standalone.own_cluster import ClusterRunner, OwnCluster, open_runner
from compute.contributor.standalone.own_head import ComingCluster, open_cluster
from compute.contributor.standalone.performing import DutyPerformer
from compute.contributor.standalone.place import PlaceKeeper
from compute.contributor.standalone.presence import PresenceKeeper
from compute.contributor.standalone.unpaid_parts import OutputKeeper, warn_of_unpaid
from compute.contributor.standalone.watch import DutyWatch
from compute.contributor.studies.opening import SiteOpening
from compute.contributor.training_table import BUDGET
from compute.privacy.accounts import name_place
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.names import keep_names
from p2p_aios.system.addresses import describe_gone, is_address_gone
from p2p_aios.types.compute import JobKind
from p2p_aios.units import Amount

REMINDER_S: Final = 90.0
"""Time between two warnings that a starting worker still waits for its Ray cluster."""

log = logging.getLogger(__name__)


async def work_over_rpc(site: RunningSite, cluster: OwnCluster | OwnHead | None) -> None:
    """Work until cancelled. Without kinds of job, the site keeps no table in memory.

    Raises as `load_granted`, `Agent.receive`, `open_runner`, `follow_chain`, `check_limits`,
    `open_cluster` and `SiteOpening.open`.
    """
    site.agent.desk.give_partners(site.policy.consent.partners or ())
    folder, source = site.agent.folder, site.source
    async with open_cluster(cluster, folder, source.url, site.tell, source.others) as coming:
        await _run(site, coming)


async def _run(site: RunningSite, coming: ComingCluster) -> None:
    agent, policy, origins = site.agent, site.policy, site.origins
    contact = NodeContact(site.source, site.key)
    if coming.state is not None:
        coming.state.add_follower(agent.pool.follow)
    limits = agent.gate and check_limits(agent.folder, origins, policy.studies.rules)
    place = PlaceKeeper(agent, contact, coming.state, site.tell_registered)
    is_worker = bool(policy.kinds)
    keep = place.keep if is_worker and site.config.is_registered else None

    def offered() -> None:
        if not is_worker:
            site.tell_registered(Amount(0))

    studies = SiteOpening(site.key, policy, origins, agent.folder, coming.state, offered)
    tasks = TaskRequests(agent, agent.gate) if agent.gate and JobKind.TRAIN in agent.kinds else None
    presence = PresenceKeeper(site.key, origins, agent.folder, policy.needs_approval)

    async def attend(visit: NodeVisit) -> None:
        async with open_tasks() as errands:
            errands.start_soon(presence.errand.run, visit)
            if coming.state is not None:
                errands.start_soon(_leave_with_address, coming.state)
            if tasks is not None:
                errands.start_soon(tasks.attend, visit)
            await studies.attend(visit)

    async def follow() -> None:
        try:
            await follow_chain(
                agent, site.orders, contact, keep, attend, price_min=site.config.price_min
            )
        finally:
            if contact.is_removed:
                await studies.close_all()
            else:
                await place.stop(site.orders.trusted)

    async with open_tasks() as nursery, AsyncExitStack() as stack:
        stack.callback(agent.pool.close)
        stack.callback(warn_of_unpaid, agent)
        # After a crash, a reveal may be due. It must not wait for the data.
        nursery.start_soon(follow)
        await coming.wait()
        await stack.enter_async_context(studies.open())
        if limits:  # Only now, so that a mistyped column is not kept.
            limits.keep(agent.folder)
        if not is_worker:
            await trio.sleep_forever()
        if coming.state is not None:
            _use_runner(agent, await _await_runner(stack, coming.state, policy.consent.device))
        is_for_studies = policy.studies.kinds and any(has_images(o.place) for o in origins)
        if len(origins) != 1 or policy.needs_approval or is_for_studies:
            _leave_unread(agent, origins, policy)
        else:
            await site.load_data(nursery)
        if tasks is not None:
            await tasks.ready.wait()
        await presence.wait_described()
        if site.config.is_registered:
            await place.begin(await site.make_ready(), policy.batches)
        await trio.sleep_forever()


async def _await_runner(stack: AsyncExitStack, state: ClusterState, device: str) -> ClusterRunner:
    """Open it in the stack, and remind the owner while that takes long. Raises as `open_runner`."""

    async def remind() -> None:
        while True:
            await trio.sleep(REMINDER_S)
            log.warning(
                "no machine of %s has had a free processor or GPU yet; this worker waits for one",
                state.cluster.address,
            )

    async with open_tasks() as nursery:
        nursery.start_soon(remind)
        runner = await stack.enter_async_context(open_runner(state, device))
        nursery.cancel_scope.cancel()
    return runner


async def _leave_with_address(state: ClusterState) -> None:
    """Raise Unavailable(`address_gone`) when this machine loses the address of its head.

    The connections to the node are lost too, but would only show that by a long silence.
    """
    while True:
        host, _ = parse_host_port(state.cluster.address)
        was_here = not is_address_gone(host)
        with state.until_change():
            await trio.sleep_forever()
        if was_here and is_address_gone(host):
            raise Unavailable("address_gone", describe_gone(host))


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
    *,
    is_behind_gateway: bool = False,
    trusts_events: bool = False,
    price_min: Amount = ANY_PRICE,
) -> None:
    """Do the duties of the agent until cancelled, through one node after the other.

    is_behind_gateway, trusts_events: as for `DutyWatch`.
    Raises Corrupt, and as `NodeContact.leave`.
    """
    watch = DutyWatch(agent, orders, contact, is_behind_gateway, trusts_events)
    performer = DutyPerformer(agent, orders, contact, watch, price_min)
    outputs = OutputKeeper(agent)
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
                visit = NodeVisit(client, params, contact, orders, watch, performer)
                if JobKind.BATCH in agent.kinds or agent.outputs.cids():
                    nursery.start_soon(outputs.errand.run, visit)
                if attend is not None:
                    nursery.start_soon(attend, visit)
                nursery.start_soon(watch.listen, client)
                if not is_behind_gateway:
                    nursery.start_soon(keep_names, client)
                    nursery.start_soon(keep_blocks, agent.log, agent.address, orders.connect)
                    if JobKind.BATCH in agent.kinds:
                        nursery.start_soon(
                            agent.outcomes.follow, orders, lambda job: watch.jobs.get(job.id) == job
                        )
                await performer.run(client, params)
        except (Invalid, Unavailable) as fault:
            await contact.leave(fault)
