"""The part of the story with engines, confidential parts, and an agent that brings its model.

`brought` has real rows and workers.
"""

import tempfile
from dataclasses import replace
from pathlib import Path

from compute.answers.api import agent_model
from compute.sdk.brought_agents import open_brought
from compute.verify.answers import repeat_brought
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.agents.records import DISPUTES
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.lookup import read_job, read_worker
from p2p_aios.types.agents import AgentModel, AgentRegistered
from p2p_aios.types.answers import (
    AnswerFinding,
    DisputeAnswer,
    RepeatBrought,
    ReportDispute,
    SealDispute,
)
from p2p_aios.types.audit import OUTPUT_LATE, PartFinding
from p2p_aios.types.compute import (
    CancelJob,
    DeclineJob,
    DeclineReason,
    JobKind,
    RegisterWorker,
    SubmitJob,
)
from p2p_aios.types.confidential import Accusation, DisputePart, Envelope, PayParts, WorkerContact
from p2p_aios.types.engines import EnginePart, EngineSpec, ListEngines
from p2p_aios.units import AIOS, ZERO_HASH
from tests.hub.onnx_files import write_onnx_files
from tests.ledger.agents.entries import CLAIM, entry
from tests.releases.freezing.learning import ALICE, BOB
from tests.releases.freezing.models import BASES
from tests.releases.freezing.parts import ROWS, deliver_part, report_part
from tests.releases.freezing.stage import KEYS, Stage
from tests.releases.freezing.validators import KEEPER, give_verdict

CONFIDANT = KEYS["confidant"]
NODE = "/p2p/16Uiu2HAm"
BROUGHT_MIB = 8
QUESTION = b'{"age":3,"sums":[1,0.5]}'
BROUGHT_CLAIM = replace(CLAIM, input=sha256(QUESTION), rules=4)


async def use_engines(stage: Stage) -> None:
    model = _upload_model(stage)
    spec, contact = model.spec, WorkerContact(CONFIDANT.public_key, NODE)
    terms = {"engines": (spec.engine,), "brought_mib": BROUGHT_MIB}
    offer = RegisterWorker(KEEPER.address, 2, (JobKind.BATCH,), 10 * AIOS, batches=BASES, **terms)
    await stage.do((CONFIDANT, replace(offer, price_min=1, contact=contact)))
    await stage.do((BOB, _write_order(stage, spec, 0)), code="model_not_accepted")
    await stage.do(*((member, ListEngines(**terms)) for member in stage.committee()), fee=0)
    await _run_public_parts(stage, spec)
    await _run_confidential_parts(stage, replace(spec, settings=b""))
    await _serve(stage, model)


def find_brought_answer(stage: Stage, model: AgentModel) -> AnswerFinding:
    request = RepeatBrought(model, BROUGHT_CLAIM.question(QUESTION))
    return repeat_brought(request, list(map(stage.blobs.get, model.spec.blobs))).answer.finding


def _upload_model(stage: Stage) -> AgentModel:
    with tempfile.TemporaryDirectory() as folder:
        write_onnx_files(Path(folder))
        opened = open_brought(f"{folder}/claims")
        for blob in opened.blobs:
            stage.blobs.put(blob)
        return agent_model(opened)


async def _run_public_parts(stage: Stage, spec: EngineSpec) -> None:
    """One passes its audit, one is handed back, and one is cancelled."""
    passing = await deliver_part(stage, await _order(stage, spec, 1), CONFIDANT)
    await report_part(stage, passing, PartFinding.RIGHT)
    declined = await _order(stage, spec, 2)
    await stage.do((CONFIDANT, DeclineJob(declined, 0, DeclineReason.PRICE_TOO_LOW)))
    await stage.until(lambda: read_job(stage.reader, declined).code == "job_declined")
    cancelled = await _order(stage, spec, 3)
    await stage.do((BOB, CancelJob(cancelled)))
    await stage.until(lambda: not read_job(stage.reader, cancelled).status.is_open)


async def _run_confidential_parts(stage: Stage, spec: EngineSpec) -> None:
    """One is handed back, one is missed, and one is paid. The others end in disputes."""
    envelope = Envelope(CONFIDANT.address, bytes(16), bytes(81), NODE, 1)
    parts = iter(range(10, 20))

    async def order() -> bytes:
        return await _order(stage, spec, next(parts), envelope)

    await stage.do((CONFIDANT, DeclineJob(await order(), 0, DeclineReason.INPUTS_MISSING)))
    missed = await order()
    await stage.until(lambda: not read_job(stage.reader, missed).status.is_open)
    await stage.do((BOB, PayParts((await deliver_part(stage, await order(), CONFIDANT),))))
    for finding in (PartFinding.RIGHT, OUTPUT_LATE, PartFinding.WITHHELD):
        demanded = await deliver_part(stage, await order(), CONFIDANT)
        await stage.do((BOB, DisputePart(demanded, None)))
        await report_part(stage, demanded, finding)
        if finding is PartFinding.RIGHT:
            await stage.do((BOB, PayParts((demanded,))))
    for finding in (PartFinding.RIGHT, PartFinding.UNABLE, PartFinding.WRONG):
        accused = await deliver_part(stage, await order(), CONFIDANT)
        keys = (bytes(145),) * len(stage.committee())
        await stage.do((BOB, DisputePart(accused, Accusation(7, stage.epoch, keys, NODE))))
        await report_part(stage, accused, finding)
    worker = read_worker(stage.reader, CONFIDANT.address)
    assert worker is None or not worker.bond


async def _serve(stage: Stage, model: AgentModel) -> None:
    """The first agent fails its trial. The second passes it, and keeps its bond in a dispute."""
    for name, loaded in ("broken", None), ("claims", model.id):
        trial = await stage.submit(ALICE, entry(ALICE, name=name, model=None, brought=model))
        await _judge(stage, trial, AnswerFinding(loaded))
    finding = find_brought_answer(stage, model)
    claim = replace(
        BROUGHT_CLAIM, agent=stage.seen(AgentRegistered)[-1].agent, output=finding.output
    )
    signature = ALICE.sign_digest(claim.digest(stage.chain.chain_id))
    await _judge(stage, await stage.submit(BOB, DisputeAnswer(claim, signature, QUESTION)), finding)


async def _judge(stage: Stage, id: bytes, finding: AnswerFinding) -> None:
    jury = stage.state.require(DISPUTES, id).jury
    await give_verdict(stage, id, jury.epoch, finding, SealDispute, ReportDispute)


def _write_order(stage: Stage, spec: EngineSpec, part: int, envelope=None) -> SubmitJob:
    arguments = encode_part(EnginePart(spec, ROWS, ZERO_HASH, part, envelope=envelope))
    inputs = (stage.blobs.put(b"rows of an engine %d" % part), *spec.blobs)
    return SubmitJob(JobKind.BATCH, inputs, arguments, AIOS // 10, 3)


async def _order(stage: Stage, spec: EngineSpec, part: int, envelope=None) -> bytes:
    id = await stage.submit(BOB, _write_order(stage, spec, part, envelope))
    await stage.until(lambda: read_job(stage.reader, id).worker == CONFIDANT.address)
    return id
