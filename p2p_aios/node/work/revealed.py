"""Fetches what contributors and examiners have revealed in a round."""

import logging
import math
from collections.abc import Mapping, Sequence
from typing import Final

import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.learning.records import LearningRound
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.node.work.kinds import Tools
from p2p_aios.units import Address, Cid

FETCHED_AT_ONCE: Final = 8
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
    places = trio.CapacityLimiter(FETCHED_AT_ONCE)

    async def find(number: int, cid: Cid, limit: int) -> None:
        async with places:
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
