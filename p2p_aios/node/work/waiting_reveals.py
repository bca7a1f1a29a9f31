"""Fetches updates and test rows while the transactions that reveal them wait for a block.

The panel needs them directly after this block. If it began to fetch them only then, it would often
miss the next one. A node keeps only transactions whose CID matches the commitment
(`ledger.admission`), so nobody can make it fetch more than the round has seats.
"""

import logging
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.lookup import read_committee
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import Tools
from p2p_aios.node.work.revealed import find_homes
from p2p_aios.types.learning import CommitUpdate, RevealUpdate
from p2p_aios.types.rows import RevealRows
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Cid

HEARD_MAX: Final = 1024
"""Largest number of blobs that wait to be fetched. The panel fetches the others itself."""
TOGETHER_S: Final = 0.05
"""How long a blob waits for others that the same request can fetch."""

log = logging.getLogger(__name__)


class WaitingReveals:
    """Hears of the transactions of a pool, and passes on what they reveal to the gateway."""

    def __init__(self, tools: Tools) -> None:
        self._tools = tools
        self._heard: dict[Cid, Address] = {}
        """Who has made the blobs that are not fetched yet."""
        self._news = trio.Event()
        tools.transactions.listen(self._hear)

    def _hear(self, transaction: CheckedTransaction) -> None:
        match transaction.body.action:
            case RevealUpdate(update=cid) | RevealRows(rows=cid) if len(self._heard) < HEARD_MAX:
                self._heard[cid] = transaction.sender
                self._news.set()
            case CommitUpdate():
                # A child process needs a second to start: more than the panel has to spare.
                self._tools.calculator.prepare()

    async def run(self) -> None:
        """Fetch until cancelled."""
        while True:
            await self._news.wait()
            await trio.sleep(TOGETHER_S)
            self._news = trio.Event()
            makers, self._heard = self._heard, {}
            try:
                if await trio.to_thread.run_sync(self._is_member):
                    await self._fetch(makers)
            except (Invalid, Unavailable) as error:
                log.info("%d revealed blobs are not fetched yet: %s", len(makers), error)

    def _is_member(self) -> bool:
        """Whether this validator will probably judge the round."""
        with self._tools.chain.state() as state:
            committee = read_committee(state, self._tools.chain.tip.epoch)
        members = () if committee is None else committee.members
        return any(each.address == self._tools.key.address for each in members)

    async def _fetch(self, makers: dict[Cid, Address]) -> None:
        blobs = self._tools.blobs
        await blobs.expect(await trio.to_thread.run_sync(find_homes, self._tools, makers))
        here = [cid for cid in makers if blobs.store.has(cid)]
        await self._tools.calculator.store(Inputs(here, blobs.fetch))
