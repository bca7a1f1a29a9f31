"""The node's metrics for Prometheus. `GET /metrics` on the RPC port returns them.

Most metrics are read from the parts of the node at each request. So they cost nothing if nobody
requests them. The intervals and delays of blocks are recorded with each block. The RPC adds its own
metrics (`p2p_aios.rpc.metrics`).

Names and units follow the conventions of Prometheus: base units, and `_total` for counters.
Everybody who can read the RPC can also read the metrics. They contain no keys, peers or addresses.
"""

import time
from collections.abc import Iterator
from typing import Final

from prometheus_client import CollectorRegistry, Counter, Histogram, ProcessCollector
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    Metric,
    SummaryMetricFamily,
)
from prometheus_client.exposition import generate_latest
from prometheus_client.registry import Collector

import p2p_aios
from p2p_aios.network.topics import Topic
from p2p_aios.node.chain.candidate import Candidate
from p2p_aios.node.parts import Parts
from p2p_aios.node.work.calculator import Calculator
from p2p_aios.types.vote import Certificate

INTERVAL_BOUNDS_S: Final = (0.25, 0.45, 0.475, 0.5, 0.525, 0.55, 0.6, 0.75, 1, 2, 4, 8, 16)
"""Upper bounds of the histogram. They are close together near 0.5 s, the planned interval."""
LAG_BOUNDS_S: Final = (0.025, 0.05, 0.1, 0.15, 0.2, 0.3, 0.5, 0.75, 1, 2, 4, 8, 16)


class Metrics:
    """The metrics of one node."""

    def __init__(self, parts: Parts) -> None:
        self._registry = CollectorRegistry()
        self._blocks = BlockMeter(parts, self._registry)
        self._registry.register(_Read(parts))
        ProcessCollector(registry=self._registry)

    def on_final(self, final: tuple[Candidate, ...], _certificate: Certificate) -> None:
        """Record new final blocks. `Finality` calls this."""
        for candidate in final:
            self._blocks.note(candidate)

    def text(self) -> bytes:
        """All metrics in the text format of Prometheus."""
        return generate_latest(self._registry)


class BlockMeter:
    """Metrics that are recorded when a block becomes final."""

    def __init__(self, parts: Parts, registry: CollectorRegistry) -> None:
        tip = parts.chain.tip
        # The view of the last block is unknown, so counting of views begins with the next one.
        self._last: tuple[int, int, int | None] = (tip.timestamp_ms, tip.epoch, None)
        self._interval = Histogram(
            "aios_consensus_block_interval_seconds",
            "Time between the timestamps of a final block and of its parent.",
            buckets=INTERVAL_BOUNDS_S,
            registry=registry,
        )
        self._lag = Histogram(
            "aios_consensus_finality_lag_seconds",
            "Time from the timestamp of a block until it was final and on disk in this node.",
            buckets=LAG_BOUNDS_S,
            registry=registry,
        )
        self._nullified = Counter(
            "aios_consensus_nullified_views",
            "Nullified views between final blocks and their parents.",
            registry=registry,
        )
        self._transactions = Counter(
            "aios_consensus_transactions", "Transactions in final blocks.", registry=registry
        )

    def note(self, candidate: Candidate) -> None:
        """Record a final block."""
        header = candidate.block.header
        before_ms, epoch, view = self._last
        self._interval.observe((header.timestamp_ms - before_ms) / 1000)
        self._lag.observe(max(0.0, time.time() - header.timestamp_ms / 1000))
        if header.epoch != epoch:
            view = 0
        if view is not None:
            # A dishonest quorum could finalize views in descending order. A counter raises an error
            # for negative numbers, and this must not stop the node.
            self._nullified.inc(max(0, header.view - view - 1))
        self._transactions.inc(len(candidate.transactions))
        self._last = (header.timestamp_ms, header.epoch, header.view)


