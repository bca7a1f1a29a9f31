"""What all protocols do with a request: admit it, read it, and send an answer or an error."""

import json
import secrets
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from compute.answers.skills import Json, parse_object
from compute.hub.agents import CallPayment, HubAnswer
from compute.hub.hub import Hub
from compute.hub.kept import OWN_KEY_CHARS_MIN, OWN_KEY_LETTERS_MIN, HubCaller
from compute.hub.uploads import UPLOAD_BYTES_MAX, UPLOAD_S_MAX, UploadRoom, lift_upload
from compute.sdk import vouchers
from p2p_aios.codec.hosts import address_group
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.api import JSON_TYPE, host_of, read_body

BODY_BYTES_MAX: Final = 1 << 20
BODY_S_MAX: Final = 20
_STATUS: Final = {
    "unauthorized": 401,
    "payment_required": 402,
    "host_wrong": 403,
    "origin_wrong": 403,
    "unknown_agent": 404,
    "path_unsupported": 404,
    "receipt_not_kept": 404,
    "body_too_slow": 408,
    "agent_ended": 410,
    "body_too_large": 413,
    "question_too_large": 413,
    "image_too_large": 413,
    "rate_limited": 429,
    "overloaded": 429,
}
_OPENAI_TYPES: Final = {401: "authentication_error", 429: "rate_limit_error", 503: "server_error"}
_OPENAI_CODES: Final = {
    "unknown_agent": "model_not_found",
    "unauthorized": "invalid_api_key",
    "context_exceeded": "context_length_exceeded",
}
HubFault = Invalid | Unavailable


class HubCall:
    """One HTTP request, and the way to its caller."""

    def __init__(self, request: Request, send: Send) -> None:
        self.request, self._send = request, send
        header = request.headers.get(vouchers.SIGNATURE_HEADER)
        self.payment = CallPayment(None if header is None else vouchers.decode_header(header))
        request.scope["aios.payment"] = self.payment
        self.id, self.caller = secrets.token_hex(16), HubCaller()
        self.body_bytes_max = BODY_BYTES_MAX
        self.status = 499
        """As nginx names it, while a caller that leaves would have got nothing."""
        self.is_streaming = False
        self.state: Json = {}
        """For the protocol's errors."""
        self.held = ExitStack()
        """Until it is answered."""
        self._room: UploadRoom | None = None

    def identify(self, hub: Hub, key: str) -> None:
        """Say for whom the hub remembers this call. key: the name of its API key, if it has one."""
        token = self.request.headers.get("authorization", "").partition(" ")[2].strip()
        is_own = len(token) >= OWN_KEY_CHARS_MIN and len(set(token)) >= OWN_KEY_LETTERS_MIN
        digest, is_stranger = sha256(token.encode()), hub.access.is_public and not key
        # A stranger could make up any number of keys, and take the room of all others.
        share = address_group(host_of(self.request)) if is_stranger else digest.hex()
        self.caller = HubCaller(digest if key or is_own else None, share)
        self.payment.caller = self.caller.secret if is_stranger else digest
        self.payment.on_answers = partial(self._keep, hub)
        if any(agent.served.image for agent in hub.agents.values()):
            self._room = hub.uploads

    async def read_bytes(self) -> bytes:
        """Raises as `read_body`, `UploadRoom.holding` and `lift_upload`."""
        size = self.request.headers.get("content-length", "")[:20]
        if self._room is None or not size.isdecimal() or int(size) <= self.body_bytes_max:
            return await read_body(self.request, self.body_bytes_max, BODY_S_MAX)
        self.held.enter_context(self._room.holding(self.caller.share))
        content = await read_body(self.request, UPLOAD_BYTES_MAX, UPLOAD_S_MAX)
        content, self.payment.upload = lift_upload(content, BODY_BYTES_MAX)
        return content

    async def read(self) -> Json:
        """After `store: false`, nothing is kept. Raises as `read_bytes` and `parse_object`."""
        if (body := parse_object(await self.read_bytes(), "the body")).get("store") is False:
            self.payment.caller = self.payment.on_answers = None
        return body

    async def emit(self, data: Json | str, event: str | None = None) -> None:
        """Send a server-sent event. Until the first one, an error still has its own status."""
        if not self.is_streaming:
            self.is_streaming = True
            await self._start(200, {"content-type": "text/event-stream", "x-accel-buffering": "no"})
        named = b"event: %s\n" % event.encode() if event else b""
        line = data.encode() if isinstance(data, str) else dump(data)
        body = b"%sdata: %s\n\n" % (named, line)
        await self._send({"type": "http.response.body", "body": body, "more_body": True})

    async def finish(self, body: bytes, status: int = 200, **headers: str) -> None:
        if not self.is_streaming:
            own = {"content-type": JSON_TYPE, "content-length": str(len(body))}
            await self._start(status, own | headers)
        await self._send({"type": "http.response.body", "body": body})

    async def forward(self, message: Message) -> None:
        """ASGI's `send`, for another application that answers."""
        self.status = message.get("status", self.status)
        if "headers" in message:
            message["headers"] = [*message["headers"], (b"x-request-id", self.id.encode())]
        await self._send(message)

    def _keep(self, hub: Hub, payment: CallPayment, answers: list[HubAnswer]) -> None:
        if payment.response is not None:
            self.caller = replace(self.caller, share=payment.response["payer"])
        hub.kept.keep_receipts(self.caller, self.id, [answer.receipt for answer in answers])

    async def _start(self, status: int, headers: dict[str, str]) -> None:
        self.status = status
        headers = {"cache-control": "no-store", "x-request-id": self.id} | headers
        if self.payment.response is not None and status == 200:
            headers[vouchers.RESPONSE_HEADER] = vouchers.encode_header(self.payment.response)
        pairs = [(name.encode(), value.encode()) for name, value in headers.items()]
        await self._send({"type": "http.response.start", "status": status, "headers": pairs})


