"""Reads the first validator while the soak goes on: its blocks, and how often it forgets."""

from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import trio

from p2p_aios.crypto.keys import address_of
from p2p_aios.errors import AiosError, Trait, Unavailable, require
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.units import AIOS, Amount, Height
from testnet.lab.qa.soak.accounting import ChainTally
from testnet.lab.qa.soak.cast import PAYEE, PAYER, SoakCast

POLL_S: Final = 1.0
WITNESS_POLL_S: Final = 3.0
EXPIRING: Final = ("states", "blocks", "blobs", "orders")
Question = Callable[[], Awaitable[bool]]
"""Asks whether the node still has something."""


class ChainWatcher:
    def __init__(self, cast: SoakCast) -> None:
        self._cast, self._chain = cast, cast.chain
        self.tally = ChainTally()
        self.turnovers = Counter(dict.fromkeys(EXPIRING, 0))
        """How often a new one of these was seen, and later was pruned or had expired."""

    async def follow(self) -> None:
        """Add each new block to the tally. Raises Unavailable if one is pruned before that."""
        while True:
            try:
                await self._read_blocks()
            except Unavailable as fault:
                if fault.has(Trait.GONE):
                    raise
            await trio.sleep(POLL_S)

    async def count_turnovers(self) -> None:
        finders = self._find_state, self._find_block, self._find_blob, self._order_in_vain
        async with trio.open_nursery() as nursery:
            for name, find in zip(EXPIRING, finders, strict=True):
                nursery.start_soon(self._count, name, find)

    async def _read_blocks(self) -> None:
        tally = self.tally
        for height in range(tally.height + 1, (await self._chain.status()).height + 1):
            block = await self._chain.block(Height(height), has_transactions=True, has_outcome=True)
            outcome = require(block.outcome, "the outcome was asked for")
            tally.height = height
            for sent, receipt in zip(block.transactions or (), outcome.receipts, strict=True):
                tally.add_transaction(address_of(sent.body.sender), sent.body.action, receipt)
            for event in outcome.events:
                tally.add_event(event)

    async def _count(self, name: str, find: Callable[[], Awaitable[Question]]) -> None:
        witness: Question | None = None
        while True:
            await trio.sleep(WITNESS_POLL_S)
            with suppress(AiosError):  # Only an answer counts.
                if witness is None:
                    candidate = await find()
                    witness = candidate if await candidate() else None
                elif not await witness():
                    self.turnovers[name] += 1
                    witness = None

    async def _find_state(self) -> Question:
        account, height = self._cast.keys[PAYER].address, Height(self.tally.height)
        return lambda: _is_kept(self._chain.account(account, height))

    async def _find_block(self) -> Question:
        height = Height(max(1, self.tally.height))
        return lambda: _is_kept(self._chain.block(height))

    async def _find_blob(self) -> Question:
        """Take the output of a part. Until there is one, upload a blob."""
        blob = self.tally.public_output or await self._chain.put_blob(b"%d" % self.tally.height)
        return lambda: self._chain.has_blob(blob)

    async def _order_in_vain(self) -> Question:
        """Order a kind of job that no worker here takes. It waits until the chain refunds it."""
        order = SubmitJob(JobKind.EVALUATE, (), b"", Amount(AIOS), window_blocks=1)
        id = await self._chain.sender(self._cast.keys[PAYEE]).send(order)
        await self._chain.wait(id)

        async def is_waiting() -> bool:
            return (await self._chain.job(id)).state.is_open

        return is_waiting


async def _is_kept(answer: Awaitable[object]) -> bool:
    try:
        await answer
    except AiosError as fault:
        if fault.has(Trait.GONE):
            return False
        raise
    return True
