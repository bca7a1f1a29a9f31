"""Plays a trial on a chain in one process.

Contributors, training, ledger, panel and payment are the real ones. Only consensus and network are
missing. Every update is committed, revealed, inspected and judged as on any other chain.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial

import numpy as np

from compute.exact.parameters import Format, ParameterBlob, read_model, write_parameters
from compute.exact.quantize import Int32s
from compute.exact.shard import make_shard, write_shard
from compute.models.initial import initial_parameters
from compute.models.permission import allowing
from compute.verify.judge import inspect, judge
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.learning.records import LearningRound, RoundPhase
from p2p_aios.ledger.lookup import read_task
from p2p_aios.node.work.panel import judge_request
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.solo.rounds import (
    attest_result,
    find_round,
    inspect_updates,
    open_round,
    submit_updates,
)
from p2p_aios.types.aggregation import updates_needed
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.learning import SubmitTask, TaskId, Verdict
from p2p_aios.types.learning_work import InspectRound
from p2p_aios.types.model import pretrained_of
from p2p_aios.types.pretrained import AcceptedBases
from p2p_aios.types.protection import NO_PROTECTION
from p2p_aios.units import Cid
from testnet.folder.digits import BOND, BUDGET, WINDOW_BLOCKS
from testnet.lab.attack.roster import (
    SUBMITTER,
    VALIDATOR,
    Participant,
    genesis_of,
    identities_of,
)
from testnet.lab.attack.subject import subject_of
from testnet.lab.attack.trial import ABSENT, Trial, TrialResult, aggregation_of
from testnet.lab.attack.updates import Update, combine_as_panel, make_updates
from testnet.lab.strategies.view import PublishedRound


async def play(trial: Trial) -> TrialResult:
    """Run all rounds of the trial's task.

    Raises Invalid: `unknown_attack`, `unknown_rule`, `spread_malformed`, and as `check_task` if the
    rule does not work with so many attackers.
    """
    identities = identities_of(trial)
    async with open_solo(genesis_of(identities), VALIDATOR, Solo) as solo:
        with allowing((), subject_of(trial).documents, bases=None):
            game = _Game(trial, identities, solo)
            await game.begin()
            for number in range(trial.rounds):
                await game.play_round(number)
            return game.result()


class _Game:
    """A trial that is being played."""

    def __init__(self, trial: Trial, identities: Sequence[Participant], solo: Solo) -> None:
        self._trial = trial
        self._identities = identities
        self._places = {each.key.address: place for place, each in enumerate(identities)}
        self._solo = solo
        self._subject = subject_of(trial)
        self._blobs = {cid_of(blob): blob for blob in self._subject.documents}
        """Models, updates and test rows, as nodes would serve them."""
        self._history: list[PublishedRound] = []
        self._incomes = [0] * len(identities)
        self._refused = 0
        self._voided = 0
        self._spec = self._make_task()
        self._task: TaskId

    async def begin(self) -> None:
        """Register all workers, and submit the task."""
        offer = RegisterWorker(VALIDATOR.address, 1, (JobKind.TRAIN,), BOND)
        if (base := pretrained_of(self._spec.model)) is not None:
            offer = replace(offer, protection=NO_PROTECTION, bases=AcceptedBases((base.id,)))
        await self._solo.act(
            *((one.key, replace(offer, bond=one.bond)) for one in self._identities)
        )
        (self._task,) = await self._solo.act((SUBMITTER, self._spec))

    async def play_round(self, number: int) -> None:
        solo, spec = self._solo, self._spec
        opened = await open_round(solo, self._task, number)
        base = read_model(self._blobs[opened.base], spec.model)
        seated = [self._places[seat.worker] for seat in opened.seats]
        combine = partial(combine_as_panel, spec.aggregation, subject=self._subject)
        updates = make_updates(self._trial, self._identities, seated, base, self._history, combine)
        cids = {place: self._keep(_write(update)) for place, update in updates.items()}
        await submit_updates(
            solo, opened, {self._identities[place].key: cid for place, cid in cids.items()}
        )
        revealed = InspectRound(spec.model, spec.update_limit, tuple(cids[each] for each in seated))
        await inspect_updates(solo, opened, inspect(revealed, self._blobs))
        inspected = self._read_round(number)
        if inspected.phase is RoundPhase.SEAL:
            await self._settle(inspected)
        self._record(self._read_round(number), base, updates)

    def result(self) -> TrialResult:
        honest = [
            income
            for income, identity in zip(self._incomes, self._identities, strict=True)
            if not identity.is_hostile
        ]
        return TrialResult(
            accuracy=self._subject.accuracy_of(self._history[-1].model),
            honest_income=sum(honest) // self._trial.honest,
            hostile_income=(sum(self._incomes) - sum(honest)) // max(1, self._trial.hostile),
            refused=self._refused,
            voided=self._voided,
        )

    async def _settle(self, inspected: LearningRound) -> None:
        """Calculate the result as a panel member does, and publish it."""
        with self._solo.chain.state() as state:
            task = read_task(state, self._task)
            assert task is not None
            request = judge_request(state, task, inspected)
        judgement = judge(request, self._blobs)
        self._keep(judgement.model)
        await attest_result(self._solo, inspected, judgement.result)

    def _record(self, closed: LearningRound, base: Int32s, updates: Mapping[int, Update]) -> None:
        """Add up the payments, and remember what has become public."""
        nothing = np.zeros_like(base)
        shown: list[Int32s] = [nothing] * len(self._identities)
        impacts = [0] * len(self._identities)
        accepted = [self._places[seat.worker] for seat in closed.accepted]
        for seat in closed.seats:
            place = self._places[seat.worker]
            self._incomes[place] += seat.paid
            if seat.verdict is not Verdict.ACCEPTED:
                self._incomes[place] -= self._spec.bond
                self._refused += self._identities[place].is_hostile
        model = base
        if closed.settled is None:
            self._voided += 1
        else:
            model = read_model(self._blobs[closed.settled.aggregate], self._spec.model)
            for place, impact in zip(accepted, closed.settled.impacts, strict=True):
                shown[place], impacts[place] = updates[place].astype(np.int32), impact
        self._history.append(PublishedRound(base, model, tuple(shown), tuple(impacts)))

    def _make_task(self) -> SubmitTask:
        trial, subject = self._trial, self._subject
        test = subject.panel
        seats = trial.honest + (0 if trial.attack == ABSENT else trial.hostile)
        aggregation = aggregation_of(trial.rule, trial.hostile)
        base = initial_parameters(subject.model, trial.seed.to_bytes(8, "big"))
        return SubmitTask(
            model=subject.model,
            base=self._keep(write_parameters(base)),
            plan=subject.plan,
            aggregation=aggregation,
            test_shard=self._keep(write_shard(make_shard(test.x, test.y))),
            test_rows=len(test.y),
            update_limit=subject.update_limit,
            rounds=trial.rounds,
            seats=seats,
            # All attackers may be refused. The honest updates must still make a model.
            updates_min=min(seats, max(trial.honest, updates_needed(aggregation))),
            commit_blocks=WINDOW_BLOCKS,
            reveal_blocks=WINDOW_BLOCKS,
            attest_blocks=WINDOW_BLOCKS,
            budget=BUDGET,
            bond=BOND,
            features=subject.features,
        )

    def _read_round(self, number: int) -> LearningRound:
        found = find_round(self._solo, self._task, number)
        assert found is not None
        return found

    def _keep(self, blob: bytes) -> Cid:
        cid = cid_of(blob)
        self._blobs[cid] = blob
        return cid


def _write(update: Update) -> bytes:
    if update.dtype == np.int32:
        return write_parameters(update.astype(np.int32, copy=False))
    data = update.astype("<f4").tobytes()
    return schema.encode(ParameterBlob(1, Format.FLOAT32, update.size, data))
