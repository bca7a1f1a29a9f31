"""Runs the folder of a testnet inside this process: its one validator, and its sites of studies.

Sites, ledger, RPC and proofs are those of every network. But there is no consensus, libp2p or Ray,
and nobody judges learning tasks or jobs. A block is made as soon as its work is there.
"""

import logging
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import Context
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Final

import trio

from compute.contributor.api import read_site_config, run_site
from p2p_aios.codec.versions import SCHEMA_VERSION
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import AiosError, first_error, invariant
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.node.chain.candidate import Slot
from p2p_aios.node.identity import load_genesis
from p2p_aios.progress import ProgressEvent
from p2p_aios.rpc.chain.history import prove_state
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.jsonrpc.dispatch import CallDispatcher
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.rpc.methods import make_methods
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.system.children import public_environment
from p2p_aios.system.shortcuts import Shortcut, offer_shortcut
from p2p_aios.system.terminal import PlainFormatter
from p2p_aios.types.proof import StateProof
from p2p_aios.types.studies import AnswerStep, JoinStudy, OfferStudies, SignResult
from p2p_aios.units import Cid, Height, Millis
from testnet.folder.layout import SITE_FILE, Layout, NodePlan, Plan

IDLE_S: Final = 0.5
"""Longest time between two blocks."""
SHARED: Final = (OfferStudies, JoinStudy, AnswerStep, SignResult)
"""What every site sends in turn."""
LOGGERS: Final = (
    "compute.contributor",
    "compute.studies",
    "compute.privacy",
    "p2p_aios.rpc",
    "p2p_aios.node",
)
"""Those of sites and nodes."""


class _StudyChain(Solo):
    """A small chain for light studies. Its reads are quicker than a hand-over to a thread."""

    async def prove_state(self, key: bytes, height: Height | None) -> StateProof:
        return self._prove(partial(prove_state, key=key), height)

    async def open_blob(self, cid: Cid, fetched_bytes_max: int = 0) -> BinaryIO | None:
        del fetched_bytes_max  # It has no peers.
        path = self.blobs.lend(cid)
        return None if path is None else self._open(path)

    def next_slot(self) -> Slot:
        """Take the time of the clock, which a study's report names."""
        now_ms = max(time.time_ns() // 10**6, self.chain.tip.timestamp_ms + 1)
        return replace(super().next_slot(), timestamp_ms=Millis(now_ms))

    async def run_for(self, sites: int) -> None:
        """As `run`. But a step needs the answers of all sites, so they share a block."""
        while True:
            await self.finalize()
            with trio.move_on_after(IDLE_S):
                while not self._has_work(sites):
                    self._news = trio.Event()
                    await self._news.wait()

    def _has_work(self, sites: int) -> bool:
        waiting = self.waiting
        return len(waiting) >= sites or any(
            not isinstance(it.body.action, SHARED) for it in waiting
        )


@asynccontextmanager
async def run_in_process(layout: Layout, plan: Plan) -> AsyncIterator[None]:
    """Run until the end of the block. The chain is not kept. Raises as `run_site`."""
    invariant(len(plan.nodes) == 1 and plan.ray is None, "one process has one node and no Ray")
    node, genesis = plan.nodes[0], load_genesis(layout.genesis_file)
    key = load_keystore(layout.node(node.name) / "validator.pem", None)
    layout.home.mkdir(mode=0o700, exist_ok=True)
    try:
        with _removing_if_killed(layout), _logging_to(layout.log("network")):
            async with (
                open_solo(genesis, key, _StudyChain, layout.node(node.name)) as solo,
                trio.open_nursery() as nursery,
            ):
                await nursery.start(_serve, solo, node)
                nursery.start_soon(solo.run_for, len(plan.workers))
                ready = {worker.name: trio.Event() for worker in plan.workers}
                turn = trio.CapacityLimiter(1)  # Threads that contend for the GIL are slower.
                for name, event in ready.items():
                    # The caller's context has its own settings of decimal and numpy.
                    Context().run(nursery.start_soon, _run_site, layout, name, turn, event)
                for event in ready.values():
                    await event.wait()
                yield
                nursery.cancel_scope.cancel()
    except ExceptionGroup as group:
        raise first_error(group, AiosError, Exception) from None


async def _serve(solo: Solo, node: NodePlan, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
    """Uploads, events and the explorer go over the port. The calls of this process need none."""
    service, config = Service(solo, solo.feed, schema=SCHEMA_VERSION), RpcConfig(port=node.rpc_port)
    calls = CallDispatcher(service, make_methods(service.rulebook), is_authorized=True)
    with offer_shortcut(node.url, Shortcut(calls.answer, solo.blobs.get)):
        await serve_rpc(solo, solo.feed, config, explorer_routes(), task_status=task_status)


async def _run_site(
    layout: Layout, name: str, turn: trio.CapacityLimiter, ready: trio.Event
) -> None:
    """A trial neither reads nor charges the privacy accounts of its user."""

    def hear(news: ProgressEvent) -> None:
        if news.event == "registered":
            ready.set()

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
