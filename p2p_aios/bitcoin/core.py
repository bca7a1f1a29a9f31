"""A running Bitcoin Core, as a source of blocks.

With the option `-rest`, Bitcoin Core serves headers and blocks over HTTP, and since version 30 also
the coins that a block has spent (`/rest/spenttxouts`). Older versions tell these only through the
RPC `getblock` with verbosity 3. This is slow, because the answers are large JSON texts. It also
needs the file `.cookie` from the data folder of Bitcoin Core.

In Bitcoin Core, `httpserver.cpp` answers 403 outside `-rpcallowip`, 503 if its queue is full, and
404 without text for a path that it does not serve. `rest.cpp` answers 503 while it starts, and
gives its other reasons as text. The RPC answers 401 to a wrong password, and gives reasons as JSON.
"""

import base64
import re
from dataclasses import dataclass
from pathlib import Path
from time import monotonic, sleep
from typing import Any, Final

import httpx2
import numpy as np

from p2p_aios.bitcoin.chain import BLOCK, HEADER_BYTES, Blocks, hash_twice, row_of, shown_hash
from p2p_aios.bitcoin.folder import OUTPUT_VALUE_BYTES, outputs_of
from p2p_aios.bitcoin.groups import ANSWER, find_coins
from p2p_aios.bitcoin.integers import Data, compact_at
from p2p_aios.bitcoin.scripts import RAW_FORM, Scripts, find_raw
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, parse_json, read_file
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.proxies import find_proxy
from p2p_aios.system.terminal import warn
from p2p_aios.system.tls import client_context, require_encryption

HEADERS_MAX: Final = 2000
"""Headers that Bitcoin Core gives at once."""
WAIT_S: Final = 60.0
SAMPLED_BLOCKS: Final = 5
COOKIE_BYTES_MAX: Final = 200
REASON_CHARS_MAX: Final = 300
RESTS_S: Final = (0.1, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0)
"""Rests before each new attempt while Bitcoin Core is busy: two minutes in all."""
TOLD_REST_S: Final = 4.0
RPC_IN_WARMUP: Final = -28
PRUNED: Final = "use a Bitcoin Core that has all blocks, so without -prune"
_ADVICE: Final = {
    401: "check that the cookie is the file .cookie of this Bitcoin Core",
    403: "allow this machine with its options -rpcallowip and -rpcbind",
}


@dataclass(frozen=True, slots=True)
class Core:
    """A Bitcoin Core, by its URL."""

    url: str
    """It ends with a slash."""
    cookie: Path | None
    """File with the password for the RPC. If it is given, spent coins are asked over the RPC."""
    http: httpx2.Client

    @classmethod
    def open(cls, url: str, cookie: Path | None = None, wait_s: float | None = WAIT_S) -> "Core":
        # Loading the certificates takes long.
        tls = url.startswith("https") and client_context()
        # Without TLS, a proxy would read the password of the cookie.
        proxy = None
        if tls and (route := find_proxy(url)):
            to_proxy = client_context() if route.url.startswith("https") else None
            proxy = httpx2.Proxy(route.url, ssl_context=to_proxy, headers=route.login)
        client = httpx2.Client(timeout=wait_s, trust_env=False, verify=tls, proxy=proxy)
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
        if response.status_code != httpx2.codes.OK and not is_unserved(response):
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
        if response.status_code != httpx2.codes.OK:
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
        except LookupError, TypeError, ValueError:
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
    except Invalid, Unavailable, LookupError, TypeError:
        return True


def _join(blocks: list[list[bytes]]) -> tuple[Data, Scripts]:
    scripts = [script for block in blocks for script in block]
    length = np.array([len(script) for script in scripts], np.int64)
    at = np.cumsum(length) - length
    return Data(*scripts), Scripts(at, length, np.full_like(at, RAW_FORM))


def send(http: httpx2.Client, method: str, url: str, **content: Any) -> httpx2.Response:
    """Raises Unavailable: `bitcoin_core_silent`, `bitcoin_core_busy`."""
    rests_s = iter(RESTS_S)
    while True:
        try:
            response = http.request(method, url, **content)
        except (httpx2.RequestError, httpx2.InvalidURL) as error:
            raise Unavailable(
                "bitcoin_core_silent",
                f"Bitcoin Core does not answer ({type(error).__name__}): check that it runs, and "
                "that --core is its address, such as http://127.0.0.1:8332. On another machine, it "
                "needs -rpcbind and -rpcallowip, and with https perhaps a place in NO_PROXY",
                Trait.AGAIN,
            ) from None
        is_busy = response.status_code == httpx2.codes.SERVICE_UNAVAILABLE
        if not is_busy and _rpc_error(response).get("code") != RPC_IN_WARMUP:
            return response
        told, rest_s = f"Bitcoin Core is busy ({_reason(response)})", next(rests_s, None)
        if rest_s is None:
            raise Unavailable("bitcoin_core_busy", f"{told}: try again later", Trait.AGAIN)
        if rest_s == TOLD_REST_S:
            warn(f"{told}; waiting for it")
        sleep(rest_s)


def call(http: httpx2.Client, url: str, cookie: Path, method: str, *params: Any) -> Any:
    """The result of a call of the RPC.

    Raises Invalid: `bitcoin_core_refused`, `tls_required`; and as `send`.
    """
    require_encryption(url, "the cookie of Bitcoin Core")
    request = {"method": method, "params": params}
    response = send(http, "POST", url, json=request, headers=_authorization(cookie))
    if response.status_code != httpx2.codes.OK:
        raise refusal(f"the call `{method}`", response)
    try:
        return parse_json(response.text)["result"]
    except FileMalformed, LookupError, TypeError:
        raise strange_answer(f"the call `{method}`") from None


def is_unserved(response: httpx2.Response) -> bool:
    """Whether it knows no such path, unlike a block or undo data that it lacks."""
    return response.status_code == httpx2.codes.NOT_FOUND and not response.text.strip()


def refusal(what: str, response: httpx2.Response) -> Invalid:
    """The error for an answer that is not OK, with the reason that Bitcoin Core has given."""
    reason, advice = _reason(response), _ADVICE.get(response.status_code)
    if is_unserved(response) and response.request.method == "GET":
        advice = "start it with -rest"
    elif "prune" in reason or "not available" in reason:
        advice = PRUNED
    message = f"Bitcoin Core refused {what} ({reason})"
    return Invalid("bitcoin_core_refused", f"{message}: {advice}" if advice else message)


def strange_answer(what: str) -> Invalid:
    return Invalid(
        "bitcoin_core_refused",
        f"the answer to {what} is not one of Bitcoin Core: check its address and port",
    )


def _reason(response: httpx2.Response) -> str:
    text = str(_rpc_error(response).get("message", response.text)).strip()[:REASON_CHARS_MAX]
    return f"status {response.status_code}" + (f": {text}" if text else "")


def _rpc_error(response: httpx2.Response) -> dict[str, Any]:
    if response.status_code == httpx2.codes.OK:
        return {}
    try:
        return dict(parse_json(response.text)["error"])
    except FileMalformed, LookupError, TypeError, ValueError:
        return {}


def _authorization(cookie: Path) -> dict[str, str]:
    try:
        secret = read_file(cookie, COOKIE_BYTES_MAX).strip()
    except (FileMissing, FileUnreadable, FileMalformed) as error:
        raise Invalid("bitcoin_core_refused", f"the cookie file cannot be used: {error}") from None
    return {"Authorization": f"Basic {base64.b64encode(secret).decode()}"}
