"""Gets the work of a contributor over the Ray cluster of a node's operator.

A contributor has three parts: agent, raylet and actor. The key and the data stay in the agent, in
this process, which never imports ray. If the head restarts or the raylet ends, this process starts
a new raylet and a new actor. The agent continues to run.
"""

import logging
import shutil
import subprocess
import time
from dataclasses import replace
from functools import partial
from typing import Final

import trio

from compute.cluster.environment import (
    AGENT_SOCKET,
    check_token,
    claim_folder,
    is_lean_start,
    is_raylet_up,
    short_folder,
)
from compute.cluster.ports import check_own_address, describe_exposure
from compute.cluster.raylet import (
    PAUSE_S,
    PAUSE_S_MAX,
    POLL_S,
    HeadContact,
    Raylet,
    RayletConfig,
    raylet_environment,
    supervise_raylet,
    worker_arguments,
)
from compute.contributor.agent_socket import open_agent_socket
from compute.contributor.cluster_state import ClusterState
from compute.contributor.config import OperatorCluster
from compute.contributor.enrolment import address_towards, naming_cluster
from compute.contributor.log.checking import keep_blocks
from compute.contributor.orders import ProvenOrders
from compute.contributor.outages import OutageReporter
from compute.contributor.pool.process import JoinedMachine
from compute.contributor.registration import (
    register,
    report_stop,
    watch_place,
    withdraw_studies,
)
from compute.contributor.requests import default_answers
from compute.contributor.site import RunningSite
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.own_cluster import OwnCluster
from compute.contributor.standalone.running import follow_chain
from compute.contributor.standalone.unpaid_parts import warn_of_unpaid
from p2p_aios.errors import Unavailable
from p2p_aios.progress import ProgressEvent
from p2p_aios.sdk.client import Client
from p2p_aios.system.children import python_command
from p2p_aios.system.cores import count_cores
from p2p_aios.system.support import require_linux
from p2p_aios.system.terminal import join_lines
from p2p_aios.units import Address

JOINING_SECONDS_MAX: Final = 90.0
SOCKET: Final = "agent.sock"

log = logging.getLogger(__name__)


async def work_over_ray(site: RunningSite, cluster: OperatorCluster) -> None:
    """Work until cancelled.

    Raises as `check_token`, `claim_folder`, `load_granted`, `ProvenOrders.wait_proven` and
    `register`.
    """
    require_linux("a Ray cluster", "join with --rpc, and without --address")
    agent, machine = site.agent, _settle_machine(site, cluster)
    state = ClusterState(agent.folder, OwnCluster(cluster.address, cluster.token_file))
    state.add_follower(agent.pool.follow)
    agent.pool.machine = JoinedMachine(machine.node_ip, site.name)
    find = None if cluster.node_ip else partial(_find_address, cluster.address, site.key.address)
    raylet = Raylet(machine, worker_arguments(machine, cluster.address, site.name), "raylet", find)
    try:
        with naming_cluster(agent.folder, cluster.address, cluster.token_file):
            await _run(site, raylet, state)
    finally:
        warn_of_unpaid(agent)
        agent.pool.close()
        shutil.rmtree(machine.folder, ignore_errors=True)
        with trio.CancelScope(shield=True):
            await site.orders.aclose()


def _settle_machine(site: RunningSite, cluster: OperatorCluster) -> RayletConfig:
    node_ip = cluster.node_ip or address_towards(cluster.address, site.key.address)
    folder = cluster.ray_folder or short_folder(site.config.folder)
    check_token(cluster.token_file)
    check_own_address(node_ip)
    claim_folder(folder)
    usual_cpus = count_cores() if site.config.batches and not is_lean_start() else 1
    return RayletConfig(
        folder,
        node_ip,
        cluster.token_file,
        cluster.log_file or site.config.folder / "ray.log",
        cluster.cpus or usual_cpus,
        variables={AGENT_SOCKET: str(folder / SOCKET)},
    )


