"""Tells the chain with which engines this validator audits the parts of batches.

The node knows no engine itself. Whoever starts it hands it the list.
"""

import logging
from typing import Any

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.compute.engines import check_listing, listing_of
from p2p_aios.ledger.state import State
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.work.worker_duties import NO_SANDBOX, choose_listing
from p2p_aios.types.engines import ListedEngines
from p2p_aios.units import Amount

log = logging.getLogger(__name__)


class EngineListing:
    """Keeps one validator's list on the chain equal to what its program has."""

    def __init__(
        self,
        key: KeyPair,
        chain: Chain,
        transactions: TransactionPool,
        engines: ListedEngines,
        brought_mib: int = 0,
    ) -> None:
        self._key, self._chain, self._transactions = key, chain, transactions
        self._action = choose_listing(engines, brought_mib)
        if self._action.brought_mib < brought_mib:
            log.warning(NO_SANDBOX)
        self._moved = trio.Event()

    async def run(self, finality: Finality, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
        """Compare the lists after each block, until cancelled: the node may still catch up, and the
        chain may adopt engines later. It has started as soon as nothing is left to say."""
        finality.listen(lambda _final, _certificate: self._moved.set())
        await self._tell()
        task_status.started()
        while True:
            await self._await_block()
            await self._tell()

    async def _tell(self) -> None:
        told = ""
        while True:
            try:
                if not self._is_due():
                    return
                sent = await self._transactions.submit_own(self._key, self._action, Amount(0))
            except (Invalid, Unavailable) as fault:
                if str(fault) != told:
                    log.info("the chain is not told of this validator's engines yet: %s", fault)
                told, sent = str(fault), None
            await self._await_block()
            # A second one would never get into a block, and would hold up later transactions.
            while sent is not None and self._transactions.mempool.contains(sent):
                await self._await_block()

    def _is_due(self) -> bool:
        """Raises as `check_listing`."""
        with self._chain.state() as reader:
            state = State(reader)
            is_listed = listing_of(state, self._key.address) == self._action
            if is_listed or (active_version(state, "compute") or 1) < 5:
                return False
            check_listing(state, self._key.address, self._action)
        return True

    async def _await_block(self) -> None:
        await self._moved.wait()
        self._moved = trio.Event()
