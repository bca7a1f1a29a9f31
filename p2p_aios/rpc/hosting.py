"""The whole RPC of a real node: methods, subscriptions, blobs, metrics and the explorer."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

import trio

from p2p_aios.errors import Trait, Unavailable, require
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.rpc.accounts.histories import AccountHistories
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.rpc.chain.running import RunningNode
from p2p_aios.rpc.chain.stored import StoredBackend
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.jsonrpc.dispatch import CallMeter
from p2p_aios.rpc.jsonrpc.registry import JobService
from p2p_aios.rpc.metrics import metrics_route
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.store.snapshot import Snapshot
from p2p_aios.units import Height

FOLLOWERS_S_MAX: Final = 1.0
"""How long a block waits for slow followers if many blocks become final at once."""
FOLLOWERS_POLL_S: Final = 0.01


async def host_rpc(
    snapshot: Callable[[], Snapshot],
    node: RunningNode,
    config: RpcConfig,
    listeners: Sequence[trio.SocketListener],
    *,
    rulebook: Rulebook = RULEBOOK,
    history: Path | None = None,
    jobs: JobService | None = None,
    task_status: Any = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until cancelled. The start value is a function.

    The node calls this function with the height of each final block. history: folder for the index
    of accounts, or None to keep none. Raises Corrupt (in a group).
    """
    histories = (
        None if history is None else AccountHistories(history, snapshot, rulebook.vocabulary)
    )
    backend = StoredBackend(snapshot, node, rulebook, histories)
    feed, meter = Feed(), CallMeter()
    publisher = Publisher(backend, feed, await backend.height())
    routes = (*explorer_routes(rulebook=rulebook), metrics_route(node.metrics, feed, meter))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(publisher.run)
        if histories is not None:
            nursery.start_soon(histories.run)

        def tell_final(height: Height) -> None:
            publisher.tell_final(height)
            if histories is not None:
                histories.tell_final()

        task_status.started(tell_final)
        await serve_rpc(
            backend,
            feed,
            config,
            routes,
            rulebook=rulebook,
            meter=meter,
            listeners=listeners,
            jobs=jobs,
        )


class Publisher:
    """Reads new final blocks from disk, one after the other, and publishes them."""

    def __init__(self, backend: Backend, feed: Feed, height: Height) -> None:
        """Start after the block at `height`."""
        self._backend = backend
        self._feed = feed
        self._published = self._told = height
        self._news = trio.Event()

    def tell_final(self, height: Height) -> None:
        """Blocks up to `height` are on disk."""
        self._told = max(self._told, height)
        self._news.set()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self._news.wait()
            self._news = trio.Event()
            while self._published < self._told:
                if self._feed.count:
                    await self._wait_for_followers()
                    await self._publish(Height(self._published + 1))
                else:
                    self._published = self._told
                    self._feed.skip()

    async def _wait_for_followers(self) -> None:
        """Wait a little for slow followers.

        A node that catches up finalizes thousands of blocks, and reads them faster than it can send
        them to many followers. A follower that reads nothing is still dropped, but later.
        """
        if self._told - self._published > self._feed.queue_blocks_max // 2:
            with trio.move_on_after(FOLLOWERS_S_MAX):
                while self._feed.is_lagging():
                    await trio.sleep(FOLLOWERS_POLL_S)

    async def _publish(self, height: Height) -> None:
        try:
            block = require(await self._backend.block_at(height), "a final block is on disk")
            outcome = require(await self._backend.outcome_at(height), "so is its outcome")
        except Unavailable as fault:
            if not fault.has(Trait.GONE):
                raise
            self._feed.drop_followers()
            return
        self._published = height
        self._feed.publish(block, outcome)
