"""One round after the other, without masks or messages."""

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property, partial
from itertools import repeat
from pathlib import Path

import numpy as np

from compute.exact.quantize import Int32s
from compute.flower.array_files import write_arrays
from compute.studies.arithmetic import concluding
from compute.studies.result import list_names
from compute.studies.ring import SumLayout, add_vectors, layout_bytes, pack_vector, unpack_vector
from compute.studies.rounds.means import Averaging, JointStep, MeanArrays
from compute.studies.rounds.parcels import Parcel
from compute.studies.rounds.state import (
    BEST,
    MEAN_CHANGE,
    MOMENTS,
    WEIGHTS,
    RoundFolder,
    RoundState,
)
from compute.studies.rounds.survey import Survey, TrainedArrays
from compute.studies.rounds.training import (
    JointTraining,
    JudgedTurn,
    LocalReply,
    LocalTurn,
    Roster,
    RoundMetric,
    RoundsOutcome,
)
from compute.studies.rows import SiteRows
from p2p_aios.errors import require


class Round:
    """The turn that follows a state. All methods raise OSError, and Invalid as the training does.

    `take_turn` comes before a site measures anything. `judge` may be repeated with a smaller
    roster. If it leaves an `averaging`, that is the second sum. `finish` gives the next state.
    """

    def __init__(self, training: JointTraining, folder: RoundFolder, state: RoundState) -> None:
        self._training, self._folder, self._state = training, folder, state
        self.number = state.rounds + 1
        self.trains = self.number <= training.rounds
        self._weights = folder.open_weights(state)
        self._survey = Survey(self._weights, self.number)
        self._taken: tuple[LocalReply, Path] | None = None
        self._judged: JudgedTurn | None = None
        self.averaging: Averaging | None = None

    def take_turn(self, rows: SiteRows) -> None:
        self._taken = self._taken or self._folder.take_turn(self._state, partial(self._work, rows))

    @property
    def survey_layout(self) -> SumLayout:
        return (*(self._survey.layout if self.trains else ()), *self._training.layout)

    def measure_survey(self, *, is_whole: bool) -> bytes:
        """is_whole: whether the roster has all sites."""
        sums, hidden = self._reply.sums, 0 if is_whole else self._reply.whole_only
        arrays = self._survey.measure(self._trained, self._reply.share) if self.trains else []
        return pack_vector(
            self.survey_layout, [*arrays, *sums[: len(sums) - hidden], *[0] * hidden]
        )

    def judge(self, packed: bytes, roster: Roster) -> None:
        """packed: the total of the survey."""
        totals, self.averaging = iter(unpack_vector(self.survey_layout, packed)), None
        with concluding():
            votes, scales = self._survey.read(totals, len(roster)) if self.trains else ({}, [])
            verdict = self._training.judge(self._state.turns, self.number, roster, [*totals])
            # As a restart would find them.
            verdict = replace(verdict, notes=json.loads(json.dumps(verdict.notes)))
        self._judged = JudgedTurn(self.number, roster, verdict)
        if scales and not verdict.is_over:
            self.averaging = Averaging(self._weights, votes, scales)

    @property
    def latest_metrics(self) -> Sequence[RoundMetric]:
        turn = self._judged or next(reversed(self._state.turns), None)
        return turn.verdict.metrics if turn else ()

    def encode(self, vector: list[int]) -> Iterator[Int32s]:
        """See `Averaging.encode`."""
        averaging = require(self.averaging, "the survey asks for arrays")
        return averaging.encode(self._trained, self._reply.share, vector)

    def finish(self, packed: bytes = b"", lanes: Path | None = None) -> RoundState:
        """packed, lanes: the totals of the averaging, if there is one."""
        judged, state = require(self._judged, "the survey is judged"), self._state
        files = {role: digest for role, digest in state.files.items() if role != MEAN_CHANGE}
        if judged.verdict.is_best:
            files[BEST] = files[WEIGHTS]
        state = replace(state, files=files, turns=(*state.turns, judged))
        if judged.verdict.is_over or not self.trains:
            return replace(state, is_over=True)
        if self.averaging is not None:
            total = unpack_vector(self.averaging.layout, packed)
            with concluding():
                means = MeanArrays(self.averaging, total, require(lanes, "the chunks are added"))
                state = _explain(replace(state, files=files | self._step(means)), means)
        return replace(state, rounds=self.number)

    def _step(self, means: MeanArrays) -> dict[str, str]:
        folder, training = self._folder, self._training
        drafts = {role: folder.draft(role) for role in (WEIGHTS, MOMENTS)}
        step = JointStep(means, training.optimizer, folder.open(self._state, MOMENTS), self.number)
        step.write(drafts[WEIGHTS], drafts[MOMENTS])
        if not training.optimizer.moments:
            drafts.pop(MOMENTS).unlink()
        if training.keeps_mean:
            drafts[MEAN_CHANGE] = folder.draft(MEAN_CHANGE)
            means.write_changes(drafts[MEAN_CHANGE])
        return {role: folder.keep(draft) for role, draft in drafts.items()}

    def _work(self, rows: SiteRows, place: Path) -> LocalReply:
        state, (latest, own) = self._state, self._folder.find_own()
        was_counted = 0 < latest == state.rounds and rows.site in state.turns[-1].roster
        mean = self._folder.open(state, MEAN_CHANGE) if was_counted else None
        turn = LocalTurn(self.number, self.trains, self._weights, own, mean, place)
        return self._training.work(rows, turn)

    @property
    def _reply(self) -> LocalReply:
        return require(self._taken, "the site has taken its turn")[0]

    @cached_property
    def _trained(self) -> TrainedArrays | None:
        reply, path = require(self._taken, "the site has taken its turn")
        return TrainedArrays(path, self._weights, reply) if reply.share else None


