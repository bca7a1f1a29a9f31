"""Plans which blocks to request from which peers, until the node has caught up.

**Requests.** If peers claim more blocks than we have, the planner requests ranges of the missing
blocks from several peers at the same time. Each peer gets one request at a time.

**Answers.** Each answer is first checked by itself (`answers`) and then kept (`window`). Blocks are
delivered as a *run*: it follows our latest block and ends with a block that has a valid
certificate. There is only one run at a time, because the committee of the next blocks may be
unknown until this run is executed (`TipFinalized`).

**Dishonest and slow peers.** A peer that sends something that no honest peer sends is penalized. If
a peer fails, or if its blocks may be wrong, this counts as a failure. Such a peer is asked last,
and pauses after several failures. Peers whose blocks were correct are asked first. If another peer
does not answer soon, a second peer gets the same request. So dishonest peers can delay the sync for
some seconds, but cannot prevent it.

This module does no input or output: `step(event, now_ms)` returns a list of things to do, in order.
The caller provides a function that checks certificates. It must return False if it does not know
the committee.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, assert_never

from p2p_aios.errors import Invalid
from p2p_aios.sync.events import (
    Ask,
    BlocksReceived,
    Deliver,
    Peer,
    PeerAnnounced,
    PeerLost,
    Penalize,
    RequestFailed,
    RequestNumber,
    SyncEvent,
    SyncOutput,
    SyncTick,
    TipFinalized,
)
from p2p_aios.sync.peers import SyncPeers
from p2p_aios.sync.window import Blame, Window, check_answer
from p2p_aios.types.request import RANGE_BLOCKS_MAX, RESPONSE_BYTES_MAX, GetBlocks
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Hash, Height, Millis

REQUESTS_MAX: Final = 4
"""Largest number of requests at the same time, without repeated ones."""
OVERDUE_MS: Final = 1_000
"""After this time, a second peer gets the same request, unless the first one is proven."""
OVERDUE_MAX: Final = 12
"""Largest number of additional open requests that have been repeated."""
REQUEST_TIMEOUT_MS: Final = 10_000
"""Time limit for an answer."""
AHEAD_BLOCKS_MAX: Final = REQUESTS_MAX * RANGE_BLOCKS_MAX
"""Largest distance of a request from the blocks that we have without a gap."""
HELD_BYTES_MAX: Final = 64 << 20
"""Largest total size of blocks that wait for a certificate."""
LAG_BLOCKS: Final = 3
"""If a peer is ahead by this number of blocks, sync starts at once. Less is normal."""
STALL_MS: Final = 2_000
"""Sync also starts if we got no new block for this time."""


@dataclass(frozen=True, slots=True)
class _Open:
    peer: Peer
    request: GetBlocks
    overdue_ms: Millis
    deadline_ms: Millis

    def covers(self, height: int) -> bool:
        return self.request.start <= height < self.request.start + self.request.count


class SyncPlanner:
    def __init__(
        self, height: Height, hash: Hash, verify: Callable[[Certificate], bool], now_ms: Millis
    ) -> None:
        """height, hash: those of our latest final block, or 0 and the chain id at genesis."""
        self._tip_height, self._tip_moved_ms = height, now_ms
        self._window = Window(height, hash)
        self._verify = verify
        self._peers = SyncPeers()
        self._open: dict[RequestNumber, _Open] = {}
        self._numbers = 0

    def is_behind(self, now_ms: Millis) -> bool:
        """Whether the node should request blocks."""
        lag = self._peers.highest(now_ms) - self._tip_height
        is_stalled = now_ms - self._tip_moved_ms >= STALL_MS
        return lag >= LAG_BLOCKS or (lag > 0 and is_stalled)

    def wake_at_ms(self, now_ms: Millis) -> Millis | None:
        """Time of the next Tick if no event comes before. None if no Tick is needed."""
        times = [each.deadline_ms for each in self._open.values()]
        overdue = (each.overdue_ms for each in self._open.values())
        times += [overdue_ms for overdue_ms in overdue if overdue_ms > now_ms]
        if (returns_ms := self._peers.next_return_ms(now_ms)) is not None:
            times.append(returns_ms)
        if self._peers.highest(now_ms) > self._tip_height and not self.is_behind(now_ms):
            times.append(Millis(self._tip_moved_ms + STALL_MS))
        return min(times, default=None)

    def step(self, event: SyncEvent, now_ms: Millis) -> tuple[SyncOutput, ...]:
        """Process one event. Returns what to do, in order."""
        outputs: list[SyncOutput] = []
        match event:
            case PeerAnnounced(peer, height):
                self._peers.announced(peer, height)
            case PeerLost(peer):
                self._peers.lost(peer)
                self._open = {n: each for n, each in self._open.items() if each.peer != peer}
            case TipFinalized(height, hash):
                self._move_tip(height, hash, now_ms)
            case BlocksReceived():
                outputs += self._receive(event, now_ms)
            case RequestFailed(peer, number):
                if self._close(peer, number) is not None:
                    self._peers.fault(peer, now_ms)
            case SyncTick():
                pass
            case _:
                assert_never(event)
        self._expire(now_ms)
        outputs += self._deliver(now_ms)
        outputs += self._plan(now_ms) or self._reopen_end(now_ms)
        return tuple(outputs)

    def _move_tip(self, height: Height, hash: Hash, now_ms: Millis) -> None:
        if height <= self._tip_height:
            return
        self._tip_height, self._tip_moved_ms = height, now_ms
        if height > self._window.edge_height:
            self._window.move_edge(height, hash)

    def _receive(self, event: BlocksReceived, now_ms: Millis) -> list[SyncOutput]:
        request = self._close(event.peer, event.number)
        if request is None:
            return []
        if not event.blocks:
            self._peers.lacks(event.peer, request.start)
            self._peers.fault(event.peer, now_ms)
            return []
        try:
            hashes = check_answer(request, event.blocks)
        except Invalid as error:
            self._peers.fault(event.peer, now_ms)
            return [Penalize(event.peer, error.code, error.message)]
        self._window.hold(event.peer, event.blocks, hashes)
        return []

    def _close(self, peer: Peer, number: RequestNumber) -> GetBlocks | None:
        """Close the open request with this number and peer, and return it."""
        opened = self._open.get(number)
        if opened is None or opened.peer != peer:
            return None
        del self._open[number]
        self._peers.end(peer)
        return opened.request

    def _expire(self, now_ms: Millis) -> None:
        for number, opened in list(self._open.items()):
            if opened.deadline_ms <= now_ms:
                self._close(opened.peer, number)
                self._peers.fault(opened.peer, now_ms)

    def _deliver(self, now_ms: Millis) -> list[SyncOutput]:
        outputs: list[SyncOutput] = []
        # This loop ends: each turn delivers blocks or drops some.
        while self._tip_height == self._window.edge_height and len(self._window):
            run, blame = self._window.take_run(self._verify)
            if run:
                outputs.append(Deliver(tuple(held.block for held in run)))
                for peer in sorted({held.peer for held in run}):
                    self._peers.prove(peer)
            elif blame == Blame():
                break
            outputs += blame.proved
            for peer in blame.peers():
                self._peers.fault(peer, now_ms)
        if self._window.bytes_held > HELD_BYTES_MAX:
            for peer in self._window.drop_all():
                self._peers.fault(peer, now_ms)
        return outputs

    def _plan(self, now_ms: Millis) -> list[SyncOutput]:
        if not self.is_behind(now_ms):
            return []
        asks: list[SyncOutput] = []
        awaited = [each for each in self._open.values() if self._is_awaited(each, now_ms)]
        reach = self._window.reach
        last = min(self._peers.highest(now_ms), reach + AHEAD_BLOCKS_MAX)
        height = reach + 1
        while height <= last and len(awaited) < REQUESTS_MAX:
            count = self._gap(height, last, awaited)
            if count == 0:
                height += 1
                continue
            ask = self._ask(Height(height), count, now_ms)
            if ask is None:
                break
            asks.append(ask)
            awaited.append(self._open[ask.number])
            height += ask.request.count
        return asks

    def _is_awaited(self, opened: _Open, now_ms: Millis) -> bool:
        """Whether we still wait for this peer and do not ask another one."""
        return opened.overdue_ms > now_ms or self._peers.is_proven(opened.peer)

    def _reopen_end(self, now_ms: Millis) -> list[SyncOutput]:
        """Request the last blocks again if they have no certificate and no peer has later ones.

        An honest peer has a certificate for the last block that it claims. So it was withheld.
        """
        is_waiting = self._tip_height == self._window.edge_height and len(self._window) > 0
        if not is_waiting or self._open or not self.is_behind(now_ms):
            return []
        for peer in self._window.drop_open_end():
            self._peers.fault(peer, now_ms)
        return self._plan(now_ms)

    def _gap(self, start: int, last: int, awaited: list[_Open]) -> int:
        """Number of missing heights from `start` on that are not requested; at most one range."""
        count = 0
        while count < RANGE_BLOCKS_MAX and start + count <= last:
            height = start + count
            if height in self._window or any(each.covers(height) for each in awaited):
                break
            count += 1
        return count

    def _ask(self, start: Height, count: int, now_ms: Millis) -> Ask | None:
        if len(self._open) >= REQUESTS_MAX + OVERDUE_MAX:
            return None
        in_flight = len(self._open) * RESPONSE_BYTES_MAX
        is_next = start == self._window.reach + 1
        if not is_next and self._window.bytes_held + in_flight > HELD_BYTES_MAX // 2:
            return None
        found = self._peers.best(start, now_ms)
        if found is None:
            return None
        peer, claim = found
        request = GetBlocks(start, min(count, claim - start + 1))
        self._numbers += 1
        self._open[self._numbers] = _Open(
            peer, request, Millis(now_ms + OVERDUE_MS), Millis(now_ms + REQUEST_TIMEOUT_MS)
        )
        self._peers.begin(peer, self._numbers, now_ms)
        return Ask(peer, self._numbers, request)
