"""A contributor's part in learning rounds: it trains and commits, then reveals."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final

import trio

from compute.contributor.agent import Agent, check_blobs
from compute.contributor.commitments import CommitmentStore, CommittedUpdate, make_committed
from compute.contributor.momentum import add_momentum
from compute.exact.parameters import read_model, read_update, write_parameters
from compute.exact.quantize import Int32s
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import JobKind
from p2p_aios.types.gateway import Answered, Signed
from p2p_aios.types.learning import CommitUpdate, RevealUpdate, Verdict, update_commitment
from p2p_aios.types.learning_work import RevealRound, TrainRound
from p2p_aios.types.model import check_model

COMMITMENTS: Final = "commitments"
"""Folder in a worker's folder."""


class RoundWork:
    """Trains each round once. The update is on disk before its commitment leaves, and a repeated
    request gets the same commitment."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._store = CommitmentStore(agent.folder / COMMITMENTS)

    async def train(self, asked: TrainRound, blobs: Sequence[bytes]) -> Answered[Signed]:
        """Raises Invalid: as `Agent.admit` and `Agent.check_submitter`, `blob_mismatch`,
        `update_out_of_range`, and the codes of the training itself."""
        self._agent.admit(asked.worker, asked.terms, JobKind.TRAIN)
        committed = await self._find(asked)
        if committed is None:
            if self._agent.orders is not None:
                submitter = await self._agent.orders.submitter_of_round(asked)
                self._agent.check_submitter(submitter, is_task=True)
            # The same work with another proof gets no second try after a refusal.
            asked = replace(asked, proof=None)
            committed = await self._agent.in_turn(asked, partial(self._commit, asked, blobs))
        return self._agent.sign(asked.terms, self._commitment(committed))

    async def reveal(self, asked: RevealRound, _: Sequence[bytes]) -> Answered[Signed]:
        """Raises Invalid: as `Agent.admit`, `not_committed`."""
        self._agent.admit(asked.worker, asked.terms, JobKind.TRAIN)
        found = await self._find(asked)
        if found is None:
            raise Invalid("not_committed", f"nothing committed in round {asked.round}")
        reveal = RevealUpdate(found.task, found.round, found.update, found.salt)
        return self._agent.sign(asked.terms, reveal, found.blob)

    async def _find(self, asked: TrainRound | RevealRound) -> CommittedUpdate | None:
        find = partial(self._store.find, asked.task, asked.round, asked.base)
        return await trio.to_thread.run_sync(find)

    def _commit(self, asked: TrainRound, blobs: Sequence[bytes]) -> CommittedUpdate:
        """The update of a round: trained once, durable, the same ever after."""
        found = self._store.find(asked.task, asked.round, asked.base)
        if found is not None:
            return found
        check_model(asked.model)
        check_blobs((asked.base,), blobs)
        base = read_model(blobs[0], asked.model)
        blob = self._agent.once(asked, lambda: self._train(asked, base))
        committed = make_committed(asked.task, asked.round, asked.base, blob)
        self._store.save(committed)
        return committed

    def _train(self, asked: TrainRound, base: Int32s) -> bytes:
        update = self._agent.trainer.train(asked.model, asked.plan, base)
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

    def _commitment(self, committed: CommittedUpdate) -> CommitUpdate:
        task, round, chain_id = committed.task, committed.round, self._agent.chain_id
        worker = self._agent.address
        commitment = update_commitment(
            chain_id, task, round, worker, committed.base, committed.update, committed.salt
        )
        return CommitUpdate(task, round, commitment)
