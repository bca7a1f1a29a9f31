"""Requests to Bitcoin Core, and what its refusals mean.

In Bitcoin Core, `httpserver.cpp` answers 403 outside `-rpcallowip`, 503 if its queue is full, and
404 without text for a path that it does not serve. `rest.cpp` answers 503 while it starts, and
gives its other reasons as text. The RPC answers 401 to a wrong password, and gives reasons as JSON.
"""

import base64
from pathlib import Path
from time import sleep
from typing import Any, Final

import httpx

from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, parse_json, read_file
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.terminal import warn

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


def send(http: httpx.Client, method: str, url: str, **content: Any) -> httpx.Response:
    """Raises Unavailable: `bitcoin_core_silent`, `bitcoin_core_busy`."""
    rests_s = iter(RESTS_S)
    while True:
        try:
            response = http.request(method, url, **content)
        except (httpx.RequestError, httpx.InvalidURL) as error:
            raise Unavailable(
                "bitcoin_core_silent",
                f"Bitcoin Core does not answer ({type(error).__name__}): check that it runs, and "
                "that --core is its address, such as http://127.0.0.1:8332. On another machine, it "
                "needs -rpcbind and -rpcallowip",
                Trait.AGAIN,
            ) from None
        is_busy = response.status_code == httpx.codes.SERVICE_UNAVAILABLE
        if not is_busy and _rpc_error(response).get("code") != RPC_IN_WARMUP:
            return response
        told, rest_s = f"Bitcoin Core is busy ({_reason(response)})", next(rests_s, None)
        if rest_s is None:
            raise Unavailable("bitcoin_core_busy", f"{told}: try again later", Trait.AGAIN)
        if rest_s == TOLD_REST_S:
            warn(f"{told}; waiting for it")
        sleep(rest_s)


def call(http: httpx.Client, url: str, cookie: Path, method: str, *params: Any) -> Any:
    """The result of a call of the RPC. Raises Invalid(`bitcoin_core_refused`), and as `send`."""
    request = {"method": method, "params": params}
    response = send(http, "POST", url, json=request, headers=_authorization(cookie))
    if response.status_code != httpx.codes.OK:
        raise refusal(f"the call `{method}`", response)
    try:
        return parse_json(response.text)["result"]
    except (FileMalformed, LookupError, TypeError):
        raise strange_answer(f"the call `{method}`") from None


def is_unserved(response: httpx.Response) -> bool:
    """Whether it knows no such path, unlike a block or undo data that it lacks."""
    return response.status_code == httpx.codes.NOT_FOUND and not response.text.strip()


def refusal(what: str, response: httpx.Response) -> Invalid:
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


def _reason(response: httpx.Response) -> str:
    text = str(_rpc_error(response).get("message", response.text)).strip()[:REASON_CHARS_MAX]
    return f"status {response.status_code}" + (f": {text}" if text else "")


def _rpc_error(response: httpx.Response) -> dict[str, Any]:
    if response.status_code == httpx.codes.OK:
        return {}
    try:
        return dict(parse_json(response.text)["error"])
    except (FileMalformed, LookupError, TypeError, ValueError):
        return {}


def _authorization(cookie: Path) -> dict[str, str]:
    try:
        secret = read_file(cookie, COOKIE_BYTES_MAX).strip()
    except (FileMissing, FileUnreadable, FileMalformed) as error:
        raise Invalid("bitcoin_core_refused", f"the cookie file cannot be used: {error}") from None
    return {"Authorization": f"Basic {base64.b64encode(secret).decode()}"}
