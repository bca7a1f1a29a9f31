"""The agent over its real socket, asked by the actor that asks it in a cluster: what it signs, and
what it refuses."""

import gc
import os
import threading
import weakref
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import numpy as np
import pytest
import trio

from compute.cluster.environment import AGENT_SOCKET
from compute.contributor.actor import ContributorActor
from compute.contributor.agent import Agent, Policy
from compute.contributor.agent_socket import open_agent_socket
from compute.contributor.assigned_jobs import FINISHED_MAX
from compute.contributor.offering import USUAL_KINDS
from compute.contributor.orders import DueSlice, OrderedRound, Orders
from compute.contributor.requests import default_answers
from compute.exact.parameters import read_update, write_parameters
from compute.exact.shard import read_shard
from compute.jobs import JobOutput
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.privacy.consent import Consent
from compute.receipts import code_digest, environment_digest
from compute.standing import ROWS, score_standing
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.frames import encode_frame
from p2p_aios.codec.tagged import Opaque
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.types.action import Action
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.compute import (
    AggregateArguments,
    EvaluateArguments,
    JobKind,
    RegisterWorker,
    StandingArguments,
    SubmitReceipt,
    TrainArguments,
    input_digest,
)
from p2p_aios.types.gateway import (
    AgentCall,
    AgentReply,
    Answered,
    Contributor,
    Describe,
    Failure,
    Signed,
    Terms,
    WorkAnswer,
    error_of,
    open_answer,
)
from p2p_aios.types.job_work import RunJob
from p2p_aios.types.learning import (
    CommitUpdate,
    RevealUpdate,
    Score,
    Verdict,
    update_commitment,
)
from p2p_aios.types.learning_work import RevealRound, RevealSlice, TrainRound
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.types.transaction import check_transaction
from p2p_aios.units import ZERO_HASH, Address, Amount, Cid, Hash, Height
from tests.ledger.world import WORKER_BOND

CHAIN = Hash(b"c" * 32)
TASK = Hash(b"t" * 32)
KEY = KeyPair.from_secret(b"\x07" * 32)
FEE_MAX = Amount(1000)
SPEC = ModelSpec(ModelKind.LINEAR, (3, 2), Activation.RELU)
PLAN = TrainingPlan(epochs=1, batch=8, learning_rate=100_000_000)
BASE = write_parameters(initial_parameters(SPEC, b"agent"))
KINDS = USUAL_KINDS
AGREED = Consent(is_private_only=False)
TERMS = Terms(CHAIN, nonce=3, fee=Amount(10), expires=Height(90))
TRAIN = TrainRound(KEY.address, TERMS, TASK, 4, SPEC, PLAN, 1 << 26, cid_of(BASE))
REVEAL = RevealRound(KEY.address, TERMS, TASK, 4, cid_of(BASE))


@asynccontextmanager
async def open_agent(
    folder: Path, data: LocalData, orders: Orders | None = None, **policy: Any
) -> AsyncIterator[Path]:
    """Path of a served agent's socket; one that believes whoever asks, unless `orders` are told."""
    rules = replace(Policy(CHAIN, FEE_MAX, KINDS, AGREED), **policy)
    path = folder / "agent.sock"
    agent = Agent(KEY, rules, data, folder, orders)
    async with open_agent_socket(default_answers(agent), path):
        yield path


async def call_agent(
    path: Path, request: Any, blobs: Sequence[bytes] = (), expected: type[WorkAnswer] = Signed
) -> Answered[Any]:
    """What the agent answers; raises the error it answers."""
    with mock.patch.dict(os.environ, {AGENT_SOCKET: str(path)}):
        actor = ContributorActor()
    header = schema.encode(AgentCall(len(blobs), request))
    frame, outputs = await trio.to_thread.run_sync(actor.call, 20.0, header, *blobs)
    reply = schema.decode_as(AgentReply, frame)
    if isinstance(reply, Failure):
        raise error_of(reply)
    return Answered(open_answer(reply.answer, expected), outputs)


class Given(NamedTuple):
    raw: bytes
    """The signed transaction."""
    output: bytes
    """The blob that came with it, if there was one."""


