"""`GET /ipfs/<cid>`: blocks and CAR archives for IPFS programs, and files for people.

Strangers make the files, and the explorer has the same origin. So every answer is a download, and
a browser never shows one as a page.

Pages of other sites may read the files that the node has published, and no other blob: a browser
reaches nodes that the page's author cannot. They have the limits of strangers, also on the node's
own machine: see `AccessControl.identify`.

Source: Trustless Gateway Specification and Path Gateway Specification (specs.ipfs.tech).
"""

import re
from contextlib import ExitStack
from functools import partial
from typing import Final
from urllib.parse import quote

import trio
from starlette.requests import Request
from starlette.responses import Response

from p2p_aios.codec.cid import format_cid, parse_cid, version_0_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.rpc.http.access import AccessControl, caller_of, is_cross_site
from p2p_aios.rpc.http.bodies import refuse
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.rpc.methods.blob import outdone
from p2p_aios.rpc.transfer.archives import SendingBlocks, make_archive
from p2p_aios.rpc.transfer.blobs import (
    BLOB_BYTES_PER_CALL,
    BLOCK_BYTES_MAX,
    BlobRoutes,
    blob_headers,
    read_range,
)
from p2p_aios.rpc.transfer.negotiation import (
    ARCHIVE_TYPE,
    BLOCK_TYPE,
    FILE_TYPE,
    WantedArchive,
    choose_type,
    read_archive_wish,
)
from p2p_aios.storage.objects.car import encode_header
from p2p_aios.storage.objects.unixfs import read_file, size_in
from p2p_aios.units import Cid

PROBE: Final = "bafkqaaa"
"""The CID that contains its own empty block. Programs ask for it to recognize a gateway."""
BLOCK_PAUSES_S: Final = (0.1, 0.2, 0.4, 0.8, 1.6, 3.2)
"""For how long a block waits for a place before the next attempt."""
NAME_CHARS_MAX: Final = 255
_PROBE_BYTES: Final = b"\x01\x55\x00\x00"
_SUFFIXES: Final = {BLOCK_TYPE: ".bin", ARCHIVE_TYPE: ".car", FILE_TYPE: ""}
_ALWAYS: Final = {
    "content-security-policy": "default-src 'none'; sandbox allow-downloads",
    "x-content-type-options": "nosniff",
    "vary": "Accept, Origin",
}
_FOR_PAGES: Final = {
    "access-control-allow-origin": "*",
    "access-control-expose-headers": "Content-Disposition, Content-Range, Etag",
}
"""Only for a request that names its origin. Else a page could take any blob from the cache."""
_PREFLIGHT: Final = {
    "access-control-allow-methods": "GET, HEAD",
    "access-control-allow-headers": "Accept, Cache-Control, Range",
    "access-control-max-age": "86400",
}


