"""Find out how many transfers per second a testnet of four validators can finalize.

The offer rises in steps, until the chain no longer follows. The nodes run on this machine, without
Ray, and the sender uses the same cores. So the transfers of a step are signed before it begins, and
blocks are read after the last one. Transfers are sent in RPC batches: a batch has one transfer of
each of a hundred accounts, and the later transfers of these accounts go to the same node. Latency
counts from when a batch was due, so a node that answers slowly cannot hide its delay.

The figures of a step begin with `at_` and its offer. `saturation_per_s` is the highest offer that
the chain sustained. The others are of the step that finalized most. No comparable program is
available as a package: the peer is one check of a signature, timed during that step.

Then two floods each offer four times the best rate: one by RPC, and one from a peer that gossips to
every node. Their figures begin with `rpc_flood_` and `gossip_flood_`, and `kept_share` is the rate
under the flood divided by the best of the whole run. During the second flood, another peer, the
bystander, gossips a few transfers.
"""

import itertools
import math
import time
from collections.abc import AsyncIterable, Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import fmean
from typing import Final

import trio

from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair, is_signed
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import AiosError, Unavailable, invariant, require
from p2p_aios.ledger.signing import expiry, sign_action
from p2p_aios.network.gossip import Gossip
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk import Client
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.money import Transfer
from p2p_aios.types.receipt import SUCCESS
from p2p_aios.types.transaction import encoded_transaction_id
from p2p_aios.types.views import BlockSummary
from p2p_aios.units import AIOS, Amount, Hash, Height
from testnet.health.inspection import compare_nodes
from testnet.lab.bench import Measured
from testnet.lab.bench.network.beside import measure_other
from testnet.lab.bench.network.floods import (
    Rounds,
    flood_gossip,
    flood_rpc,
    open_peer,
    publish_transactions,
)
from testnet.lab.bench.scratch import only_validators
from testnet.lab.bench.usage import node_pids, node_usage
from testnet.network import LocalNetwork, open_local_network
from testnet.quantiles import median, quantile
from testnet.traffic import AMOUNT

NAME: Final = "tx"

NODES: Final = 4
RATES_PER_S: Final = (600, 1_200, 1_600, 2_000, 2_400, 3_000, 4_000, 6_000, 8_000, 12_000)
"""What all senders together offer in each step."""
SUSTAINED_SHARE: Final = 0.95
"""The chain sustains an offer if at least this share of it becomes final in the same time."""
SECONDS: Final = 8.0
WARM_UP_S: Final = 2.0
"""Time of each step until blocks are equally full. It is not measured."""
BATCH: Final = 100
BACKLOG_S_MAX: Final = 3.0
"""If the offer of so many seconds is sent and not yet final, the senders wait."""
PATIENCE_S: Final = 60.0
"""For the last transfers of a step to become final."""
POLL_S: Final = 0.02
CHECKS_PER_BLOCK: Final = 20
"""Signatures that the sender checks, to time them on cores that are as busy as the nodes'."""
ACCOUNTS_PER_NODE: Final = 500
BALANCE: Final = Amount(1_000 * AIOS)
FLOOD_FACTOR: Final = 4
"""A flood offers this multiple of the best rate, or of the first step if that is more."""
BYSTANDER_GAP_S: Final = 0.25
"""Time between two transfers of the peer that does not flood."""


@dataclass(frozen=True, slots=True)
class Sighting:
    """A block, at the moment when the first node reported it as final."""

    height: Height
    timestamp_ms: int
    transactions: int
    at_s: float
    cpu_s: float
    """Processor time of all nodes so far."""
    rss_mb: float
    """Memory of the largest node."""
    signature_ms: float
    """Processor time of one check of a signature."""


@dataclass(slots=True)
class RateStep:
    """What happened at one offer."""

    offered_per_s: int
    from_s: float
    until_s: float
    """Start and end of the measurement."""
    backlog: int = 0
    """Transfers that are sent, and neither refused nor final."""
    refused: int = 0
    sent: list[tuple[float, list[bytes]]] = field(default_factory=list)
    """Each batch, with the time at which it was due."""
    blocks: list[Sighting] = field(default_factory=list)

    @property
    def measured(self) -> list[Sighting]:
        """The blocks of the measurement, after the last one before it. At least two."""
        before = max(1, sum(block.at_s <= self.from_s for block in self.blocks))
        until = sum(block.at_s <= self.until_s for block in self.blocks)
        return self.blocks[min(before, len(self.blocks) - 1) - 1 : max(until, before + 1)]

    @property
    def final_per_s(self) -> float:
        first, *later = self.measured
        return sum(block.transactions for block in later) / (later[-1].at_s - first.at_s)

    @property
    def is_sustained(self) -> bool:
        return self.final_per_s >= SUSTAINED_SHARE * self.offered_per_s

    @property
    def cpu_ms(self) -> float:
        """Processor time for each transfer and node."""
        first, *later = self.measured
        final = sum(block.transactions for block in later)
        return 1000 * (later[-1].cpu_s - first.cpu_s) / (NODES * max(1, final))


