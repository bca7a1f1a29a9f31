"""Asks the head of a Ray cluster whom it lets in.

    python -m compute.cluster.knocking HOST:PORT < TOKEN

Prints `open` if it needs no token, `accepted` or `refused` for the token, or else `unknown`. Ray
itself tries a wrong token for 20 s, and cannot tell whether a token was checked at all. This is a
process of its own, because gRPC starts threads and does not bear a fork.
"""

import sys
from typing import Final

import grpc

from p2p_aios.system.terminal import say

METHOD: Final = "/ray.rpc.NodeInfoGcsService/GetClusterId"
"""The first call of every client of Ray. Its request is empty."""
ANSWER_S_MAX: Final = 15.0


def knock(address: str, token: str) -> str:
    with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        without = _call(channel, [])
        if without == "accepted":
            return "open"
        if without == "refused" and token:
            return _call(channel, [("authorization", f"Bearer {token}")])
        return without


def _call(channel: grpc.Channel, headers: list[tuple[str, str]]) -> str:
    try:
        channel.unary_unary(METHOD)(b"", timeout=ANSWER_S_MAX, metadata=headers)
    except grpc.RpcError as error:
        return "refused" if error.code() is grpc.StatusCode.UNAUTHENTICATED else "unknown"
    return "accepted"


if __name__ == "__main__":
    say(knock(sys.argv[1], sys.stdin.read()))
