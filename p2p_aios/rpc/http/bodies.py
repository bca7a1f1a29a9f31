"""Bodies of HTTP requests and answers, with limits for time and memory."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

import trio
from starlette.datastructures import MutableHeaders
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.rpc.jsonrpc.dispatch import write_json
from p2p_aios.rpc.jsonrpc.faults import error_response

JSON_TYPE: Final = "application/json"
UNSENT_BYTES_MAX: Final = 128 << 20
"""Largest total size of answers that clients have not received yet."""
_STATUS: Final = {
    "body_too_large": 413,
    "body_too_slow": 408,
    "range_wrong": 416,
    "content_type_wrong": 415,
    "unauthorized": 401,
    "sign_in_expired": 401,
    "members_only": 401,
    "sign_in_not_member": 403,
    "member_removed": 403,
    "link_wrong": 403,
    "sign_in_off": 403,
    "sign_in_url_wrong": 403,
    "account_empty": 403,
    "upload_quota_used": 429,
    "length_required": 411,
    "host_wrong": 403,
    "origin_wrong": 403,
    "blob_unavailable": 404,
    "blob_absent": 404,
    "part_not_open": 404,
    "part_not_yours": 403,
    "item_absent": 404,
    "unknown_study": 404,
    "slot_not_open": 404,
    "slot_dropped": 410,
    "slot_full": 413,
    "slot_not_yours": 403,
    "study_not_yours": 403,
    "unknown_job": 404,
    "job_unfinished": 404,
    "unknown_file": 404,
    "jobs_storage_full": 413,
    "operator_only": 403,
    "path_unsupported": 404,
    "blob_not_cached": 412,
    "rate_limited": 429,
}


async def read_body(request: Request, bytes_max: int, seconds_max: float) -> bytes:
    """Read the whole body of a request.

    Raises Invalid(`body_too_large`), Unavailable(`body_too_slow`, `client_gone`).
    """
    announced = request.headers.get("content-length", "0")
    if announced.isdecimal() and len(announced) < 20 and int(announced) > bytes_max:
        raise _too_large(bytes_max)
    body = bytearray()
    with trio.move_on_after(seconds_max):
        try:
            async for piece in request.stream():
                body += piece
                if len(body) > bytes_max:
                    raise _too_large(bytes_max)
        except ClientDisconnect:
            raise Unavailable(
                "client_gone", "the connection closed before the end of the body"
            ) from None
        return bytes(body)
    raise Unavailable("body_too_slow", f"the body did not arrive within {seconds_max} s")


def http_status(fault: Invalid | Unavailable) -> int:
    return _STATUS.get(fault.code, 503 if isinstance(fault, Unavailable) else 400)


def refuse(fault: Invalid | Unavailable) -> Response:
    """A JSON-RPC error for the whole message, with a suitable HTTP status."""
    status = http_status(fault)
    # The rest of the request is not read, so the connection cannot be used for another one.
    headers = {"connection": "close"}
    if status == 401 or fault.details.get("sign_in"):
        # RFC 9110 §11.6.1: with a token, the answer might be another one.
        headers["www-authenticate"] = "Bearer"
    return Response(write_json(error_response(fault)), status, headers, media_type=JSON_TYPE)


def with_headers(send: Send, headers: Mapping[str, str]) -> Send:
    """These headers replace those of the answer."""

    async def send_changed(message: Message) -> None:
        if message["type"] == "http.response.start":
            MutableHeaders(scope=message).update(headers)
        await send(message)

    return send_changed


class Unsent:
    """Limits the memory for answers that clients have not received yet."""

    def __init__(self) -> None:
        self._held_bytes = 0

    @contextmanager
    def holding(self, size: int) -> Iterator[None]:
        """Count an answer of this size while it is sent. Raises Unavailable(`overloaded`)."""
        if self._held_bytes + size > UNSENT_BYTES_MAX:
            raise Unavailable(
                "overloaded", "too many answers are waiting to be sent; try again", Trait.AGAIN
            )
        self._held_bytes += size
        try:
            yield
        finally:
            self._held_bytes -= size


class CountedResponse(Response):
    """A JSON answer that is counted in `Unsent` while it is sent."""

    def __init__(self, content: bytes, unsent: Unsent) -> None:
        super().__init__(content, media_type=JSON_TYPE)
        self._unsent = unsent

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            with self._unsent.holding(len(self.body)):
                await super().__call__(scope, receive, send)
        except Unavailable as fault:
            await refuse(fault)(scope, receive, send)


def take(limiter: trio.CapacityLimiter) -> None:
    """Take a place, which the caller releases. Raises Unavailable(`overloaded`)."""
    try:
        limiter.acquire_nowait()
    except trio.WouldBlock:
        raise Unavailable(
            "overloaded", "too many requests at the same time; try again soon", Trait.AGAIN
        ) from None


def _too_large(bytes_max: int) -> Invalid:
    return Invalid("body_too_large", f"at most {bytes_max} bytes are accepted here")