async def ask(path: Path, request: Any, *blobs: bytes) -> Given:
    answered = await call_agent(path, request, blobs)
    return Given(answered.answer.raw, b"".join(answered.blobs))


def action_of(signed: Given | Signed) -> Action:
    """The action of a transaction that the chain would take."""
    checked = check_transaction(signed.raw, CHAIN, RULEBOOK.vocabulary)
    assert checked.sender == KEY.address
    assert (checked.body.nonce, checked.body.fee, checked.body.expires) == (3, 10, 90)
    return checked.body.action


async def test_train_then_reveal_opens_the_commitment(tmp_path: Path, tiny_data: LocalData) -> None:
    async with open_agent(tmp_path, tiny_data) as path:
        assert path.stat().st_mode & 0o777 == 0o600
        committed = await ask(path, TRAIN, BASE)
        revealed = await ask(path, REVEAL)
    commit, reveal = action_of(committed), action_of(revealed)
    assert isinstance(commit, CommitUpdate)
    assert isinstance(reveal, RevealUpdate)
    assert committed.output == b""
    assert reveal.update == cid_of(revealed.output)
    assert commit.commitment == update_commitment(
        CHAIN, TASK, 4, KEY.address, cid_of(BASE), reveal.update, reveal.salt
    )
    assert not isinstance(read_update(revealed.output, SPEC, TRAIN.update_limit), Verdict)


async def test_a_round_has_one_commitment_even_after_a_crash(
    tmp_path: Path, tiny_data: LocalData
) -> None:
    async with open_agent(tmp_path, tiny_data) as path:
        replies: list[Given] = []

        async def train() -> None:
            replies.append(await ask(path, TRAIN, BASE))

        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(train)
    # A new process has other data in memory, yet must stand by what it committed.
    other = LocalData(tiny_data.x + 1, tiny_data.y)
    async with open_agent(tmp_path, other) as path:
        replies.append(await ask(path, TRAIN, BASE))
        again = replace(TRAIN, terms=replace(TERMS, nonce=9))
        renewed = await ask(path, again, BASE)
        revealed = action_of(await ask(path, REVEAL))
    assert len({reply.raw for reply in replies}) == 1
    body = check_transaction(renewed.raw, CHAIN, RULEBOOK.vocabulary).body
    assert body.nonce == 9
    assert body.action == action_of(replies[0])
    assert isinstance(revealed, RevealUpdate)


