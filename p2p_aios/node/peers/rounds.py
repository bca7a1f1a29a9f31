"""Exchanges the items of rounds with peers (`types.rounds`).

A request is that of a blob, after the name of a slot. So items are searched and fetched as blobs
are (`searching`, `pulling`), on protocols of their own.

Validators do not collect items, and the nodes of two sites need not be connected. So if no peer has
an item, known peers are asked to *relay* it: each searches among its own peers, and no further. A
relay checks the whole item before it passes it on, or it would be blamed for the lies of others.
"""

import os
from contextlib import suppress
from dataclasses import dataclass
from io import BytesIO
from pathlib import Path
from typing import Annotated, BinaryIO, Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.network.admission import MIB_MS, STREAM_MS
from p2p_aios.network.node import Network
from p2p_aios.network.requests import Requests
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.peers.pulling import Puller
from p2p_aios.node.peers.searching import ASKED_MAX, Speeds
from p2p_aios.rpc.chain.running import RoundSettings, SlotName, WantedItem
from p2p_aios.storage.rounds import item_path
from p2p_aios.system.refusal import attempting
from p2p_aios.types.request import (
    CHUNK_BYTES_MAX,
    REQUEST_BYTES_MAX,
    BlobChunk,
    BlobSize,
    GetBlob,
    HasBlob,
    decode_request,
    encode_response,
)
from p2p_aios.types.rounds import ITEM_BYTES_MAX, parse_slot
from p2p_aios.units import Cid, Hash

SLOWNESS: Final = 8
"""A transfer may take so many times as long as one between validators: it needs 1 Mbit/s."""
SOURCES_MAX: Final = 1024
"""The largest number of remembered sources."""
RELAYS_MAX: Final = 4
"""So many known peers are asked to relay an item."""
RELAYED_BYTES_MAX: Final = 4 << 20
"""The largest item that is relayed. It is in memory meanwhile."""
RELAYING_MAX: Final = 8
"""The largest number of items that are fetched for others at the same time."""
PASSING_MAX: Final = 16
"""The largest number of relayed items whose rest is still to be asked for."""


@dataclass(frozen=True, slots=True)
class ItemRequest:
    """The only request of the protocols `rounds` and `rounds-relay`."""

    study: Hash
    slot: SlotName
    request: Annotated[bytes, Size(1, 256)]
    """An encoded GetBlob or HasBlob."""


@dataclass(frozen=True, slots=True)
class _SlotRequests:
    """Asks for the blobs of one slot. Implements `searching.BlobRequests`."""

    requests: Requests
    study: Hash
    slot: str

    async def request(
        self, peer: bytes, payload: bytes, *, deadline_s: float, bytes_max: int
    ) -> bytes:
        asked = schema.encode(ItemRequest(self.study, self.slot, payload))
        return await self.requests.request(peer, asked, deadline_s=deadline_s, bytes_max=bytes_max)


