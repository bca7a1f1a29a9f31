"""A compute gateway that answers one more request, which no other module knows.

python toy_gateway.py RAY_ADDRESS NODE_IP TOKEN_FILE        the real one
python toy_gateway.py alone …                               without Ray, and with nothing else
"""

import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Any

from p2p_aios.codec import schema
from p2p_aios.codec.frames import LENGTH_BYTES, encode_frame
from p2p_aios.codec.limits import Range
from p2p_aios.types.gateway import (
    Answer,
    Answered,
    Call,
    Done,
    GatewayCall,
    GatewayFrame,
    Handlers,
    StoreBlobs,
    Up,
    WorkAnswer,
    WorkRequest,
)
from p2p_aios.units import Cid, Millis


@dataclass(frozen=True, slots=True)
class Reverse(WorkRequest, tag=50_000):
    """Reverse the input. Answer: `Reversed`, and the result as a blob."""


@dataclass(frozen=True, slots=True)
class Reversed(WorkAnswer, tag=50_000):
    length: Annotated[int, Range(0, 2**32)]


def reverse(text: bytes) -> Answered[Reversed]:
    return Answered(Reversed(len(text)), (text[::-1],))


async def reverse_in_cluster(
    _: Any, _request: Reverse, inputs: Sequence[Any], _timeout_s: float
) -> Answered[Reversed]:
    return reverse(inputs[0])


def serve_alone() -> None:
    stored: dict[Cid, bytes] = {}
    handlers = Handlers({Reverse: reverse})
    send(Up(Millis(1)))
    while head := sys.stdin.buffer.read(LENGTH_BYTES):
        frame = sys.stdin.buffer.read(int.from_bytes(head, "big"))
        call: Call | StoreBlobs = schema.decode_as(GatewayCall, frame)
        if isinstance(call, StoreBlobs):
            stored.update((blob.cid, blob.data) for blob in call.blobs)
            send(Answer(call.id, Done()))
        else:
            answered = handlers.find(call.request)[1](*(stored[cid] for cid in call.inputs))
            send(Answer(call.id, answered.answer, answered.blobs))


def send(frame: object) -> None:
    sys.stdout.buffer.write(encode_frame(schema.encode_as(GatewayFrame, frame)))
    sys.stdout.buffer.flush()


if __name__ == "__main__":
    if sys.argv[1] == "alone":
        serve_alone()
    else:
        from compute.cluster.gateway import main

        main(sys.argv[1:], {Reverse: reverse_in_cluster})
