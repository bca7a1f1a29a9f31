"""JSON-RPC and blobs over HTTP. Errors of the node are raised here again.

httpcore2 is the part of httpx2 that sends requests. Every `aios` command would wait for the rest.
"""

import json
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager
from functools import partial
from math import inf
from typing import Any, BinaryIO, Final

import httpcore2
import trio

from p2p_aios.codec.cid import parse_cid
from p2p_aios.codec.url import bearer_header, check_token
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.sdk.authorities import read_authorities, tls_fault
from p2p_aios.sdk.credentials import ClientAccess, Credentials
from p2p_aios.sdk.outbound import open_pool
from p2p_aios.sdk.pieces import gather_pieces, join_pieces, require_size, split_buffer, split_file
from p2p_aios.system.proxies import find_proxy
from p2p_aios.system.shortcuts import find_shortcut
from p2p_aios.system.tls import require_encryption
from p2p_aios.types.sign_in import members_only
from p2p_aios.types.transit import PULL_S_MAX

ANSWER_BYTES_MAX: Final = 64 << 20
"""Largest JSON answer that is accepted."""
CONNECT_S_MAX: Final = 5
ANSWER_S_MAX: Final = 40
"""Time-out for an answer. The node always answers earlier."""
GREETING_S_MAX: Final = 5
"""Time-out for the first answer of a node. If nothing answers at this port, the client need not
wait as long as for a call."""
READY_S: Final = 5
"""For how long a client of several nodes remembers whether one is ready."""
SIGN_IN_BYTES_MAX: Final = 4096
CONNECTIONS_MAX: Final = 16
IDLE_S_MAX: Final = 5
"""An idle connection is closed after this time."""
SCHEMA_QUERY: Final = "?schema=latest"
"""Nodes ignore it, except those of 0.15.0: without it they would silently leave out fields."""
TRAITS: Final = {trait.name.lower(): trait for trait in Trait}
"""Traits by their names in an answer."""

Head = tuple[int, dict[bytes, bytes]]
"""Status and headers of an answer."""
Body = bytes | Callable[[], AsyncIterator[bytes]] | None
"""A function gives the pieces from the beginning, each time that it is called."""
Failure: Final = (httpcore2.TimeoutException, httpcore2.NetworkError, httpcore2.ProtocolError)
MethodCall = tuple[str, dict[str, Any]]
"""Method and parameters."""


