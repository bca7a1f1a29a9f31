"""Blobs as plain HTTP: `PUT /blob`, `PUT /blob/<cid>` and `GET /blob/<cid>`.

They are copied between socket and disk in pieces, so that many transfers need little memory.
Clients can ask for a part of a blob with the header `Range`.

The encrypted blobs of confidential parts go the same way under `/transit/<cid>[/<job>]`.
"""

import os
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from typing import BinaryIO, Final, NamedTuple

import trio
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.rpc.chain.reading import count_reading
from p2p_aios.rpc.client_limits import ConnectionLimits
from p2p_aios.rpc.config import RpcLimits
from p2p_aios.rpc.http.access import AccessControl, caller_of, is_cross_site
from p2p_aios.rpc.http.bodies import JSON_TYPE, refuse
from p2p_aios.rpc.http.caller import Caller, unauthorized
from p2p_aios.rpc.jsonrpc.dispatch import write_json
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.rpc.methods.blob import find_blob, outdone
from p2p_aios.rpc.methods.transit import open_transit, sender_of
from p2p_aios.rpc.transfer.drafts import open_draft
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.types.transit import TransitUpload
from p2p_aios.types.views import BlobView
from p2p_aios.units import Cid, Hash

BLOCK_BYTES_MAX: Final = 2 << 20
"""Largest block that IPFS programs accept."""
HEAD_BYTES_MAX: Final = BLOCK_BYTES_MAX
"""To tell the size of a blob, the node fetches at most one block."""
BLOB_S_MAX: Final = 120
"""Time limit for finding a blob, and for receiving the smallest one."""
TRANSFERS_MAX: Final = 32
"""Largest number of transfers at the same time. Each upload needs space on the disk."""
CLIENT_TRANSFERS_MAX: Final = 8
"""The same for one client address."""
BLOB_PIECE_BYTES: Final = 1 << 18
BLOB_BYTES_PER_S_MIN: Final = 1 << 17
"""Lowest speed of a transfer: one megabit per second, in both directions. Slower transfers are
stopped, because others may need the slot."""
BLOB_GRACE_S: Final = 10
"""Additional time for each download."""
BLOB_BYTES_PER_CALL: Final = 1 << 14
"""Number of bytes that count as one call."""
BONDED_BYTES_PER_CALL: Final = 1 << 17
"""The same for a worker."""
_RANGE: Final = re.compile(r"bytes=([0-9]{0,15})-([0-9]{0,15})", re.ASCII | re.IGNORECASE)

Pace = Callable[[trio.CancelScope], Awaitable[None]]
"""Gets the time limit of a download, and waits until the next piece may be sent."""


class ByteRange(NamedTuple):
    start: int
    length: int


