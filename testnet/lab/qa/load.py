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
from dataclasses import dataclass
from itertools import chain, count, islice
from pathlib import Path
from typing import Final

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.ledger.signing import sign_action
from p2p_aios.node.genesis import WORKING_BALANCE
from p2p_aios.sdk import Client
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
    node: int
    """Index of the node to which its account sends."""
    due_s: float = math.inf
    """Seconds since 1970."""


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
        # A multiple, so that the next transfer of an account goes to the same node.
        self._keys: list[KeyPair] = [
            generate_key() for _ in range(ACCOUNTS - ACCOUNTS % validators)
        ]
        funds = tuple((key.address, WORKING_BALANCE) for key in self._keys)
        self.fleet: Fleet = make_fleet(testbed, validators, funds, preset, release)
        urls = self.fleet.urls
        self._clients = [
            Client((urls[first:] + urls[:first])[:4], self.fleet.token, tries=1)
            for first in range(validators)
        ]
        self._offered: list[OfferedTransfer] = []
        self._heights: dict[Hash, int] = {}
        """Of the block of each final transaction."""
        self._inclusions: Counter[Hash] = Counter()
        self._read = 0
        """Height up to which blocks were read."""

    @asynccontextmanager
    async def offer(self, per_s: float, ahead_s: float = 0) -> AsyncIterator[list[OfferedTransfer]]:
        """Send the transfers that become due until the context ends. Then the list has them all.

        ahead_s: for how long they are signed in advance. Later ones are signed when they are due.
        """
        height = (await self._clients[0].status()).height
        lifetime = self.fleet.genesis.params.transaction_lifetime_blocks
        signing = self._sign(len(self._offered), Height(height + lifetime - LAG_BLOCKS))
        stream = chain(list(islice(signing, math.ceil(per_s * ahead_s))), signing)
        transfers: list[OfferedTransfer] = []
        queues = [deque[OfferedTransfer]() for _ in self._clients]
        begun_s, ended = time.time(), trio.Event()

        def queue_due() -> None:
            due = int(min(time.time() - begun_s, OFFER_S_MAX) * per_s) - len(transfers)
            for transfer in islice(stream, 0 if ended.is_set() else max(0, due)):
                transfer.due_s = begun_s + len(transfers) / per_s
                transfers.append(transfer)
                queues[transfer.node].append(transfer)

        async def send_due(node: int) -> None:
            queue = queues[node]
            await trio.sleep(GAP_S * node / len(queues))
            while queue or not ended.is_set():
                next_s = trio.current_time() + GAP_S
                queue_due()
                await self._send(node, [queue.popleft() for _ in range(min(len(queue), BATCH_MAX))])
                await trio.sleep_until(0 if len(queue) >= BATCH_MAX else next_s)

        async with trio.open_nursery() as nursery:
            for node in range(len(queues)):
                nursery.start_soon(send_due, node)
            yield transfers
            queue_due()
            ended.set()
        self._offered += transfers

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

    def _sign(self, first: int, expires: Height) -> Iterator[OfferedTransfer]:
        """The accounts take turns. first: how many transfers they have sent together."""
        keys, params, id = self._keys, self.fleet.genesis.params, chain_id(self.fleet.genesis)
        for number in count(first):
            nonce, account = divmod(number, len(keys))
            pay = Transfer(keys[account - 1].address, AMOUNT)
            signed = sign_action(keys[account], id, params, pay, nonce=nonce, expires=expires)
            yield OfferedTransfer(signed.id, signed.raw, account % len(self._clients))

    async def _send_again(self, missing: list[OfferedTransfer]) -> None:
        for node in range(len(self._clients)):
            own = [transfer for transfer in missing if transfer.node == node]
            for low in range(0, len(own), BATCH_MAX):
                await self._send(node, own[low : low + BATCH_MAX], tries=1)

    async def _send(self, node: int, batch: list[OfferedTransfer], tries: int = TRIES) -> None:
        """What is still refused after the last try is left to `settle`."""
        raws = [transfer.raw for transfer in batch]
        for attempt in range(tries):
            if not raws:
                return
            await trio.sleep(attempt * GAP_S)
            try:
                answers = await self._clients[node].submit_all(raws)
            except AiosError:
                continue
            raws = [r for r, a in zip(raws, answers, strict=True) if isinstance(a, Unavailable)]

    async def _read_blocks(self) -> None:
        client = self._clients[0]
        for height in range(self._read + 1, (await client.status()).height + 1):
            ids = (await client.block(Height(height))).transaction_ids
            self._heights |= dict.fromkeys(ids, height)
            self._inclusions.update(ids)
            self._read = height
