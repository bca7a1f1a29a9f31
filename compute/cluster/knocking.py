"""Asks the head of a Ray cluster whom it lets in.

    python -m compute.cluster.knocking HOST:PORT < TOKEN

| it prints | if the head |
|---|---|
| `encrypted` | accepts the token over TLS |
| `accepted` | accepts it without TLS, on this machine |
| `refused` | has another token |
| `open` | needs no token |
| `plain` | wants a token without TLS, on another machine. It does not get it |
| `unknown` | does not answer as a head |

Ray itself tries a wrong token for 20 s, and cannot tell whether a token was checked at all. This is
a process of its own, because gRPC starts threads and does not bear a fork.
"""

import os
import re
import sys
from pathlib import Path
from typing import Final

import grpc

from compute.cluster.encryption import (
    FILE_VARIABLES,
    has_user_tls,
    is_encrypted,
    locate_head,
    make_credentials,
)
from p2p_aios.system.addresses import is_this_machine
from p2p_aios.system.terminal import say

METHOD: Final = "/ray.rpc.NodeInfoGcsService/GetClusterId"
"""The first call of every client of Ray. Its request is empty."""
ANSWER_S_MAX: Final = 15.0
_OPTIONS: Final = [("grpc.enable_http_proxy", 0)]
_OTHER_AUTHORITY: Final = re.compile("handshake failed.*certificate", re.IGNORECASE)
"""gRPC tells this only in words."""


def knock(address: str, token: str) -> tuple[str, grpc.Channel | None]:
    """The answer, and a channel if the head lets this process in."""
    place = locate_head(address)
    if has_user_tls(os.environ) or is_encrypted(address):
        channel = grpc.secure_channel(place, _read_credentials(token), _OPTIONS)
        answer = _ask(channel, token)
        if answer in ("accepted", "open"):
            return "encrypted" if answer == "accepted" else answer, channel
        if answer == "refused" or has_user_tls(os.environ):
            return answer, None
    channel = grpc.insecure_channel(place, _OPTIONS)
    is_local = is_this_machine(place.rpartition(":")[0])
    answer = _ask(channel, token if is_local else "")
    if answer in ("accepted", "open"):
        return answer, channel
    return "plain" if answer == "refused" and not is_local else answer, None


def headers_of(token: str) -> list[tuple[str, str]]:
    return [("authorization", f"Bearer {token}")] if token else []


def _read_credentials(token: str) -> grpc.ChannelCredentials:
    if has_user_tls(os.environ):
        files = (Path(os.environ[name]).read_bytes() for name in FILE_VARIABLES)
        return grpc.ssl_channel_credentials(*files)
    pem = make_credentials(token.encode())
    return grpc.ssl_channel_credentials(pem, pem, pem)


def _ask(channel: grpc.Channel, token: str) -> str:
    without = _call(channel, "")
    if without == "accepted":
        return "open"
    return _call(channel, token) if without == "refused" and token else without


def _call(channel: grpc.Channel, token: str) -> str:
    try:
        channel.unary_unary(METHOD)(b"", timeout=ANSWER_S_MAX, metadata=headers_of(token))
    except grpc.RpcError as error:
        # The certificate of a head follows from its token.
        is_other = _OTHER_AUTHORITY.search(error.details() or "")
        is_refused = is_other or error.code() is grpc.StatusCode.UNAUTHENTICATED
        return "refused" if is_refused else "unknown"
    return "accepted"


if __name__ == "__main__":
    say(knock(sys.argv[1], sys.stdin.read())[0])
