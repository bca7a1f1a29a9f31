"""Plays the rounds of a learning task: real training, real inspection, real results."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

import numpy as np

from compute.contributor.commitments import CommittedUpdate, make_committed
from compute.exact.parameters import read_model, write_parameters
from compute.models.local_data import LocalData
from compute.training.local import train_update
from compute.verify.judge import inspect, judge
from compute.verify.rounds import panel_requests
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.learning.queries import view_round
from p2p_aios.ledger.learning.records import RoundPhase, TaskStatus
from p2p_aios.ledger.lookup import read_round, read_task
from p2p_aios.node.work.panel import judge_request
from p2p_aios.types.learning import (
    AttestRound,
    CommitUpdate,
    InspectUpdates,
    RevealUpdate,
    RoundResult,
    SealResult,
    result_seal,
    update_commitment,
)
from p2p_aios.types.learning_work import inspected_blobs, judged_blobs
from p2p_aios.types.model import count_classes
from p2p_aios.units import ZERO_HASH
from tests.releases.freezing.stage import BY_ADDRESS, LiveStage, Stage

COLUMNS = 6


def make_rows(seed: int, classes: int = 3, count: int = 60) -> LocalData:
    """Rows around one centre for each class."""
    y = np.arange(count) % classes
    noise = np.random.default_rng(seed).normal(0, 0.6, (count, COLUMNS))
    return LocalData((np.eye(COLUMNS)[y] + noise).astype(np.float32), y)


class Round:
    """The current round of a task. Its steps are `commit`, `reveal` and `judge`."""

    def __init__(self, stage: Stage, task: bytes, rows=None) -> None:
        """rows: gives those of a contributor for a seed. By default `make_rows`."""
        self.stage, self.task = stage, task
        record = read_task(stage.reader, task)
        self.spec, self.number = record.spec, record.round
        self.rows = rows or partial(make_rows, classes=count_classes(self.spec.model))

    @property
    def record(self):
        return read_round(self.stage.reader, self.task, self.number)

    async def seats(self) -> list[KeyPair]:
        """Wait until the round is open. Returns its contributors."""
        await self.stage.until(lambda: self.record)
        return [BY_ADDRESS[seat.worker] for seat in self.record.seats]

    def train(self, contributor: KeyPair, factor: int = 1) -> CommittedUpdate:
        spec, base = self.spec, self.record.base
        rows = self.rows(contributor.address[0])
        start = read_model(self.stage.blobs.get(base), spec.model)
        update = train_update(spec.model, spec.plan, start, rows, bytes([self.number]))
        return make_committed(self.task, self.number, base, write_parameters(factor * update))

    async def commit(self, updates: Mapping[KeyPair, CommittedUpdate]) -> None:
        def commit(contributor: KeyPair, made: CommittedUpdate) -> CommitUpdate:
            where = (self.stage.chain.chain_id, self.task, self.number, contributor.address)
            commitment = update_commitment(*where, made.base, made.update, made.salt)
            return CommitUpdate(self.task, self.number, commitment, made.budget)

        await self.stage.do(*((sender, commit(sender, made)) for sender, made in updates.items()))

    async def reveal(self, updates: Mapping[KeyPair, CommittedUpdate]) -> None:
        put = self.stage.blobs.put
        await self.stage.do(
            *(
                (sender, RevealUpdate(self.task, self.number, put(made.blob), made.salt))
                for sender, made in updates.items()
            )
        )

    async def inspect(self) -> None:
        stage = self.stage
        await stage.until(lambda: self.record.phase is RoundPhase.INSPECT)
        view = replace(view_round(self.record), seed=ZERO_HASH)
        request, _ = panel_requests(self.spec, view, None)
        verdicts = inspect(request, self._blobs(inspected_blobs(request)))
        action = InspectUpdates(self.task, self.number, verdicts)
        await stage.do(*((member, action) for member in self.panel), fee=0)
        await stage.until(lambda: self.record.phase is not RoundPhase.INSPECT)

    async def judge(self, liar: KeyPair | None = None) -> None:
        """The work of the panel, which a running node does by itself."""
        if isinstance(self.stage, LiveStage):
            await self.stage.until(lambda: self.record.phase is RoundPhase.SETTLED)
        else:
            await self.inspect()
            await self.settle(liar)

    async def settle(self, liar: KeyPair | None = None) -> None:
        """liar: a member of the panel that attests another result."""
        results = dict.fromkeys(self.panel, self.calculate())
        if liar is not None:
            results[liar] = replace(results[liar], aggregate=self.record.base)
        await self.attest(results)
        assert self.record.phase is RoundPhase.SETTLED

    def calculate(self) -> RoundResult:
        task = replace(read_task(self.stage.reader, self.task), spec=self.spec)
        request = judge_request(self.stage.reader, task, self.record)
        judged = judge(request, self._blobs(judged_blobs(request)))
        self.stage.blobs.put(judged.model)
        return judged.result

    async def attest(self, results: Mapping[KeyPair, RoundResult]) -> None:
        seals, attestations = [], []
        for member, result in results.items():
            where = (self.stage.chain.chain_id, self.task, self.number, member.address)
            seal = result_seal(*where, result, ZERO_HASH)
            seals.append((member, SealResult(self.task, self.number, seal)))
            attestations.append((member, AttestRound(self.task, self.number, result, ZERO_HASH)))
        await self.stage.do(*seals, fee=0)
        await self.stage.do(*attestations, fee=0)

    async def play(self, committed: Mapping[KeyPair, CommittedUpdate] | None = None) -> None:
        """The whole round, with honest people. committed: updates that the chain already knows."""
        known = committed or {}
        fresh = {seat: self.train(seat) for seat in await self.seats() if seat not in known}
        await self.commit(fresh)
        await self.reveal({**known, **fresh})
        await self.judge()

    @property
    def panel(self) -> list[KeyPair]:
        return self.stage.committee(self.record.panel)

    def _blobs(self, cids) -> dict:
        return {cid: self.stage.blobs.get(cid) for cid in cids}


async def play_to_the_end(stage: Stage, task: bytes, rows=None) -> None:
    """All remaining rounds of a task. Nobody has committed to the current one yet."""
    while read_task(stage.reader, task).status is not TaskStatus.FINISHED:
        await Round(stage, task, rows).play()
