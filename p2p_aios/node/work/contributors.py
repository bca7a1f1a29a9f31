"""What this node has its contributors do and sign, and what it makes of that: transactions.

A contributor does one piece of long work at a time, but signs in between: a commitment must be
revealed in its window, whatever the contributor is training for another task. So its nonce is not
reserved while it works. If it was used meanwhile, the contributor, which keeps what it has done,
is asked to sign that again with the next one.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

import trio

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.signing import LIFETIME_BLOCKS, choose_terms, lifetime
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.keyed_locks import KeyedLocks
from p2p_aios.node.peers.blobs import BlobService
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.work.gateway import CALL_S, Gateway, Inputs
from p2p_aios.node.work.hand_backs import PERISHABLE_BLOCKS, InputPatience
from p2p_aios.types.gateway import Signed, Terms, WorkRequest
from p2p_aios.units import Address, Hash, Height

SIGNINGS_MAX: Final = 8
"""How often a contributor is asked to sign one thing, when its other duties, or other programs that
use its key, keep taking its nonce."""

SIGNING_S: Final = 10.0
"""Time for an answer that takes no work."""
POLL_S: Final = 0.05
BATCH_PARTS_AT_ONCE: Final = 2
"""So that a contributor has the next part of a batch when it finishes one."""
PARTS_AT_ONCE: Final = BATCH_PARTS_AT_ONCE + 1
"""So that a slow batch leaves a call for the others."""

Order = Callable[[Terms], WorkRequest]
"""Makes the request to do something, and to sign for it on these terms."""


class Contributors:
    """The contributors of one node."""

    def __init__(
        self, chain: Chain, transactions: TransactionPool, blobs: BlobService, gateway: Gateway
    ) -> None:
        self._chain = chain
        self._gateway = gateway
        self._transactions = transactions
        self._blobs = blobs
        self._working: KeyedLocks[Address] = KeyedLocks()
        self.batching: KeyedLocks[Address] = KeyedLocks(PARTS_AT_ONCE)
        """Held while it is asked for a part. More calls would leave its actor none for a reveal."""
        self.in_batch: KeyedLocks[tuple[Address, Address, Hash]] = KeyedLocks(BATCH_PARTS_AT_ONCE)
        """The same by worker, submitter and batch."""
        self.patience = InputPatience()
        """With the missing inputs of their jobs."""
        self._handing_back: KeyedLocks[Address] = KeyedLocks()
        self._signing: KeyedLocks[Address] = KeyedLocks()

    async def work(
        self, worker: Address, order: Order, inputs: Inputs | None = None, timeout_s: float = CALL_S
    ) -> Hash:
        """As `sign`, for what may take long: one at a time for each contributor."""
        async with self._working.take(worker):
            return await self.sign(worker, order, inputs, timeout_s)

    async def hand_back(self, worker: Address, order: Order) -> Hash:
        """As `sign`, for a `DeclineJob`: one at a time, so that a receipt waits for at most one."""
        async with self._handing_back.take(worker):
            id = await self.sign(worker, order, blocks_max=PERISHABLE_BLOCKS)
            await self._await_hand_back(worker)
        return id

    async def sign(
        self,
        worker: Address,
        order: Order,
        inputs: Inputs | None = None,
        timeout_s: float = SIGNING_S,
        blocks_max: int = LIFETIME_BLOCKS,
    ) -> Hash:
        """Have it done and signed, keep the blobs that come with it, submit; the transaction's id.

        blocks_max: its lifetime. Raises as `Gateway.ask`, `BlobService.put` and
        `TransactionPool.submit`, and Unavailable(`signing_contended`).
        """
        blocks = min(blocks_max, lifetime(self._chain.params))
        for _ in range(SIGNINGS_MAX):
            terms = choose_terms(
                self._chain.chain_id,
                self._chain.params,
                self._chain.tip.height,
                self._transactions.next_nonce(worker),
            )
            terms = replace(terms, expires=Height(self._chain.tip.height + blocks))
            signed = await self._gateway.ask(
                order(terms), Signed, inputs, worker=worker, timeout_s=timeout_s
            )
            async with self._signing.take(worker):
                if self._still_hold(worker, terms, blocks):  # Else sign again during that wait.
                    await self._await_hand_back(worker)
                if self._still_hold(worker, terms, blocks):
                    for blob in signed.blobs:
                        await self._blobs.put(blob)
                    try:
                        return await self._transactions.submit(signed.answer.raw)
                    except (Invalid, Unavailable) as refusal:
                        if not refusal.has(Trait.OUTRUN):
                            raise
        raise Unavailable("signing_contended", "others keep taking the contributor's nonce")

    async def _await_hand_back(self, worker: Address) -> None:
        """Nothing may follow a waiting one, also of a seat, which the contributor sends by itself.
        If it becomes void, later nonces would wait behind the gap."""
        while self._transactions.is_handing_back(worker):
            await trio.sleep(POLL_S)

    def _still_hold(self, worker: Address, terms: Terms, blocks: int) -> bool:
        """Whether a transaction on these terms is next, and has time to be included."""
        blocks_left = terms.expires - self._chain.tip.height
        has_time = blocks_left >= blocks // 2
        return has_time and terms.nonce == self._transactions.next_nonce(worker)
