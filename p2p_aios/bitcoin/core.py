"""A running Bitcoin Core, as a source of blocks.

With the option `-rest`, Bitcoin Core serves headers and blocks over HTTP, and since version 30 also
the coins that a block has spent (`/rest/spenttxouts`). Older versions tell these only through the
RPC `getblock` with verbosity 3. This is slow, because the answers are large JSON texts. It also
needs the file `.cookie` from the data folder of Bitcoin Core.
"""

import re
from dataclasses import dataclass
from pathlib import Path
from time import monotonic
from typing import Any, Final

import httpx
import numpy as np

from p2p_aios.bitcoin.chain import BLOCK, HEADER_BYTES, Blocks, hash_twice, row_of, shown_hash
from p2p_aios.bitcoin.core_http import PRUNED, call, is_unserved, refusal, send, strange_answer
from p2p_aios.bitcoin.folder import OUTPUT_VALUE_BYTES, outputs_of
from p2p_aios.bitcoin.groups import ANSWER, find_coins
from p2p_aios.bitcoin.integers import Data, compact_at
from p2p_aios.bitcoin.scripts import RAW_FORM, Scripts, find_raw
from p2p_aios.errors import Invalid, Trait, Unavailable

HEADERS_MAX: Final = 2000
"""Headers that Bitcoin Core gives at once."""
WAIT_S: Final = 60.0
SAMPLED_BLOCKS: Final = 5


@dataclass(frozen=True, slots=True)
class Core:
    """A Bitcoin Core, by its URL."""

    url: str
    """It ends with a slash."""
    cookie: Path | None
    """File with the password for the RPC. If it is given, spent coins are asked over the RPC."""
    http: httpx.Client

    @classmethod
    def open(cls, url: str, cookie: Path | None = None, wait_s: float | None = WAIT_S) -> "Core":
        # Loading the certificates takes long.
        client = httpx.Client(timeout=wait_s, trust_env=False, verify=url.startswith("https"))
        return cls(f"{url.rstrip('/')}/", cookie, client)

    def headers(self) -> Blocks:
        """Headers of the chain. Raises Invalid(`bitcoin_core_refused`), and as `send`."""
        named = self._get("blockhashbyheight/0.hex").strip()
        if not re.fullmatch(b"[0-9a-f]{64}", named):
            raise strange_answer("/rest/blockhashbyheight")
        first = bytes.fromhex(named.decode())[::-1]
        rows: list[Any] = []
        while True:
            start = rows[-1][0] if rows else first
            data = self._get(f"headers/{shown_hash(start)}.bin?count={HEADERS_MAX}")
            parts = [data[at : at + HEADER_BYTES] for at in range(0, len(data), HEADER_BYTES)]
            # Each answer begins with the last block of the one before it.
            if len(data) % HEADER_BYTES or hash_twice(parts[0]) != start:
                raise strange_answer("/rest/headers")
            rows += [row_of(header) for header in parts[1 if rows else 0 :]]
            if len(parts) < HEADERS_MAX:
                return np.array(rows, BLOCK)

    def spent(self, blocks: Blocks) -> tuple[Data, Scripts]:
        """Scripts of the coins that some blocks have spent. Raises as `headers`."""
        if self.cookie is not None:
            return _join([self._tell_block(self.cookie, bytes(each)) for each in blocks["hash"]])
        answers = [
            self._get(f"spenttxouts/{shown_hash(bytes(each))}.bin") for each in blocks["hash"]
        ]
        data = Data(*answers)
        stops = np.cumsum([len(answer) for answer in answers])
        # First the number of transactions, then a zero: the first transaction spends nothing.
        heads = np.array([compact_at(answer, 0)[1] + 1 for answer in answers])
        coins = find_coins(data, ANSWER, np.append(0, stops[:-1]) + heads, stops)
        return data, find_raw(data, coins + OUTPUT_VALUE_BYTES)

    def created(self, blocks: Blocks) -> tuple[Data, Scripts]:
        """Scripts of the coins that some blocks have created. Raises as `headers`."""
        names = [shown_hash(bytes(each)) for each in blocks["hash"]]
        return outputs_of([self._get(f"block/{name}.bin") for name in names])

    def tells_spent(self, block: bytes) -> bool:
        """Whether it tells spent coins over REST, as since version 30. Raises as `headers`."""
        path = f"rest/spenttxouts/{shown_hash(block)}.bin"
        response = send(self.http, "GET", self.url + path)
        if response.status_code != httpx.codes.OK and not is_unserved(response):
            raise refusal(f"/{path}", response)
        return not is_unserved(response)

    def estimate(self, blocks: Blocks) -> float:
        """Seconds that `spent` needs for some blocks, from a few of them."""
        sample = blocks[:: max(1, len(blocks) // SAMPLED_BLOCKS)]
        start = monotonic()
        self.spent(sample)
        return (monotonic() - start) / len(sample) * len(blocks)

    def _get(self, path: str) -> bytes:
        response = send(self.http, "GET", f"{self.url}rest/{path}")
        if response.status_code != httpx.codes.OK:
            raise refusal(f"/rest/{path}", response)
        if not response.content:  # headers, if the block has just lost against another one
            raise Unavailable(
                "bitcoin_core_busy",
                f"Bitcoin Core has answered /rest/{path} with nothing: try again later",
                Trait.AGAIN,
            )
        return response.content

    def _tell_block(self, cookie: Path, block: bytes) -> list[bytes]:
        """Scripts of all coins that a block has spent, over the RPC."""
        told = call(self.http, self.url, cookie, "getblock", shown_hash(block), 3)
        try:
            # The first transaction spends nothing.
            inputs = [spent for transaction in told["tx"][1:] for spent in transaction["vin"]]
            if all("prevout" in spent for spent in inputs):
                return [bytes.fromhex(spent["prevout"]["scriptPubKey"]["hex"]) for spent in inputs]
        except (LookupError, TypeError, ValueError):
            raise strange_answer("the call `getblock`") from None
        # Without undo data, Bitcoin Core leaves them out and reports no error.
        raise Invalid(
            "undo_missing",
            f"Bitcoin Core does not tell which coins block {shown_hash(block)} has spent: {PRUNED}",
        )


def write_snapshot(url: str, cookie: Path, path: Path, height: int) -> None:
    """Let Bitcoin Core write the coins after a block to a file. This takes minutes to hours.

    path: absolute. Both programs must see this file.

    Raises as `Core.headers`.
    """
    core = Core.open(url, wait_s=None)
    call(core.http, core.url, cookie, "dumptxoutset", str(path), "rollback", {"rollback": height})


def is_dumping(url: str, cookie: Path) -> bool:
    """Whether Bitcoin Core may be writing a snapshot: True unless it says that it is not."""
    core = Core.open(url)
    try:
        running = call(core.http, core.url, cookie, "getrpcinfo")["active_commands"]
        return any(command["method"] == "dumptxoutset" for command in running)
    except (Invalid, Unavailable, LookupError, TypeError):
        return True


def _join(blocks: list[list[bytes]]) -> tuple[Data, Scripts]:
    scripts = [script for block in blocks for script in block]
    length = np.array([len(script) for script in scripts], np.int64)
    at = np.cumsum(length) - length
    return Data(*scripts), Scripts(at, length, np.full_like(at, RAW_FORM))