async def measure(
    seconds: float = SECONDS,
    report: Callable[[str], None] = lambda _: None,
    beside: Path | None = None,
) -> Measured:
    """Returns (figures, peers). Each step is measured over `seconds`, after a warm-up.

    beside: the source of another version. It runs first, because each needs all cores.
    Raises Unavailable(`testnet_slow`) if transfers that a node took do not become final.
    """
    other = {} if beside is None else await measure_other(beside, NAME, seconds)
    senders = [generate_key() for _ in range(NODES * ACCOUNTS_PER_NODE)]
    bystander = generate_key()
    funds = tuple((key.address, BALANCE) for key in (*senders, bystander))
    steps: list[RateStep] = []
    async with open_local_network(only_validators(NODES, funds)) as network:
        layout, plan, client = network.layout, network.plan, network.client
        genesis, urls = load_genesis(layout.genesis_file), [node.url for node in plan.nodes]
        pids, signed = node_pids(plan, network.state), 0
        for rate in RATES_PER_S:
            count = math.ceil(rate * (WARM_UP_S + seconds) / (NODES * BATCH))
            numbers, height = range(signed, signed + count), (await client.status()).height
            batches = [
                sign_batches(genesis, senders[n::NODES], numbers, height) for n in range(NODES)
            ]
            signed += count
            steps.append(step := await _offer(urls, pids, batches, rate, seconds))
            report(f"{rate:,} offered, {step.final_per_s:,.0f} final per second")
            # After a refusal, the later nonces of that account would wait for ever.
            if step.refused or not step.is_sustained:
                break
        final_s, failed = await _read_blocks(client, steps)
        figures, peers = summarize(steps, chain_id(genesis), final_s)
        floods = Floods(network, senders, figures["finalized_per_s"], seconds, report)
        figures |= await floods.by_rpc()
        figures |= await floods.by_gossip(bystander)
        figures |= kept_shares(figures)
        forks = await compare_nodes(plan.nodes)
    return figures | {"failed": float(failed), "forks": float(len(forks))}, peers | other


def summarize(steps: Sequence[RateStep], chain: Hash, final_s: dict[Hash, float]) -> Measured:
    """final_s: when each transfer became final, by its id."""
    best = max(steps, key=lambda step: step.final_per_s)
    blocks = best.measured
    intervals_ms = [b.timestamp_ms - a.timestamp_ms for a, b in pairwise(blocks)]
    signature_ms = fmean(block.signature_ms for block in blocks)
    figures = {
        "saturation_per_s": max((s.offered_per_s for s in steps if s.is_sustained), default=0),
        "finalized_per_s": best.final_per_s,
        "offered_per_s": best.offered_per_s,
        "block_interval_p50_ms": median(intervals_ms),
        "block_interval_p95_ms": quantile(intervals_ms, 0.95),
        "node_cpu_ms_per_transfer": best.cpu_ms,
        "signature_ratio": best.cpu_ms / signature_ms,
        "rss_mb": blocks[-1].rss_mb,
        "refused": sum(step.refused for step in steps),
    }
    for step in steps:
        latencies_ms = [
            1000 * (at_s - due_s)
            for due_s, batch in step.sent
            for raw in batch
            if due_s >= step.from_s and (at_s := final_s.get(encoded_transaction_id(raw, chain)))
        ]
        figures |= {
            f"at_{step.offered_per_s}_finalized_per_s": step.final_per_s,
            f"at_{step.offered_per_s}_latency_p50_ms": median(latencies_ms),
            f"at_{step.offered_per_s}_latency_p95_ms": quantile(latencies_ms, 0.95),
            f"at_{step.offered_per_s}_cpu_ms_per_transfer": step.cpu_ms,
        }
    known = {name: round(float(value), 3) for name, value in figures.items() if value is not None}
    return known, {"signature_check_node_cpu_ms_per_transfer": round(signature_ms, 4)}


def kept_shares(figures: dict[str, float]) -> dict[str, float]:
    """The rate under each flood, as a share of the best rate. That may be the rate of a flood."""
    rates = {way: figures[f"{way}_flood_finalized_per_s"] for way in ("rpc", "gossip")}
    best = max(1.0, figures["finalized_per_s"], *rates.values())
    return {f"{way}_flood_kept_share": round(rate / best, 3) for way, rate in rates.items()}


