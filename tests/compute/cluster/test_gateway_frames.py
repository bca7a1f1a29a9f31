"""What contributors answer passes the gateway, or fails their own call."""

from typing import Any

import pytest

from compute.cluster.gateway import encode_answer
from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Opaque
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.gateway import (
    BLOB_BYTES_MAX,
    BLOBS_PER_ANSWER_MAX,
    FRAME_BYTES_MAX,
    Answer,
    Answered,
    Done,
    GatewayFrame,
    Handlers,
    ListContributors,
    Ping,
    Signed,
    open_answer,
)
from p2p_aios.types.learning_work import JudgeRound


def read(frame: bytes) -> Answer:
    answer = schema.decode_as(GatewayFrame, frame, FRAME_BYTES_MAX)
    assert isinstance(answer, Answer)
    return answer


def test_an_answer_passes_unopened() -> None:
    """The gateway need not know what an agent answers."""
    opaque: Any = Opaque(60_000, b"of another version")
    answer = read(encode_answer(7, Answered(opaque, (b"its blob",))))
    assert (answer.id, answer.answer, answer.blobs) == (7, opaque, (b"its blob",))


@pytest.mark.parametrize(
    "blobs",
    [
        (b"",) * (BLOBS_PER_ANSWER_MAX + 1),
        (bytes(BLOB_BYTES_MAX + 1),),
        (bytes(BLOB_BYTES_MAX // 2 + (1 << 17)),) * 2,
        ("text",),
        (None,),
    ],
    ids=["too many", "too large", "too large together", "text", "nothing"],
)
def test_what_no_frame_takes_is_refused(blobs: Any) -> None:
    with pytest.raises(Unavailable, match="compute_failed"):
        encode_answer(7, Answered(Done(), blobs))


def carried(request: Any) -> Any:
    """As a frame carries it."""
    return Opaque(request.TAG, schema.encode(request))


def test_handlers_are_found_by_the_requests_type() -> None:
    handlers = Handlers({Ping: "pong", JudgeRound: "judge"})
    assert handlers.find(carried(Ping())) == (Ping(), "pong")
    with pytest.raises(Invalid, match="unknown_request"):
        handlers.find(carried(ListContributors()))
    other_version: Any = Opaque(JudgeRound.TAG, b"\x80")
    with pytest.raises(Invalid, match="schema_mismatch"):
        handlers.find(other_version)


def test_an_answer_is_of_the_expected_type_or_none() -> None:
    assert open_answer(carried(Signed(b"raw")), Signed) == Signed(b"raw")
    malformed: Any = Opaque(Signed.TAG, b"\x80")
    for answer in (carried(Done()), malformed):
        with pytest.raises(Unavailable, match="compute_failed"):
            open_answer(answer, Signed)
