"""Answers requests of peers: status of this node, final blocks, blobs, and other peers."""

from collections.abc import Iterator, Sequence
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.peers.introductions import Introductions
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block, FinalizedBlock
from p2p_aios.types.request import (
    CHUNK_BYTES_MAX,
    BlobChunk,
    BlobSize,
    Blocks,
    GetAddresses,
    GetBlob,
    GetBlocks,
    GetSmallBlobs,
    GetStatus,
    HasBlob,
    MemberAddresses,
    Response,
    SmallBlobs,
    Status,
    blocks_that_fit,
    decode_request,
    encode_response,
)
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Cid

_HEAD_BYTES: Final = 5
"""Largest size of the CBOR head before a blob."""


class Answering:
    """The answering side of the request protocol."""

    def __init__(
        self,
        chain: Chain,
        blobs: BlobStore,
        introductions: Introductions | None = None,
        columns: ColumnStore | None = None,
    ) -> None:
        """columns: what this node stores for others."""
        self._chain = chain
        self._blobs = blobs
        self._introductions = introductions
        self._columns = columns

    async def answer(self, peer: bytes, payload: bytes) -> bytes:
        """Answer a request. Raises Invalid if it is malformed, and Unavailable(`blob_absent`)."""
        match decode_request(payload):
            case GetStatus():
                return encode_response(self._status())
            case GetBlocks() as request:
                response: Response = await trio.to_thread.run_sync(self._blocks, request)
            case GetBlob() as request:
                response = await trio.to_thread.run_sync(self._chunk, request)
            case GetSmallBlobs(cids=cids):
                response = await trio.to_thread.run_sync(self._small_blobs, cids)
            case GetAddresses(own=own):
                known = self._introductions
                response = MemberAddresses(()) if known is None else known.introduce(peer, own)
            case HasBlob(cid=cid):
                response = BlobSize(await trio.to_thread.run_sync(self._size, cid))
        return encode_response(response)

    def _status(self) -> Status:
        tip = self._chain.tip
        return Status(tip.height, tip.hash, tip.epoch)

    def _blocks(self, request: GetBlocks) -> Blocks:
        return blocks_that_fit(self._stored(request), request.count)

    def _stored(self, request: GetBlocks) -> Iterator[FinalizedBlock]:
        if request.start == 0:  # genesis is not a block, and every peer has it
            return
        with self._chain.snapshot() as snapshot:
            if request.start < snapshot.first_height():
                return
            for height, block, certificate in snapshot.blocks(request.start):
                if height >= request.start + request.count:
                    return
                yield FinalizedBlock(
                    schema.decode(Block, block, BLOCK_BYTES_MAX),
                    None if certificate is None else schema.decode(Certificate, certificate),
                )

    def _chunk(self, request: GetBlob) -> BlobChunk:
        size = self._size(request.cid)
        data = self._blobs.read(request.cid, request.offset, CHUNK_BYTES_MAX)
        if data is None:
            data = self._read_column(request)
        return BlobChunk(size, request.offset, data)

    def _small_blobs(self, cids: Sequence[Cid]) -> SmallBlobs:
        """Those that fit into one response."""
        found: list[bytes | None] = []
        room = CHUNK_BYTES_MAX
        for cid in cids:
            room -= _HEAD_BYTES
            size = self._blobs.size(cid)
            fits = size is not None and size <= room
            data = self._blobs.read(cid, 0, room) if fits else None
            room -= 0 if data is None else len(data)
            found.append(data)
        return SmallBlobs(tuple(found))

    def _read_column(self, request: GetBlob) -> bytes:
        """Part of a fragment or map that this node stores for others."""
        found = None if self._columns is None else self._columns.find(request.cid)
        if found is None:
            raise _absent(request.cid)
        return found[request.offset : request.offset + CHUNK_BYTES_MAX]

    def _size(self, cid: Cid) -> int:
        size = self._blobs.size(cid)
        if size is None and self._columns is not None:
            size = self._columns.size_of(cid)
        if size is None:
            raise _absent(cid)
        return size


def _absent(cid: Cid) -> Unavailable:
    return Unavailable("blob_absent", f"this node does not have {format_cid(cid)}", Trait.UNSERVED)