def sign_batches(
    genesis: Genesis, senders: list[KeyPair], numbers: range, height: Height
) -> list[list[bytes]]:
    """The batches with these numbers for one node, in the order in which they must be sent."""
    invariant(len(senders) % BATCH == 0, "a batch holds one transfer of each sender")
    chain, params, groups = chain_id(genesis), genesis.params, len(senders) // BATCH
    expires = expiry(params, height)
    batches: dict[int, list[bytes]] = {number: [] for number in numbers}
    # Account by account, because preparing a key takes longer than signing.
    for index, key in enumerate(senders):
        pay = Transfer(senders[index - 1].address, AMOUNT)
        for number in numbers:
            nonce, group = divmod(number, groups)
            if group == index // BATCH:
                signed = sign_action(key, chain, params, pay, nonce=nonce, expires=expires)
                batches[number].append(signed.raw)
    return list(batches.values())


async def _offer(
    urls: list[str], pids: list[int], batches: list[list[list[bytes]]], rate: int, seconds: float
) -> RateStep:
    """Send each node its batches, and wait until they are final."""
    async with Client(urls[0]) as client, client.subscribe_blocks() as blocks:
        from_s = trio.current_time() + WARM_UP_S
        step = RateStep(rate, from_s, from_s + seconds)
        with trio.move_on_at(step.until_s + PATIENCE_S):
            async with trio.open_nursery() as following:
                following.start_soon(_follow, blocks, pids, step)
                async with trio.open_nursery() as sending:
                    for index, url in enumerate(urls):
                        sending.start_soon(_send, url, batches[index], step, index / NODES)
                while len(step.blocks) < 2 or (step.backlog > 0 and not step.refused):
                    await trio.sleep(POLL_S)
                following.cancel_scope.cancel()
            return step
    raise Unavailable("testnet_slow", f"{step.backlog} transfers do not become final")


async def _send(url: str, batches: list[list[bytes]], step: RateStep, offset: float) -> None:
    """Send one node's batches at its share of the rate, until the step ends.

    `offset` delays the start by a part of the pause between two batches, so that the nodes do not
    all get their batches at the same time.
    """
    gap_s = BATCH * NODES / step.offered_per_s
    async with Client(url) as client:
        for number, batch in enumerate(batches):
            due_s = step.from_s - WARM_UP_S + (number + offset) * gap_s
            await trio.sleep_until(due_s)
            while step.backlog > BACKLOG_S_MAX * step.offered_per_s and not step.refused:
                await trio.sleep(POLL_S)
            # The next step needs all nonces of this one.
            if (
                trio.current_time() > step.until_s
                and len(step.blocks) > 1
                and not step.is_sustained
            ):
                return
            step.backlog += len(batch)
            step.sent.append((due_s, batch))
            refused = sum(isinstance(each, AiosError) for each in await client.submit_all(batch))
            step.refused += refused
            step.backlog -= refused


