"""Checks the gossip messages with transactions, each in its turn (`mempool.intake`).

A deferred message is passed on later as it is, with the signature of its origin. So the next node
can still tell a flood from the other messages of this one.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.mempool.intake import Intake, Source
from p2p_aios.network.topics import GossipMessage, ValidationResult
from p2p_aios.params import Params
from p2p_aios.types.transaction import TransactionBatch

if TYPE_CHECKING:  # A chain without peers does not load libp2p.
    from p2p_aios.network.gossip import Gossip

READ_BLOCKS_MAX: Final = 2
"""While its messages are dropped, a peer is read no faster than so many full blocks in a block
interval, because even dropping takes time. A relay checks what it passes on, and is slower."""

log = logging.getLogger(__name__)


class Heard(NamedTuple):
    """What became of transactions from gossip."""

    verdict: ValidationResult
    """On a message that consists of them."""
    waste: int
    """How many of them were checked in vain."""


Hear = Callable[[Sequence[bytes], bool], Awaitable[Heard]]
"""Checks transactions and adds them to the mempool. The flag says if they are a whole message."""


class Hearing:
    """Stands between gossip and the checks of transactions."""

    def __init__(self, intake: Intake[GossipMessage], hear: Hear, params: Params) -> None:
        self._intake = intake
        self._hear = hear
        block_interval_s = params.block_interval_ms / 1000
        self._read_s_per_byte = block_interval_s / (READ_BLOCKS_MAX * params.block_bytes_max)
        self._changed = trio.Event()
        """Set when it may be the turn of a deferred message."""

    async def validate(self, message: GossipMessage) -> ValidationResult:
        """The verdict on a new message. It is IGNORE for one that is deferred."""
        try:
            raws = schema.decode_as(TransactionBatch, message.data)
        except Invalid as error:
            log.debug("transactions refused code=%s", error.code)
            return ValidationResult.REJECT
        source = Source(message.peer, message.origin)
        if self._intake.is_turn(source):
            return await self._hear_in_turn(source, raws)
        if express := self._intake.find_express(source, raws):
            is_whole = len(express) == len(raws)
            heard = await self._hear(express, is_whole)
            self._intake.note_waste(source, heard.waste, is_express=True)
            if is_whole or heard.verdict is ValidationResult.REJECT:
                return heard.verdict
        has_lost = self._intake.defer(source, message, len(message.data) + len(message.envelope))
        self._changed.set()
        if has_lost:
            # Gossip reads the next message of this peer only after the verdict.
            await trio.sleep(len(message.data) * self._read_s_per_byte)
        return ValidationResult.IGNORE

    def note_block(self) -> None:
        """Call this for each final block. It may have made room."""
        self._intake.note_block()
        self._changed.set()

    async def run(self, gossip: "Gossip") -> None:
        """Check the deferred messages when their turn comes, until cancelled."""
        while True:
            await self._changed.wait()
            self._changed = trio.Event()
            while (message := self._intake.take_next()) is not None:
                await gossip.reconsider(message, self._validate_deferred)

    async def _validate_deferred(self, message: GossipMessage) -> ValidationResult:
        raws = schema.decode_as(TransactionBatch, message.data)
        return await self._hear_in_turn(Source(message.peer, message.origin), raws)

    async def _hear_in_turn(self, source: Source, raws: Sequence[bytes]) -> ValidationResult:
        try:
            with self._intake.turn(source, len(raws)):
                heard = await self._hear(raws, True)
        finally:
            self._changed.set()
        self._intake.note_waste(source, heard.waste, is_express=False)
        return heard.verdict