class IpfsGateway:
    """Handler of the routes under `/ipfs/`."""

    def __init__(self, service: Service, access: AccessControl, blobs: BlobRoutes) -> None:
        self._service = service
        self._access = access
        self._blobs = blobs

    async def get(self, request: Request) -> Response:
        """`GET`, `HEAD`, and the `OPTIONS` with which a browser asks whether it may."""
        try:
            self._access.charge(caller_of(request), 1)
            if request.method == "OPTIONS":
                return Response(None, 204, _ALWAYS | _FOR_PAGES | _PREFLIGHT)
            kind = choose_type(request.query_params, _accepted(request))
            answer = await self._answer(request, kind)
            answer.headers.setdefault("content-type", kind)
            answer.headers["content-disposition"] = _disposition(request, _SUFFIXES[kind])
        except (Invalid, Unavailable) as fault:
            answer = refuse(fault)
        answer.headers.update(_ALWAYS | (_FOR_PAGES if is_cross_site(request.headers) else {}))
        return answer

    async def _answer(self, request: Request, kind: str) -> Response:
        name = request.path_params["cid"]
        cid = None if name == PROBE else parse_cid(name)
        if request.path_params.get("path"):
            if kind == BLOCK_TYPE:
                raise Invalid("unknown_format", "a block has no path: ask for its own CID")
            raise Invalid("path_unsupported", "this node follows no paths: name the file's own CID")
        if cid is None:
            return _answer_probe(request, kind)
        if is_cross_site(request.headers) and not await self._service.backend.is_published(cid):
            raise Invalid(
                "origin_wrong", "pages of other sites read only what `aios storage publish` keeps"
            )
        is_local = "only-if-cached" in request.headers.get("cache-control", "").lower()
        if is_local and not await self._service.backend.has_blob(cid):
            raise Unavailable("blob_not_cached", "this node itself does not have the block")
        if kind == BLOCK_TYPE:
            answer = await self._wait_for_place(request, cid)
            answer.headers["content-type"] = BLOCK_TYPE
            return answer
        with ExitStack() as stack:
            stack.enter_context(self._blobs.hold(request))
            send = self._send_archive if kind == ARCHIVE_TYPE else self._send_file
            return send(request, stack, cid, await self._fetch(request, cid))
        raise outdone()

    def _send_archive(self, request: Request, stack: ExitStack, cid: Cid, root: bytes) -> Response:
        wanted = read_archive_wish(request.query_params, _accepted(request))
        is_old = request.path_params["cid"] != format_cid(cid)
        link = version_0_of(cid) if is_old else cid
        pieces = make_archive(partial(self._fetch, request), cid, link, root, wanted)
        return SendingBlocks(stack.pop_all(), pieces, _archive_headers(request, wanted))

    def _send_file(self, request: Request, stack: ExitStack, cid: Cid, root: bytes) -> Response:
        size = size_in(cid, root)
        part = read_range(request.headers.get("range"), size)
        start, length = (0, size) if part is None else part
        headers = blob_headers(cid, size, part) | {"etag": f'"{format_cid(cid)}.file"'}
        content = read_file(partial(self._fetch, request), cid, start, start + length)
        return SendingBlocks(stack.pop_all(), (bytes(piece) async for piece in content), headers)

    async def _fetch(self, request: Request, cid: Cid) -> bytes:
        with await self._blobs.find(request, cid, BLOCK_BYTES_MAX) as file:
            block = await trio.to_thread.run_sync(file.read, BLOCK_BYTES_MAX + 1)
        if len(block) > BLOCK_BYTES_MAX:
            raise Invalid("not_a_file", "the block is larger than IPFS allows: use GET /blob/<cid>")
        # A small file may name the same tiny block a million times.
        await self._access.slow_down(caller_of(request), 1 + len(block) // BLOB_BYTES_PER_CALL)
        return bytes(block)

    async def _wait_for_place(self, request: Request, cid: Cid) -> Response:
        """IPFS programs ask for many blocks at once, and give up if one is refused."""
        for pause_s in BLOCK_PAUSES_S:
            try:
                return await self._blobs.answer(request, cid, BLOCK_BYTES_MAX)
            except Unavailable as fault:
                if not fault.has(Trait.AGAIN):
                    raise
            await trio.sleep(pause_s)
        return await self._blobs.answer(request, cid, BLOCK_BYTES_MAX)


def _accepted(request: Request) -> str:
    return ",".join(request.headers.getlist("accept"))


def _answer_probe(request: Request, kind: str) -> Response:
    if kind != ARCHIVE_TYPE:
        return Response(headers={"etag": f'"{PROBE}"'})
    wanted = read_archive_wish(request.query_params, _accepted(request))
    return Response(encode_header(_PROBE_BYTES), headers=_archive_headers(request, wanted))


def _archive_headers(request: Request, wanted: WantedArchive) -> dict[str, str]:
    duplicates = "y" if wanted.has_duplicates else "n"
    variant = f"{wanted.scope}.{wanted.first}.{wanted.last}.{duplicates}"
    return {
        "cache-control": "public, max-age=31536000, immutable",
        "content-type": f"{ARCHIVE_TYPE}; version=1; order=dfs; dups={duplicates}",
        "etag": f'W/"{request.path_params["cid"]}.car.{variant}"',
    }


def _disposition(request: Request, suffix: str) -> str:
    """Anybody can write a link with `?filename=`. Source: RFC 6266."""
    given = request.query_params.get("filename", "")[:NAME_CHARS_MAX]
    name = "".join(filter(str.isprintable, given)) or request.path_params["cid"] + suffix
    plain = re.sub(r"[^A-Za-z0-9 ._-]", "_", name)
    exact = "" if plain == name else f"; filename*=UTF-8''{quote(name, safe='')}"
    return f'attachment; filename="{plain}"{exact}'