@dataclass(frozen=True, slots=True)
class Floods:
    """Measures what a running testnet finalizes while it is offered too much."""

    network: LocalNetwork
    senders: Sequence[KeyPair]
    best_per_s: float
    seconds: float
    report: Callable[[str], None]

    @property
    def per_s(self) -> int:
        return math.ceil(FLOOD_FACTOR * max(self.best_per_s, RATES_PER_S[0]))

    async def by_rpc(self) -> dict[str, float]:
        urls = [node.url for node in self.network.plan.nodes]
        rounds = await self._sign_rounds()
        step = await self._observe(partial(flood_rpc, urls, rounds, self.per_s))
        return self._summarize("rpc", step)

    async def by_gossip(self, bystander: KeyPair) -> dict[str, float]:
        """This comes last, because the nodes work on the flood for a while after it has ended."""
        layout, plan, client = self.network.layout, self.network.plan, self.network.client
        genesis, rounds = load_genesis(layout.genesis_file), await self._sign_rounds()
        chain, params = chain_id(genesis), genesis.params
        expires = expiry(params, (await client.status()).height)
        pay = Transfer(self.senders[0].address, AMOUNT)
        sent_s: dict[Hash, float] = {}

        async def stand_by(gossip: Gossip) -> None:
            for nonce in itertools.count():
                signed = sign_action(bystander, chain, params, pay, nonce=nonce, expires=expires)
                sent_s[signed.id] = trio.current_time()
                await publish_transactions(gossip, [signed.raw])
                await trio.sleep(BYSTANDER_GAP_S)

        async with open_peer(layout, plan) as flooding, open_peer(layout, plan) as modest:
            step = await self._observe(
                partial(flood_gossip, flooding, rounds, self.per_s), partial(stand_by, modest)
            )
        final_s, _ = await _read_blocks(client, [step])
        # What is not final at the end counts with its wait so far.
        end_s = max(step.until_s, step.blocks[-1].at_s)
        waits_ms = [1000 * (final_s.get(id, end_s) - at_s) for id, at_s in sent_s.items()]
        return self._summarize("gossip", step) | {
            "gossip_flood_bystander_latency_p50_ms": round(median(waits_ms) or 0.0, 3)
        }

    async def _sign_rounds(self) -> Rounds:
        """Wait until earlier transfers are final, and sign those of a flood."""
        client, genesis = self.network.client, load_genesis(self.network.layout.genesis_file)
        await _until_empty([node.url for node in self.network.plan.nodes])
        chain, params = chain_id(genesis), genesis.params
        count = math.ceil(self.per_s * (WARM_UP_S + self.seconds) / len(self.senders))
        # On a busy machine, signing takes longer than the usual lifetime of a transaction.
        expires = Height((await client.status()).height + params.transaction_lifetime_blocks)
        by_account = []
        for index, key in enumerate(self.senders):
            pay = Transfer(self.senders[index - 1].address, AMOUNT)
            first = (await client.account(key.address)).nonce
            by_account.append(
                [
                    sign_action(key, chain, params, pay, nonce=nonce, expires=expires).raw
                    for nonce in range(first, first + count)
                ]
            )
        return list(zip(*by_account, strict=True))

    async def _observe(self, *senders: Callable[[], Awaitable[None]]) -> RateStep:
        """Run the senders for the time of one step. Raises Unavailable(`testnet_slow`)."""
        pids = node_pids(self.network.plan, self.network.state)
        async with self.network.client.subscribe_blocks() as blocks:
            from_s = trio.current_time() + WARM_UP_S
            step = RateStep(self.per_s, from_s, from_s + self.seconds)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_follow, blocks, pids, step)
                for send in senders:
                    nursery.start_soon(send)
                await trio.sleep_until(step.until_s)
                with trio.move_on_after(PATIENCE_S):
                    while len(step.blocks) < 2:
                        await trio.sleep(POLL_S)
                nursery.cancel_scope.cancel()
        if len(step.blocks) < 2:
            raise Unavailable("testnet_slow", "no blocks become final under a flood")
        return step

    def _summarize(self, way: str, step: RateStep) -> dict[str, float]:
        self.report(f"{self.per_s:,} offered by {way}, {step.final_per_s:,.0f} final per second")
        intervals_ms = [b.timestamp_ms - a.timestamp_ms for a, b in pairwise(step.measured)]
        figures = {
            "finalized_per_s": step.final_per_s,
            "cpu_ms_per_transfer": step.cpu_ms,
            "block_interval_p95_ms": quantile(intervals_ms, 0.95) or 0.0,
        }
        return {f"{way}_flood_{name}": round(value, 3) for name, value in figures.items()}


async def _until_empty(urls: Sequence[str]) -> None:
    """Wait until no transaction waits in these nodes. Raises Unavailable(`testnet_slow`)."""
    with trio.move_on_after(PATIENCE_S):
        for url in urls:
            async with Client(url) as client:
                while (await client.status()).waiting:
                    await trio.sleep(10 * POLL_S)
        return
    raise Unavailable("testnet_slow", "the transfers of a step do not become final")


async def _follow(blocks: AsyncIterable[BlockSummary], pids: list[int], step: RateStep) -> None:
    async for summary in blocks:
        at_s, usage, header = trio.current_time(), node_usage(pids), summary.header
        step.backlog -= summary.transactions
        step.blocks.append(
            Sighting(
                header.height,
                header.timestamp_ms,
                summary.transactions,
                at_s,
                usage.cpu_s,
                usage.rss_mb,
                _signature_ms(),
            )
        )


def _signature_ms() -> float:
    """Processor time of one check. Each has a new key, so that no cache shortens it."""
    keys = [generate_key() for _ in range(CHECKS_PER_BLOCK)]
    digests = [sha256(key.address) for key in keys]
    signatures = list(map(KeyPair.sign_digest, keys, digests))
    begun_s = time.thread_time()
    for key, digest, signature in zip(keys, digests, signatures, strict=True):
        invariant(is_signed(key.public_key, digest, signature), "it was just signed")
    return 1000 * (time.thread_time() - begun_s) / CHECKS_PER_BLOCK


async def _read_blocks(client: Client, steps: list[RateStep]) -> tuple[dict[Hash, float], int]:
    """When each transaction became final, and how many of them failed."""
    final_s: dict[Hash, float] = {}
    failed = 0
    for seen in (block for step in steps for block in step.blocks):
        block = await client.block(seen.height, has_outcome=True)
        outcome = require(block.outcome, "the outcome was asked for")
        final_s |= dict.fromkeys(block.transaction_ids, seen.at_s)
        failed += sum(receipt.code != SUCCESS for receipt in outcome.receipts)
    return final_s, failed
