"""Compares the log with the chain, in both directions.

The proven nonce of an account counts its transactions. Once a transaction is proven for each lower
nonce, no node can hide another one. A light client proves only recent blocks. So a contributor
proves its transactions while it runs, and a later check relies on that where it has to, and for
the signs of life, of which a year has 100,000, and the old receipts of standing work.
"""

import json
import logging
import sys
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from typing import Final

import trio

from compute.contributor.log.kinds import (
    ALWAYS_LOGGED,
    LABELS,
    SIGN_OF_LIFE,
    UNSIGNED,
    SentMessage,
    read_message,
)
from compute.contributor.log.listing import format_time, read_beginning
from compute.contributor.log.standing import count_missing, drop_standing, read_dropped
from compute.contributor.log.store import SiteLog
from compute.contributor.log.studies import AnsweredStudies, check_studies
from p2p_aios.crypto.keys import address_of, parse_address
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.money.queries import GetAccount, get_account
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.histories import walk_history
from p2p_aios.sdk.names import label_members, learn_names
from p2p_aios.types.views import TransactionState
from p2p_aios.units import Address, Hash

PAUSE_S: Final = 30.0
RECENT_MAX: Final = 1024
"""How many transactions a running contributor looks back. Among these, it keeps all receipts."""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class LogCheck:
    block: int
    block_time: str
    transactions: int
    """Of the key, up to this block. The next three add up to it."""
    proven_now: int = 0
    proven_earlier: int = 0
    unproven: int = 0
    unknown: int = 0
    """Those of the unproven that the log lacks. They may be commands of the owner."""
    before_the_log: int = 0
    owner_commands: dict[str, int] = field(default_factory=dict)
    entries_in_no_block: list[int] = field(default_factory=list)
    entries_unchecked: list[int] = field(default_factory=list)
    mismatches: list[str] = field(default_factory=list)
    studies: AnsweredStudies = field(default_factory=AnsweredStudies)

    @property
    def is_complete(self) -> bool:
        if self.studies.unchecked or self.studies.mismatches:
            return False
        return not (self.mismatches or self.unproven or self.before_the_log)