def status_of(fault: HubFault) -> int:
    return _STATUS.get(fault.code, 503 if isinstance(fault, Unavailable) else 400)


def plain_error(_: HubCall | None, fault: HubFault) -> tuple[int, Json]:
    """OpenAI's shape, with the codes of AIOS."""
    status, param = status_of(fault), fault.details.get("param")
    kind = _OPENAI_TYPES.get(status, "invalid_request_error")
    error = {"message": fault.message, "type": kind, "param": param, "code": fault.code}
    return status, {"error": error}


def openai_error(call: HubCall, fault: HubFault) -> tuple[int, Json]:
    """With the codes that programs for OpenAI look for."""
    status, body = plain_error(call, fault)
    body["error"]["code"] = _OPENAI_CODES.get(fault.code, fault.code)
    if fault.code == "context_exceeded":
        # LiteLLM looks for these words, not for the code.
        words = "This model's maximum context length is exceeded"
        body["error"]["message"] = f"{words}: {fault.message}"
    return status, body


@dataclass(frozen=True)
class HubEndpoint:
    """An ASGI application. Its handler returns the answer, or None after it has sent its own."""

    hub: Hub
    protocol: str
    handle: Callable[[Hub, HubCall], Awaitable[Json | None]]
    describe_error: Callable[[HubCall, HubFault], tuple[int, Json]] = plain_error
    is_open: bool = False
    """Whether it needs no API key."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        call, key = HubCall(Request(scope, receive), send), ""
        try:
            access = self.hub.access
            access.check_site(call.request)
            key, limits = ("", nullcontext()) if self.is_open else access.admit(call.request)
            call.identify(self.hub, key)
            with limits, call.held:
                answer = await self.handle(self.hub, call)
            if answer is not None or call.is_streaming:
                await call.finish(b"" if answer is None else dump(answer))
        except (Invalid, Unavailable) as fault:
            await self._refuse(call, fault)
        finally:
            self.hub.metrics.requests.labels(self.protocol, key, call.status).inc()

    async def _refuse(self, call: HubCall, fault: HubFault) -> None:
        status, body = self.describe_error(call, fault)
        if call.is_streaming:
            await call.emit(body, body.get("type"))
            await call.finish(b"")
            return
        headers = {"www-authenticate": "Bearer"} if status == 401 else {}
        if status in (429, 503):
            headers["retry-after"] = str(-(-fault.details.get("retry_ms", 1000) // 1000))
        if required := fault.details.get("required"):
            headers[vouchers.REQUIRED_HEADER] = vouchers.encode_header(required)
        await call.finish(dump(body), status, **headers)


def dump(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def refuse_route(_: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)
    fault = Invalid("path_unsupported", "this hub has no such path, or not for this method")
    return Response(dump(plain_error(None, fault)[1]), error.status_code, error.headers, JSON_TYPE)
