"""Fetches blobs from peers: a large one in chunks, and many small ones with one request.

A dishonest peer can say that it has a blob, and then send it slowly until the window of a round is
over. Four rules protect the node against this:

- Known peers are asked first: those from the configuration, and members of the committee.
- Only a few unknown peers are asked.
- Peers that were too slow are asked last for some time.
- Each transfer has a time limit, which depends on the size of the blob.

`searching` implements the first three.

The updates of a learning round are at the homes of their contributors. If each came with its own
request, the panel would often miss the next block. A contributor that has changed to another node
has left its update there. So known peers are asked for what a home does not send soon.
"""

import logging
import math
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, BinaryIO, Final

import trio

from p2p_aios.codec.cid import digest_of, format_cid, hasher_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.network.penalties import GARBAGE
from p2p_aios.node.keyed_locks import KeyedLocks
from p2p_aios.node.peers.holders import Holders
from p2p_aios.node.peers.searching import BlobRequests, Search, Speeds
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.types.request import (
    BLOBS_TOGETHER_MAX,
    CHUNK_BYTES_MAX,
    RESPONSE_BYTES_MAX,
    BlobChunk,
    GetBlob,
    GetSmallBlobs,
    RequestRefused,
    SmallBlobs,
    decode_response,
    encode_request,
)
from p2p_aios.units import Address, Cid

if TYPE_CHECKING:  # A chain without peers does not load libp2p.
    from p2p_aios.network.node import Network

CHUNK_S_MAX: Final = 6.0
"""Time limit for the first chunk. It is half of the usual time for attestations in a learning
round, so that a single peer without an answer cannot make the panel miss the round."""
BYTES_PER_S_MIN: Final = 1 << 20
"""Minimum speed for the other chunks."""
PAUSE_S: Final = 0.3
"""Pause before all peers are asked again. A blob may reach its home node a moment after the
transaction that reveals it."""

ASKED_MAX: Final = 8
"""Largest number of nodes that are asked for a blob if nobody knows its home."""
HOME_S: Final = 0.5
"""Time for the homes, before other nodes are asked too."""


log = logging.getLogger(__name__)


class Puller:
    """Fetches blobs of at most `blob_bytes_max` from the peers of a network."""

    def __init__(
        self,
        network: "Network",
        blob_bytes_max: int,
        requests: BlobRequests | None = None,
        slowness: int = 1,
        speeds: Speeds | None = None,
    ) -> None:
        """requests: another protocol, for all but `pull_together`. slowness: lowers the minimum
        speed. speeds: what other pullers have learned about the peers."""
        self._requests, self._slowness = requests, slowness
        self._network = network
        self._blob_bytes_max = blob_bytes_max
        self._speeds = speeds or Speeds()

    @property
    def _chunk_s_max(self) -> float:
        return CHUNK_S_MAX + (self._slowness - 1) * CHUNK_BYTES_MAX / BYTES_PER_S_MIN

    async def pull_into(
        self,
        file: BinaryIO,
        cid: Cid,
        bytes_max: int,
        rounds: int,
        holders: Collection[bytes] = (),
    ) -> bytes:
        """Write a blob to `file` in chunks, and check it. holders: peers that should have it.

        Returns the peer that has sent it. Raises Unavailable: `blob_absent`, `storage_failed`.
        """
        too_slow, limit = set[bytes](), min(bytes_max, self._blob_bytes_max)
        for attempt in range(rounds):
            if attempt:
                await trio.sleep(PAUSE_S)
            search = Search(
                self._network, self._speeds, cid, holders, too_slow, limit, self._requests
            )
            while (peer := await search.next_peer()) is not None:
                try:
                    await self.pull_from(peer, cid, file, limit)
                    return peer
                except OSError as error:
                    raise Unavailable("storage_failed", f"cannot store a blob: {error}") from error
                except (Invalid, Unavailable) as error:
                    log.debug("blob %s: %s", format_cid(cid), error)
                    if error.has(Trait.SLOW):
                        too_slow.add(peer)
        raise Unavailable("blob_absent", f"no peer serves {format_cid(cid)}", Trait.UNSERVED)

    def known_peers(self, count: int) -> list[bytes]:
        """Connected peers from the configuration or the committee. The quickest ones come first."""
        peers = [each.peer for each in self._network.peers.connected()]
        known = [peer for peer in peers if self._network.host.is_known(peer)]
        return sorted(known, key=lambda peer: self._speeds.get(peer) or 0.0)[:count]

    async def pull_together(self, peer: bytes, cids: Sequence[Cid]) -> dict[Cid, bytes]:
        """Small blobs that a peer should have, with one request. The data is not checked yet.

        Blobs that the peer does not send are missing in the result. A peer that was too slow lately
        is not asked.
        """
        if self._speeds.get(peer) == math.inf:
            return {}
        begun_s = trio.current_time()
        try:
            answer = await self._network.requests.request(
                peer,
                encode_request(GetSmallBlobs(tuple(cids))),
                deadline_s=CHUNK_S_MAX,
                bytes_max=RESPONSE_BYTES_MAX,
            )
            found = decode_response(answer)
            if not isinstance(found, SmallBlobs) or len(found.blobs) != len(cids):
                raise self.blame(peer, "answer_malformed", "the answer is not the requested blobs")
        except (Invalid, Unavailable) as error:
            log.debug("%d blobs: %s", len(cids), error)
            if error.has(Trait.SLOW):
                self._speeds.note(peer, math.inf)
            return {}
        self._speeds.note(peer, trio.current_time() - begun_s)
        pairs = zip(cids, found.blobs, strict=True)
        return {cid: data for cid, data in pairs if data is not None}

    async def pull_from(self, peer: bytes, cid: Cid, file: BinaryIO, bytes_max: int) -> None:
        """Write a blob from one peer to `file`, and check it.

        Raises Unavailable if the peer lacks it or is too slow, and Invalid if it sends wrong data.
        """
        with trio.move_on_after(self._chunk_s_max) as patience:
            digest = await self._pull_chunks(peer, cid, file, bytes_max, patience)
            if digest != digest_of(cid):
                raise self.blame(peer, "blob_mismatch", "the data does not match the CID")
            return
        self._speeds.note(peer, math.inf)
        raise Unavailable("request_timed_out", "the peer was too slow", Trait.SLOW)

    async def _pull_chunks(
        self,
        peer: bytes,
        cid: Cid,
        file: BinaryIO,
        bytes_max: int,
        patience: trio.CancelScope,
    ) -> bytes:
        """Write the blob to `file`, from its beginning. Returns the digest of the blob."""
        file.seek(0)
        file.truncate()
        hasher, size, begun_s = hasher_of(cid), 0, trio.current_time()

        def take(piece: bytes) -> None:
            hasher.update(piece)
            file.write(piece)

        while True:
            answer = await (self._requests or self._network.requests).request(
                peer,
                encode_request(GetBlob(cid, size)),
                # `patience` ends earlier. This limit is only a safeguard.
                deadline_s=2 * self._chunk_s_max,
                bytes_max=RESPONSE_BYTES_MAX,
            )
            chunk = decode_response(answer)
            if isinstance(chunk, RequestRefused):
                raise Unavailable(chunk.code, chunk.message, Trait.UNSERVED)
            if isinstance(chunk, BlobChunk) and chunk.size > bytes_max:
                raise Unavailable(
                    "blob_too_large",
                    f"{chunk.size} bytes; the maximum is {bytes_max}",
                    Trait.UNSERVED,
                )
            if not isinstance(chunk, BlobChunk) or not _is_next(chunk, size):
                raise self.blame(peer, "answer_malformed", "the answer is not the requested chunk")
            if size == 0:
                patience.deadline += self._slowness * chunk.size / BYTES_PER_S_MIN
                self._speeds.note(peer, trio.current_time() - begun_s)
            await trio.to_thread.run_sync(take, chunk.data)
            size += len(chunk.data)
            if size == chunk.size:
                return hasher.digest()

    def blame(self, peer: bytes, code: str, message: str) -> Invalid:
        """Penalize a peer for a wrong answer."""
        self._network.host.penalize(peer, GARBAGE, code)
        return Invalid(code, message)


