"""Honest workers and buyers that send real transactions, and only let the time of their work pass.

Buyers want as many parts as all cores can do. Everybody acts on a block in time for the next one.
"""

import math
import random
from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from compute.contributor.offering import BATCH_CAPACITY
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import invariant
from p2p_aios.ledger.compute.audits import AUDITS, AUDITS_OPEN_MAX
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.ledger.state import State
from p2p_aios.mempool.lanes import Limits
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.types.audit import AuditOpened, PartFinding
from p2p_aios.types.batches import audited_rows
from p2p_aios.types.compute import (
    JobAssigned,
    JobDelivered,
    JobId,
    JobReceipt,
    JobRefunded,
    JobSettled,
    SubmitJob,
    SubmitReceipt,
    input_digest,
)
from p2p_aios.types.confidential import PayParts
from p2p_aios.types.event import Event
from p2p_aios.units import ZERO_HASH, Address, Amount
from testnet.lab.bench.batch.timed_validator import PARAMS, TimedValidator

CORES: Final = 10
"""Of each worker. They share one part."""
NODE: Final = "/ip4/203.0.113.100/tcp/30333/p2p/16Uiu2" + 47 * "x"
"""As long as a real address. Nobody dials it."""
BLOCK_S: Final = PARAMS.block_interval_ms / 1000
WAITING_MAX: Final = 480
"""No order is sent while so many transactions wait. They fill more than a block."""


@dataclass(frozen=True, slots=True)
class UsualPart:
    """What all buyers order, apart from the rows and the envelope."""

    order: SubmitJob
    work_s: float
    """Of one core."""
    is_confidential: bool


class Crowd:
    """Call `act` before each block, and `follow` after it."""

    def __init__(
        self,
        validator: TimedValidator,
        workers: Sequence[KeyPair],
        buyers: Sequence[KeyPair],
        usual: UsualPart,
    ) -> None:
        self.paid: list[JobId] = []
        self._validator, self._usual, self._part = validator, usual, part_of(usual.order)
        self._workers, self._buyers = {key.address: key for key in workers}, deque(buyers)
        self._places = deque(BATCH_CAPACITY * list(workers))
        self._open: dict[JobId, tuple[KeyPair, SubmitJob]] = {}
        self._busy_until: defaultdict[Address, float] = defaultdict(float)
        """A height, for the cores of each worker and buyer."""
        self._receipts: defaultdict[int, list[JobAssigned]] = defaultdict(list)
        self._payments: defaultdict[int, list[JobId]] = defaultdict(list)
        """Both by the height after which they are sent."""
        self._audits: deque[JobId] = deque()
        self._key, self._rng = JobKey.generate(), random.Random(0)

    def act(self) -> None:
        """Send all that is due, and order for the free places."""
        validator, height = self._validator, self._validator.chain.tip.height
        for assigned in self._receipts.pop(height, ()):
            self._deliver(assigned)
        for job in self._payments.pop(height, ()):
            validator.send(self._open[job][0], PayParts((job,)))
        self._report()
        rate = len(self._workers) * CORES * BLOCK_S / self._usual.work_s
        due = int(rate * (height + 1)) - int(rate * height)
        wanted = min(due, len(self._places), WAITING_MAX - validator.waiting.total())
        if not self._usual.is_confidential:  # Further parts would be paid without an audit.
            wanted = min(wanted, AUDITS_OPEN_MAX - len(self._open))
        for _ in range(wanted):
            self._order(self._places.popleft())

    def follow(self, events: Iterable[Event]) -> None:
        """Begin the work that a block asks for."""
        usual, rows = self._usual, self._part.rows
        for event in events:
            invariant(not isinstance(event, JobRefunded), "every part is delivered in time")
            match event:
                case JobAssigned():
                    self._receipts[self._occupy(event.worker, usual.work_s / CORES)].append(event)
                case JobDelivered():
                    self._places.append(self._workers[event.worker])
                    if usual.is_confidential:
                        buyer, share = self._open[event.job][0], audited_rows(rows) / rows
                        checked = self._occupy(buyer.address, share * usual.work_s)
                        self._payments[checked].append(event.job)
                case AuditOpened():
                    self._audits.append(event.job)
                case JobSettled():
                    del self._open[event.job]
                    self.paid.append(event.job)

    def _occupy(self, account: Address, work_s: float) -> int:
        """Queue work for the cores of an account. Returns the height at which it is done."""
        begun = max(self._busy_until[account], self._validator.chain.tip.height)
        self._busy_until[account] = begun + work_s / BLOCK_S
        return math.ceil(self._busy_until[account])

    def _order(self, worker: KeyPair) -> None:
        part = replace(self._part, part=len(self.paid) + len(self._open))
        if self._usual.is_confidential:
            part = self._key.address(part, worker.address, worker.public_key, NODE, 1)
        rows = cid_of(self._rng.randbytes(16))
        order = replace(self._usual.order, inputs=(rows,), arguments=encode_part(part))
        self._buyers.rotate()
        self._open[self._validator.send(self._buyers[0], order)] = self._buyers[0], order

    def _deliver(self, assigned: JobAssigned) -> None:
        job, (_, order) = assigned.job, self._open[assigned.job]
        digest = input_digest(order.inputs, order.arguments)
        receipt = JobReceipt(job, 0, ZERO_HASH, digest, ZERO_HASH, cid_of(job), self._part.rows)
        self._validator.send(self._workers[assigned.worker], SubmitReceipt(receipt))

    def _report(self) -> None:
        """All validators report on the oldest public parts, as fast as the mempool lets them."""
        validator = self._validator
        waiting = max(validator.waiting[key.address] for key in validator.committee)
        with validator.chain.state() as reader:
            for _ in range(min(len(self._audits), Limits().free_account_count_max - waiting)):
                audit = State(reader).require(AUDITS, self._audits.popleft())
                for key in validator.committee:
                    validator.send(key, audit.report(PartFinding.RIGHT), Amount(0))