def _find_address(head: str, contributor: Address, _last: str) -> str | None:
    try:
        return address_towards(head, contributor)
    except Unavailable:
        return None


async def _run(site: RunningSite, raylet: Raylet, state: ClusterState) -> None:
    agent, has_joined = site.agent, trio.Event()
    machine, address = raylet.config, state.cluster.address
    head = HeadContact(address, machine.token_file, state.note_down)

    async def join() -> None:
        begun_s, node_ip = time.monotonic(), raylet.config.node_ip
        await _join(raylet.config, address, site.name)
        agent.pool.machine = JoinedMachine(node_ip, site.name)
        state.note_up(state.cluster)
        has_joined.set()
        seconds = time.monotonic() - begun_s
        text = f"joined {address} as {node_ip} after {seconds:.1f} s"
        figures = {"address": site.name, "seconds": round(seconds, 3)}
        site.tell(ProgressEvent("joined", join_lines(text, describe_exposure(node_ip)), figures))

    async with trio.open_nursery() as nursery:
        if site.origins:
            await site.load_data(nursery)
        if site.config.is_registered:
            nursery.start_soon(_register, site, state, machine.cpus, has_joined)
        if site.config.checks_orders:
            nursery.start_soon(keep_blocks, agent.log, agent.address, site.orders.connect)
            if site.config.batches:
                nursery.start_soon(agent.outcomes.follow, site.orders)
        if site.config.batches:
            nursery.start_soon(_follow_rpc, site, machine, has_joined)
        async with open_agent_socket(default_answers(agent), machine.folder / SOCKET):
            await supervise_raylet(raylet, head.wait, join, state.note_down)


async def _follow_rpc(site: RunningSite, machine: RayletConfig, has_joined: trio.Event) -> None:
    """Take trainings and confidential parts over the RPC.

    Through Ray, the node could ask for only two parts of trainings at once.
    """
    await has_joined.wait()
    source = site.source
    if not site.config.checks_orders:  # An unproven committee is not kept for the next start.
        source = replace(source, trusts_first=True, folder=machine.folder)
    contact = NodeContact(source, site.key)
    contact.is_established = True
    orders, price_min = ProvenOrders(source), site.config.price_min
    await follow_chain(site.agent, orders, contact, is_behind_gateway=True, price_min=price_min)


async def _join(config: RayletConfig, address: str, name: str) -> None:
    """Start `joining`, which creates the actor. Repeat this until it succeeds."""
    command = python_command("compute.contributor.joining", address, config.node_ip, name)
    environment = raylet_environment(config)
    # Wait for the raylet first. Otherwise the driver would slow down its start.
    while not is_raylet_up(config.folder):
        await trio.sleep(POLL_S)
    pause_s = PAUSE_S
    while True:
        with trio.move_on_after(JOINING_SECONDS_MAX), config.log_file.open("ab") as output:
            ended = await trio.run_process(
                command,
                check=False,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=environment,
                start_new_session=True,
            )
            if ended.returncode == 0:
                return
        log.warning("the actor does not answer yet; next attempt in %.1f s", pause_s)
        await trio.sleep(pause_s)
        pause_s = min(2 * pause_s, PAUSE_S_MAX)


async def _register(
    site: RunningSite, state: ClusterState, cores: int, has_joined: trio.Event
) -> None:
    # A registered worker can get work immediately. So first the actor must answer, and the agent
    # must be able to check orders.
    await has_joined.wait()
    if site.config.checks_orders:
        await site.orders.wait_proven()
    agent, source = site.agent, site.source
    async with Client(source.url, source.token, signer=site.key, ca_file=source.ca_file) as client:
        offer = await site.make_ready()
        if site.config.batches:
            offer = replace(offer, machines=1, cores=cores)
        site.tell_registered(await register(agent, client, offer))
        try:
            await withdraw_studies(agent, client)
            watch = partial(watch_place, agent, client, offer.bases, offer.price_min)
            await OutageReporter(agent, state).around(client, watch)
        finally:
            await report_stop(agent, client)
