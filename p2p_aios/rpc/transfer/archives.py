"""Answers of `/ipfs/<cid>` that consist of many blocks: CAR archives, and whole files.

The blocks are found while the answer is sent. If one cannot be found, the connection closes before
the end. So nobody takes a part for the whole.

Sources: Trustless Gateway Specification (specs.ipfs.tech); CARv1 (ipld.io).
"""

from collections.abc import AsyncIterator
from contextlib import ExitStack, suppress
from typing import Final

import trio
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from p2p_aios.codec.cid import DAG_CBOR
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.transfer.negotiation import WantedArchive
from p2p_aios.storage.objects.car import encode_block, encode_header
from p2p_aios.storage.objects.unixfs import (
    FetchBlock,
    FileBlock,
    is_plain_folder,
    size_in,
    walk_file,
)
from p2p_aios.units import Cid

FIND_S_MAX: Final = 60
"""Time limit for finding the next block."""
SEND_S_MAX: Final = 20
"""Time limit for the client to receive a block, of at most 2 MiB."""
REMEMBERED_MAX: Final = 1 << 18
"""Largest number of blocks in an archive without duplicates: a file of 64 GiB."""


def make_archive(
    fetch: FetchBlock, cid: Cid, link: bytes, root: bytes, wanted: WantedArchive
) -> AsyncIterator[bytes]:
    """The pieces of an archive. link: `cid` in the version that the client used. root: its block.

    Raises, before the first piece, Invalid(`not_a_file`) and as `WantedArchive.part_of`.
    """
    is_entity = wanted.scope == "entity" and (cid[1] == DAG_CBOR or is_plain_folder(cid, root))
    if wanted.scope == "block" or is_entity:
        return _in_one_piece(encode_header(link) + encode_block(link, root))
    blocks = walk_file(fetch, cid, *wanted.part_of(size_in(cid, root)))
    return _encode(link, blocks, wanted.has_duplicates)


async def _in_one_piece(data: bytes) -> AsyncIterator[bytes]:
    yield data


async def _encode(
    root: bytes, blocks: AsyncIterator[FileBlock], has_duplicates: bool
) -> AsyncIterator[bytes]:
    yield encode_header(root) + encode_block(root, bytes((await anext(blocks)).data))
    sent: set[bytes] = set()
    async for block in blocks:
        if block.link not in sent:
            yield encode_block(block.link, bytes(block.data))
        if not has_duplicates:
            sent.add(block.link)
        if len(sent) > REMEMBERED_MAX:
            raise Invalid("not_a_file", "the file has too many blocks: ask for it with dups=y")


class SendingBlocks(StreamingResponse):
    """Sends pieces, each within the time limits, and closes `stack` at the end."""

    def __init__(
        self, stack: ExitStack, pieces: AsyncIterator[bytes], headers: dict[str, str]
    ) -> None:
        super().__init__(self._timed(pieces), 206 if "content-range" in headers else 200, headers)
        self._stack = stack
        self._patience = trio.CancelScope()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["method"] == "HEAD":
            self.body_iterator = _in_one_piece(b"")
        with self._stack, self._patience, suppress(Invalid, Unavailable):
            await super().__call__(scope, receive, send)

    async def _timed(self, pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        self._allow(SEND_S_MAX)
        yield b""  # the head of the answer need not wait for a block
        self._allow(FIND_S_MAX)
        async for piece in pieces:
            self._allow(SEND_S_MAX)
            yield piece
            self._allow(FIND_S_MAX)

    def _allow(self, seconds: float) -> None:
        self._patience.deadline = trio.current_time() + seconds
