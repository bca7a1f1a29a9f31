"""The round store as plain HTTP, under `/rounds`.

    GET  /rounds                       `quota_bytes` and `free_bytes`
    PUT  /rounds/STUDY/SLOT/CID        stores an item of up to 64 MiB, and needs `Content-Length`
    GET  /rounds/STUDY/SLOT/CID        an item, also from peers unless it exceeds `?bytes_max=`
    GET  /rounds/STUDY/SLOT/sum        adds 2 to 64 masked chunks: `?size=BYTES&of=CID,CID`
    POST /rounds/STUDY/SLOT/lacking    of a JSON list of up to 1,024 CIDs, those that the node lacks

STUDY is the id in hexadecimal, and SLOT is `start`, `result` or the number of a step. A slot needs
the node's token, or the sign-in of the submitter or of a site. The submitter uploads the start, and
the sites all else, at most one step ahead of the chain. Each sender may put the study's
`upload_bytes` into a slot, where an item counts at least 4,096 bytes. `types.rounds` has the format
of masked chunks. The node proves nothing about a sum: the sites check its tags.

The limits of strangers would allow a site about 12 MB/s. So the transfers of a study's parties
count neither as calls nor as steps (`rpc.http.throttle`), but against a rate of their own.
"""

import os
import re
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from functools import partial
from typing import Any, BinaryIO, Final

import trio
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from p2p_aios.codec import schema
from p2p_aios.codec.cid import parse_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.chain.fetches import Fetches
from p2p_aios.rpc.client_limits import ConnectionLimits, Rates
from p2p_aios.rpc.http.access import AccessControl, caller_of
from p2p_aios.rpc.http.bodies import JSON_TYPE, read_body, refuse
from p2p_aios.rpc.http.caller import Caller, unauthorized
from p2p_aios.rpc.http.throttle import Visitor
from p2p_aios.rpc.jsonrpc.dispatch import parse_json, write_json
from p2p_aios.rpc.methods.blob import outdone
from p2p_aios.rpc.rounds.items import RoundItems, SlotAccess
from p2p_aios.rpc.rounds.keeping import RoundKeeper
from p2p_aios.rpc.transfer.blobs import FileAnswer, receiving
from p2p_aios.types.rounds import (
    ADDED_CHUNKS_MAX,
    ASKED_ITEMS_MAX,
    ITEM_BYTES_MAX,
    MASKED_CHUNK_BYTES_MAX,
    ItemCids,
    parse_slot,
    require_chunk_size,
)
from p2p_aios.types.transit import PULL_S_MAX
from p2p_aios.types.views import BlobView
from p2p_aios.units import Hash

TRANSFERS_MAX: Final = 64
"""Transfers at the same time. Each has about one chunk in memory."""
PARTY_TRANSFERS_MAX: Final = 16
PARTY_BYTES_PER_S: Final = 256 << 20
"""What one party may upload and download together, and its burst."""
TRANSFER_BYTES_MIN: Final = 1 << 18
"""A smaller transfer counts as so many bytes."""
ADDING_EASE: Final = 16
"""To add so many bytes counts like sending one."""
QUESTION_BYTES_MAX: Final = 80 * ASKED_ITEMS_MAX
QUESTION_S_MAX: Final = 10
CIDS_PER_CALL: Final = 64
_HEADERS: Final = {"cache-control": "no-store", "x-content-type-options": "nosniff"}

Handler = Callable[[Request, SlotAccess], Awaitable[Response]]