def _is_next(chunk: BlobChunk, offset: int) -> bool:
    """Whether it is the complete chunk at `offset`. Smaller ones could delay the transfer."""
    expected = min(CHUNK_BYTES_MAX, chunk.size - offset)
    return chunk.offset == offset and len(chunk.data) == expected


class Gatherer:
    """Stores what it fetches as copies (`BlobStore.put`)."""

    def __init__(self, store: BlobStore, puller: Puller, holders: Holders) -> None:
        self._store = store
        self._puller = puller
        self._holders = holders
        self._asking: KeyedLocks[bytes] = KeyedLocks()
        """By peer. Whoever needs the same blobs waits for the first request."""

    async def gather(self, homes: Mapping[Cid, Address | None], needed_max: int) -> None:
        """Fetch the blobs that this node lacks, as long as it needs fewer bytes than this.

        homes: the validators whose nodes should have them. Several nodes are asked if it is None,
        or if the home does not send the blob. Large blobs and those that no node sends are missing
        after this.
        """
        asked: set[tuple[bytes, Cid]] = set()

        def assign(*, is_anywhere: bool) -> dict[bytes, list[Cid]]:
            wanted: dict[bytes, list[Cid]] = {}
            known = self._puller.known_peers(ASKED_MAX)
            for cid, home in homes.items():
                if self._store.has(cid):
                    continue
                for peer in known if is_anywhere or home is None else [self._holders.node_of(home)]:
                    if (peer, cid) not in asked:
                        asked.add((peer, cid))
                        wanted.setdefault(peer, []).append(cid)
            return wanted

        async def fetch(peer: bytes, cids: Sequence[Cid], answered: trio.Event) -> None:
            await self._fetch(peer, cids, needed_max)
            answered.set()
            if all(map(self._store.has, homes)):
                nursery.cancel_scope.cancel()  # nobody has to wait for the other peers

        async with trio.open_nursery() as nursery:
            for is_anywhere in (False, True):
                answers = []
                for peer, cids in assign(is_anywhere=is_anywhere).items():
                    answers.append(trio.Event())
                    nursery.start_soon(fetch, peer, cids, answers[-1])
                with trio.move_on_after(HOME_S):
                    for answered in answers:
                        await answered.wait()

    async def _fetch(self, peer: bytes, cids: Sequence[Cid], needed_max: int) -> None:
        async with self._asking.take(peer):
            missing = [cid for cid in cids if not self._store.has(cid)]
            for start in range(0, len(missing), BLOBS_TOGETHER_MAX):
                part = missing[start : start + BLOBS_TOGETHER_MAX]
                found = await self._puller.pull_together(peer, part)
                if self._store.bytes_needed + sum(map(len, found.values())) > needed_max:
                    return
                await self._keep(peer, found)

    async def _keep(self, peer: bytes, blobs: Mapping[Cid, bytes]) -> None:
        def put() -> None:
            for cid, data in blobs.items():
                self._store.put(data, expected=cid, is_copy=True)

        try:
            await trio.to_thread.run_sync(put)
        except Invalid as error:
            self._puller.blame(peer, error.code, error.message)
        except Unavailable as error:
            # They can be fetched again when they are needed.
            log.warning("%d blobs are not stored: %s", len(blobs), error)
