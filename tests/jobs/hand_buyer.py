"""A buyer of single confidential parts, who can cheat at each step as no command would."""

from dataclasses import replace

from compute.batch.api import choose_model
from compute.batch.encryption import PartCipher, encrypt_model
from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.compute.confidential.records import check_of
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.compute.records import declines_of
from p2p_aios.ledger.lookup import read_job
from p2p_aios.ledger.state import State
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.confidential import Accusation, DisputePart
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import ZERO_HASH
from tests.jobs.buying import alice, wait_until
from tests.jobs.orders import PAYMENT, WINDOW

ROWS = [b'{"text":"canary %d"}' % number for number in range(3)]


class HandPart:
    """Alice's part for one worker. Change its `part` or its `inputs` before `order`."""

    def __init__(self, net, worker, task=None, rows=ROWS, node=None, spec=None):
        self.net, self.solo, self.buyer = net, net.parts.chain, alice(net)
        self.task = task or choose_model("embed", str(net.layout.root.parent / "encoder"))
        self.node, key = node or net.call(self.solo.transit.node), JobKey.generate()
        model = encrypt_model(key, self.task.spec, self.task.blobs)
        part = EnginePart(model.spec, len(rows), ZERO_HASH, 0)
        self.part = key.address(part, worker.key.address, worker.key.public_key, self.node, 1)
        part_key = key.part_key(self.solo.chain.chain_id, self.buyer.address, self.part)
        self.cipher = PartCipher(self.part, part_key)
        self.inputs = [self.cipher.encrypt_rows(key, spec or self.task.spec, rows), *model.blobs]

    @property
    def job(self):
        return self.net.read(read_job, self.id)

    @property
    def stage(self):
        return (check := self.net.read(lambda it: check_of(State(it), self.id))) and check.stage

    def order(self, payment=PAYMENT, is_uploaded=True):
        for blob in self.inputs if is_uploaded else ():
            self.net.call(self.solo.transit.put, blob)
        cids, arguments = tuple(map(cid_of, self.inputs)), encode_part(self.part)
        self.id = self.net.act(
            self.buyer, SubmitJob(JobKind.BATCH, cids, arguments, payment, WINDOW)
        )
        return self

    def delivered(self):
        self.order()
        wait_until(lambda: self.job.receipt or not self.job.status.is_open)
        assert self.job.receipt, self.job.code
        return self

    def results(self):
        output = self.net.call(self.solo.transit.fetch, self.id, self.job.receipt.output)
        return list(self.cipher.decode_results(output))

    def lose(self, cid):
        """Let the node lose a blob."""
        self.solo.transit.store.delete(cid)

    def disclosure(self, row):
        return self.cipher.key.disclose(self.id, row, self.solo.key.public_key)

    def accuse(self, row, **changes):
        accusation = Accusation(row, self.solo.chain.tip.epoch, (self.disclosure(row),), self.node)
        self.net.act(self.buyer, DisputePart(self.id, replace(accusation, **changes)))
        return self

    def demand(self):
        self.net.act(self.buyer, DisputePart(self.id, None))
        return self

    def ending(self):
        wait_until(lambda: not self.job.status.is_open)
        return self.job.status.name, self.job.code

    def declined_for(self):
        assert self.ending() == ("REFUNDED", "job_declined")
        (decline,) = self.net.read(lambda state: declines_of(State(state), self.id))
        return decline.reason.name
