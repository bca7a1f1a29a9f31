"""Fetches the state after the pivot from several peers, range by range, into a store.

Each range is proven by itself, so a wrong one costs one request, and its sender is banned. A peer
cannot send tiny ranges either: it is known how much an honest one sends. If a peer is slow, another
one gets the same question. Each write also says what is still missing, so a restart goes on there.
"""

import math
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Annotated, Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid, Trait, Unavailable, marking
from p2p_aios.node.joining.sources import ANSWER_S_MAX, SnapshotSources
from p2p_aios.store.chain import ChainStore
from p2p_aios.sync.gaps import Gaps, Stretch, path_at, place_of
from p2p_aios.trie.codec import PASH_CODEC, ROOT_KEY, STATE_CODEC, state_path
from p2p_aios.trie.ranges import Record, verify_range
from p2p_aios.trie.roots import verify_record
from p2p_aios.types.block import Header, block_hash
from p2p_aios.types.proof import (
    RANGE_BYTES_MAX,
    RANGE_RECORDS_MAX,
    STATE_KEY_BYTES_MAX,
    STATE_VALUE_BYTES_MAX,
    StateRange,
)
from p2p_aios.types.snapshot import GetRange, SnapshotOffer, StateGone
from p2p_aios.units import Hash

REQUESTS_MAX: Final = 4
"""Largest number of open requests, without those that are overdue."""
OVERDUE_S: Final = 2.0
"""A request is overdue after this time, or after three times that of the fastest recent one."""
WRITE_RECORDS: Final = 32_768
"""Records of one transaction. They are scattered over the store, so small ones would write each
page many times."""
WRITE_BYTES: Final = 16 << 20
WRITE_S: Final = 5.0
"""What has arrived is written after this time at the latest."""
LOOK_S: Final = 0.1
FULL_BYTES: Final = RANGE_BYTES_MAX - STATE_VALUE_BYTES_MAX - STATE_KEY_BYTES_MAX
"""A smaller range had room for one more record, whatever its size."""
PLACE_BYTES: Final = 33

GapEdge = Annotated[bytes, Size.exactly(PLACE_BYTES)]


@dataclass(frozen=True, slots=True)
class DownloadProgress:
    """What the store keeps with the records."""

    pivot: Hash
    missing: Annotated[tuple[GapEdge, ...], Size(0, 8192)]
    """Beginning and end of each gap."""

    def gaps(self) -> Gaps:
        places = [int.from_bytes(place, "big") for place in self.missing]
        return Gaps(map(Stretch, places[::2], places[1::2]))


@dataclass(frozen=True, slots=True)
class _Asked:
    place: int
    since_s: float