async def check_log(log: SiteLog, client: Client) -> LogCheck:
    """Raises Unavailable(`answer_stale`), and as `check_studies` and `Client.prove`."""
    owner, _, first_nonce = read_beginning(log)
    address, earlier = parse_address(owner), _read_included(log)
    account, header = await client.prove(get_account, GetAccount(address))
    if any(block > header.height for block, _ in earlier.values()):
        raise Unavailable("answer_stale", "the node is behind the log; ask another one")
    signs = {nonce for nonce, (_, message) in earlier.items() if message.kind == SIGN_OF_LIFE}
    unasked = signs | read_dropped(log)
    proven = await _prove(log, client, address, set(range(account.nonce)) - unasked, sys.maxsize)
    check = LogCheck(header.height, format_time(header.timestamp_ms // 1000), account.nonce)
    included, signed = _read_included(log), dict(log.run("SELECT nonce, id FROM signed"))
    entries = {row[1]: row for row in log.run("SELECT * FROM entries")}
    dropped = read_dropped(log)  # Last, because the contributor may drop more meanwhile.
    check.proven_now, check.proven_earlier = len(proven), len((earlier.keys() | dropped) - proven)
    # The chain can show that there was a log before this one.
    logged = (nonce for nonce, (_, message) in included.items() if message.kind in ALWAYS_LOGGED)
    first_nonce = min([account.nonce if first_nonce is None else first_nonce, *logged])
    for nonce in range(account.nonce):
        if nonce in dropped:
            continue
        is_before = nonce < first_nonce
        if nonce not in included:
            check.unproven += 1
            check.unknown += nonce not in signed
            continue
        block, message = included[nonce]
        digest, kind = message.digest, message.kind
        if kind not in LABELS:
            check.owner_commands[kind] = check.owner_commands.get(kind, 0) + 1
        elif nonce not in signed and is_before:
            check.before_the_log += 1
        elif nonce not in signed or digest not in entries:
            check.mismatches.append(f"the log lacks what block {block} has: {LABELS[kind]}")
        elif entries[digest][1:7] != message or (nonce in earlier and earlier[nonce][0] != block):
            check.mismatches.append(f"entry {entries[digest][0]} differs from block {block}")
    if max(earlier.keys() | dropped, default=-1) >= account.nonce:
        check.mismatches.append("the log names more transactions than the chain has")
    if removed := count_missing(log):
        check.mismatches.append(f"the numbers of the entries have gaps: {removed} removed")
    shown = {message.digest for _, message in included.values()}
    for number, digest, kind, *_ in entries.values():
        if digest not in shown:
            is_open = check.unproven and kind not in UNSIGNED
            (check.entries_unchecked if is_open else check.entries_in_no_block).append(number)
    check.studies = await check_studies(log, address, client)
    return check


async def keep_blocks(
    log: SiteLog, address: Address, connect: Callable[[], Awaitable[Client]]
) -> None:
    """Note the block of each new transaction, until cancelled. Raises Corrupt."""
    tried = 0
    while True:
        try:
            known = {
                row[0] for row in log.run("SELECT nonce FROM included WHERE nonce >= ?", tried)
            }
            await trio.sleep(PAUSE_S)
            client = await connect()
            count = (await client.read(get_account, GetAccount(address))).nonce
            await _prove(
                log, client, address, set(range(tried, count)[-RECENT_MAX:]) - known, RECENT_MAX
            )
            if count != tried:
                with suppress(Invalid), log.understanding():  # An open network has no names.
                    log.add_names(label_members(await learn_names(client)))
                drop_standing(log, count - RECENT_MAX)
            tried = count
        except (Invalid, Unavailable) as fault:
            logger.debug("the log's blocks are not proven yet: %s", fault)
            await trio.sleep(PAUSE_S)


async def _prove(
    log: SiteLog, client: Client, address: Address, nonces: set[int], history_max: int
) -> set[int]:
    """Store what proofs show, and return those nonces. Log and history only suggest ids."""
    proven: set[int] = set()
    tried: set[Hash] = set()

    async def prove(id: Hash) -> None:
        tried.add(id)
        try:
            status = await client.transaction(id)
        except (Invalid, Unavailable) as fault:
            if isinstance(fault, Unavailable) and not fault.has(Trait.GONE):
                raise
            return
        body, kind = status.transaction.body, type(status.transaction.body.action).__name__
        is_final = status.state is TransactionState.FINALIZED
        if is_final and address_of(body.sender) == address and body.nonce in nonces:
            message = read_message(body.action) if kind in LABELS else SentMessage("", kind)
            proven.add(body.nonce)
            values = (body.nonce, id.hex(), status.height, json.dumps(message))
            log.run("REPLACE INTO included VALUES (?, ?, ?, ?)", *values)

    unknown = set()
    for nonce in sorted(nonces, reverse=True):
        stored = log.run("SELECT id FROM included WHERE nonce = ?", nonce)
        for (id,) in dict.fromkeys(
            stored + log.run("SELECT id FROM signed WHERE nonce = ?", nonce)
        ):
            if nonce not in proven:
                await prove(Hash(bytes.fromhex(id)))
        if nonce not in proven and not stored:
            unknown.add(nonce)
    if unknown:
        tried.update(Hash(bytes.fromhex(id)) for (id,) in log.run("SELECT id FROM included"))
        with suppress(Unavailable):  # A node need not keep histories.
            async with aclosing(walk_history(client, address, history_max)) as history:
                async for entry in history:
                    may_be_own = entry.fee or entry.received or entry.spent or not entry.other
                    if may_be_own and entry.transaction and entry.transaction not in tried:
                        await prove(entry.transaction)
                    if unknown <= proven:
                        break
    return proven


def _read_included(log: SiteLog) -> dict[int, tuple[int, SentMessage]]:
    rows = log.run("SELECT nonce, block, message FROM included")
    return {nonce: (block, SentMessage(*json.loads(message))) for nonce, block, message in rows}