class RoundRoutes:
    def __init__(
        self, keeper: RoundKeeper, items: RoundItems, access: AccessControl, fetches: Fetches
    ) -> None:
        self._keeper = keeper
        self._items = items
        self._access = access
        self._fetches = fetches
        self._transfers = ConnectionLimits(TRANSFERS_MAX, PARTY_TRANSFERS_MAX)
        self._rates = Rates(PARTY_BYTES_PER_S, PARTY_BYTES_PER_S)

    def list_routes(self) -> list[Route]:
        lacking, add, put, get = (
            partial(self._serve, handle)
            for handle in (self._lacking, self._sum, self._put, self._get)
        )
        return [
            Route("/rounds", self._room, methods=["GET"]),
            Route("/rounds/{study}/{slot}/lacking", lacking, methods=["POST"]),
            Route("/rounds/{study}/{slot}/sum", add, methods=["GET"]),
            Route("/rounds/{study}/{slot}/{cid}", put, methods=["PUT"]),
            Route("/rounds/{study}/{slot}/{cid}", get, methods=["GET"]),
        ]

    async def _room(self, request: Request) -> Response:
        """`GET /rounds`"""
        try:
            self._access.charge(caller_of(request), 1)
            return _json_answer(schema.to_json(await self._keeper.room()))
        except (Invalid, Unavailable) as fault:
            return refuse(fault)

    async def _serve(self, handle: Handler, request: Request) -> Response:
        """Let a party of the study in. Only a refusal counts as a call."""
        caller = caller_of(request)
        try:
            self._access.charge(caller, 0)
        except Unavailable as fault:
            return refuse(fault)
        try:
            if not caller.is_operator and caller.guest is None:
                raise unauthorized(f"{request.method} /rounds")
            study, slot = _study_of(request), parse_slot(request.path_params["slot"])
            account = None if caller.guest is None else caller.guest.address
            (await self._keeper.read_study(study)).require_party(account)
            access = SlotAccess(study, slot, account, partial(self._pay_search, caller))
            return await handle(request, access)
        except (Invalid, Unavailable) as fault:
            self._access.charge_afterwards(caller, 1)
            return refuse(fault)

    async def _lacking(self, request: Request, access: SlotAccess) -> Response:
        """`POST /rounds/<study>/<slot>/lacking`: from a list of CIDs to a list of CIDs."""
        body = await read_body(request, QUESTION_BYTES_MAX, QUESTION_S_MAX)
        cids = schema.from_json(ItemCids, parse_json(body, ASKED_ITEMS_MAX + 1))
        await self._access.slow_down(caller_of(request), 1 + len(cids) // CIDS_PER_CALL)
        lacking = await self._items.lacking(access, cids)
        return _json_answer(schema.to_json(tuple(lacking), ItemCids))

    async def _put(self, request: Request, access: SlotAccess) -> Response:
        """`PUT /rounds/<study>/<slot>/<cid>`: the body is the item; the answer is a BlobView."""
        caller, cid = caller_of(request), parse_cid(request.path_params["cid"])
        if "transfer-encoding" in request.headers or "content-length" not in request.headers:
            raise Invalid("length_required", "send Content-Length, so that your quota is known")
        size = int(request.headers["content-length"])
        if size > ITEM_BYTES_MAX:
            raise Invalid("body_too_large", f"at most {ITEM_BYTES_MAX} bytes are accepted here")
        await self._transfers.wait(caller.name)
        with self._transfers.hold(caller.name, caller.is_exempt):
            await self._pace(caller, size)
            visitor: Visitor = request.scope["visitor"]
            visitor.is_exempt = True
            with receiving(size):
                await self._items.put(access, cid, size, request.stream())
            return _json_answer(schema.to_json(BlobView(cid, size)))
        raise outdone()

    async def _get(self, request: Request, access: SlotAccess) -> Response:
        """`GET /rounds/<study>/<slot>/<cid>[?bytes_max=]`"""
        cid = parse_cid(request.path_params["cid"])
        bytes_max = min(_number_of(request, "bytes_max", ITEM_BYTES_MAX), ITEM_BYTES_MAX)
        return await self._send(request, partial(self._items.open_item, access, cid, bytes_max))

    async def _sum(self, request: Request, access: SlotAccess) -> Response:
        """`GET /rounds/<study>/<slot>/sum?size=&of=<cid>,<cid>`"""
        named, size = request.query_params.get("of", "").split(","), _number_of(request, "size", 0)
        if not 2 <= len(named) <= ADDED_CHUNKS_MAX:
            raise Invalid("request_malformed", f"a sum is of 2 to {ADDED_CHUNKS_MAX} chunks")
        require_chunk_size(size)
        opening = partial(self._items.open_sum, access, [*map(parse_cid, named)], size)
        return await self._send(request, opening, len(named) * size // ADDING_EASE)

    async def _send(
        self, request: Request, opening: Callable[[], Awaitable[BinaryIO]], work_bytes: int = 0
    ) -> Response:
        caller = caller_of(request)
        await self._transfers.wait(caller.name)
        with ExitStack() as stack:
            stack.enter_context(self._transfers.hold(caller.name, caller.is_exempt))
            file = stack.enter_context(await _open_in_time(opening))
            size = file.seek(0, os.SEEK_END)
            file.seek(0)
            await self._pace(caller, max(size, work_bytes))
            headers = {"content-length": str(size), **_HEADERS}
            return FileAnswer(stack.pop_all(), file, headers, piece_bytes=MASKED_CHUNK_BYTES_MAX)
        raise outdone()

    async def _pace(self, caller: Caller, size: int) -> None:
        if not caller.is_exempt:
            counted = max(size, TRANSFER_BYTES_MIN)
            await trio.sleep(self._rates.owe(caller.name, counted, trio.current_time()))

    async def _pay_search(self, caller: Caller) -> None:
        """Only searches count, because the study limits the bytes that are fetched for it."""
        if caller.is_exempt:
            return
        if not self._fetches.parties.is_allowed:
            why = "this node lacks the item, and asks others only for clients with its token"
            raise Unavailable("fetching_off", why)
        await self._fetches.parties.begin(caller.name)


async def _open_in_time(opening: Callable[[], Awaitable[BinaryIO]]) -> BinaryIO:
    with trio.move_on_after(PULL_S_MAX):
        return await opening()
    raise Unavailable("deadline_exceeded", "the peers of this node are slow; try again")


def _study_of(request: Request) -> Hash:
    text = request.path_params["study"]
    if not re.fullmatch("[0-9a-f]{64}", text):
        raise Invalid("request_malformed", "the id of a study has 64 hexadecimal digits")
    return Hash(bytes.fromhex(text))


def _number_of(request: Request, name: str, default: int) -> int:
    text = request.query_params.get(name, str(default))
    if not re.fullmatch("[0-9]{1,18}", text):
        raise Invalid("request_malformed", f"{name} must be a whole number")
    return int(text)


def _json_answer(value: Any) -> Response:
    return Response(write_json(value), headers=_HEADERS, media_type=JSON_TYPE)
