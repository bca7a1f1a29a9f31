"""A contributor's part in learning rounds: it trains and commits, then reveals."""

import logging
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

import numpy as np
import trio

from compute.contributor.agent import Agent, check_blobs
from compute.contributor.commitments import (
    COMMITMENTS,
    CommitmentStore,
    CommittedUpdate,
    make_committed,
)
from compute.contributor.masked_rounds import FOLDERS, member_of
from compute.contributor.outbox import ResultOutbox, storing
from compute.contributor.refusals import LOGGED, refusal_for
from compute.exact.parameters import read_model, read_update, write_parameters
from compute.exact.quantize import Int32s
from compute.training.local import plan_of_round
from compute.training.momentum import add_momentum
from compute.training.trainer import TaskDemands
from p2p_aios.errors import Corrupt, Invalid, Unavailable, require
from p2p_aios.types.compute import JobKind
from p2p_aios.types.gateway import Answered, Signed
from p2p_aios.types.learning import (
    CommitUpdate,
    DeclineSeat,
    RevealUpdate,
    Verdict,
    update_commitment,
)
from p2p_aios.types.learning_work import RevealRound, TrainRound, trained_blobs
from p2p_aios.types.masking import AdvertiseKeys, MaskStep
from p2p_aios.types.model import check_model
from p2p_aios.types.shared_noise import shares_noise

log = logging.getLogger(__name__)


