"""Passes finalized blocks from the node's driver to followers.

The driver calls `publish`, which never waits. Each follower has a queue of limited length. If the
queue is full, the follower is dropped: its queue ends, and `is_slow` is set.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import trio

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.rpc.chain.finalized import Finalized
from p2p_aios.types.block import FinalizedBlock
from p2p_aios.types.receipt import BlockOutcome

QUEUE_BLOCKS_MAX: Final = 256
"""Largest number of blocks in a queue. A node that catches up publishes many blocks at once."""
FOLLOWERS_MAX: Final = 4096
"""As many followers as all connections can have. Connections are limited per client, so nobody can
take all followers."""


class Follower:
    """The queue of one follower. Iterate over it to get the blocks."""

    def __init__(self, queue_blocks_max: int, on_overflow: Callable[[], None]) -> None:
        self._send, self._receive = trio.open_memory_channel[Finalized](queue_blocks_max)
        self._on_overflow = on_overflow
        self.is_slow = False
        """Set when the queue was full. Its content can still be read."""
        self.is_over = False
        """Set when no more blocks are wanted."""

    def __aiter__(self) -> "Follower":
        return self

    async def __anext__(self) -> Finalized:
        finalized = await self._receive.__anext__()
        if self.is_over:
            raise StopAsyncIteration
        return finalized

    def end(self) -> None:
        """End the iteration. The rest of the queue is not read any more."""
        self.is_over = True
        self._send.close()

    def is_lagging(self) -> bool:
        """Whether more than half of the queue is taken."""
        statistics = self._receive.statistics()
        return 2 * statistics.current_buffer_used > statistics.max_buffer_size

    def offer_nowait(self, finalized: Finalized) -> bool:
        """Add a block to the queue. Returns whether there was space."""
        try:
            self._send.send_nowait(finalized)
        except trio.WouldBlock:
            self.drop()
            return False
        return True

    def drop(self) -> None:
        """End the queue, because the follower would miss blocks."""
        self.is_slow = True
        self._send.close()
        self._on_overflow()


class Feed:
    """Passes finalized blocks to all followers, and wakes tasks that wait for the next block."""

    def __init__(self, queue_blocks_max: int = QUEUE_BLOCKS_MAX) -> None:
        self.queue_blocks_max = queue_blocks_max
        self._followers: list[Follower] = []
        self._next = trio.Event()

    def skip(self) -> None:
        """Wake tasks that wait for the next block, without passing a block to followers."""
        self._next.set()
        self._next = trio.Event()

    def publish(self, finalized: FinalizedBlock, outcome: BlockOutcome) -> None:
        """Pass a block to all followers. Before this, the block and its outcome must be on disk."""
        self.skip()
        if self._followers:
            seen = Finalized(finalized.block, outcome)
            self._followers = [each for each in self._followers if each.offer_nowait(seen)]

    def drop_followers(self) -> None:
        """They are so far behind that the node no longer has their next block."""
        dropped, self._followers = self._followers, []
        for follower in dropped:
            follower.drop()

    @property
    def count(self) -> int:
        """Number of followers, without those that were dropped."""
        return len(self._followers)

    def is_lagging(self) -> bool:
        """Whether at least half of the followers are behind. The others do not wait for fewer."""
        return 2 * sum(each.is_lagging() for each in self._followers) >= max(1, self.count)

    def next_published(self) -> trio.Event:
        """An event that is set when the next block is published. To miss no block, get the event
        before you read."""
        return self._next

    def open_follower(self, on_overflow: Callable[[], None] = lambda: None) -> Follower:
        """Follow every block from now on, until `close_follower`.

        The publisher calls `on_overflow` when it drops this follower because it is too slow. Raises
        Unavailable(`overloaded`).
        """
        if len(self._followers) >= FOLLOWERS_MAX:
            raise Unavailable(
                "overloaded", f"there are already {FOLLOWERS_MAX} followers; try later", Trait.AGAIN
            )
        follower = Follower(self.queue_blocks_max, on_overflow)
        self._followers.append(follower)
        return follower

    def close_follower(self, follower: Follower) -> None:
        """End a follower. It may already have been dropped."""
        follower.end()
        if follower in self._followers:
            self._followers.remove(follower)

    @contextmanager
    def follow(self) -> Iterator[Follower]:
        """Follow every block while the context is open. Raises as `open_follower`."""
        follower = self.open_follower()
        try:
            yield follower
        finally:
            self.close_follower(follower)
