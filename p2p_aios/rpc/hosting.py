"""The whole RPC of a real node: methods, subscriptions, blobs, metrics and the explorer."""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import trio
from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4, generate_latest
from prometheus_client.registry import Collector
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from p2p_aios.errors import Unavailable, require
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.rpc.accounts.histories import AccountHistories
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.rpc.chain.running import RunningNode
from p2p_aios.rpc.chain.stored import StoredBackend
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.http.bodies import refuse
from p2p_aios.rpc.jsonrpc.dispatch import CallMeter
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
        block = require(await self._backend.block_at(height), "a final block is on disk")
        outcome = require(await self._backend.outcome_at(height), "so is its outcome")
        self._published = height
        self._feed.publish(block, outcome)


def metrics_route(read_node: Callable[[], Awaitable[bytes]], feed: Feed, calls: CallMeter) -> Route:
    """`GET /metrics`, in the text format of Prometheus."""
    registry = CollectorRegistry()
    registry.register(_Read(feed, calls))
    ProcessCollector(namespace="aios_rpc", registry=registry)

    async def respond(_request: Request) -> Response:
        try:
            text = await read_node() + generate_latest(registry)
        except Unavailable as fault:
            return refuse(fault)
        return Response(text, media_type=CONTENT_TYPE_PLAIN_0_0_4)

    return Route("/metrics", respond, methods=["GET"])


class _Read(Collector):
    """Reads the current numbers of subscribers and calls."""

    def __init__(self, feed: Feed, calls: CallMeter) -> None:
        self._feed = feed
        self._calls = calls

    def describe(self) -> Iterator[Metric]:
        """Empty, so that `register` does not call `collect`."""
        return iter(())

    def collect(self) -> Iterator[Metric]:
        yield GaugeMetricFamily(
            "aios_rpc_subscribers", "Open subscriptions.", value=self._feed.count
        )
        calls = CounterMetricFamily(
            "aios_rpc_calls",
            "Calls by result: ok, or an error code. `other` stands for unknown methods.",
            labels=["method", "outcome"],
        )
        for (method, outcome), count in sorted(self._calls.calls.items()):
            calls.add_metric([method, outcome], count)
        yield calls
        seconds = CounterMetricFamily(
            "aios_rpc_call_seconds",
            "Time until the calls were answered, including waits.",
            labels=["method"],
        )
        for method, total_s in sorted(self._calls.seconds.items()):
            seconds.add_metric([method], total_s)
        yield seconds
