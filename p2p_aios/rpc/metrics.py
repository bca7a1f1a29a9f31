"""The metrics of the RPC for Prometheus at `GET /metrics`, after those of the running node."""

from collections.abc import Awaitable, Callable, Iterator

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4, generate_latest
from prometheus_client.registry import Collector
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from p2p_aios.errors import Unavailable
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.rpc.http.bodies import refuse
from p2p_aios.rpc.jsonrpc.dispatch import CallMeter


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