class BlobRoutes:
    """Handlers of the blob routes."""

    def __init__(self, service: Service, access: AccessControl, limits: RpcLimits) -> None:
        self._service = service
        self._access = access
        self._bytes_max = limits.blob_bytes_max
        self._slots = ConnectionLimits(TRANSFERS_MAX, CLIENT_TRANSFERS_MAX)

    async def put(self, request: Request, *, is_transit: bool = False) -> Response:
        """`PUT /blob`: the body is the blob; the answer is a BlobView.

        `PUT /blob/<cid>` refuses other bytes than those of the CID. Only so can a client store
        blobs whose CID is not that of raw bytes.
        """
        try:
            caller = caller_of(request)
            if not caller.is_operator and caller.guest is None:
                raise unauthorized("PUT /transit" if is_transit else "PUT /blob")
            named = request.path_params.get("cid")
            expected = None if named is None else parse_cid(named)
            self._access.charge(caller, 1)
            view: BlobView | None = None
            await self._queue_up(caller)
            with self.hold(request):
                view = await self._store(request, expected, is_transit)
            if view is None:
                raise outdone()
        except (Invalid, Unavailable) as fault:
            return refuse(fault)
        return Response(write_json(schema.to_json(view)), media_type=JSON_TYPE)

    async def _store(self, request: Request, expected: Cid | None, is_transit: bool) -> BlobView:
        service = self._service.for_client(caller_of(request))
        backend = service.backend
        is_chunked = (
            "transfer-encoding" in request.headers or "content-length" not in request.headers
        )
        if is_chunked and service.caller.guest is not None:
            raise Invalid("length_required", "send Content-Length, so that your quota is known")
        size = int(request.headers.get("content-length", self._bytes_max))
        if size > self._bytes_max:
            raise Invalid("body_too_large", f"at most {self._bytes_max} bytes are accepted here")
        with receiving(size):
            if is_transit and expected is not None:
                upload = TransitUpload(expected, size, _job_of(request))
                return await _store_transit(service, request, upload)
            async with (
                service.uploading(size),
                open_draft(backend.uploads, request.stream(), self._bytes_max, expected) as draft,
            ):
                await backend.put_blob(draft.path, draft.cid, service.caller.is_operator)
                return BlobView(draft.cid, draft.size)

    async def get(self, request: Request) -> Response:
        """`GET /blob/<cid>`: its bytes, or those in `Range`. `HEAD`: only their number."""
        try:
            cid = parse_cid(request.path_params["cid"])
            self._access.charge(caller_of(request), 1)
            return await self.answer(request, cid)
        except (Invalid, Unavailable) as fault:
            return refuse(fault)

    async def get_transit(self, request: Request) -> Response:
        """`GET /transit/<cid>/<job>`: a blob of a confidential part, for its buyer or worker."""
        try:
            caller, cid = caller_of(request), parse_cid(request.path_params["cid"])
            if not caller.is_operator and caller.guest is None:
                raise unauthorized("GET /transit")
            job = require(_job_of(request), "the route names a job")
            self._access.charge(caller, 1)
            await self._slots.wait(caller.name)
            with ExitStack() as stack:
                stack.enter_context(self.hold(request))
                service = self._service.for_client(caller)
                file = stack.enter_context(await open_transit(service, job, cid))
                calls = BLOB_PIECE_BYTES // BONDED_BYTES_PER_CALL
                pace = partial(self._access.pace_download, caller, calls)
                answer = _send_blob(
                    stack.pop_all(), cid, file, file.seek(0, os.SEEK_END), None, pace
                )
                answer.headers["cache-control"] = "no-store"
                return answer
            raise outdone()
        except (Invalid, Unavailable) as fault:
            return refuse(fault)

    async def answer(
        self, request: Request, cid: Cid, fetched_bytes_max: int = BLOB_BYTES_MAX
    ) -> Response:
        """The blob, or the part that the request names. Raises as `find` and `read_range`."""
        caller = caller_of(request)
        bytes_per_call = BONDED_BYTES_PER_CALL if caller.is_bonded else BLOB_BYTES_PER_CALL
        await self._queue_up(caller)
        with ExitStack() as stack:
            stack.enter_context(self.hold(request))
            is_head = request.method == "HEAD"
            bytes_max = HEAD_BYTES_MAX if is_head else fetched_bytes_max
            with count_reading() as reading:
                file = stack.enter_context(await self.find(request, cid, bytes_max))
            size = file.seek(0, os.SEEK_END)
            # A few bytes, or only the size, can cost a copy of the whole blob.
            self._access.charge_afterwards(caller, reading.bytes // bytes_per_call)
            part = read_range(request.headers.get("range"), size)
            if is_head:
                return Response(headers=blob_headers(cid, size, part))
            sent = (size if part is None else part.length) - reading.bytes
            if sent > BLOCK_BYTES_MAX:
                calls = BLOB_PIECE_BYTES // bytes_per_call
                pace = partial(self._access.pace_download, caller, calls)
                return _send_blob(stack.pop_all(), cid, file, size, part, pace)
            self._access.charge_afterwards(caller, sent // bytes_per_call)
            return _send_blob(stack.pop_all(), cid, file, size, part)
        raise outdone()

    def hold(self, request: Request) -> AbstractContextManager[object]:
        """A slot for one transfer. See `ConnectionLimits.hold`."""
        caller = caller_of(request)
        is_own = self._access.is_own(caller.host) and not is_cross_site(request.headers)
        return self._slots.hold(caller.name, is_own)

    async def _queue_up(self, caller: Caller) -> None:
        """A worker waits for a slot, where others are refused: its round has a deadline."""
        if caller.is_bonded:
            await self._slots.wait(caller.name)

    async def find(self, request: Request, cid: Cid, fetched_bytes_max: int) -> BinaryIO:
        """Raises as `find_blob`, and Unavailable(`deadline_exceeded`)."""
        with trio.move_on_after(BLOB_S_MAX):
            service = self._service.for_client(caller_of(request))
            return await find_blob(service, cid, fetched_bytes_max)
        raise Unavailable("deadline_exceeded", "the blob was not found in time; try later")


@contextmanager
def receiving(size: int) -> Iterator[None]:
    """Limit the time of an upload. Raises Unavailable: `body_too_slow`, `client_gone`."""
    seconds_max = BLOB_S_MAX + size / BLOB_BYTES_PER_S_MIN
    with trio.move_on_after(seconds_max) as limit:
        try:
            yield
        except ClientDisconnect:
            raise Unavailable(
                "client_gone", "the connection closed before the end of the body"
            ) from None
    if limit.cancelled_caught:
        raise Unavailable("body_too_slow", f"the body did not arrive within {seconds_max:.0f} s")


async def _store_transit(service: Service, request: Request, upload: TransitUpload) -> BlobView:
    backend, sender = service.backend, sender_of(service)
    await backend.transit.offer(upload, sender)  # It refuses before a byte is on the disk.
    async with open_draft(backend.uploads, request.stream(), upload.size, upload.cid) as draft:
        await backend.transit.adopt(draft.path, replace(upload, size=draft.size), sender)
    return BlobView(draft.cid, draft.size)


def _job_of(request: Request) -> Hash | None:
    text = request.path_params.get("job")
    if text is not None and not re.fullmatch("[0-9a-f]{64}", text):
        raise Invalid("request_malformed", "the id of a part has 64 hexadecimal digits")
    return None if text is None else Hash(bytes.fromhex(text))


def blob_headers(cid: Cid, size: int, part: ByteRange | None) -> dict[str, str]:
    # The content of a CID never changes, so it can be cached. No browser may show it as a page of
    # this node.
    headers = {
        "content-length": str(size if part is None else part.length),
        "accept-ranges": "bytes",
        "cache-control": "public, max-age=31536000, immutable",
        "etag": f'"{format_cid(cid)}"',
        "x-content-type-options": "nosniff",
    }
    if part is not None:
        last = part.start + part.length - 1
        headers["content-range"] = f"bytes {part.start}-{last}/{size}"
    return headers


def _send_blob(
    stack: ExitStack,
    cid: Cid,
    file: BinaryIO,
    size: int,
    part: ByteRange | None,
    pace: Pace | None = None,
) -> Response:
    file.seek(0 if part is None else part.start)
    return FileAnswer(stack, file, blob_headers(cid, size, part), pace)


class FileAnswer(StreamingResponse):
    """Sends as much of a file, from its position on, as `headers` announce.

    Closes `stack`, with the file and the slot, when all is written or the time is up.
    """

    def __init__(
        self,
        stack: ExitStack,
        file: BinaryIO,
        headers: dict[str, str],
        pace: Pace | None = None,
        piece_bytes: int = BLOB_PIECE_BYTES,
    ) -> None:
        length, status = int(headers["content-length"]), 206 if "content-range" in headers else 200
        super().__init__(self._pieces(file, length), status, headers, "application/octet-stream")
        self._stack, self._pace, self._piece_bytes = stack, pace, piece_bytes
        self._limit = trio.move_on_after(BLOB_GRACE_S + length / BLOB_BYTES_PER_S_MIN)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with self._stack, self._limit:
            await super().__call__(scope, receive, send)

    async def _pieces(self, file: BinaryIO, length: int) -> AsyncIterator[bytes]:
        while length:
            piece = await trio.to_thread.run_sync(file.read, min(length, self._piece_bytes))
            if not piece:
                return
            length -= len(piece)
            if self._pace:
                await self._pace(self._limit)
            yield piece


def read_range(header: str | None, size: int) -> ByteRange | None:
    """The part of a blob of `size` bytes that a client asks for, or None for the whole blob.

    Several ranges at once and other units are ignored, which the standard permits.
    Raises Invalid(`range_wrong`) if there is no such part.
    """
    asked = _RANGE.fullmatch((header or "").replace(" ", ""))
    if asked is None or asked[1] == asked[2] == "":
        return None
    first, last = asked[1], asked[2]
    start = int(first) if first else max(0, size - int(last))
    end = min(size, int(last) + 1) if first and last else size
    if first and last and int(last) < int(first):
        return None  # malformed, so it is ignored
    if start >= size:
        raise Invalid("range_wrong", f"the blob has only {size} bytes", bytes=size)
    return ByteRange(start, end - start)
