"""Validators audit a part with a real model, whatever its worker has done to the output."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.batch.parts import RowResult, encode_results, encode_rows
from compute.verify.batch_audit import check_output
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute import windows
from p2p_aios.ledger.compute.parts import drawn_rows, encode_part, part_of
from p2p_aios.ledger.compute.reports import panel_of
from p2p_aios.ledger.state import State
from p2p_aios.node.work.kinds import Seen
from p2p_aios.node.work.part_audits import AUDIT_PART, last_report
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.engines import EngineId, EnginePart
from p2p_aios.types.job_work import AuditPart
from p2p_aios.types.pretrained import NONE_ALLOWED, AcceptedBases, AllowedBases
from p2p_aios.units import ZERO_HASH
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.ledger.compute.confidential import Market
from tests.ledger.compute.test_batch_parts import (
    batch_offer,
    batch_world,
    deliver,
    outcome_of,
    part_order,
)
from tests.ledger.compute.test_jobs import job_of
from tests.ledger.world import ALICE, PARAMS, VALIDATORS, WORKERS
from tests.node.work.test_audits import Node
from tests.node.work.test_calculator import open_beside

TEXTS = [b"no JSON", *(b'{"text":"a %d"}' % number for number in range(69))]
ROWS = encode_rows(TEXTS)
FAKED = encode_results([RowResult(b"fake")] * len(TEXTS))


class Auditor(Node):
    """Its peers serve these blobs."""

    def __init__(self, world, key, served, bases):
        super().__init__(world, key)
        self.served = served
        self.tools.blobs, self.tools.bases = self, bases

    def can_tell_absence(self):
        return True

    async def fetch(self, cid, bytes_max=1 << 30, *_, **__):
        if cid not in self.served or len(self.served[cid]) > bytes_max:
            raise Unavailable("blob_absent", "no peer has it")
        return self.served[cid]

    async def hold(self, *wish):
        return len(await self.fetch(*wish))

    async def put(self, blob):
        self.served[cid_of(blob)] = blob
        return cid_of(blob)


@pytest.fixture(autouse=True)
def _one_fresh_process(monkeypatch):
    """Each takes a second, and these tests have many cheats."""
    monkeypatch.setattr("p2p_aios.node.work.confirming.FRESH_PROCESSES", 1)


@pytest.fixture
def part(tmp_path):
    spec = choose_model("embed", write_pretrained(tmp_path / "base", BERT)).spec
    return SimpleNamespace(
        spec=spec,
        allowed=AllowedBases((str(tmp_path / "base"),)),
        results=answer_rows(spec, (), TEXTS, None),
    )


def order_of(spec):
    arguments = encode_part(EnginePart(spec, len(TEXTS), ZERO_HASH, 0))
    return part_order(blob=cid_of(ROWS), arguments=arguments)


async def audit_part(calculator, spec, output, served, bases):
    """Let a worker deliver this output, and all validators report. Returns the outcome."""
    world = batch_world(workers=0)
    offer = batch_offer(bases=AcceptedBases((spec.base.id,)), arithmetic=2)
    world.do((WORKERS[0], replace(offer, engines=(spec.engine,))))
    id = world.last_id(ALICE, order_of(spec))
    audit = deliver(world, id, output=cid_of(output))
    for key in VALIDATORS:
        tools = Auditor(world, key, served, bases).tools
        tools.calculator = calculator
        (duty,) = AUDIT_PART.find(Seen(audit, id, world.state, key.address))
        await AUDIT_PART.perform(tools, duty)
    return outcome_of(job_of(world, id))


async def test_hiding_or_garbling_an_output_never_pays(part, tmp_path):
    right = encode_results(part.results)
    async with open_beside(None, tmp_path) as (calculator, _):
        for output, is_served, bases, outcome in (
            (right, True, part.allowed, "passed"),
            (right, False, part.allowed, "passed"),
            (right, True, NONE_ALLOWED, "not_audited"),
            (FAKED, True, part.allowed, "struck"),
            (FAKED, False, part.allowed, "struck"),
            (FAKED, False, NONE_ALLOWED, "missed"),
            (bytes(PART_BYTES_MAX + 1), True, part.allowed, "struck"),
            (encode_results(part.results[1:]), True, NONE_ALLOWED, "struck"),
            (b"", True, NONE_ALLOWED, "struck"),
            (b"\x81" * 100_000, True, NONE_ALLOWED, "struck"),
            (ROWS, True, NONE_ALLOWED, "struck"),
        ):
            served = {cid_of(blob): blob for blob in (ROWS, output)[: 1 + is_served]}
            found = await audit_part(calculator, part.spec, output, served, bases)
            assert found == outcome, (output[:20], is_served, bases)
            assert outcome != "passed" or served[cid_of(right)] == right


async def test_only_validators_with_the_engine_call_an_output_wrong(part, tmp_path):
    engine = part.spec.engine
    async with open_beside(None, tmp_path) as (calculator, _):
        for wanted, outcome in (
            (replace(engine, task_version=2), "struck"),  # in the released form
            (replace(engine, task_version=255), "not_audited"),
            (replace(engine, format_version=255), "not_audited"),
            (EngineId(f"unknown/{engine.format}", 1, 1), "not_audited"),
            (EngineId(f"{engine.task}/unknown", 1, 1), "not_audited"),
        ):
            for output in (FAKED, b"another encoding"):
                spec = replace(part.spec, engine=wanted)
                served = {cid_of(blob): blob for blob in (ROWS, output)}
                found = await audit_part(calculator, spec, output, served, part.allowed)
                assert found == outcome, wanted


async def test_a_validator_without_the_memory_abstains_at_once(part, monkeypatch):
    async def ask(request, _answer, inputs, _time_s):
        return check_output(request, [await inputs.load(cid) for cid in inputs.cids])

    monkeypatch.setattr(windows, "LARGE_PARAMETERS", 0)
    monkeypatch.setattr("p2p_aios.system.memory.free_bytes", lambda: 0)
    here, right = SimpleNamespace(prepare=lambda: None, ask=ask), encode_results(part.results)
    served = {cid_of(blob): blob for blob in (ROWS, right)}
    assert await audit_part(here, part.spec, right, served, part.allowed) == "not_audited"


def test_a_long_audit_ends_while_its_committee_can_still_report(monkeypatch):
    monkeypatch.setattr(windows, "LARGE_PARAMETERS", 0)
    params = replace(PARAMS, epoch_blocks=8, evidence_epochs=3, window_blocks_max=4)
    world = Market(params=params)
    audit = deliver(world, id := world.last_id(ALICE, part_order(window_blocks=50)))
    last = last_report(SimpleNamespace(chain=world), job_of(world, id), audit)
    world.blocks(last - world.height)
    assert panel_of(State(world.state), audit)
    world.blocks(params.epoch_blocks + 1)
    assert not panel_of(State(world.state), audit)


def test_just_the_drawn_rows_are_compared_and_only_while_there_is_time(part):
    def passes(faked, time_s=3600):
        results = [RowResult() if at in faked else own for at, own in enumerate(part.results)]
        output = encode_results(results)
        asked = AuditPart(
            part_of(order_of(part.spec)), cid_of(output), ZERO_HASH, part.allowed, time_s
        )
        return check_output(asked, (ROWS, output)).answer.is_right

    drawn = drawn_rows(ZERO_HASH, len(TEXTS))
    assert [passes({at}) for at in drawn] == [False, False]
    assert passes({*range(len(TEXTS))} - {*drawn})
    with pytest.raises(Unavailable, match="compute_timeout"):
        passes((), time_s=0)
