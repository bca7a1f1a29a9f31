"""Validators repeat a job with the program of the worker, and agree on output and trail."""

from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from compute.jobs import run_job
from compute.verify.panel import repeat_job
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.jobs import open_jobs
from p2p_aios.ledger.state import State
from p2p_aios.node.work.audits import AUDIT, REPORT, AuditDuty, ReportDuty
from p2p_aios.node.work.fair_queue import FairSlots
from p2p_aios.node.work.kinds import SealedResults
from p2p_aios.types.audit import AuditPassed, ReportsOpened
from p2p_aios.types.gateway import Answered, Call, Handlers
from p2p_aios.types.job_work import RepeatJob
from p2p_aios.units import Amount, Hash
from tests.ledger.compute.test_jobs import job_of, receipt_for
from tests.ledger.compute.test_standing import settled_world
from tests.ledger.world import VALIDATORS, WORKER_BOND, WORKERS, World


class Node:
    """What the duties of one validator use. Its gateway calculates in this process."""

    def __init__(self, world: World, key: KeyPair) -> None:
        self.world, self.chain_id = world, world.chain_id
        self.tip, self.params = world, world.params
        self.tools: Any = SimpleNamespace(
            chain=self,
            calculator=self,
            transactions=self,
            key=key,
            slots=FairSlots(),
            reports=SealedResults(),
            findings=SealedResults(),
            blobs=SimpleNamespace(fetch=None),
        )

    @contextmanager
    def state(self) -> Iterator[dict[bytes, bytes]]:
        yield self.world.state

    async def ask(self, request: RepeatJob, *_: Any) -> Answered[Any]:
        return repeat_job(request, ())

    async def submit_own(self, key: KeyPair, action: Any, _: Amount) -> Hash:
        sent = self.world.free(key, action)
        (receipt,) = self.world.block(sent).receipts
        assert receipt.code == "ok"
        return sent.id


class OutdatedNode(Node):
    """Its gateway does not know the request."""

    async def ask(self, request: RepeatJob, *_: Any) -> Any:
        return Handlers({}).find(
            schema.decode(Call, schema.encode(Call(1, 1, None, (), request))).request
        )


def test_the_panel_agrees_with_an_honest_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.STANDING_AUDITED_ONE_OF", 1)
    world = settled_world(WORKER_BOND)
    while not (held := [job for job in open_jobs(State(world.state)) if job.is_standing]):
        world.block()
    output = cid_of(run_job(held[0].order, (), None).blob)
    answer = receipt_for(job_of(world, held[0].id), output=output)
    assert world.do((WORKERS[0], answer)) == ("ok",)
    world.block()
    for key in VALIDATORS:  # They must not report that the job has no output.
        with pytest.raises(Invalid, match="unknown_request"):
            trio.run(AUDIT.perform, OutdatedNode(world, key).tools, AuditDuty(held[0].id))
    nodes = [Node(world, key) for key in VALIDATORS]
    for node in nodes:
        trio.run(AUDIT.perform, node.tools, AuditDuty(held[0].id))
    assert world.found(ReportsOpened)
    nodes[0] = Node(world, VALIDATORS[0])  # it has started again, and calculates once more
    passed = []
    for node in nodes:
        trio.run(REPORT.perform, node.tools, ReportDuty(held[0].id))
        passed += world.found(AuditPassed)
    assert passed == [AuditPassed(held[0].id, WORKERS[0].address)]