class Transport:
    """One node, over a few connections that stay open."""

    def __init__(
        self, url: str, token: str | None = None, access: ClientAccess | None = None
    ) -> None:
        """Raises Invalid: `token_malformed`, `ca_file_unusable`; and as `require_encryption`."""
        access = access or ClientAccess()
        if token:
            require_encryption(url, "the token of the node")
        token = check_token(token, "the token of the node") if token else None
        self.credentials = Credentials(url, token, access, self._exchange_sign_in)
        self.tls = read_authorities(access.ca_file) if url.lower().startswith("https") else None
        self.proxy = find_proxy(url)
        self._http = open_pool(
            url, self.tls, max_connections=CONNECTIONS_MAX, keepalive_expiry=IDLE_S_MAX
        )
        self._url = url
        self._is_met = False
        """Whether the node has answered anything yet."""
        self._last_id = 0
        self.has_ready_rival: Callable[[], Awaitable[bool]] | None = None
        """Tells whether another node of the client is ready. None if it has no other."""
        self._is_ready = False
        self._probed_s = -inf

    async def aclose(self) -> None:
        await self._http.aclose()

    async def call(self, method: str, params: dict[str, Any]) -> Any:
        """Call a method and return its `result`. Raises the error of the node, or
        `node_unreachable`."""
        self._last_id += 1
        request = {"jsonrpc": "2.0", "id": self._last_id, "method": method, "params": params}
        return _result(await self._post(request))

    async def batch(self, calls: Sequence[MethodCall]) -> list[Any | AiosError]:
        """The result or the error of each call, in the order of `calls`."""
        if not calls:
            return []
        first = self._last_id + 1
        self._last_id += len(calls)
        requests = [
            {"jsonrpc": "2.0", "id": first + index, "method": method, "params": params}
            for index, (method, params) in enumerate(calls)
        ]
        answers = await self._post(requests)
        if isinstance(answers, dict):
            # The batch as a whole was refused.
            _result(answers)
        if not isinstance(answers, list) or not all(isinstance(a, dict) for a in answers):
            raise _malformed("the answer to a batch must be an array")
        by_id = {answer.get("id"): answer for answer in answers}
        return [_result_or_fault(by_id.get(request["id"], {})) for request in requests]

    async def put_blob(self, data: Bytes | BinaryIO, cid: str | None = None) -> Any:
        """The node's BlobView in JSON. A file is read from its beginning, in pieces.

        cid: needed if it is not that of raw bytes.
        """
        return await self.upload("/blob" if cid is None else f"/blob/{cid}", data)

    async def upload(self, path: str, data: Bytes | BinaryIO) -> Any:
        headers = {}
        content: Body
        if isinstance(data, bytes):
            content = data
        elif isinstance(data, bytearray | memoryview):
            headers["content-length"] = str(len(data))
            content = partial(split_buffer, data)
        else:
            headers["content-length"] = str(data.seek(0, 2))
            content = partial(split_file, data)
        status, body = await self._request(
            "PUT", path + SCHEMA_QUERY, content, headers, ANSWER_BYTES_MAX
        )
        answer = _parse(body)
        return answer if status == 200 else _result(answer)

    async def ask_json(self, path: str, question: object = None) -> Any:
        """The JSON of a route: `GET path`, or `POST path` if there is a question."""
        verb, body = ("GET", None) if question is None else ("POST", json.dumps(question).encode())
        headers = {"content-type": "application/json"}
        status, answer = await self._request(verb, path, body, headers, ANSWER_BYTES_MAX)
        return _parse(answer) if status == 200 else _result(_parse(answer))

    async def get_blob(self, cid: str, bytes_max: int) -> bytes:
        """Raises Invalid(`answer_too_large`) if the blob is larger than `bytes_max`."""
        shortcut = find_shortcut(self._url)
        if shortcut and (blob := shortcut.read_blob(parse_cid(cid))):
            require_size(len(blob), bytes_max)
            return blob
        return await self.read(f"/blob/{cid}", bytes_max)

    async def read(self, path: str, bytes_max: int) -> bytes:
        status, body = await self._request("GET", path, None, {}, bytes_max)
        if status != 200:
            _result(_parse(body))
            raise _malformed(f"HTTP {status}")
        return body

    async def place_blob(self, cid: str, room: memoryview) -> memoryview:
        """As `get_blob`, without new memory. Returns the part of `room` that has the blob."""
        size = 0

        async def take(stream: AsyncIterable[bytes]) -> None:
            nonlocal size
            async for piece in stream:
                start, size = size, size + len(piece)
                require_size(size, len(room))
                room[start:size] = piece

        status, body = await self._request("GET", f"/blob/{cid}", None, {}, 0, take=take)
        if status != 200:
            _result(_parse(body))
            raise _malformed(f"HTTP {status}")
        return room[:size]

    async def blob_size(self, cid: str) -> int | None:
        """Size of a blob in bytes, or None. See `Blobs.size`."""
        heads: list[Head] = []
        status, _ = await self._request("HEAD", f"/blob/{cid}", None, {}, 0, heads.append)
        if status not in (200, 404):
            raise members_only() if status == 401 else _malformed(f"HTTP {status}")
        return int(heads[-1][1].get(b"content-length", 0)) if status == 200 else None

    async def copy_blob(self, cid: str, file: BinaryIO) -> None:
        """Append to `file` what it lacks of the blob. Its content is not checked."""
        await self.download(f"/blob/{cid}", file)

    async def download(self, path: str, file: BinaryIO) -> None:
        """Append to `file` what it lacks of the answer to `GET path`."""
        held = file.seek(0, 2)
        # The range begins with the last byte that we have, so that it is never empty.
        headers = {"range": f"bytes={held - 1}-"} if held else {}

        def start(head: Head) -> None:
            if head[0] in (200, 206):
                file.seek(held - 1 if head[0] == 206 else 0)
                file.truncate()

        async def take(stream: AsyncIterable[bytes]) -> None:
            async for piece in gather_pieces(stream):
                await trio.to_thread.run_sync(file.write, piece)

        status, body = await self._request("GET", path, None, headers, 0, start, take)
        if status not in (200, 206):
            _result(_parse(body))
            raise _malformed(f"HTTP {status}")

    async def _post(self, request: Any) -> Any:
        body = json.dumps(request, separators=(",", ":")).encode("ascii")
        if shortcut := find_shortcut(self._url):
            return _parse(await shortcut.answer(body) or b"")
        headers = {"content-type": "application/json"}
        _, answer = await self._request("POST", f"/{SCHEMA_QUERY}", body, headers, ANSWER_BYTES_MAX)
        return _parse(answer)

    async def is_ready(self, *, is_fresh: bool = False) -> bool:
        """Whether the node answers, and does not say that it is stalled or behind."""
        if is_fresh or trio.current_time() >= self._probed_s + READY_S:
            try:
                await self._probe()
            except Unavailable:
                self._is_ready, self._probed_s = False, trio.current_time()
        return self._is_ready

    async def _probe(self) -> None:
        status = await self._knock("/ready")
        self._is_ready, self._probed_s = status not in (401, 503), trio.current_time()

    async def _knock(self, path: str) -> int:
        """As `_head`, but this signs in if a private network demands it."""
        token, status = self.credentials.token, await self._head(path)
        if status == 401 and await self.credentials.renew(token, is_optional=True):
            return await self._head(path)
        return status

    async def _head(self, path: str) -> int:
        with self._failures():
            async with self._stream("HEAD", path, None, {}, GREETING_S_MAX) as response:
                await response.aread()
        self._is_met = True
        return response.status

    async def greet(self) -> None:
        """See whether the node is worth asking.

        Raises Unavailable: `node_not_ready` if another node is ready, and as `_failures`.
        """
        if self.has_ready_rival is not None:
            if not self._is_met or trio.current_time() >= self._probed_s + READY_S:
                await self._probe()
            if not self._is_ready and await self.has_ready_rival():
                raise not_ready(self._url)
        elif not self._is_met:
            await self._knock("/")

    async def is_refusing(self) -> bool:
        """Whether the node refuses to be read with the token of this client, or without one."""
        return await self._head("/") == 401

    async def socket_token(self) -> str | None:
        """The token for a new WebSocket. It cannot tell that a token is too old."""
        self.credentials.doubt()
        await self.credentials.prepare()
        token = self.credentials.token
        if await self.is_refusing():
            await self.credentials.renew(token)
        return self.credentials.token

    async def get_metrics(self, bytes_max: int) -> bytes:
        """Empty if the node does not tell them."""
        status, body = await self._request("GET", "/metrics", None, {}, bytes_max)
        return body if status == 200 else b""

    async def join(self, transaction: bytes) -> Any:
        """The JoinProgress of a signed AcceptInvitation, in JSON."""
        (status, _), answer = await self._send("POST", "/join", transaction, {}, SIGN_IN_BYTES_MAX)
        if status in (401, 404):
            raise Unavailable(
                "unknown_invitation",
                f"{self._url} does not know this invitation; it is behind, or of another network",
                Trait.ELSEWHERE,
            )
        return _parse(answer) if status == 200 else _result(_parse(answer))

    async def _exchange_sign_in(self, request: Any) -> Any:
        if request is not None:
            require_encryption(self._url, "your sign-in")
        verb, body = ("GET", None) if request is None else ("POST", json.dumps(request).encode())
        headers = {"content-type": "application/json"}
        (status, _), answer = await self._send(verb, "/sign-in", body, headers, SIGN_IN_BYTES_MAX)
        return _parse(answer) if status == 200 else _result(_parse(answer))

    async def _request(
        self,
        verb: str,
        path: str,
        body: Body,
        headers: dict[str, str],
        bytes_max: int,
        meet: Callable[[Head], object] = lambda _: None,
        take: Callable[[AsyncIterable[bytes]], Awaitable[None]] | None = None,
    ) -> tuple[int, bytes]:
        """Status and body of the answer. If it is a success and `take` is given, the body goes
        there. `meet` sees the head of the answer first.

        If the node demands a token, this signs in and sends the request once more.
        """
        send = partial(self._send, verb, path, body, headers, bytes_max, meet, take)
        await self.greet()
        # A refusal may get lost while a large body is still being sent.
        await self.credentials.prepare(is_needed=verb == "PUT")
        token = self.credentials.token
        (status, told), answer = await send()
        is_demanded = status == 401 or (verb == "POST" and _demands_token(answer))
        if (is_demanded or b"www-authenticate" in told) and await self.credentials.renew(
            token, is_optional=not is_demanded
        ):
            (status, _), answer = await send()
        if status == 401:
            self.credentials.raise_refusal()
        return status, answer

    async def _send(
        self,
        verb: str,
        path: str,
        body: Body,
        headers: dict[str, str],
        bytes_max: int,
        meet: Callable[[Head], object] = lambda _: None,
        take: Callable[[AsyncIterable[bytes]], Awaitable[None]] | None = None,
    ) -> tuple[Head, bytes]:
        content = body() if callable(body) else body
        wait_s = ANSWER_S_MAX + (PULL_S_MAX if path.startswith(("/transit/", "/rounds/")) else 0)
        with self._failures():
            async with self._stream(verb, path, content, headers, wait_s) as response:
                is_success = 200 <= response.status < 300
                head = response.status, {name.lower(): value for name, value in response.headers}
                meet(head)
                if take is not None and is_success:
                    await take(response.aiter_stream())
                    return head, b""
                answer_bytes_max = bytes_max if is_success else ANSWER_BYTES_MAX
                answer = await join_pieces(response.aiter_stream(), answer_bytes_max)
        is_page = head[1].get(b"content-type", b"").startswith(b"text/html")
        if self.proxy is not None and is_page and (response.status == 403 or response.status > 500):
            # A proxy that inspects TLS opens the tunnel first, and refuses inside of it.
            raise self.proxy.refusal(response.status, Trait.UNDECIDED)
        if response.status == 503 and not answer:
            raise Unavailable("overloaded", f"{self._url} is too busy; try again", Trait.AGAIN)
        return head, answer

    @contextmanager
    def _failures(self) -> Iterator[None]:
        """Raises Unavailable: `node_unreachable`, `certificate_untrusted`, `tls_absent`."""
        try:
            yield
        except Failure as error:
            self.credentials.doubt()
            if isinstance(error, httpcore2.ConnectError) and (wrong := tls_fault(self._url, error)):
                raise wrong from None
            hint = self.proxy.describe("is on the way") if self.proxy else "is the node running?"
            fault = Unavailable(
                "node_unreachable",
                f"no answer from {self._url} ({_reason(error)}); {hint}",
                Trait.AGAIN,
            )
            if not isinstance(error, httpcore2.ConnectError | httpcore2.ConnectTimeout):
                # The request was sent. Only the answer is missing.
                fault.mark(Trait.UNDECIDED)
            raise fault from None

    def _stream(
        self,
        verb: str,
        path: str,
        body: bytes | AsyncIterator[bytes] | None,
        headers: dict[str, str],
        answer_s_max: float,
    ) -> AbstractAsyncContextManager[httpcore2.Response]:
        given = [(name.encode("ascii"), value.encode("ascii")) for name, value in headers.items()]
        if token := self.credentials.token:
            given.append((b"authorization", bearer_header(token)))
        limits = dict.fromkeys(("read", "write", "pool"), answer_s_max)
        return self._http.stream(
            verb,
            f"{self._url}{path}",
            headers=given,
            content=body,
            extensions={"timeout": {"connect": CONNECT_S_MAX, **limits}},
        )


