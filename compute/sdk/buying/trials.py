"""Carries the trials of a public training, and tells the progress of any training."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from compute.fitting.api import FitPlan, FitState, judge_state
from compute.sdk.buying.core import messages as m
from compute.sdk.buying.core.state import BoughtTrial
from compute.sdk.buying.driver import Driver, load_buyer
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.offers import OrderedWork
from compute.sdk.buying.outcomes import name_trial
from compute.sdk.buying.pacing import Uploader
from compute.sdk.buying.prices import BatchTerms, approve_all
from compute.sdk.buying.reading import read_tariff
from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.trainings.queries import ListPassedParts, list_passed_parts
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.sdk.client import Client
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.trainings import STATE_BYTES_MAX, TRAINING_ENGINE, TrainingWork
from p2p_aios.units import Cid, Hash


@dataclass
class TrialOrders:
    """One run of a public training on the network."""

    client: Client
    key: KeyPair
    plan: FitPlan
    journal: PartJournal
    trials: list[BoughtTrial]
    on_progress: ProgressListener

    async def run(self) -> None:
        """Go on until all trials have ended, and the journal has their states.

        Its quote has kept the bound on cost, for no trial is ordered twice. Raises as `Driver.run`.
        """

        def judge(trial: int, cid: Cid) -> FitState:
            state = self.journal.load_blob(cid)
            return judge_state(state, self.trials[trial].work, self.plan.features)

        def tell_parts() -> None:
            states = [[part.state for part in trial.passed] for trial in self.trials]
            teller.tell(states, [trial.parts for trial in self.trials])

        teller = PartTeller([trial.id for trial in self.trials], judge, self.on_progress)
        tariff = await read_tariff(self.client)
        work = describe_training(self.journal, self.trials[0].work)
        buyer = load_buyer(self.journal, work, BatchTerms(confidential=False), tariff)
        buyer.trials, self._uploader = self.trials, Uploader(self.client, tariff.params)
        driver = Driver(self.client, self.journal, buyer, self, self.on_progress)
        await driver.run(self.key, approve_all, tell_parts)

    async def prepare(self) -> None:
        """A public training needs nothing: its workers and the validators check it."""

    async def carry(self, effect: m.Effect) -> m.Event | None:
        """Upload the inputs of a trial, or download its states."""
        match effect:
            case m.Upload(number, order):
                return await self._upload(self.trials[number]) or m.Uploaded(number, order)
            case m.Restore(job, number):
                return await self._upload(self.trials[number]) or m.Restored(job)
            case m.CollectStates(number, id, wanted):
                asked = ListPassedParts(id, wanted.start)
                parts = (await self.client.read(list_passed_parts, asked))[: len(wanted)]
                for part in parts:
                    await self._fetch(part.state)
                return m.Passed(number, wanted.start, parts)
        raise AssertionError(f"a public training has no {type(effect).__name__}")

    async def _upload(self, trial: BoughtTrial) -> m.Deferred | None:
        """Give the node what it lacks of the inputs of the current part."""
        blobs = {cid: self.plan.blobs[cid] for cid in trial.work.blobs}
        if trial.passed:
            blobs[trial.passed[-1].state] = await self._fetch(trial.passed[-1].state)
        return await self._uploader.upload(blobs)

    async def _fetch(self, cid: Cid) -> bytes:
        """Get the state with this hash, which the journal then has."""
        if matches(cid, kept := self.journal.load_blob(cid)):
            return kept
        if (state := await self.client.blobs.find(cid, STATE_BYTES_MAX)) is None:
            raise Unavailable(
                "blob_unavailable",
                "the node cannot get the state of a paid part; ask another with --rpc, train here "
                "with --local, or pay anew with another --attempt",
            )
        self.journal.keep_blob(cid, state)
        return state


class PartTeller:
    """Tells of each passed part of a training once."""

    def __init__(
        self,
        ids: Sequence[Hash],
        read_state: Callable[[int, Cid], FitState],
        on_progress: ProgressListener,
    ) -> None:
        self._ids, self._read_state, self._on_progress = ids, read_state, on_progress
        self._told: set[tuple[int, Cid]] = set()

    def tell(self, states: Sequence[Sequence[Cid]], parts: Sequence[int]) -> None:
        """Tell what is new. For each trial: the states that count now, and its number of parts."""
        new = [
            (trial, part, cid)
            for trial, cids in enumerate(states)
            for part, cid in enumerate(cids, 1)
            if (trial, cid) not in self._told
        ]
        for done, (trial, part, cid) in enumerate(new, sum(map(len, states)) - len(new) + 1):
            self._told.add((trial, cid))
            state = self._read_state(trial, cid)
            event = describe_part(state, cid, part, parts[trial], done, sum(parts))
            self._on_progress(name_trial(event, trial, len(self._ids), self._ids[trial]))


def describe_training(journal: PartJournal, work: TrainingWork) -> OrderedWork:
    """Say what the core needs to know of a training. work: that of any of its trials."""
    spec = EngineSpec(TRAINING_ENGINE, b"", work.inputs, work.base)
    title = work.base.title if work.base else "tables"
    return OrderedWork(Hash(journal.read("fact", "identity")), spec, title)


def describe_part(
    state: FitState, cid: Cid, part: int, parts: int, done: int, total: int
) -> ProgressEvent:
    """Tell of a passed part, counted from 1. done, total: the parts of all trials."""
    text = f"part {part} of {parts} has passed, step {state.steps:,}"
    if state.failure:
        text += f", but {state.failure.as_error().message}"
    elif state.loss is not None:
        text += f", loss {state.loss:.4g}"
    own = {"part": part, "parts": parts, "step": state.steps, "loss": state.loss}
    return ProgressEvent(
        "part", text, own | {"state": format_cid(cid), "done": done, "total": total}
    )
