"""Offers transfers at a fixed rate, and finds out when each of them became final.

The schedule does not wait for the chain, and latency counts from the time at which a transfer was
due. So a node that answers slowly cannot hide its delay. Many transfers are signed in
advance, and blocks are read afterwards, because the sender shares the processors with the nodes.
"""

import math
import time
from collections import Counter, deque
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import count, islice
from pathlib import Path
from typing import Final

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import AiosError, Trait, Unavailable
from p2p_aios.ledger.signing import sign_action
from p2p_aios.mempool.backlog import is_overload
from p2p_aios.node.genesis import WORKING_BALANCE
from p2p_aios.sdk import Client
from p2p_aios.sdk.transport import CONNECTIONS_MAX
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.money import Transfer
from p2p_aios.units import Hash, Height
from testnet.lab.qa.nodes import Fleet, check_evidence, make_fleet, until_progress
from testnet.lab.qa.testbed import PATIENCE_S, Testbed
from testnet.traffic import AMOUNT

ACCOUNTS: Final = 2_000
BATCH_MAX: Final = 100
GAP_S: Final = 0.1
"""Time between two batches for a node."""
TRIES: Final = 3
NODES_PER_CLIENT: Final = 4
TRIAL_CONNECTIONS_MAX: Final = (NODES_PER_CLIENT + 2) * CONNECTIONS_MAX
"""All clients of a trial have one address: the senders, one that watches, and one that checks."""
OFFER_S_MAX: Final = 420
"""An offer ends after this time, well before its transfers expire."""
LAG_BLOCKS: Final = 100
"""A node that is so far behind still accepts the last height of a transfer."""
RESEND_S: Final = 3.0
"""If no transfer has become final for so long, the missing ones are sent again."""


@dataclass(slots=True)
class OfferedTransfer:
    id: Hash
    raw: bytes
    account: int
    node: int
    """Index of the node to which its account sends."""
    due_s: float = math.inf
    """Seconds since 1970."""


@dataclass(slots=True)
class Offer:
    """Transfers at one rate, and what the nodes have answered. Times are seconds since 1970."""

    node_per_s: float
    """The rate for each node."""
    begun_s: float
    ended_s: float = math.inf
    taken: list[OfferedTransfer] = field(default_factory=list)
    """All that were not refused for overload. They must become final."""
    refusals: list[tuple[float, float]] = field(default_factory=list)
    """For each of the others, when it was due and when it was refused."""
    other_refusals: set[str] = field(default_factory=set)
    """Codes of errors other than overload."""

    def due(self) -> int:
        """How many transfers have become due for each node."""
        elapsed_s = min(time.time(), self.ended_s) - self.begun_s
        return int(min(elapsed_s, OFFER_S_MAX) * self.node_per_s)


class Payer:
    """The transfers of one account that no node has taken yet."""

    def __init__(self, signing: Iterator[OfferedTransfer], ahead: int) -> None:
        self._signing = signing
        self._signed = deque(islice(signing, ahead))

    def next_transfer(self) -> OfferedTransfer:
        return self._signed.popleft() if self._signed else next(self._signing)

    def take_back(self, refused: OfferedTransfer) -> None:
        """Let a refused transfer serve as the next one, because its nonce is still free."""
        self._signed.appendleft(refused)


