"""Runs a contributor in an operator's cluster, for `aios worker join`.

A contributor has three parts: agent, raylet and actor. The key and the data stay in the agent, in
this process, which never imports ray. If the head restarts or the raylet ends, this process starts
a new raylet and a new actor. The agent continues to run.
"""

import logging
import shutil
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import trio

from compute.cluster.environment import (
    AGENT_SOCKET,
    check_token,
    claim_folder,
    is_lean_start,
    is_raylet_up,
)
from compute.cluster.ports import check_own_address
from compute.cluster.raylet import (
    PAUSE_S,
    PAUSE_S_MAX,
    POLL_S,
    HeadContact,
    Raylet,
    RayletConfig,
    raylet_environment,
    run_until_signalled,
    supervise_raylet,
    worker_arguments,
)
from compute.contributor.agent import Agent, Policy
from compute.contributor.agent_socket import open_agent_socket
from compute.contributor.batches.process import JoinedMachine
from compute.contributor.data.origin import DataOrigin
from compute.contributor.enrolment import holding_folder, naming_cluster
from compute.contributor.last_start import note_start
from compute.contributor.loading import await_data, load_granted
from compute.contributor.log.checking import keep_blocks
from compute.contributor.orders import ChainSource, ProvenOrders
from compute.contributor.registration import (
    WorkerOffer,
    measure_speed,
    register,
    report_stop,
    watch_place,
    withdraw_studies,
)
from compute.contributor.requests import default_answers
from compute.contributor.standalone.own_cluster import OwnCluster
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid
from p2p_aios.sdk.client import Client
from p2p_aios.system.children import python_command
from p2p_aios.system.cores import count_cores
from p2p_aios.system.support import require_linux
from p2p_aios.units import Amount

JOINING_SECONDS_MAX: Final = 90.0

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class WorkerConfig:
    ray_address: str
    """host:port of the cluster's head."""
    node_ip: str
    """Address of this machine in the cluster."""
    token_file: Path
    folder: Path
    """Folder for committed updates. They must still be there after a crash."""
    ray_folder: Path
    """Private folder with a short path. It is removed at the end."""
    log_file: Path
    data: DataOrigin | None
    policy: Policy
    source: ChainSource | None
    """Where to check orders on the chain. None: requests from the cluster are not checked."""
    rpc_url: str | None
    """Node for the registration. None: do not register."""
    rpc_token: str | None = field(repr=False)
    """Bearer token of that node."""
    offer: WorkerOffer
    ca_file: Path | None = None
    """As for `Client`."""
    page: int | None = None
    """The port of its page on loopback; 0 takes a free one."""
    cpus: int | None = None
    """Cores for Ray. None: all if it allows batches and is no worker of a testnet, else one."""


@dataclass(frozen=True, slots=True)
class WorkerCallbacks:
    """Functions that are called to report progress."""

    joined: Callable[[float], None]
    """Called when the actor answers, with the seconds since the start of the raylet."""
    registered: Callable[[Amount], None]


async def run_worker(config: WorkerConfig, key: KeyPair, notices: WorkerCallbacks) -> None:
    """Run the contributor until SIGTERM or SIGINT.

    Raises Invalid or Unavailable if the configuration cannot work, with the codes of
    `open_rows`, `Consent.check_rows`, `check_token`, `claim_folder`,
    `ProvenOrders.wait_proven`, `register`, `holding_folder`.
    """
    if config.policy.needs_approval:
        why = "only a standalone contributor asks for approvals; join with --rpc, without --address"
        raise Invalid("task_not_approved", why)
    require_linux("a Ray cluster", "join with --rpc, and without --address")
    with (
        holding_folder(config.folder),
        naming_cluster(config.folder, config.ray_address, config.token_file),
    ):
        note_start(config.folder, key.address, config.rpc_url, config.ca_file, None)
        await _run(config, key, notices)


async def _run(config: WorkerConfig, key: KeyPair, notices: WorkerCallbacks) -> None:
    check_token(config.token_file)
    check_own_address(config.node_ip)
    claim_folder(config.ray_folder)
    origins = [config.data] if config.data else []
    data = await load_granted(config.data, config.policy, key) if config.data else None
    orders = None if config.source is None else ProvenOrders(replace(config.source, signer=key))
    agent = Agent(key, config.policy, data, config.folder, orders)
    socket_path = config.ray_folder / "agent.sock"
    raylet_config = RayletConfig(
        config.ray_folder,
        config.node_ip,
        config.token_file,
        config.log_file,
        _count_offered(config),
        variables={AGENT_SOCKET: str(socket_path)},
    )
    name = format_address(key.address)
    agent.batches.cluster = OwnCluster(config.ray_address, config.token_file)
    agent.batches.machine = JoinedMachine(config.node_ip, name)
    arguments = worker_arguments(raylet_config, config.ray_address, name)
    raylet = Raylet(raylet_config, arguments, watched="raylet")
    has_joined = trio.Event()
    head = HeadContact(config.ray_address, config.token_file)

    async def join() -> None:
        begun_s = time.monotonic()
        await _join(config, raylet_config, name)
        has_joined.set()
        notices.joined(time.monotonic() - begun_s)

    async def work() -> None:
        async with (
            open_agent_socket(default_answers(agent), socket_path),
            trio.open_nursery() as nursery,
        ):
            if config.data and data is None:
                nursery.start_soon(await_data, config.data, config.policy, agent, key)
            if config.rpc_url is not None:
                nursery.start_soon(_register, config, key, agent, orders, has_joined, notices)
            if orders is not None:
                nursery.start_soon(keep_blocks, agent.log, agent.address, orders.connect)
                if config.policy.batches is not None:
                    nursery.start_soon(agent.outcomes.follow, orders)
            if config.page is not None:
                from compute.contributor.log.page import serve_page

                nursery.start_soon(serve_page, agent.folder, origins, config.page)
            await supervise_raylet(raylet, head.wait, join)

    try:
        await run_until_signalled(work)
    finally:
        agent.batches.close()
        if orders is not None:
            await orders.aclose()
        shutil.rmtree(config.ray_folder, ignore_errors=True)


def _count_offered(config: WorkerConfig) -> int:
    if config.cpus is not None:
        return config.cpus
    return count_cores() if config.policy.batches and not is_lean_start() else 1


async def _join(config: WorkerConfig, raylet_config: RayletConfig, name: str) -> None:
    """Start `joining`, which creates the actor. Repeat this until it succeeds."""
    command = python_command(
        "compute.contributor.joining", config.ray_address, config.node_ip, name
    )
    environment = raylet_environment(raylet_config)
    # Wait for the raylet first. Otherwise the driver would slow down its start.
    while not is_raylet_up(config.ray_folder):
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
    config: WorkerConfig,
    key: KeyPair,
    agent: Agent,
    orders: ProvenOrders | None,
    has_joined: trio.Event,
    notices: WorkerCallbacks,
) -> None:
    # A registered worker can get work immediately. So first the actor must answer, and the agent
    # must be able to check orders.
    await has_joined.wait()
    if orders is not None:
        await orders.wait_proven()
    assert config.rpc_url is not None
    async with Client(
        config.rpc_url, config.rpc_token, signer=key, ca_file=config.ca_file
    ) as client:
        offer = replace(config.offer, speed=await trio.to_thread.run_sync(measure_speed))
        if config.policy.batches is not None:
            offer = replace(offer, machines=1, cores=_count_offered(config))
        notices.registered(await register(agent, client, offer))
        try:
            await withdraw_studies(agent, client)
            await watch_place(agent, client, offer.bases)
        finally:
            await report_stop(agent, client)
