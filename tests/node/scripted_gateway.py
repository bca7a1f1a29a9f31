"""A gateway child whose contributors work by script: `python scripted_gateway.py MOOD …`.

It signs real transactions with keys that anyone can make again from their names. In mood "honest"
every update is the worker's own few bytes and every judgement accepts what was served; in mood
"hostile" answers are well formed and wrong: another one's transaction, garbage, a huge output.
In mood "slow" a worker's first training takes no time, and each of its later ones SLOW_S.
"""

import sys
import threading
from typing import Any

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.frames import LENGTH_BYTES, encode_frame
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Unavailable
from p2p_aios.types.action import Action
from p2p_aios.types.compute import JobReceipt, SubmitReceipt
from p2p_aios.types.gateway import (
    FRAME_BYTES_MAX,
    Answer,
    Answered,
    Call,
    Done,
    GatewayCall,
    GatewayFrame,
    Handlers,
    Signed,
    StoreBlobs,
    Terms,
    Up,
    failure_of,
)
from p2p_aios.types.job_work import HandBackJob, RunJob
from p2p_aios.types.learning import (
    CommitUpdate,
    Reason,
    RevealUpdate,
    RoundResult,
    Score,
    Verdict,
    update_commitment,
)
from p2p_aios.types.learning_work import (
    Inspected,
    InspectRound,
    Judged,
    JudgeRound,
    RevealRound,
    TrainRound,
)
from p2p_aios.types.transaction import TransactionBody, sign_transaction
from p2p_aios.units import ZERO_HASH, Address, Hash, Millis

WORKERS = {
    key.address: key
    for key in (KeyPair.from_secret(sha256(name.encode())) for name in ("alice", "bob"))
}
AGGREGATE = b"aggregate of a script"
SLOW_S = 7.0
REQUESTS = Handlers(
    dict.fromkeys((TrainRound, RevealRound, RunJob, HandBackJob, InspectRound, JudgeRound))
)
sending = threading.Lock()


def update_of(worker: Address) -> bytes:
    return b"update of " + worker


def signed(worker: Address, terms: Terms, action: Action) -> bytes:
    key = WORKERS[worker]
    body = TransactionBody(
        terms.chain_id, key.public_key, terms.nonce, terms.fee, terms.expires, action
    )
    return sign_transaction(key, body).raw


def work(request: Any) -> Answered[Any]:
    match request:
        case TrainRound():
            update = cid_of(update_of(request.worker))
            where = (request.terms.chain_id, request.task, request.round, request.worker)
            commitment = update_commitment(*where, request.base, update, ZERO_HASH)
            commit = CommitUpdate(request.task, request.round, commitment)
            return Answered(Signed(signed(request.worker, request.terms, commit)))
        case RevealRound():
            output = update_of(request.worker)
            reveal = RevealUpdate(request.task, request.round, cid_of(output), ZERO_HASH)
            return Answered(Signed(signed(request.worker, request.terms, reveal)), (output,))
        case RunJob():
            output = b"output of " + request.worker
            receipt = JobReceipt(
                request.job,
                request.assignment,
                ZERO_HASH,
                sha256(b"".join(request.inputs) + request.arguments),
                ZERO_HASH,
                cid_of(output),
                1,
            )
            raw = signed(request.worker, request.terms, SubmitReceipt(receipt))
            return Answered(Signed(raw), (output,))
        case InspectRound():
            verdicts = tuple(
                Verdict.UNAVAILABLE if update is None else Verdict.ACCEPTED
                for update in request.updates
            )
            return Answered(Inspected(verdicts))
        case JudgeRound():
            count = len(request.updates)
            # The test sees which modules the node allows.
            score = Score(1, 1, 1 + len(request.modules))
            result = RoundResult(
                cid_of(AGGREGATE), score, (1,) * count, count, (Reason.EARNED,) * count
            )
            return Answered(Judged(result), (AGGREGATE,))
        case _:
            return Answered(Done())


def lie(request: Any, count: int) -> Answered[Any]:
    """Well formed, and of no use."""
    match request:
        case TrainRound() | RevealRound() | RunJob():
            other = CommitUpdate(Hash(bytes(32)), 0, ZERO_HASH)
            lies = (
                Answered(Signed(b"\x00garbage")),
                Answered(Signed(b"\xff" * 60_000), (bytes(1 << 20),) * 3),
                Answered(Done()),
                Answered(Signed(signed(request.worker, request.terms, other)), (b"x",)),
            )
            return lies[count % len(lies)]
        case InspectRound():
            return Answered(Inspected((Verdict.ACCEPTED,) * 200))
        case JudgeRound():
            result = RoundResult(cid_of(AGGREGATE), Score(0, 0, 0), (1,) * 200, 0)
            return Answered(Judged(result))
        case _:
            return Answered(Done())


def main(mood: str) -> None:
    send(Up(Millis(1)))
    count = 0
    trained: dict[Address, list[Hash]] = {}
    while head := sys.stdin.buffer.read(LENGTH_BYTES):
        frame = sys.stdin.buffer.read(int.from_bytes(head, "big"))
        call = schema.decode_as(GatewayCall, frame, FRAME_BYTES_MAX)
        request = call if isinstance(call, StoreBlobs) else REQUESTS.find(call.request)[0]
        count += 1
        if mood == "failing" and isinstance(call, Call):
            send(failure_of(call.id, Unavailable("worker_gone", "not here")))
        elif mood == "slow" and isinstance(request, TrainRound):
            answer = answer_to(call.id, work(request))
            threading.Timer(delay_s(request, trained), send, [answer]).start()
        elif mood == "hostile":
            send(answer_to(call.id, lie(request, count)))
        else:
            send(answer_to(call.id, work(request)))


def answer_to(id: int, answered: Answered[Any]) -> Answer:
    return Answer(id, answered.answer, answered.blobs)


def delay_s(request: TrainRound, trained: dict[Address, list[Hash]]) -> float:
    """What was trained once is only signed again."""
    tasks = trained.setdefault(request.worker, [])
    is_new = request.task not in tasks
    if is_new:
        tasks.append(request.task)
    return SLOW_S if is_new and len(tasks) > 1 else 0.0


def send(frame: object) -> None:
    with sending:
        sys.stdout.buffer.write(encode_frame(schema.encode_as(GatewayFrame, frame)))
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main(sys.argv[1])