class TransferLoad:
    """A fleet, and accounts that send to it."""

    def __init__(
        self,
        testbed: Testbed,
        validators: int,
        preset: str = "testnet",
        release: Path | None = None,
    ) -> None:
        self._testbed = testbed
        self._keys: list[KeyPair] = [generate_key() for _ in range(ACCOUNTS)]
        funds = tuple((key.address, WORKING_BALANCE) for key in self._keys)
        self.fleet: Fleet = make_fleet(testbed, validators, funds, preset, release)
        self._chain_id = chain_id(self.fleet.genesis)
        for node in self.fleet.nodes:
            node.configure("rpc", limits={"client_connections_max": TRIAL_CONNECTIONS_MAX})
        urls = self.fleet.urls
        self._clients = [
            Client((urls[first:] + urls[:first])[:NODES_PER_CLIENT], self.fleet.token, tries=1)
            for first in range(validators)
        ]
        self._offered: list[OfferedTransfer] = []
        self._heights: dict[Hash, int] = {}
        """Of the block of each final transaction."""
        self._inclusions: Counter[Hash] = Counter()
        self._read = 0
        """Height up to which blocks were read."""

    @asynccontextmanager
    async def offer(self, per_s: float, ahead_s: float = 0) -> AsyncIterator[Offer]:
        """Send the transfers that become due until the context ends. Then the offer has them all.

        ahead_s: for how long they are signed in advance. Later ones are signed when they are due.
        """
        height = (await self._clients[0].status()).height
        lifetime = self.fleet.genesis.params.transaction_lifetime_blocks
        nodes, expires = len(self._clients), Height(height + lifetime - LAG_BLOCKS)
        nonces = Counter(transfer.account for transfer in self._offered)
        ahead = math.ceil(per_s * ahead_s / ACCOUNTS)
        payers = [Payer(self._sign(n, nonces[n], expires), ahead) for n in range(ACCOUNTS)]
        offer = Offer(per_s / nodes, time.time())
        async with trio.open_nursery() as nursery:
            for node in range(nodes):
                nursery.start_soon(self._send_due, offer, node, deque(payers[node::nodes]))
            yield offer
            offer.ended_s = time.time()
        self._offered += offer.taken

    async def _send_due(self, offer: Offer, node: int, idle: deque[Payer]) -> None:
        """Send one node its share of an offer. idle: its accounts that wait for no answer."""

        async def send(payers: list[Payer], first: int) -> None:
            batch = [payer.next_transfer() for payer in payers]
            overloaded = await self._send(node, batch, offer.other_refusals)
            for number, (payer, transfer) in enumerate(zip(payers, batch, strict=True), first):
                transfer.due_s = offer.begun_s + number / offer.node_per_s
                if transfer.id in overloaded:
                    offer.refusals.append((transfer.due_s, time.time()))
                    payer.take_back(transfer)
                else:
                    offer.taken.append(transfer)
            idle.extend(payers)

        await trio.sleep(GAP_S * node / len(self._clients))
        sent = 0
        async with trio.open_nursery() as nursery:
            while sent < offer.due() or time.time() < offer.ended_s:
                size = min(offer.due() - sent, len(idle), BATCH_MAX)
                nursery.start_soon(send, [idle.popleft() for _ in range(size)], sent)
                sent += size
                is_behind = idle and offer.due() - sent >= BATCH_MAX
                await trio.sleep(0 if is_behind else GAP_S)

    async def settle(self) -> None:
        """Wait until all transfers are final. Like a real client, send again what was lost.

        Raises Unavailable(`testnet_slow`) if none becomes final for a long time.
        """
        moved_s = sent_s = trio.current_time()
        missing = self._offered
        while missing:
            self._testbed.require_services()
            await self._read_blocks()
            before, now_s = len(missing), trio.current_time()
            missing = [transfer for transfer in missing if transfer.id not in self._heights]
            if len(missing) < before:
                moved_s = now_s
            elif now_s > moved_s + PATIENCE_S:
                raise Unavailable("testnet_slow", f"{before} transfers do not become final")
            elif now_s > max(moved_s, sent_s) + RESEND_S:
                await self._send_again(missing)
                sent_s = trio.current_time()
            await trio.sleep(0.5 if missing else 0)

    async def conclude(self) -> None:
        """The checks at the end of a trial. All nodes must run."""
        testbed, fleet = self._testbed, self.fleet
        testbed.tell("checking the chain")
        await self.settle()
        await until_progress(testbed, fleet.nodes)
        await self._read_blocks()
        testbed.result.check("all nodes finalize new blocks at the end")
        twice = [id.hex()[:16] for id, blocks in self._inclusions.items() if blocks > 1]
        testbed.result.check("every transfer is final exactly once", twice)
        testbed.result.figures["transfers"] = len(self._offered)
        async with Client(fleet.urls[0], fleet.token, checked=fleet.genesis) as checking:
            await check_evidence(testbed, checking)

    def latencies_ms(self, transfers: Sequence[OfferedTransfer]) -> list[float]:
        """From when each was due, until it was final on the node of its account."""
        final_s = [{b.height: b.final_s for b in node.blocks()} for node in self.fleet.nodes]
        return [
            1000 * (at_s - transfer.due_s)
            for transfer in transfers
            if (at_s := final_s[transfer.node].get(self._heights[transfer.id])) is not None
        ]

    def _sign(self, account: int, first: int, expires: Height) -> Iterator[OfferedTransfer]:
        """The transfers of an account, from the nonce `first` on."""
        key, params = self._keys[account], self.fleet.genesis.params
        pay = Transfer(self._keys[account - 1].address, AMOUNT)
        for nonce in count(first):
            signed = sign_action(key, self._chain_id, params, pay, nonce=nonce, expires=expires)
            yield OfferedTransfer(signed.id, signed.raw, account, account % len(self._clients))

    async def _send_again(self, missing: list[OfferedTransfer]) -> None:
        for node in range(len(self._clients)):
            own = [transfer for transfer in missing if transfer.node == node]
            for low in range(0, len(own), BATCH_MAX):
                await self._send(node, own[low : low + BATCH_MAX], set(), tries=1)

    async def _send(
        self, node: int, batch: list[OfferedTransfer], codes: set[str], tries: int = TRIES
    ) -> set[Hash]:
        """Submit transfers. Returns those that were refused for overload, and that no node has.

        codes: gets those of all other errors. What has one after the last try is left to `settle`.
        """
        overloaded: set[Hash] = set()
        for attempt in range(tries):
            if not batch:
                break
            await trio.sleep(attempt * GAP_S)
            try:
                answers = await self._clients[node].submit_all([each.raw for each in batch])
            except AiosError as fault:
                codes.add(fault.code)
                continue
            failed = []
            for transfer, answer in zip(batch, answers, strict=True):
                if not isinstance(answer, AiosError):
                    continue
                if is_overload(answer) and attempt == 0 and not answer.has(Trait.UNDECIDED):
                    overloaded.add(transfer.id)
                else:
                    codes.add(answer.code)
                    failed.append(transfer)
            batch = failed
        return overloaded

    async def _read_blocks(self) -> None:
        client = self._clients[0]
        for height in range(self._read + 1, (await client.status()).height + 1):
            ids = (await client.block(Height(height))).transaction_ids
            self._heights |= dict.fromkeys(ids, height)
            self._inclusions.update(ids)
            self._read = height