async def test_a_reveal_does_not_wait_for_work_under_way(
    tmp_path: Path, tiny_data: LocalData, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nor does signing a commitment or a receipt again: windows close while others train."""
    job = receipt_for(JobKind.TRAIN, TrainArguments(SPEC, PLAN), (BASE,))
    later = replace(TERMS, nonce=12)
    begun, go_on = trio.Event(), threading.Event()
    in_trio = trio.lowlevel.current_trio_token()

    def never_ending(*_: object) -> object:
        in_trio.run_sync_soon(begun.set)
        go_on.wait(30)
        raise Invalid("training_diverged", "at last")

    async def train_another() -> None:
        with pytest.raises(Invalid, match="training_diverged"):
            await ask(path, replace(TRAIN, round=5), BASE)

    async with open_agent(tmp_path, tiny_data) as path:
        committed = await ask(path, TRAIN, BASE)
        done = await ask(path, job, BASE)
        standing = receipt_for(JobKind.STANDING, StandingArguments(ZERO_HASH, Amount(0)), ())
        monkeypatch.setattr("compute.training.trainer.train_update", never_ending)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(train_another)
            await begun.wait()
            with trio.fail_after(10):
                assert (await ask(path, REVEAL)).output
                again = await ask(path, replace(TRAIN, terms=later), BASE)
                assert (await ask(path, standing)).output
                monkeypatch.setattr("compute.contributor.assigned_jobs.run_job", never_ending)
                receipt = await ask(path, replace(job, terms=later), BASE)
            go_on.set()
    for first, second in ((committed, again), (done, receipt)):
        body = check_transaction(second.raw, CHAIN, RULEBOOK.vocabulary).body
        assert (body.nonce, body.action) == (12, action_of(first))
    assert receipt.output == done.output


async def test_of_finished_jobs_the_last_are_remembered(
    tmp_path: Path, tiny_data: LocalData, monkeypatch: pytest.MonkeyPatch
) -> None:
    runs: list[int] = []

    def run(request: RunJob, *_: object) -> JobOutput:
        runs.append(request.assignment)
        return JobOutput(b"output", 1)

    monkeypatch.setattr("compute.contributor.assigned_jobs.run_job", run)
    job = receipt_for(JobKind.EVALUATE, EvaluateArguments(SPEC), (BASE,))
    async with open_agent(tmp_path, tiny_data) as path:
        for number in (*range(FINISHED_MAX + 1), FINISHED_MAX, 0):
            await ask(path, replace(job, assignment=number), BASE)
    assert runs == [*range(FINISHED_MAX + 1), 0]


REFUSED: dict[str, tuple[Any, str]] = {
    "another chain": (
        replace(TRAIN, terms=replace(TERMS, chain_id=Hash(bytes(32)))),
        "wrong_chain",
    ),
    "a high fee": (
        replace(TRAIN, terms=replace(TERMS, fee=Amount(FEE_MAX + 1))),
        "fee_over_limit",
    ),
    "another worker": (replace(TRAIN, worker=Address(bytes(20))), "wrong_worker"),
    "another base": (replace(TRAIN, base=cid_of(b"other")), "blob_mismatch"),
    "a wild learning rate": (
        replace(TRAIN, plan=TrainingPlan(16, 1, 10**12)),
        "training_diverged",
    ),
    "a tight limit": (replace(TRAIN, update_limit=1), "update_out_of_range"),
    "another shape": (
        replace(TRAIN, model=ModelSpec(ModelKind.LINEAR, (4, 2), Activation.RELU)),
        "model_misshapen",
    ),
    "no such commitment": (replace(REVEAL, round=5), "blob_mismatch"),
}


@pytest.mark.parametrize(("request_", "code"), REFUSED.values(), ids=REFUSED)
async def test_refusals_have_codes(
    tmp_path: Path, tiny_data: LocalData, request_: Any, code: str
) -> None:
    blobs = (BASE,) if isinstance(request_, TrainRound) else ()
    expected = "not_committed" if isinstance(request_, RevealRound) else code
    async with open_agent(tmp_path, tiny_data) as path:
        with pytest.raises(Invalid) as caught:
            await call_agent(path, request_, blobs)
        assert caught.value.code == expected
        assert (await call_agent(path, Describe(), (), Contributor)).answer.address == KEY.address


async def test_kinds_outside_the_policy_do_not_run(tmp_path: Path, tiny_data: LocalData) -> None:
    job = RunJob(KEY.address, TERMS, TASK, 0, JobKind.AGGREGATE, (), b"")
    async with open_agent(tmp_path, tiny_data, kinds=(JobKind.EVALUATE,)) as path:
        for request in (TRAIN, job):
            with pytest.raises(Invalid) as caught:
                await call_agent(path, request, (BASE,))
            assert caught.value.code == "kind_not_allowed"


class Ordered:
    """Says who ordered everything."""

    def __init__(self, submitter: Address) -> None:
        self._submitter = submitter

    async def order_of_round(self, _: TrainRound) -> OrderedRound:
        return OrderedRound(self._submitter, 1)

    async def submitter_of_job(self, _: RunJob) -> Address:
        return self._submitter

    async def due_slice(self, _: RevealSlice) -> DueSlice:
        raise Unavailable("unknown_order", "nobody asked for rows")


FRIEND, STRANGER = Address(b"f" * 20), Address(b"s" * 20)
NAMED = Consent(submitters=frozenset({FRIEND}))


@pytest.mark.parametrize(
    ("consent", "submitter", "has_round", "has_job"),
    [
        (Consent(), STRANGER, False, False),
        (Consent(), KEY.address, True, True),
        (NAMED, FRIEND, True, True),
        (NAMED, STRANGER, False, False),
        (Consent(is_any_task=True), STRANGER, True, False),
    ],
)
async def test_the_data_serves_only_whom_its_owner_allows(
    tmp_path: Path,
    tiny_data: LocalData,
    consent: Consent,
    submitter: Address,
    has_round: bool,
    has_job: bool,
) -> None:
    job = receipt_for(JobKind.TRAIN, TrainArguments(SPEC, PLAN), (BASE,))
    consent = replace(consent, is_private_only=False)
    async with open_agent(tmp_path, tiny_data, Ordered(submitter), consent=consent) as path:
        for request, is_served in ((TRAIN, has_round), (job, has_job)):
            if is_served:
                await ask(path, request, BASE)
                continue
            with pytest.raises(Invalid) as caught:
                await ask(path, request, BASE)
            assert caught.value.code == "submitter_not_allowed"


async def test_what_was_refused_is_not_tried_again(
    tmp_path: Path, tiny_data: LocalData, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each try has noise of its own: with enough of them, one would pass."""
    tries: list[None] = []

    def diverging(*_: object) -> object:
        tries.append(None)
        raise Invalid("training_diverged", "by chance")

    monkeypatch.setattr("compute.training.trainer.train_update", diverging)
    job = receipt_for(JobKind.TRAIN, TrainArguments(SPEC, PLAN), (BASE,))
    async with open_agent(tmp_path, tiny_data) as path:
        for request in (TRAIN, job):
            for nonce in range(3):
                with pytest.raises(Invalid, match="training_diverged"):
                    await ask(path, replace(request, terms=replace(TERMS, nonce=nonce)), BASE)
    assert len(tries) == 2


async def test_what_was_refused_keeps_no_memory(
    tmp_path: Path, tiny_data: LocalData, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else strangers fill it: a model and its update for each order that cannot be trained."""
    models: list[weakref.ref[Any]] = []

    def diverging(*_: object) -> object:
        model = np.zeros(1000)
        models.append(weakref.ref(model))
        raise Invalid("training_diverged", "by chance")

    monkeypatch.setattr("compute.training.trainer.train_update", diverging)
    async with open_agent(tmp_path, tiny_data) as path:
        for _ in range(2):
            with pytest.raises(Invalid, match="training_diverged"):
                await ask(path, TRAIN, BASE)
        gc.collect()
        assert [model() is None for model in models] == [True]


def test_registration_offers_what_the_policy_allows(tmp_path: Path, tiny_data: LocalData) -> None:
    home = Address(b"h" * 20)
    agent = Agent(KEY, Policy(CHAIN, FEE_MAX, KINDS, AGREED), tiny_data, tmp_path, None)
    offer = agent.offer(home, 2, WORKER_BOND)
    assert offer == RegisterWorker(home, 2, KINDS, WORKER_BOND, ())
    assert action_of(agent.sign_offer(TERMS, offer)) == offer
    for terms, code in (
        (replace(TERMS, chain_id=TASK), "wrong_chain"),
        (replace(TERMS, fee=Amount(FEE_MAX + 1)), "fee_over_limit"),
    ):
        with pytest.raises(Invalid, match=code):
            agent.sign_offer(terms, offer)


async def test_the_socket_leads_a_contributor_to_no_other_home(
    tmp_path: Path, tiny_data: LocalData
) -> None:
    """Any member of a Ray cluster can have the actor pass on whatever it likes."""
    offer = schema.encode(RegisterWorker(Address(b"h" * 20), 2, KINDS, WORKER_BOND))
    terms = cbor.decode(schema.encode(TERMS))
    with_terms = cbor.encode([terms, *cbor.decode(offer)])
    async with open_agent(tmp_path, tiny_data) as path:
        for tag in range(64):
            for forged in (offer, with_terms):
                with pytest.raises(Invalid) as caught:
                    await call_agent(path, Opaque(tag, forged))
                assert caught.value.code in ("unknown_request", "schema_mismatch")


async def test_a_request_of_a_later_version_is_refused(
    tmp_path: Path, tiny_data: LocalData
) -> None:
    async with open_agent(tmp_path, tiny_data) as path:
        with pytest.raises(Invalid) as caught:
            await call_agent(path, Opaque(60_000, b"\x80"), (b"its blob",))
        assert caught.value.code == "unknown_request"


def receipt_for(kind: JobKind, arguments: Any, inputs: tuple[bytes, ...]) -> RunJob:
    cids: tuple[Cid, ...] = tuple(map(cid_of, inputs))
    return RunJob(KEY.address, TERMS, TASK, 2, kind, cids, schema.encode(arguments))


async def test_each_job_kind_yields_a_bound_receipt(
    tmp_path: Path, tiny_data: LocalData, tiny_shard: bytes
) -> None:
    updates = tuple(write_parameters(np.full(8, v, np.int32)) for v in (1, 5))
    cases = [
        (JobKind.TRAIN, TrainArguments(SPEC, PLAN), (BASE,), 40),
        (JobKind.EVALUATE, EvaluateArguments(SPEC), (BASE, tiny_shard), 40),
        (
            JobKind.AGGREGATE,
            AggregateArguments(SPEC, Aggregation(AggregationRule.MEAN), 100),
            (BASE, *updates),
            2,
        ),
        (JobKind.STANDING, StandingArguments(ZERO_HASH, Amount(0)), (), ROWS),
    ]
    outputs = {}
    async with open_agent(tmp_path, tiny_data) as path:
        for kind, arguments, inputs, units in cases:
            job = receipt_for(kind, arguments, inputs)
            signed = await ask(path, job, *inputs)
            action = action_of(signed)
            assert isinstance(action, SubmitReceipt)
            receipt = action.receipt
            assert (receipt.job, receipt.nonce, receipt.units) == (TASK, 2, units)
            assert receipt.input == input_digest(job.inputs, job.arguments)
            assert receipt.output == cid_of(signed.output)
            assert (receipt.code, receipt.environment) == (code_digest(), environment_digest())
            outputs[kind] = signed.output
    base = initial_parameters(SPEC, b"agent")
    score = evaluate(SPEC, base, read_shard(tiny_shard, 3, 2))
    assert schema.decode(Score, outputs[JobKind.EVALUATE]) == score
    # The mean of 1 and 5.
    assert outputs[JobKind.AGGREGATE] == write_parameters(base + np.int32(3))
    assert schema.decode(Score, outputs[JobKind.STANDING]) == score_standing(ZERO_HASH)


async def test_bad_jobs_are_refused(tmp_path: Path, tiny_data: LocalData) -> None:
    far = write_parameters(np.full(8, 101, np.int32))
    limits = AggregateArguments(SPEC, Aggregation(AggregationRule.MEAN), 100)
    cases = [
        (receipt_for(JobKind.AGGREGATE, limits, (BASE, far)), (BASE, far), "update_out_of_range"),
        (receipt_for(JobKind.AGGREGATE, limits, (BASE,)), (BASE,), "job_inputs"),
        (receipt_for(JobKind.EVALUATE, EvaluateArguments(SPEC), (BASE,)), (BASE,), "job_inputs"),
        (receipt_for(JobKind.TRAIN, PLAN, (BASE,)), (BASE,), "schema_mismatch"),
    ]
    async with open_agent(tmp_path, tiny_data) as path:
        for job, inputs, code in cases:
            with pytest.raises(Invalid) as caught:
                await call_agent(path, job, inputs)
            assert caught.value.code == code


@pytest.mark.parametrize(
    "garbage",
    [
        b"",
        b"\x00",
        b"\xff" * 64,
        encode_frame(b"junk"),
        encode_frame(b""),
        b"GET / HTTP/1.1\r\n\r\n",
    ],
)
async def test_garbage_on_the_socket_disturbs_nobody(
    tmp_path: Path, tiny_data: LocalData, garbage: bytes
) -> None:
    async with open_agent(tmp_path, tiny_data) as path:
        async with await trio.open_unix_socket(str(path)) as stream:
            if garbage:
                await stream.send_all(garbage)
        assert (await call_agent(path, Describe(), (), Contributor)).answer.address == KEY.address


async def test_no_agent_is_unavailable(tmp_path: Path) -> None:
    with pytest.raises(Unavailable) as caught:
        await call_agent(tmp_path / "nobody.sock", Describe())
    assert caught.value.code == "agent_gone"