class _Read(Collector):
    """Reads the current values from the parts of the node."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts

    def describe(self) -> Iterator[Metric]:
        """Return nothing, because otherwise the registration would already read all values."""
        return iter(())

    def collect(self) -> Iterator[Metric]:
        yield from self._consensus()
        yield from self._mempool()
        yield from self._store()
        yield from self._network()
        yield from self._ipfs()
        yield from self._gateway()
        if self._parts.calculator is not None:
            yield from measure_calculator(self._parts.calculator)
        yield from self._work()
        yield from self._problems()

    def _problems(self) -> Iterator[Metric]:
        problems = self._parts.problems.current()
        fatal = sum(problem.is_fatal for problem in problems)
        yield _gauge("fatal_problems", "Problems that keep the node from the chain.", fatal)
        named = GaugeMetricFamily("aios_problem", "1 while a problem lasts.", labels=["code"])
        for problem in problems:
            named.add_metric([problem.code], 1)
        yield named

    def _consensus(self) -> Iterator[Metric]:
        tip, voting = self._parts.chain.tip, self._parts.voting
        version = GaugeMetricFamily("aios_build_info", "Version.", labels=["version"])
        version.add_metric([p2p_aios.__version__], 1)
        yield version
        yield _gauge("consensus_height", "Height of the last final block.", tip.height)
        epoch = tip.epoch if voting is None else voting.core.epoch
        yield _gauge("consensus_epoch", "Current epoch of consensus.", epoch)
        yield _gauge(
            "consensus_tip_age_seconds",
            "Time since the timestamp of the last final block.",
            max(0.0, time.time() - tip.timestamp_ms / 1000),
        )
        is_behind = self._parts.catchup.is_behind
        yield _gauge("consensus_syncing", "1 while the node is behind its peers.", is_behind)
        if voting is not None:
            yield _gauge("consensus_view", "Current view of the validator.", voting.core.view)
            yield _gauge(
                "consensus_block_transactions_max",
                "Limit for the transactions in a new block of this node, because of its speed.",
                voting.block_transactions_max(),
            )

    def _mempool(self) -> Iterator[Metric]:
        mempool = self._parts.transactions.mempool
        yield _gauge("mempool_transactions", "Waiting transactions.", len(mempool))
        yield _gauge("mempool_bytes", "Total size of waiting transactions.", mempool.bytes_held)

    def _store(self) -> Iterator[Metric]:
        figures = self._parts.chain.store.figures()
        yield _gauge("state_entries", "Records in the latest state.", figures.state_entries)
        yield _gauge("trie_nodes", "Trie nodes on disk, for all kept states.", figures.trie_nodes)
        yield _gauge("store_file_bytes", "Size of the chain's database.", figures.file_bytes)
        yield SummaryMetricFamily(
            "aios_store_commit_seconds",
            "Time for writing final blocks, including fsync.",
            count_value=figures.commits,
            sum_value=figures.commit_s,
        )

    def _network(self) -> Iterator[Metric]:
        network = self._parts.network
        peers = GaugeMetricFamily("aios_network_peers", "Connections.", labels=["direction"])
        connections = network.peers.connected()
        for direction in ("inbound", "outbound"):
            count = sum(each.direction == direction for each in connections)
            peers.add_metric([direction], count)
        yield peers
        yield _gauge(
            "network_addresses", "Entries of the address book.", len(network.discovery.book)
        )
        mesh = GaugeMetricFamily(
            "aios_network_gossip_neighbours",
            "Peers to which this node sends the messages of a topic directly.",
            labels=["topic"],
        )
        for topic in Topic:
            mesh.add_metric([topic.value], len(network.gossip.neighbours(topic)))
        yield mesh
        joined = len(network.committee.joined())
        yield _gauge("network_committee_joined", "Committee members that are connected.", joined)
        dropped = CounterMetricFamily(
            "aios_network_dropped", "Messages dropped because of full queues.", labels=["way"]
        )
        deferred_dropped = self._parts.transactions.intake.dropped
        dropped.add_metric(["gossip"], network.gossip.dropped + deferred_dropped)
        dropped.add_metric(["committee"], network.committee.dropped)
        yield dropped
        bans = network.host.penalties.bans
        yield CounterMetricFamily("aios_network_bans", "Peers banned.", value=bans)

    def _ipfs(self) -> Iterator[Metric]:
        sent = self._parts.network.bitswap.blocks_sent
        yield CounterMetricFamily(
            "aios_ipfs_blocks_sent", "Blocks sent to IPFS programs by bitswap.", value=sent
        )
        announcements = self._parts.announcements
        if announcements is not None:
            yield _gauge("ipfs_files", "Public files that this node keeps.", announcements.files)
            yield _gauge(
                "ipfs_announcement_lag_seconds",
                "For how long the most urgent provider record for the DHT of IPFS has been due.",
                announcements.lag_s,
            )

    def _gateway(self) -> Iterator[Metric]:
        if self._parts.gateway is None:
            return
        status = self._parts.gateway.status()
        yield _gauge("gateway_up", "1 while the gateway is connected to Ray.", status.is_up)
        yield _gauge("gateway_calls_in_flight", "Calls in progress.", status.in_flight)
        yield CounterMetricFamily(
            "aios_gateway_restarts", "How many times the gateway has ended.", value=status.restarts
        )
        yield SummaryMetricFamily(
            "aios_gateway_call_seconds",
            "Time for calls of the gateway, including failed ones.",
            count_value=status.calls,
            sum_value=status.call_s,
        )

    def _work(self) -> Iterator[Metric]:
        if self._parts.work is None:
            return
        due = GaugeMetricFamily("aios_work_due", "Duties that are due now.", labels=["kind"])
        under_way = GaugeMetricFamily("aios_work_under_way", "Duties in progress.", labels=["kind"])
        ended = CounterMetricFamily(
            "aios_work_ended", "Attempts at duties, by their outcome.", labels=["kind", "outcome"]
        )
        for work in self._parts.work.figures():
            due.add_metric([work.kind], work.due)
            under_way.add_metric([work.kind], work.under_way)
            ended.add_metric([work.kind, "done"], work.done)
            ended.add_metric([work.kind, "failed"], work.failed)
        yield from (due, under_way, ended)


def measure_calculator(calculator: Calculator) -> Iterator[Metric]:
    """`aios doctor` reads these, too."""
    yield CounterMetricFamily(
        "aios_local_gateway_restarts",
        "How many times the gateway without Ray has ended.",
        value=calculator.local.status().restarts,
    )
    unscored = CounterMetricFamily(
        "aios_unscored_rounds", "Rounds that could not be scored here.", labels=["code"]
    )
    for code, count in calculator.unscored.items():
        unscored.add_metric([code], count)
    yield unscored


def _gauge(name: str, meaning: str, value: float) -> Metric:
    return GaugeMetricFamily(f"aios_{name}", meaning, value=value)
