"""Starts and ends the parts of a network in one process."""

import logging
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import Context
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio

from compute.contributor.api import read_site_config, run_site
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import AiosError, first_error, invariant
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.node.identity import load_genesis
from p2p_aios.progress import ProgressEvent
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.jsonrpc.dispatch import CallDispatcher
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.rpc.methods import make_methods
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.system.children import public_environment
from p2p_aios.system.shortcuts import Shortcut, offer_shortcut
from p2p_aios.system.terminal import PlainFormatter
from testnet.folder.layout import SITE_FILE, Layout, NodePlan, Plan
from testnet.one_process.chain import OnDemandChain

LOGGERS: Final = (
    "compute.contributor",
    "compute.studies",
    "compute.privacy",
    "p2p_aios.rpc",
    "p2p_aios.node",
)
"""Those of sites and nodes."""


class ServiceTask:
    """A task in the place of a process. It can be stopped, and started again."""

    def __init__(self, nursery: trio.Nursery, serve: Callable[..., Awaitable[None]]) -> None:
        self._nursery, self._serve = nursery, serve
        self._scope = trio.CancelScope()
        self._running = trio.Lock()

    async def start(self) -> None:
        """Start it, and wait until it is ready. Raises whatever keeps it from starting."""
        await self._nursery.start(self._run)

    async def stop(self) -> None:
        """Cancel it, and wait until it has ended."""
        self._scope.cancel()
        async with self._running:
            self._scope = trio.CancelScope()

    async def _run(self, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
        async with self._running:
            with self._scope:
                await self._serve(task_status=task_status)


class InProcessNetwork:
    """The parts of a running network, for a caller that adds workers or causes faults."""

    def __init__(
        self, layout: Layout, chain: OnDemandChain, rpc: ServiceTask, nursery: trio.Nursery
    ) -> None:
        self.chain = chain
        self.rpc = rpc
        """The RPC of the node, with its job service."""
        self._layout, self._nursery = layout, nursery
        self._turn = trio.CapacityLimiter(1)  # Threads that contend for the GIL are slower.

    def make_site(self, name: str) -> ServiceTask:
        """Prepare the site or worker that has a folder of this name. It is not started yet."""
        return ServiceTask(self._nursery, partial(_run_site, self._layout, name, self._turn))


@asynccontextmanager
async def run_in_process(layout: Layout, plan: Plan) -> AsyncIterator[InProcessNetwork]:
    """Run a testnet until the end of the block. The chain is not kept.

    It runs jobs if the plan has `batches`. Raises as `run_site` and `run_duties`.
    """
    invariant(len(plan.nodes) == 1 and plan.ray is None, "one process has one node and no Ray")
    folder, genesis = layout.node(plan.nodes[0].name), load_genesis(layout.genesis_file)
    key = load_keystore(folder / "validator.pem", None)
    layout.home.mkdir(mode=0o700, exist_ok=True)
    try:
        with _removing_if_killed(layout), _logging_to(layout.log("network")):
            async with (
                open_solo(genesis, key, OnDemandChain, folder) as chain,
                trio.open_nursery() as nursery,
            ):
                rpc = await _start_node(chain, folder, plan, nursery)
                network = InProcessNetwork(layout, chain, rpc, nursery)
                async with trio.open_nursery() as starting:
                    for worker in plan.workers:
                        # The caller's context has its own settings of decimal and numpy.
                        Context().run(starting.start_soon, network.make_site(worker.name).start)
                yield network
                nursery.cancel_scope.cancel()
    except ExceptionGroup as group:
        raise first_error(group, AiosError, Exception) from None


async def _start_node(
    chain: OnDemandChain, folder: Path, plan: Plan, nursery: trio.Nursery
) -> ServiceTask:
    """Start what the plan needs of a node. Returns its RPC."""
    if plan.batches is None:
        nursery.start_soon(chain.run_for_studies, len(plan.workers))
        rpc = ServiceTask(nursery, partial(_serve, chain, plan.nodes[0]))
    else:
        from testnet.one_process.jobs import run_duties, serve_jobs  # A study needs none of it.

        nursery.start_soon(chain.run_for_jobs)
        await nursery.start(run_duties, chain, folder / "config.toml")
        rpc = ServiceTask(nursery, partial(serve_jobs, chain, folder / "config.toml"))
    await rpc.start()
    return rpc


async def _serve(solo: Solo, node: NodePlan, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
    """Uploads, events and the explorer go over the port. The calls of this process need none."""
    service, config = Service(solo, solo.feed), RpcConfig(port=node.rpc_port)
    calls = CallDispatcher(service, make_methods(service.rulebook), is_authorized=True)
    with offer_shortcut(node.url, Shortcut(calls.answer, solo.blobs.get)):
        await serve_rpc(solo, solo.feed, config, explorer_routes(), task_status=task_status)


async def _run_site(
    layout: Layout, name: str, turn: trio.CapacityLimiter, task_status: Any
) -> None:
    """Run a site, which neither reads nor charges the privacy accounts of the user."""

    def hear(news: ProgressEvent) -> None:
        if news.event == "registered":
            task_status.started()

    folder = layout.worker(name)
    config, key = read_site_config(folder / SITE_FILE), load_keystore(folder / "key.pem", None)
    await run_site(config, key, hear, accounts=layout.home / "accounts.json", turn=turn)


class _NetworkLog(logging.FileHandler):
    """Tells the logs of networks that run at the same time from the caller's handlers."""


@contextmanager
def _logging_to(file: Path) -> Iterator[None]:
    """Keep what sites and node log out of the caller's output."""
    file.parent.mkdir(exist_ok=True)
    handler, loggers = _NetworkLog(file, encoding="utf-8"), [*map(logging.getLogger, LOGGERS)]
    handler.setFormatter(PlainFormatter("%(asctime)s %(name)s %(message)s"))
    for logger in loggers:
        logger.addHandler(handler)
        logger.propagate = False
    try:
        yield
    finally:
        for logger in loggers:
            logger.removeHandler(handler)
            logger.propagate = not any(isinstance(other, _NetworkLog) for other in logger.handlers)
        handler.close()


@contextmanager
def _removing_if_killed(layout: Layout) -> Iterator[None]:
    """Guard a temporary folder, which has copies of rows, as a supervisor would."""
    if not layout.owner_file.exists():
        yield
        return
    command = ("/bin/sh", "-c", 'read -r _; rm -rf -- "$0"', layout.root)
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, env=public_environment(), start_new_session=True
    ) as guard:
        try:
            yield
        finally:
            guard.kill()
