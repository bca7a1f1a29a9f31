"""The web application of the RPC: JSON-RPC at `POST /`, blobs at `/blob`, WebSocket at `/ws`.

A web page of another site must not be able to use a node through its owner's browser. So JSON-RPC
accepts only `application/json`, which browsers do not send to other sites without asking them.
Requests with the `Origin` of another site are refused, except those for public files. A node that
listens on the loopback interface only answers requests to a loopback name.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

import trio
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Route, WebSocketRoute
from starlette.types import ASGIApp
from starlette.websockets import WebSocket

from p2p_aios.codec.url import is_loopback
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.batch_api import batch_api_routes
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.guests.joining import answer_join
from p2p_aios.rpc.guests.sign_in import SignIn
from p2p_aios.rpc.http.access import AccessControl, SameSite, caller_of, host_of
from p2p_aios.rpc.http.bodies import JSON_TYPE, CountedResponse, Unsent, read_body, refuse, take
from p2p_aios.rpc.http.caller import Caller
from p2p_aios.rpc.http.gate import MembersGate
from p2p_aios.rpc.jsonrpc.dispatch import CallDispatcher, CallMeter
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.rpc.methods import make_methods
from p2p_aios.rpc.probes import Probes
from p2p_aios.rpc.transfer.blobs import BlobRoutes
from p2p_aios.rpc.transfer.ipfs import IpfsGateway
from p2p_aios.rpc.transfer.job_files import answer_job_file, take_job_file
from p2p_aios.rpc.websocket import WebSocketSession

BODY_S_MAX: Final = 10
"""Time limit for receiving the body of a request."""
REQUESTS_MAX: Final = 256
"""Largest number of JSON-RPC messages at the same time. Most of them may be waiting for a block."""
SIGN_IN_CALLS: Final = 2
"""To check a signature counts as so many calls."""


class RpcApp:
    """The handlers of JSON-RPC. `make_app` connects them with their routes."""

    def __init__(
        self, service: Service, config: RpcConfig, access: AccessControl, meter: CallMeter
    ) -> None:
        self._service = service
        self._methods = make_methods(service.rulebook)
        self._limits = config.limits
        self._access = access
        self._meter = meter
        self._requests = trio.CapacityLimiter(REQUESTS_MAX)
        self._unsent = Unsent()

    async def call(self, request: Request) -> Response:
        """`POST /`"""
        try:
            given = request.headers.get("content-type", "").partition(";")[0]
            if given.strip().lower() != JSON_TYPE:
                raise Invalid("content_type_wrong", f"send JSON as Content-Type: {JSON_TYPE}")
            take(self._requests)
            try:
                body = await read_body(request, self._limits.body_bytes_max, BODY_S_MAX)
                answer = await self._dispatcher(caller_of(request)).answer(body)
            finally:
                self._requests.release()
        except (Invalid, Unavailable) as fault:
            return refuse(fault)
        return (
            Response(status_code=204) if answer is None else CountedResponse(answer, self._unsent)
        )

    async def open_session(self, socket: WebSocket) -> None:
        """`/ws`"""
        dispatcher = self._dispatcher(caller_of(socket))

        async def renew() -> CallDispatcher:
            caller = await self._access.identify(host_of(socket), socket.headers)
            # The socket of a member outlasts its token. The gate ends it with the membership.
            return dispatcher if caller.is_stranger else self._dispatcher(caller)

        await WebSocketSession(socket, dispatcher, self._unsent, renew).run()

    def _dispatcher(self, caller: Caller) -> CallDispatcher:
        return CallDispatcher(
            self._service.for_client(caller),
            self._methods,
            caller.is_operator,
            self._limits.batch_max,
            partial(self._access.charge, caller),
            partial(self._access.charge_afterwards, caller),
            self._meter,
            partial(self._access.throttle.take_turn, caller.name),
            self._access.throttle.is_awaited,
        )


def make_app(
    service: Service,
    config: RpcConfig,
    access: AccessControl,
    meter: CallMeter,
    sign_in: SignIn,
    routes: Sequence[BaseRoute] = (),
) -> ASGIApp:
    """The application. `routes` (an explorer, metrics) come before its own routes."""
    rpc = RpcApp(service, config, access, meter)
    blobs = BlobRoutes(service, access, config.limits)
    gateway = IpfsGateway(service, access, blobs)
    probes = Probes(service.backend)

    async def admit(request: Request) -> Response:
        try:
            access.charge(caller_of(request), SIGN_IN_CALLS if request.method == "POST" else 1)
            return await sign_in.answer(request)
        except (Invalid, Unavailable) as fault:
            return refuse(fault)

    async def join(request: Request) -> Response:
        try:
            access.charge(caller_of(request), 3 * SIGN_IN_CALLS)
            return await answer_join(service, request)
        except (Invalid, Unavailable) as fault:
            sign_in.readers.refusals.note(host_of(request), f"POST /join, {fault.code}")
            return refuse(fault)

    own = [
        Route("/health", probes.health, methods=["GET"]),
        Route("/ready", probes.ready, methods=["GET"]),
        Route("/sign-in", admit, methods=["GET", "POST"]),
        Route("/join", join, methods=["POST"]),
        Route("/", rpc.call, methods=["POST"]),
        Route("/blob", blobs.put, methods=["PUT"]),
        Route("/blob/{cid}", blobs.put, methods=["PUT"]),
        Route("/blob/{cid}", blobs.get, methods=["GET"]),
        Route("/transit/{cid}", partial(blobs.put, is_transit=True), methods=["PUT"]),
        Route("/transit/{cid}/{job}", partial(blobs.put, is_transit=True), methods=["PUT"]),
        Route("/transit/{cid}/{job}", blobs.get_transit, methods=["GET"]),
        Route("/job/file", partial(take_job_file, service), methods=["PUT"]),
        Route("/job/{id}/{file}", partial(answer_job_file, service, access), methods=["GET"]),
        *batch_api_routes(service.jobs, access),
        Route("/ipfs/{cid}", gateway.get, methods=["GET", "OPTIONS"]),
        Route("/ipfs/{cid}/{path:path}", gateway.get, methods=["GET", "OPTIONS"]),
        WebSocketRoute("/ws", rpc.open_session),
    ]
    app = SameSite(Starlette(routes=[*routes, *own]), is_loopback(config.host), config.urls)
    return MembersGate(app, sign_in.readers)
