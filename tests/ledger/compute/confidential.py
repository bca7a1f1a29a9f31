"""A chain on which a test plays the buyer of confidential parts, workers and validators."""

from dataclasses import replace

import pytest

from p2p_aios.errors import AiosError
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.confidential import records
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.compute.queries import GetJob, ListJobs, get_job, list_jobs
from p2p_aios.ledger.lookup import read_account, read_worker
from p2p_aios.ledger.state import State
from p2p_aios.types.confidential import Accusation, DisputePart, Envelope, WorkerContact
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import ZERO_HASH
from tests.ledger.compute.test_batch_parts import FIRST, batch_offer
from tests.ledger.compute.test_engines import SPEC, TOY, engine_order
from tests.ledger.compute.test_jobs import BY_ADDRESS, job_of, receipt_for
from tests.ledger.world import ALICE, PARAMS, VALIDATORS, WORKERS, World

NODE = "/ip4/127.0.0.1/tcp/9645/p2p/16Uiu2HAm"
BARE = replace(SPEC, settings=b"")
WORKER = WORKERS[0]
STAGE_BLOCKS = 12


def shorten_stages(monkeypatch):
    for name in ("orders.CHECK", "disputes.CHECK", "disputes.DEMAND", "disputes.LOADING"):
        monkeypatch.setattr(f"p2p_aios.ledger.compute.confidential.{name}_BLOCKS", STAGE_BLOCKS)


def contact_offer(worker=WORKER, **changes):
    offer = replace(
        batch_offer(arithmetic=2), engines=(TOY,), contact=WorkerContact(worker.public_key, NODE)
    )
    return replace(offer, **changes)


def order_for(worker=FIRST, spec=BARE, node=NODE, avoided=(), **changes):
    envelope = Envelope(worker, bytes(16), bytes(81), node, 1)
    part = EnginePart(spec, 100, ZERO_HASH, 0, avoided, envelope=envelope)
    return engine_order(spec, arguments=encode_part(part), **changes)


def accusing(id, **changes):
    return DisputePart(id, replace(Accusation(7, 0, (bytes(145),) * 4, NODE), **changes))


class Market(World):
    def __init__(self, workers=1, params=PARAMS, **offered):
        super().__init__(params, chapters=FIRST_EDITIONS)
        self.do(*((worker, contact_offer(worker, **offered)) for worker in WORKERS[:workers]))

    @property
    def worker(self):
        return read_worker(self.state, FIRST)

    def view(self, id):
        return get_job.answer(self.state, self.params, GetJob(id))

    def outcome(self, id):
        """The stage of a delivered part, or else its state and code."""
        job = self.view(id)
        return (job.check.stage.name if job.check else f"{job.state.name} {job.code or ''}").strip()

    def listed(self):
        return {job.id for job in list_jobs.answer(self.state, self.params, ListJobs())}

    def audit(self, id):
        return State(self.state).get(AUDITS, id)

    def order(self, **changes):
        return self.last_id(ALICE, order_for(**changes))

    def in_one_block(self, sender, actions):
        nonce = read_account(self.state, sender.address).nonce
        signed = [
            self.transaction(sender, action, nonce=n) for n, action in enumerate(actions, nonce)
        ]
        assert {receipt.code for receipt in self.block(*signed).receipts} == {"ok"}
        return [transaction.id for transaction in signed]

    def delivered(self, **changes):
        job = job_of(self, self.order(**changes))
        self.last_id(BY_ADDRESS[job.worker], receipt_for(job))
        return job.id

    def accuse(self, id, *findings):
        self.last_id(ALICE, accusing(id, panel=self.context().epoch))
        self.report(id, *findings)

    def demand(self, id, *findings):
        self.last_id(ALICE, DisputePart(id, None))
        self.report(id, *findings)

    def report(self, id, *findings):
        reports = map(self.free, VALIDATORS, map(self.audit(id).report, findings))
        assert all(receipt.code == "ok" for receipt in self.block(*reports).receipts)

    def pass_deadline(self, id):
        self.blocks(job_of(self, id).deadline + 1 - self.height)

    def refusal(self, sender, action):
        """The code with which a node refuses the action, before it costs a fee."""
        signed = self.transaction(sender, action)
        with pytest.raises(AiosError) as refused:
            check_admission(self.rulebook, self.state, self.params, self.height, signed)
        return refused.value.code

    def leftovers(self):
        tables = (
            records.PART_HOLDERS,
            records.DUE_PARTS,
            records.PART_CHECKS,
            records.ACCUSATIONS,
            AUDITS,
        )
        used = {key[:1] for key in self.state}
        return [table.name for table in tables if table.prefix in used]