class RoundPeers:
    """Implements `rpc.chain.running.RoundsNode` over libp2p, and answers other nodes."""

    def __init__(self, network: Network, chain: Chain, settings: RoundSettings) -> None:
        self.settings = settings
        self._network = network
        self._chain = chain
        self._speeds = Speeds()
        self._direct = Requests(network.host, "rounds")
        self._relayed = Requests(network.host, "rounds-relay")
        """Apart, or nodes that relay for each other could wait for each other's places."""
        self._sources: dict[tuple[Hash, str, int], tuple[bytes, Requests]] = {}
        """Who has sent the last item of a slot and a place, and how."""
        self._relaying = trio.CapacityLimiter(RELAYING_MAX)
        self._passing: dict[tuple[bytes, Cid], BytesIO] = {}
        """By the peer that asks."""
        self._direct.serve(self._answer)
        self._relayed.serve(self._relay)

    async def fetch(self, wanted: WantedItem, draft: Path) -> bool:
        key = (wanted.study, wanted.slot, wanted.place)
        with attempting("storage_failed", "store an item"), draft.open("r+b") as file:
            if key in self._sources and await self._pull_from(*self._sources[key], wanted, file):
                return True
            if peer := await self._search(wanted, file):
                _remember(self._sources, key, (peer, self._direct), SOURCES_MAX)
                return True
            for peer in self._puller(self._relayed, wanted).known_peers(RELAYS_MAX):
                if await self._pull_from(peer, self._relayed, wanted, file):
                    _remember(self._sources, key, (peer, self._relayed), SOURCES_MAX)
                    return True
        return False

    async def _search(self, wanted: WantedItem, file: BinaryIO) -> bytes | None:
        """Fetch an item from the first peer that has it. Returns that peer."""
        puller = self._puller(self._direct, wanted)
        try:
            return await puller.pull_into(file, wanted.cid, wanted.bytes_max, rounds=1)
        except Unavailable as fault:
            if fault.has(Trait.UNSERVED):
                return None
            raise

    async def _pull_from(
        self, peer: bytes, requests: Requests, wanted: WantedItem, file: BinaryIO
    ) -> bool:
        with suppress(Invalid, Unavailable):
            await self._puller(requests, wanted).pull_from(peer, wanted.cid, file, wanted.bytes_max)
            return True
        return False

    def _puller(self, requests: Requests, wanted: WantedItem) -> Puller:
        in_slot = _SlotRequests(requests, wanted.study, wanted.slot)
        return Puller(self._network, ITEM_BYTES_MAX, in_slot, SLOWNESS, self._speeds)

    async def _answer(self, _peer: bytes, payload: bytes) -> bytes:
        """Any peer may ask, as for blobs. A private network has only members as peers."""
        asked, request = _decode(payload)
        slot = parse_slot(asked.slot)
        path = item_path(Path(self.settings.folder), asked.study, slot, request.cid)

        def read() -> bytes:
            with path.open("rb") as file:
                return _answer_from(file, request)

        try:
            return await trio.to_thread.run_sync(read)
        except OSError:
            raise _absent() from None

    async def _relay(self, asker: bytes, payload: bytes) -> bytes:
        asked, request = _decode(payload)
        key = (asker, request.cid)
        file = self._passing.pop(key, None)
        if file is None:
            wanted = WantedItem(asked.study, asked.slot, request.cid, RELAYED_BYTES_MAX)
            file = await self._fetch_for(asker, wanted)
        answer = _answer_from(file, request)
        if file.read(1):
            _remember(self._passing, key, file, PASSING_MAX)
        return answer

    async def _fetch_for(self, asker: bytes, wanted: WantedItem) -> BytesIO:
        """Raises Unavailable(`item_absent`)."""
        with self._chain.state() as state:
            study = State(state).get(STUDIES, wanted.study)
        if study is None or study.rounds is None:
            raise _absent()
        file, strangers = BytesIO(), self._network.host.strangers
        async with self._relaying:
            is_found = await self._search(wanted, file) is not None
        searching_ms = 0 if is_found else ASKED_MAX * STREAM_MS
        await strangers.charge(asker, searching_ms + MIB_MS * file.tell() / (1 << 20))
        if not is_found:
            raise _absent()
        return file


def _decode(payload: bytes) -> tuple[ItemRequest, GetBlob | HasBlob]:
    asked = schema.decode(ItemRequest, payload, REQUEST_BYTES_MAX)
    request = decode_request(asked.request)
    if not isinstance(request, GetBlob | HasBlob):
        raise Invalid("request_malformed", "only the items of rounds are served here")
    return asked, request


def _answer_from(file: BinaryIO, request: GetBlob | HasBlob) -> bytes:
    size = file.seek(0, os.SEEK_END)
    if isinstance(request, HasBlob):
        return encode_response(BlobSize(size))
    file.seek(request.offset)
    return encode_response(BlobChunk(size, request.offset, file.read(CHUNK_BYTES_MAX)))


def _remember[K, V](memory: dict[K, V], key: K, value: V, count_max: int) -> None:
    memory[key] = value
    if len(memory) > count_max:
        del memory[next(iter(memory))]


def _absent() -> Unavailable:
    return Unavailable("item_absent", "this node does not have the item", Trait.UNSERVED)