class RoundWork:
    """Trains each round once. The update is on disk before its commitment leaves, and a repeated
    request gets the same commitment.

    A commitment shows that the training has succeeded, so it is charged. The keys of a masked round
    show nothing, and are not."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._outbox = ResultOutbox(agent.folder, COMMITMENTS, agent.budget)
        self._store = self._outbox.released
        self._secret = CommitmentStore(agent.folder / FOLDERS[MaskStep.KEYS])
        """For masked rounds. Nothing in it is ever revealed."""

    async def train(self, asked: TrainRound, blobs: Sequence[bytes]) -> Answered[Signed]:
        """Its commitment, or its keys for a masked round. If it cannot train for a proven task of
        version 2, it declines its seat.

        Raises Invalid: `blob_mismatch`, `order_unproven`, and as `Agent.admit` and `Orders`. For
        other tasks also as `Agent.check_submitter`, `task_not_private`, `update_out_of_range`, and
        the codes of the training itself.
        """
        agent = self._agent
        agent.admit(asked.worker, asked.terms, JobKind.TRAIN)
        if (found := await self._find(asked)) is not None and agent.may_release(asked.task):
            return agent.sign(asked.terms, self._commitment(asked, found))
        orders = agent.proven_orders() if _is_masked(asked) else agent.orders
        order = None if orders is None else await orders.order_of_round(asked)
        if order is not None:
            agent.log.note_submitter(asked.task, order.submitter)
        may_decline = order is not None and order.version > 1
        # Anybody in the cluster can send wrong blobs. That must not cost the seat.
        await trio.to_thread.run_sync(check_blobs, trained_blobs(asked), blobs)
        demands = _demands_of(asked, blobs) if may_decline or asked.specification else None
        version = order.version if order else 1 if asked.specification is None else 2
        # The same work with another proof gets no second try after a refusal.
        asked = replace(asked, proof=None)
        try:
            agent.desk.check_not_rejected(asked.task)
            if agent.gate is not None:
                agent.gate.check_order(asked, order)
            if order is not None:
                agent.check_submitter(order.submitter, is_task=True)
                if order.task is not None:
                    agent.consent.check_partners(asked.worker, order.task, order.group)
            table = await agent.open_table(_table_of(asked))
            if agent.gate is None:  # Otherwise, the owner has seen the terms of this task.
                table.check_private(asked.specification)
            prepare = partial(self._prepare, asked, blobs[0], demands, version)
            committed = await agent.in_turn(asked, prepare)
            agent.check_release(asked.task)
            # Not in that thread: it also goes on when nobody waits for its result any more.
            if not _is_masked(asked):
                release = partial(self._outbox.release, committed)
                committed = await trio.to_thread.run_sync(agent.once, _work_of(asked), release)
        except Unavailable, Corrupt:
            raise
        except Exception as fault:  # boundary: the code of a model may raise anything
            if not may_decline:
                raise
            return agent.sign(asked.terms, _decline(asked, fault))
        return agent.sign(asked.terms, self._commitment(asked, committed))

    async def reveal(self, asked: RevealRound, _: Sequence[bytes]) -> Answered[Signed]:
        """Raises Invalid: as `Agent.admit`, `not_committed`."""
        self._agent.admit(asked.worker, asked.terms, JobKind.TRAIN)
        found = await self._find(asked)
        if found is None:
            raise Invalid("not_committed", f"nothing committed in round {asked.round}")
        self._agent.check_release(asked.task)
        reveal = RevealUpdate(found.task, found.round, found.update, found.salt)
        return self._agent.sign(asked.terms, reveal, found.blob)

    async def _find(self, asked: TrainRound | RevealRound) -> CommittedUpdate | None:
        find = partial(self._store_for(asked).find, asked.task, asked.round, asked.base)
        return await trio.to_thread.run_sync(find)

    def _store_for(self, asked: TrainRound | RevealRound) -> CommitmentStore:
        return self._secret if isinstance(asked, TrainRound) and _is_masked(asked) else self._store

    def _prepare(
        self, asked: TrainRound, base_blob: bytes, demands: TaskDemands | None, version: int
    ) -> CommittedUpdate:
        """The update of a round: trained once, durable, the same ever after."""
        store = self._secret if _is_masked(asked) else self._outbox
        if (found := store.find(asked.task, asked.round, asked.base)) is not None:
            return found
        check_model(asked.model)
        base = read_model(base_blob, asked.model)

        def make() -> CommittedUpdate:
            committed = self._calculate(asked, base, demands, version)
            with storing():
                if _is_masked(asked) and committed.charge is not None:
                    self._agent.budget.check_payable(committed.charge)
                store.save(committed)
            return committed

        return self._agent.once(_work_of(asked), make)

    def _calculate(
        self, asked: TrainRound, base: Int32s, demands: TaskDemands | None, version: int
    ) -> CommittedUpdate:
        agent, task = self._agent, asked.specification
        table = agent.table(_table_of(asked))
        is_strict, zeros = table.trainer.is_strict(demands), None
        if is_strict and task is not None and _is_masked(asked) and not shares_noise(task):
            # Rows can make local steps diverge. Keys are free only if they come all the same.
            zeros = partial(write_parameters, np.zeros_like(base))

        def note(cost: int) -> None:
            data = table.used(demands.features if demands else None)
            agent.log.note_data(asked.task, asked.round, data, cost=cost, is_strict=is_strict)

        train = partial(self._train, asked, base, demands)
        blob, charge = table.use_rows(asked.task, train, note, zeros)
        committed = replace(
            make_committed(asked.task, asked.round, asked.base, blob), charge=charge
        )
        if version == 1 or not is_strict:
            return committed
        if charge is None or (_is_masked(asked) and version >= 3):
            charge = table.budget.charge_of(0)
        return replace(committed, budget=agent.state_budget(charge))

    def _train(self, asked: TrainRound, base: Int32s, demands: TaskDemands | None) -> bytes:
        task, table = asked.specification, self._agent.table(_table_of(asked))
        if (gate := self._agent.gate) is not None:
            gate.check_training(asked, table.used(demands.features if demands else None))
        trainer = table.trainer
        if task is not None and shares_noise(task):
            demands = require(demands, "the task is specified")
            return write_parameters(trainer.sum_gradients(task, base, demands, asked.worker))
        plan = asked.plan if task is None else plan_of_round(asked.plan, asked.round, task.rounds)
        update = trainer.train(asked.model, plan, base, demands)
        blob = write_parameters(add_momentum(update, self._earlier(asked), asked.momentum))
        # Our own refusal costs nothing; the chain's would cost the bond.
        if isinstance(read_update(blob, asked.model, asked.update_limit), Verdict):
            raise Invalid(
                "update_out_of_range", "the trained update exceeds the task's update_limit"
            )
        return blob

    def _earlier(self, asked: TrainRound) -> Int32s | None:
        """The update of the round before, if this contributor had a seat."""
        if not asked.momentum or not asked.round:
            return None
        found = self._store.find_last(asked.task, asked.round - 1)
        return None if found is None else read_model(found.blob, asked.model)

    def _commitment(
        self, asked: TrainRound, committed: CommittedUpdate
    ) -> CommitUpdate | AdvertiseKeys:
        task, round, chain_id = committed.task, committed.round, self._agent.chain_id
        if _is_masked(asked):
            keys = member_of(self._agent, committed).keys
            return AdvertiseKeys(task, round, keys, committed.budget)
        worker = self._agent.address
        commitment = update_commitment(
            chain_id, task, round, worker, committed.base, committed.update, committed.salt
        )
        return CommitUpdate(task, round, commitment, committed.budget)


def _work_of(asked: TrainRound) -> TrainRound:
    """A plain task is the same work with and without its specification."""
    return replace(asked, specification=None)


def _table_of(asked: TrainRound) -> str:
    return "" if asked.specification is None else asked.specification.table


def _is_masked(asked: TrainRound) -> bool:
    return asked.specification is not None and asked.specification.masking is not None


def _demands_of(asked: TrainRound, blobs: Sequence[bytes]) -> TaskDemands:
    task = asked.specification
    if task is None:
        return TaskDemands()
    named = dict(zip(trained_blobs(asked), blobs, strict=True))
    features = None if task.features is None else named[task.features]
    groups = None if task.plan.mitigation is None else task.fairness
    return TaskDemands(task.protection, features, tuple(blobs[1:]), groups, task.guarantee)


def _decline(asked: TrainRound, fault: Exception) -> DeclineSeat:
    """The whole cause may tell something about the rows, so only this log gets it."""
    refusal = refusal_for(fault)
    log.warning(
        "task %s is told `%s`; %s%s",
        asked.task.hex()[:16],
        refusal.code,
        LOGGED,
        fault,
        exc_info=fault.__cause__ if isinstance(fault, Invalid) else fault,
    )
    return DeclineSeat(asked.task, asked.round, refusal)
