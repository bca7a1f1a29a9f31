"""`GET /ipfs/<cid>?format=car`: a public file with all its blocks, for IPFS programs.

The size is not known in advance. If a block cannot be found, the connection closes before the end.
So nobody takes the archive for a whole one.

Sources: Trustless Gateway Specification (specs.ipfs.tech); CARv1 (ipld.io).
"""

from collections.abc import AsyncIterator
from contextlib import ExitStack, suppress
from typing import Final

import trio
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.objects.car import encode_block, encode_header
from p2p_aios.storage.objects.unixfs import FetchBlock, walk_file
from p2p_aios.units import Cid

ARCHIVE_TYPE: Final = "application/vnd.ipld.car"
FIND_S_MAX: Final = 60
"""Time limit for finding the next block."""
SEND_S_MAX: Final = 20
"""Time limit for the client to receive a block, of at most 2 MiB."""


class SendingArchive(StreamingResponse):
    """Finds the blocks while it sends them, and closes `stack` at the end."""

    def __init__(self, stack: ExitStack, file: Cid, fetch: FetchBlock) -> None:
        name = format_cid(file)
        headers = {
            "cache-control": "public, max-age=31536000, immutable",
            "content-disposition": f'attachment; filename="{name}.car"',
            "etag": f'W/"{name}.car"',
            "x-content-type-options": "nosniff",
        }
        kind = f"{ARCHIVE_TYPE}; version=1; order=dfs; dups=y"
        super().__init__(self._pieces(file, fetch), 200, headers, kind)
        self._stack = stack
        self._patience = trio.CancelScope()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with self._stack, self._patience, suppress(Invalid, Unavailable):
            await super().__call__(scope, receive, send)

    async def _pieces(self, file: Cid, fetch: FetchBlock) -> AsyncIterator[bytes]:
        self._allow(SEND_S_MAX)
        yield encode_header(file)
        self._allow(FIND_S_MAX)
        async for block in walk_file(fetch, file):
            self._allow(SEND_S_MAX)
            yield encode_block(block.cid, bytes(block.data))
            self._allow(FIND_S_MAX)

    def _allow(self, seconds: float) -> None:
        self._patience.deadline = trio.current_time() + seconds
