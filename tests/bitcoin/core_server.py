"""Serves the regtest chain as Bitcoin Core does, from the answers that Core has given.

The binary form of spent coins is that of `SerializeBlockUndo` in Core's `rest.cpp`.
"""

import json
import re
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any, Final

from testnet.bitcoin.packing import pack_compact
from tests.bitcoin.history import snapshot_after, told_blocks
from tests.bitcoin.plain import hash_twice, records

PASSWORD: Final = b"__cookie__:0f1e2d"
Replies = dict[str, list[tuple[bytes, int]]]
"""Contents and statuses, by the first word of the path or by the method. Each is given once."""


@contextmanager
def serve_core(
    regtest: Path, *, is_old: bool = False, replies: Replies | None = None
) -> Iterator[str]:
    """URL of the server. is_old: answer as versions before 30 do. replies: given first."""
    told = told_blocks(regtest)
    whole = {hash_twice(block[:80])[::-1].hex(): block for block in stored(regtest)}
    names = [block["hash"] for block in told]

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_GET(self) -> None:
            match re.split(r"[/.?]", self.path.removeprefix("/rest/")):
                case kind, *_ if replies and replies.get(kind):
                    self.reply(*replies[kind].pop(0))
                case "blockhashbyheight", height, "hex":
                    self.reply(names[int(height)].encode() + b"\n")
                case "headers", name, "bin", count:
                    at = names.index(name)
                    part = names[at : at + int(count.removeprefix("count="))]
                    self.reply(b"".join(whole[each][:80] for each in part))
                case "block", name, "bin":
                    self.reply(whole[name])
                case "spenttxouts", name, "bin" if not is_old:
                    self.reply(spent_coins(told[names.index(name)]))
                case _:
                    self.reply(b"", 404)

        def do_POST(self) -> None:
            call = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            given = b64decode(self.headers["Authorization"].removeprefix("Basic "))
            if given != PASSWORD:
                self.reply(b"", 401)
                return
            if replies and replies.get(call["method"]):
                self.reply(*replies[call["method"]].pop(0))
                return
            match call["method"], *call["params"]:
                case "getblock", name, 3:
                    result = told[names.index(name)]
                case "dumptxoutset", path, "rollback", {"rollback": int(height)}:
                    Path(path).write_bytes(snapshot_after(told, height))
                    result = {"base_height": height}
            self.reply(json.dumps({"result": result, "error": None}).encode())

        def reply(self, content: bytes, status: int = 200) -> None:
            self.send_response(status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *_: Any) -> None:
            """Say nothing."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    thread = Thread(target=server.serve_forever, args=(0.01,))
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def stored(regtest: Path) -> Iterator[bytes]:
    """All blocks. The rest of the file is empty."""
    return records((regtest / "blocks" / "blk00000.dat").read_bytes()[:300_000])


def spent_coins(block: Any) -> bytes:
    parts = [pack_compact(len(block["tx"])), b"\0"]
    for transaction in block["tx"][1:]:
        parts.append(pack_compact(len(transaction["vin"])))
        for each in transaction["vin"]:
            script = bytes.fromhex(each["prevout"]["scriptPubKey"]["hex"])
            satoshis = round(each["prevout"]["value"] * 10**8)
            parts += [satoshis.to_bytes(8, "little"), pack_compact(len(script)), script]
    return b"".join(parts)
