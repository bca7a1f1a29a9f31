"""Fetches what contributors and examiners have revealed in a round."""

import logging
import math
from collections.abc import Mapping, Sequence
from typing import Final

import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.learning.records import LearningRound
from p2p_aios.ledger.lookup import read_committee, read_worker
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import Tools
from p2p_aios.types.learning import CommitUpdate, RevealUpdate
from p2p_aios.types.masking import AdvertiseKeys
from p2p_aios.types.rows import RevealRows
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Cid

FETCHED_AT_ONCE: Final = 8
HEARD_MAX: Final = 1024
"""Largest number of blobs that wait to be fetched. The panel fetches the others itself."""
TOGETHER_S: Final = 0.05
"""How long a blob waits for others that the same request can fetch."""


log = logging.getLogger(__name__)


async def fetch_revealed(tools: Tools, round_: LearningRound) -> None:
    """Fetch the small blobs, with one request to each home. Some may be missing after this."""
    makers = {seat.update: seat.worker for seat in round_.revealed}
    makers |= {seat.rows: seat.owner for seat in round_.shown_rows}
    known = {cid: maker for cid, maker in makers.items() if cid is not None}
    await tools.blobs.expect(await trio.to_thread.run_sync(find_homes, tools, known))


def find_homes(tools: Tools, makers: Mapping[Cid, Address]) -> dict[Cid, Address | None]:
    """Where updates and test rows are: at the homes of those who have made them.

    Examiners may use any node. Then the home is None.
    """
    with tools.chain.state() as state:
        workers = {cid: read_worker(state, maker) for cid, maker in makers.items()}
    return {cid: None if worker is None else worker.home for cid, worker in workers.items()}


async def find_blobs(
    tools: Tools, wanted: Sequence[tuple[Cid, int]], gives_up_at: float = math.inf
) -> list[Cid | None]:
    """As `find_blob`, for several blobs at the same time, each with the limit of its size."""
    found: list[Cid | None] = [None] * len(wanted)
    faults: list[Unavailable] = []
    slots = trio.CapacityLimiter(FETCHED_AT_ONCE)

    async def find(number: int, cid: Cid, limit: int) -> None:
        async with slots:
            try:
                found[number] = await find_blob(tools, cid, limit, gives_up_at)
            except Unavailable as fault:
                faults.append(fault)

    async with trio.open_nursery() as nursery:
        for number, (cid, limit) in enumerate(wanted):
            nursery.start_soon(find, number, cid, limit)
    if faults:
        raise faults[0]
    return found


async def find_blob(
    tools: Tools, cid: Cid, limit: int, gives_up_at: float = math.inf
) -> Cid | None:
    """Fetch a blob of the round; None where nobody serves it, or only more bytes than `limit`.

    gives_up_at: when it counts as absent, in the seconds of `trio.current_time`.

    A contributor loses its bond for a missing blob, and a validator its reputation for a wrong
    statement. So this raises Unavailable where the fault may be ours: `committee_unreachable`,
    `storage_failed`.
    """
    try:
        # What is here already needs no time limit.
        with trio.fail_at(math.inf if tools.blobs.store.has(cid) else gives_up_at):
            await tools.blobs.hold(cid, limit)
    except (Unavailable, trio.TooSlowError) as error:
        if isinstance(error, Unavailable) and not error.has(Trait.UNSERVED):
            raise
        if not tools.blobs.can_tell_absence():
            raise Unavailable(
                "committee_unreachable", "too few of the committee can be asked for a blob"
            ) from None
        log.warning("nobody serves blob %s: %s", format_cid(cid), error)
        return None
    return cid


class WaitingReveals:
    """Hears of the transactions of a pool, and passes on what they reveal to the gateway.

    The panel needs them directly after this block. If it began to fetch them only then, it would
    often miss the next one. A node keeps only transactions whose CID matches the commitment
    (`ledger.admission`), so nobody can make it fetch more than the round has seats. In a masked
    round a seat can name several, but pays a fee for each.
    """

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
            case CommitUpdate() | AdvertiseKeys():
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
