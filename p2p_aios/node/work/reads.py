"""The duty of a committee member to check that files can be read (`ledger.storage.reads`)."""

import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar, Final

import trio

from p2p_aios.codec.cid import fragment_cid
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.ledger.storage.reads import READ_CHECK, ReadCheck, ReadTarget, readers_of
from p2p_aios.node.work.column_filling import fetch_map
from p2p_aios.node.work.columns import read_deal
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools
from p2p_aios.types.possession import FRAGMENT_BYTES, FRAGMENT_LEAVES
from p2p_aios.types.storage import ReportReads
from p2p_aios.units import Amount, Epoch, Hash

ATTEMPTS: Final = 4
PAUSES_PER_EPOCH: Final = 16
"""The average pause between two attempts is this part of an epoch. Pauses are random. So an attack
on the network of a provider does not succeed if it is short, or only at certain moments."""


@dataclass(frozen=True, slots=True)
class ReadCheckDuty:
    """Try to read the fragments that were drawn in this epoch."""

    epoch: Epoch
    worker: ClassVar[None] = None


def _find(seen: Seen[ReadCheck]) -> list[ReadCheckDuty]:
    check = seen.record
    has_reported = any(report.validator == seen.validator for report in check.reports)
    is_member = seen.validator in readers_of(State(seen.state), check)
    return [ReadCheckDuty(check.epoch)] if is_member and not has_reported else []


async def _check(tools: Tools, duty: ReadCheckDuty) -> Hash:
    with tools.chain.state() as reader:
        check = State(reader).get(READ_CHECK)
    if check is None or check.epoch != duty.epoch:
        raise Unavailable("read_check_over", "the epoch is over", Trait.PAST)
    params, missing = tools.chain.params, set(range(len(check.targets)))
    pause_s = params.epoch_blocks * params.block_interval_ms / 1000 / PAUSES_PER_EPOCH
    for attempt in range(ATTEMPTS):
        if attempt:
            await trio.sleep(random.uniform(0, 2 * pause_s))
        async with trio.open_nursery() as nursery:
            for number in tuple(missing):
                nursery.start_soon(_try, tools, check.targets[number], number, missing)
        if not missing:
            break
    if missing and not tools.blobs.can_tell_absence():
        raise Unavailable("node_alone", "this node has too few connections to tell", Trait.AGAIN)
    report = ReportReads(duty.epoch, tuple(sorted(missing)))
    return await tools.transactions.submit_own(tools.key, report, Amount(0))


async def _try(tools: Tools, read: ReadTarget, number: int, missing: set[int]) -> None:
    """Remove `number` from `missing` if the fragment can be read, or nobody needs it any more."""
    target = read.target
    try:
        deal = read_deal(tools, target.deal)
    except Unavailable:
        missing.discard(number)
        return
    try:
        _, rows = await fetch_map(tools, deal)
        row = rows[target.leaf // FRAGMENT_LEAVES]
        # Not what the name of the file leads to: this may be a deal of somebody else.
        cid, holder = fragment_cid(row[target.column]), [read.provider]
        await tools.blobs.pull(cid, FRAGMENT_BYTES, 1, holder)
        missing.discard(number)
    except Invalid, Unavailable:
        pass


def _list(reader: StateReader) -> Iterator[tuple[bytes, ReadCheck]]:
    check = State(reader).get(READ_CHECK)
    if check is not None:
        yield b"", check


CHECKED_READS: Final = Source(READ_CHECK, _list)
CHECK_READS: Final = DutyKind(
    ReadCheckDuty, "read", CHECKED_READS, _find, _check, needs_gateway=False
)
