"""An owner with some capital, who follows a strategy with one or more identities."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.compute.records import ComputeJob
from p2p_aios.ledger.learning.records import LearningTask
from p2p_aios.types.action import Action
from p2p_aios.types.compute import (
    JobId,
    JobKind,
    JobReceipt,
    RegisterWorker,
    SubmitReceipt,
    input_digest,
)
from p2p_aios.types.learning import CommitUpdate, RevealUpdate, TaskId, update_commitment
from p2p_aios.units import AIOS, ZERO_HASH, Address, Amount, Cid, Hash
from testnet.lab.economy.market import EPOCH_BLOCKS, PARAMS, name_address
from testnet.lab.economy.orders import SEATS, job_order, task_order
from testnet.lab.economy.strategies import SHARED_KIND, Delivery, Strategy, Training

BONDS: Final = 100 * AIOS
"""What each owner locks as a worker, with all its identities together."""
SPENDING_MONEY: Final = 100 * AIOS
"""What each owner can spend."""
COST_DIVISOR: Final = 2
"""Honest work costs its worker one part in so many of the payment: electricity and machines."""

SentActions = Iterator[tuple[Address, Action]]


class Owner:
    """All identities of one person, group or company."""

    def __init__(self, name: str, strategy: Strategy, home: Address) -> None:
        self.strategy = strategy
        self.home = home
        self.identities = [
            name_address(f"{name}/{number}") for number in range(strategy.identities)
        ]
        self.spent = 0
        """Cost of the work, in units. It is paid outside of the chain."""
        self._ordered = 0

    @property
    def first_balance(self) -> Amount:
        """What each identity has at the beginning."""
        return Amount((BONDS + SPENDING_MONEY) // len(self.identities))

    def register(self) -> SentActions:
        for identity in self.identities:
            yield identity, self._offer()

    def end_standing_work(self, workers: Iterable[Address]) -> SentActions:
        """Do only what is ordered from now on. workers: those that are registered."""
        for identity in workers:
            kinds = tuple(kind for kind in self._offer().kinds if kind is not JobKind.STANDING)
            yield identity, replace(self._offer(), kinds=kinds)

    def return_struck(self, identity: Address) -> SentActions:
        """Lock a new bond after the first one is lost. The chain refuses it without coins."""
        yield identity, self._offer()

    def order(self, height: int) -> SentActions:
        """Order work from itself, once in an epoch. Cheap jobs are ordered in every block."""
        strategy, buyer = self.strategy, self.identities[0]
        is_time = height % EPOCH_BLOCKS == 0
        if strategy.has_own_tasks and is_time:
            yield buyer, task_order(rounds=1, seats=SEATS, seat_budget=0)
        is_cheap = strategy.own_surcharge < AIOS
        if strategy.own_jobs and (is_time or is_cheap) and self._ordered < strategy.own_jobs_max:
            self._ordered += 1
            yield buyer, job_order(strategy.own_jobs, 0, strategy.own_surcharge)

    def do_job(self, job: ComputeJob, worker: Address) -> SentActions:
        """Deliver the output of a job, as the strategy says."""
        output = self.strategy.output
        if output is Delivery.NOTHING:
            return
        if output is Delivery.RIGHT:
            self.spent += job.order.payment // COST_DIVISOR
        delivered = right_output(job.id) if output is Delivery.RIGHT else cid_of(b"wrong")
        digest = input_digest(job.order.inputs, job.order.arguments)
        receipt = JobReceipt(job.id, job.nonce, ZERO_HASH, digest, ZERO_HASH, delivered, units=1)
        yield worker, SubmitReceipt(receipt)

    def commit(
        self, chain_id: Hash, task: LearningTask, number: int, worker: Address, base: Cid
    ) -> SentActions:
        """Train, or do what the strategy does instead."""
        if self.strategy.training is Training.OWN:
            self.spent += task.spec.budget // task.spec.rounds // task.spec.seats // COST_DIVISOR
        update = _update(task.id, number, worker)
        place = (chain_id, task.id, number, worker, base)
        yield worker, CommitUpdate(task.id, number, update_commitment(*place, update, ZERO_HASH))

    def reveal(self, task: TaskId, number: int, worker: Address) -> SentActions:
        yield worker, RevealUpdate(task, number, _update(task, number, worker), ZERO_HASH)

    def _offer(self) -> RegisterWorker:
        kinds = {JobKind.TRAIN, SHARED_KIND, JobKind.STANDING}
        if self.strategy.own_jobs:
            kinds.add(self.strategy.own_jobs)
        bond = Amount(max(PARAMS.worker_bond_min, BONDS // len(self.identities)))
        return RegisterWorker(self.home, self.strategy.capacity, tuple(sorted(kinds)), bond)


def right_output(job: JobId) -> Cid:
    """What everybody gets who runs the job."""
    return cid_of(sha256(job))


def _update(task: TaskId, number: int, worker: Address) -> Cid:
    """Each update is a different blob, also if its content is copied: panels refuse equal ones."""
    return cid_of(sha256(task + number.to_bytes(8, "big") + worker))