def _demands_token(body: bytes) -> bool:
    """Whether a call was refused for lack of a token."""
    if b'"unauthorized"' not in body:
        return False
    parsed = _parse(body)
    for answer in parsed if isinstance(parsed, list) else [parsed]:
        match answer:
            case {"error": {"data": {"code": "unauthorized"}}}:
                return True
    return False


def not_ready(url: str) -> Unavailable:
    return Unavailable(
        "node_not_ready", f"{url} is stalled or behind", Trait.AGAIN, Trait.ELSEWHERE
    )


def fault_of(error: Any) -> AiosError:
    """The exception of the node, from the `error` member of a response.

    Traits that this client does not know are left out.
    """
    try:
        data = dict(error["data"])
        kind = {"invalid": Invalid, "unavailable": Unavailable}[data.pop("kind")]
        traits = [TRAITS[name] for name in data.pop("traits") if name in TRAITS]
        return kind(str(data.pop("code")), str(error["message"]), *traits, **data)
    except KeyError, TypeError, ValueError:
        return _malformed(f"error {str(error)[:200]}")


def _result(answer: Any) -> Any:
    if not isinstance(answer, dict):
        raise _malformed("an answer must be an object")
    result = _result_or_fault(answer)
    if isinstance(result, AiosError):
        raise result
    return result


def _result_or_fault(answer: dict[str, Any]) -> Any | AiosError:
    if "error" in answer:
        return fault_of(answer["error"])
    if "result" not in answer:
        return _malformed("neither a result nor an error")
    return answer["result"]


def _parse(body: bytes) -> Any:
    try:
        return json.loads(body)
    except ValueError, RecursionError:
        start = body[:80].decode(errors="replace")
        raise _malformed(f"{start!r} is not JSON; is this the URL of an AIOS node?") from None


def _malformed(why: str) -> Unavailable:
    return Unavailable(
        "answer_malformed",
        f"the node sent an invalid answer: {why}",
        Trait.ELSEWHERE,
        Trait.UNDECIDED,
    )


def _reason(error: Exception) -> str:
    if isinstance(error, httpcore2.ReadTimeout):
        return "something listens there, but does not answer"
    return str(error) or type(error).__name__