class StateDownload:
    def __init__(
        self,
        sources: SnapshotSources,
        store: ChainStore,
        offer: SnapshotOffer,
        gaps: Gaps,
        report: Callable[[int], None],
    ) -> None:
        """offer: a checked one. report: called with the percentage after each write."""
        self._sources = sources
        self._store = store
        self._header = offer.block.header
        self._gaps = gaps
        self._report = report
        self._open: dict[bytes, _Asked] = {}
        self._took_s: deque[float] = deque(maxlen=8)
        self._without: set[bytes] = set()
        """Peers that say that they have dropped this state."""
        self._moved_s = self._written_s = trio.current_time()
        self._news = trio.Event()
        self._is_writing = False
        self._waiting: dict[bytes, bytes | None] = {
            ROOT_KEY: verify_record(self._header, ROOT_KEY, offer.root_nodes)
        }
        self._waiting_bytes = 0

    async def run(self) -> bool:
        """Returns True if the store has the whole state, and False if the peers have dropped it.

        Raises as `ChainStore.fill`.
        """
        async with trio.open_nursery() as writes, trio.open_nursery() as requests:
            while self._gaps.missing and not self._is_gone():
                if self._is_write_due() and not self._is_writing:
                    self._is_writing = True
                    writes.start_soon(self._write)
                if not self._is_full():
                    self._ask_more(requests)
                self._news = trio.Event()
                with trio.move_on_after(LOOK_S):
                    await self._news.wait()
            requests.cancel_scope.cancel()
        await self._write()
        return not self._gaps.missing

    def _is_gone(self) -> bool:
        """One peer's word is not enough, or it could make this node begin again and again."""
        is_quiet = trio.current_time() - self._moved_s > ANSWER_S_MAX
        connected = self._sources.connected()
        return bool(self._without) and (is_quiet or frozenset() < connected <= self._without)

    def _is_full(self) -> bool:
        return len(self._waiting) >= WRITE_RECORDS or self._waiting_bytes >= WRITE_BYTES

    def _is_write_due(self) -> bool:
        is_late = trio.current_time() - self._written_s >= WRITE_S
        return self._is_full() or (is_late and bool(self._waiting))

    def _ask_more(self, nursery: trio.Nursery) -> None:
        now_s = trio.current_time()
        patience_s = max(OVERDUE_S, 3 * min(self._took_s, default=-math.inf))
        awaited = [each.place for each in self._open.values() if now_s < each.since_s + patience_s]
        for peer in self._sources.idle():
            if len(awaited) >= REQUESTS_MAX or (place := self._gaps.choose(awaited)) is None:
                return
            awaited.append(place)
            self._sources.reserve(peer)
            self._open[peer] = _Asked(place, now_s)
            nursery.start_soon(self._fetch, peer, self._open[peer])

    async def _fetch(self, peer: bytes, asked: _Asked) -> None:
        is_pash, first = path_at(asked.place)
        request = GetRange(self._header.height, is_pash, Hash(first))
        with self._sources.asking(peer):
            answer: object = await self._sources.ask(peer, request, StateRange, StateGone)
            if not isinstance(answer, StateRange):
                self._without.add(peer)
                raise Unavailable("height_pruned", f"it has no state at height {request.height}")
            self._took_s.append(trio.current_time() - asked.since_s)
            records, following = await trio.to_thread.run_sync(
                check_range, self._header, request, answer
            )
            self._keep(is_pash, records, Stretch(asked.place, place_of(is_pash, following)))
        del self._open[peer]
        self._news.set()

    def _keep(self, is_pash: bool, records: Sequence[Record], got: Stretch) -> None:
        new = self._gaps.cover(got)
        if new != (got,):
            places = (place_of(is_pash, state_path(key)) for key, _ in records)
            records = [
                record
                for record, place in zip(records, places, strict=True)
                if any(part.first <= place < part.end for part in new)
            ]
        self._waiting.update(records)
        self._waiting_bytes += sum(len(value) for _, value in records)
        if new:
            self._moved_s = trio.current_time()

    async def _write(self) -> None:
        records, self._waiting, self._waiting_bytes = self._waiting, {}, 0
        ends = (end for gap in self._gaps.missing for end in (gap.first, gap.end))
        missing = tuple(end.to_bytes(PLACE_BYTES, "big") for end in ends)
        progress = schema.encode(DownloadProgress(block_hash(self._header), missing))
        percent = self._gaps.percent_done()
        self._news.set()
        await trio.to_thread.run_sync(self._store.fill, records, progress)
        self._is_writing, self._written_s = False, trio.current_time()
        self._report(percent)
        self._news.set()


@marking(Trait.UNPROVEN)
def check_range(
    header: Header, asked: GetRange, answer: StateRange
) -> tuple[list[Record], bytes | None]:
    """The records, and where the next range begins.

    Raises Invalid(`range_too_short`), and as `verify_range`.
    """
    records = [(each.key, each.value) for each in answer.records]
    trie = (
        (PASH_CODEC, header.pash_root) if asked.contributions else (STATE_CODEC, header.state_root)
    )
    following = verify_range(*trie, asked.first, records, answer.nodes)
    size = sum(len(key) + len(value) for key, value in records)
    if following is not None and len(records) < RANGE_RECORDS_MAX and size <= FULL_BYTES:
        raise Invalid("range_too_short", f"the range ends after {len(records)} records")
    return records, following