def begin_rounds(
    training: JointTraining, folder: RoundFolder, fetched: Path | None = None
) -> RoundState:
    """fetched: a draft with the first weights, if they are a parcel. It has been checked."""
    if isinstance(start := training.start, Parcel):
        digest = folder.keep(require(fetched, "the parcel is here"), start.digest.hex())
    else:
        write_arrays(draft := folder.draft(WEIGHTS), start)
        digest = folder.keep(draft)
    return RoundState({WEIGHTS: digest})


def run_locally(
    training: JointTraining,
    sites: Sequence[SiteRows],
    folder: Path,
    rosters: Callable[[int], Roster] | None = None,
    start: Path | None = None,
) -> RoundsOutcome:
    """Without a chain or masks. rosters: who takes a turn. start: the file of the parcel."""
    folders = [RoundFolder(folder / str(place)) for place in range(len(sites))]
    everyone = tuple(range(len(sites)))
    for own in folders:
        own.path.mkdir(parents=True)
    joint = folders[0]
    if start is not None:
        (copy := joint.draft(WEIGHTS)).write_bytes(start.read_bytes())
    state = begin_rounds(training, joint, start and copy)
    while not state.is_over:
        for own in folders:
            for digest in state.files.values():
                if not own.place_of(digest).exists():
                    own.place_of(digest).hardlink_to(joint.place_of(digest))
            own.sweep(state)
        rounds = [Round(training, own, state) for own in folders]
        needs_all = rosters is None or (training.ends_with_all and not rounds[0].trains)
        roster = everyone if needs_all or rosters is None else rosters(state.rounds + 1)
        state = _run_round(rounds, sites, roster, joint)
    return joint.conclude(state)


def _run_round(
    rounds: Sequence[Round], sites: Sequence[SiteRows], roster: Roster, joint: RoundFolder
) -> RoundState:
    for place in roster:
        rounds[place].take_turn(replace(sites[place], site=place))
    surveys = [rounds[at].measure_survey(is_whole=len(roster) == len(sites)) for at in roster]
    total = _add(rounds[0].survey_layout, surveys)
    for own in rounds:
        own.judge(total, roster)
    if (averaging := rounds[0].averaging) is None:
        return rounds[0].finish()
    vectors = {place: list[int]() for place in roster}
    with (lanes := joint.draft("lanes")).open("wb") as file:
        for chunks in zip(*(rounds[at].encode(vectors[at]) for at in roster), strict=True):
            file.write(np.sum(chunks, axis=0, dtype="<i4").tobytes())
    packed = [pack_vector(averaging.layout, vector) for vector in vectors.values()]
    return rounds[0].finish(_add(averaging.layout, packed), lanes)


def _add(layout: SumLayout, vectors: Sequence[bytes]) -> bytes:
    return add_vectors(layout_bytes(layout), zip(vectors, repeat(True)))


def _explain(state: RoundState, means: MeanArrays) -> RoundState:
    """Say where the weights are not what their user may expect."""
    if means.dropped:
        dropped = (
            f"The app did not return {list_names(means.dropped)}. As in Flower, later rounds and "
            "the result have only the other arrays."
        )
        state = replace(state, warnings=(*state.warnings, dropped))
    for name in means.list_rounded():
        rounded = (
            f"{list_names([name])} has integers, so its means are rounded to integers. A fraction "
            "would show each site's value to its partners."
        )
        if rounded not in state.warnings:
            state = replace(state, warnings=(*state.warnings, rounded))
    lost = (
        f"Some values of {list_names(means.lost)} are so small that they were rounded to zero, "
        "or lost all their digits. Scale them up, or give them an array without larger values."
    )
    return replace(state, last_warning=lost if means.lost else "")
