"""Attacks on a node's RPC: the bytes that a client sends to keep the node busy.

Some attacks are valid HTTP/1.1, WebSocket and JSON-RPC, and others break a rule. A client opens a
connection, sends `opening` once, and then repeats `flood`.
"""

import json
from dataclasses import dataclass
from math import inf
from typing import Any, Final

PIECE_BYTES: Final = 1 << 16
"""Approximate size of one flood."""
MESSAGE_BYTES: Final = 1_000_000
"""Slightly less than the largest message that a node accepts."""


@dataclass(frozen=True, slots=True)
class Attack:
    """What one client does until the time is over."""

    does: str
    opening: bytes
    flood: bytes
    sends_max: float = inf
    """Number of floods on one connection. Then the client opens another one."""
    pause_s: float = 0.0
    """Pause between two floods."""
    reads: bool = True
    """Whether the client reads the answers."""
    connections: int = 1
    """Concurrent connections of each client."""
    is_socket: bool = False
    """Whether the client first opens a WebSocket."""


def _request(line: str, *headers: str, body: bytes = b"") -> bytes:
    lines = [f"{line} HTTP/1.1", "Host: 127.0.0.1", *headers]
    return "\r\n".join([*lines, "", ""]).encode() + body


def _post(body: bytes) -> bytes:
    length = f"Content-Length: {len(body)}"
    return _request("POST /", "Content-Type: application/json", length, body=body)


def _call(method: str, params: Any = None, id: int = 1) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "id": id, "method": method, "params": params}


def _post_calls(calls: object) -> bytes:
    return _post(json.dumps(calls, separators=(",", ":")).encode())


def _frame(opcode: int, payload: bytes) -> bytes:
    """A client's frame of up to 125 bytes (RFC 6455 §5.2); its mask is zero."""
    return bytes((opcode, 0x80 | len(payload))) + bytes(4) + payload


def _many(piece: bytes) -> bytes:
    return piece * max(1, PIECE_BYTES // len(piece))


UPGRADE: Final = _request(
    "GET /ws",
    "Upgrade: websocket",
    "Connection: Upgrade",
    "Sec-WebSocket-Version: 13",
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
)
_CHUNKED: Final = _request("POST /", "Content-Type: application/json", "Transfer-Encoding: chunked")
_SUBSCRIBE: Final = b"".join(
    _frame(0x81, json.dumps(_call("subscribe", [topic])).encode())
    for topic in ("blocks", "events", "receipts", "rounds") * 4
)

ATTACKS: Final = {
    "fragments": Attack(
        "a WebSocket message in frames of one byte",
        _frame(0x01, b" "),
        _many(_frame(0x00, b" ")),
        is_socket=True,
    ),
    "empty-frames": Attack(
        "a WebSocket message in empty frames",
        _frame(0x01, b""),
        _many(_frame(0x00, b"")),
        is_socket=True,
    ),
    "pongs": Attack(
        "WebSocket pongs that nobody asked for", b"", _many(_frame(0x8A, b"")), is_socket=True
    ),
    "pings": Attack(
        "WebSocket pings that want answers", b"", _many(_frame(0x89, b"x" * 125)), is_socket=True
    ),
    "chunks": Attack("a body in chunks of one byte", _CHUNKED, _many(b"1\r\n \r\n")),
    "headers": Attack(
        "requests of many small headers",
        b"",
        _request("GET /nothing", *["a:"] * 3900),
    ),
    "pipeline": Attack(
        "requests one behind the other", b"", _many(_post_calls(_call("supply.get")))
    ),
    "nowhere": Attack("requests for pages that are not there", b"", _many(_request("GET /x"))),
    "invalid": Attack("requests that are no HTTP", b"", b"\x00 \r\n\r\n", sends_max=1),
    "connections": Attack("connections opened and dropped", b"", b"G", sends_max=1),
    "handshakes": Attack(
        "WebSockets opened and dropped", b"", b"\x89", sends_max=1, is_socket=True
    ),
    "squatters": Attack(
        "idle WebSockets, as many as allowed", b"", b"", pause_s=1, connections=16, is_socket=True
    ),
    "slow-reader": Attack(
        "large answers that are never read",
        b"",
        _many(_post_calls(_call("rpc.discover"))),
        reads=False,
    ),
    "trickle": Attack(
        "a body that comes byte by byte",
        _request("POST /", "Content-Type: application/json", "Content-Length: 1000000"),
        b" ",
        pause_s=0.001,
    ),
    "json-wide": Attack(
        "large messages of tiny values", b"", _post(b"[" + b"[]," * (MESSAGE_BYTES // 3) + b"0]")
    ),
    "json-deep": Attack(
        "messages nested as deeply as can be read",
        b"",
        _post(b"[" + b",".join([b"[" * 900 + b"]" * 900] * (MESSAGE_BYTES // 1801)) + b"]"),
    ),
    "batches": Attack(
        "batches of a hundred calls",
        b"",
        _post_calls([_call("committee.get", id=id) for id in range(100)]),
    ),
    "history": Attack(
        "the costliest question again and again",
        b"",
        _post_calls(_call("block.range", {"first": 1, "count": 100})),
    ),
    "subscriptions": Attack(
        "every topic followed as often as allowed", _SUBSCRIBE, b"", pause_s=1, is_socket=True
    ),
    "submissions": Attack(
        "transactions that are none",
        b"",
        _post_calls([_call("tx.submit", {"raw": "a4" * 600}, id) for id in range(100)]),
    ),
}
