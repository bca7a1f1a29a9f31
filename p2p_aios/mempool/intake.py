"""Decides when a node checks the transactions that come by gossip.

They meet the same limit as those of clients: a `Backlog`, here one for all peers together. But a
peer cannot be told to try again, and the later transactions of an account are useless without an
earlier one. So while the backlog is full, messages are *deferred*: they wait here, unchecked, and
are not passed on. Only if too many wait, some are dropped. No peer gets a penalty for this.

**Fairness.** The peer from which the least was taken lately goes first, and among its messages
those of the origin from which the least was taken. So a flood waits behind other peers, and also
behind others whose messages come through the same relay. Origins are only compared within a peer,
because anybody can invent them. The longest queue loses its newest message.

**What cannot wait** is the same as for clients (`backlog.is_ordinary`). It is *express*: it is
checked at once, even if the rest of its message is deferred.

**Waste.** Transactions that cannot be included never fill the backlog, but their check takes time.
So a source that has lately sent many of them is deferred, too. Express transactions have a count of
their own, so that they still pass when the ordinary ones of their source are useless.
"""

from collections import Counter, deque
from collections.abc import Container, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from p2p_aios.mempool.backlog import COUNT_MIN, Backlog, is_ordinary

GOSSIP_NODES: Final = 4
"""The backlog of gossip always has room for what so many nodes take from their clients at once."""
DEFERRED_BYTES_MAX: Final = 16 << 20
"""Largest total size of the deferred messages."""
MESSAGE_BYTES_MIN: Final = 8 << 10
"""A deferred message counts with at least this size, so that their number has a bound, too."""
ORIGIN_WASTE_MAX: Final = COUNT_MIN
"""Recent useless transactions of one origin through one peer, from which on it must wait."""
PEER_WASTE_MAX: Final = 3 * COUNT_MIN
"""The same for all origins of a peer. One origin alone stays below it, even with a full message."""


class Source(NamedTuple):
    """Where a gossip message comes from."""

    peer: bytes
    """The peer that sent it to this node."""
    origin: bytes
    """The peer that published it."""


class Tally:
    """Counts recent transactions by source and by peer."""

    def __init__(self) -> None:
        self.of_source: Counter[Source] = Counter()
        self.of_peer: Counter[bytes] = Counter()

    def add(self, source: Source, count: int) -> None:
        self.of_source[source] += count
        self.of_peer[source.peer] += count

    def fade(self) -> None:
        """Forget a quarter of each count."""
        counts = self.of_source
        self.of_source, self.of_peer = Counter(), Counter()
        for source, count in counts.items():
            if left := 3 * count // 4:
                self.add(source, left)


@dataclass(slots=True)
class _Queue[M]:
    """The deferred messages of one source, each with its size, the oldest first."""

    messages: deque[tuple[M, int]] = field(default_factory=deque)
    size_bytes: int = 0


class Intake[M]:
    """The limit for gossip, and the messages that wait for it. It does not look into them."""

    def __init__(self, backlog: Backlog, urgent_tags: Container[int]) -> None:
        """backlog: of the transactions from gossip. The caller keeps it up to date."""
        self._backlog = backlog
        self._urgent_tags = urgent_tags
        self._queues: dict[Source, _Queue[M]] = {}
        self._checking: Counter[Source] = Counter()
        """Transactions that have their turn, and are not in the backlog yet."""
        self._taken, self._waste, self._express_waste = Tally(), Tally(), Tally()
        self.deferred_bytes = 0
        self.dropped = 0
        """Number of messages that were dropped because too many waited."""

    def is_turn(self, source: Source) -> bool:
        """Whether a new message may be checked at once. It overtakes no deferred one."""
        if source in self._queues or source in self._checking:
            return False
        return self._has_room() and not _is_wasteful(self._waste, source) and not self._candidates()

    def find_express(self, source: Source, raws: Sequence[bytes]) -> list[bytes]:
        """The transactions of a message that need not wait for its turn. This decodes nothing."""
        if _is_wasteful(self._express_waste, source):
            return []
        least = self._backlog.least_fee()
        return [raw for raw in raws if not is_ordinary(raw, least, self._urgent_tags)]

    def defer(self, source: Source, message: M, size_bytes: int) -> bool:
        """Keep a message until `take_next` returns it, unless it is dropped before.

        Returns whether its peer has sent too much, and so has lost a message now.
        """
        has_lost = False
        size_bytes = max(size_bytes, MESSAGE_BYTES_MIN)
        self._queues.setdefault(source, _Queue()).messages.append((message, size_bytes))
        self._resize(source, size_bytes)
        while self.deferred_bytes > DEFERRED_BYTES_MAX:
            greediest = self._find_greediest()
            _, freed_bytes = self._queues[greediest].messages.pop()
            self._resize(greediest, -freed_bytes)
            self.dropped += 1
            has_lost = has_lost or greediest.peer == source.peer
        return has_lost

    def take_next(self) -> M | None:
        """Remove and return the deferred message whose turn it is. None if all must wait."""
        if not self._has_room() or not (candidates := self._candidates()):
            return None
        taken = self._taken
        source = min(candidates, key=lambda it: (taken.of_peer[it.peer], taken.of_source[it]))
        message, size_bytes = self._queues[source].messages.popleft()
        self._resize(source, -size_bytes)
        return message

    @contextmanager
    def turn(self, source: Source, count: int) -> Iterator[None]:
        """Hold places in the backlog while the transactions of a message are checked."""
        self._taken.add(source, count)
        self._checking[source] += count
        try:
            yield
        finally:
            self._checking -= Counter({source: count})

    def note_waste(self, source: Source, count: int, *, is_express: bool) -> None:
        """Count transactions that were checked in vain."""
        (self._express_waste if is_express else self._waste).add(source, count)

    def note_block(self) -> None:
        """After each final block, the past counts less."""
        for tally in (self._taken, self._waste, self._express_waste):
            tally.fade()

    def _has_room(self) -> bool:
        return self._backlog.room() > self._checking.total()

    def _candidates(self) -> list[Source]:
        """The sources whose deferred messages wait only for room."""
        return [source for source in self._queues if not _is_wasteful(self._waste, source)]

    def _find_greediest(self) -> Source:
        """The source with the longest queue, of the peer that takes the most space."""
        of_peer: Counter[bytes] = Counter()
        for source, queue in self._queues.items():
            of_peer[source.peer] += queue.size_bytes
        return max(self._queues, key=lambda it: (of_peer[it.peer], self._queues[it].size_bytes))

    def _resize(self, source: Source, change_bytes: int) -> None:
        self.deferred_bytes += change_bytes
        self._queues[source].size_bytes += change_bytes
        if not self._queues[source].messages:
            del self._queues[source]


def _is_wasteful(waste: Tally, source: Source) -> bool:
    return (
        waste.of_source[source] >= ORIGIN_WASTE_MAX or waste.of_peer[source.peer] >= PEER_WASTE_MAX
    )
