"""Calculates a settled round again, for `aios verify round`.

1. Read the round, and the last settled one before it. A client that checks proofs can do this
   without trusting the node.
2. Fetch the models, the updates and the test rows, and check them against their CIDs.
3. Repeat the work of the panel (`compute.verify.judge`), and compare the results.

If the model is not exact, such as a PyTorch module, only the new model can be compared. Nobody can
replay its score and the values of the updates exactly.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

from compute.models.permission import allowing
from compute.verify.judge import inspect, judge, next_blob
from p2p_aios.codec.cid import cid_of, format_cid, is_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.mask_groups import masks_of
from p2p_aios.ledger.learning.queries import RoundView, TaskView
from p2p_aios.ledger.learning.reasons import accepted_code
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import RoundResult, SubmitTask, TaskId, Verdict, task_documents
from p2p_aios.types.learning_work import (
    EarlierWork,
    InspectRound,
    JudgeRound,
    RowSlice,
    inspected_blobs,
    judged_blobs,
)
from p2p_aios.types.model import is_exact
from p2p_aios.types.workload import compared_rounds
from p2p_aios.units import Address, Cid


class RoundSource(Protocol):
    """Where rounds and their inputs come from: a `Client`, or a model folder."""

    async def task(self, id: TaskId, /) -> TaskView: ...

    async def round(self, task: TaskId, number: int, /) -> RoundView: ...

    async def get_blob(self, cid: Cid, /) -> bytes: ...


@dataclass(frozen=True, slots=True)
class Verification:
    """The comparison of a settled round with a new calculation."""

    differences: tuple[str, ...]
    """Descriptions of the differences. Empty if there are none."""
    result: RoundResult | None
    """The new calculation. None if it is not replayable."""
    contributors: tuple[Address, ...]
    """Contributors whose updates were used, in the order of `result.impacts`."""
    sums: int | None = None
    """For a masked round: the number of groups whose sums were calculated again."""

    @property
    def confirmed(self) -> str:
        """What is as on the chain, if there are no differences."""
        if self.result is not None:
            scores = "score, fairness report" if self.result.tallies else "score"
            if self.sums is not None:
                sums = "1 masked sum" if self.sums == 1 else f"{self.sums} masked sums"
                return f"from {sums}: model, {scores} and each value are as on the chain"
            return f"model, {scores} and the value of each update are as on the chain"
        return (
            "the model is as on the chain. Its score and the values of the updates are not "
            "replayable, because it is a PyTorch module"
        )


async def verify_settled_round(client: RoundSource, task: TaskId, number: int) -> Verification:
    """Calculate a round again, with data from any node.

    Raises Invalid: `round_unsettled`, and the errors of the node; Unavailable(`blob_unavailable`).
    """
    view, inspection, judging = await _read_requests(client, task, number)
    blobs = {cid: await client.get_blob(cid) for cid in _inputs(inspection, judging)}
    verdicts = inspect(inspection, blobs)
    contributors = tuple(s.worker for s in view.seats if s.verdict is Verdict.ACCEPTED)
    if not is_exact(inspection.model):
        differences = _compare_model(view, verdicts, cid_of(next_blob(judging, blobs)))
        return Verification(differences, None, contributors)
    with allowing((), (blobs[cid] for cid in task_documents(judging.task)), bases=None):
        result = judge(judging, blobs).result
    differences = _compare_model(view, verdicts, result.aggregate) + compare_values(view, result)
    sums = None if judging.masks is None else len(judging.masks.groups)
    return Verification(differences, result, contributors, sums)


async def round_blobs(client: RoundSource, task: TaskId, number: int) -> tuple[Cid, ...]:
    """The blobs that `verify_settled_round` needs. Raises Invalid(`round_unsettled`)."""
    _, inspection, judging = await _read_requests(client, task, number)
    return _inputs(inspection, judging)


def _inputs(inspection: InspectRound, judging: JudgeRound) -> tuple[Cid, ...]:
    return tuple(dict.fromkeys((*inspected_blobs(inspection), *judged_blobs(judging))))


async def _read_requests(
    client: RoundSource, task: TaskId, number: int
) -> tuple[RoundView, InspectRound, JudgeRound]:
    submitted = await client.task(task)
    view = await client.round(task, number)
    if view.phase is not RoundPhase.SETTLED or view.seed is None:
        raise Invalid(
            "round_unsettled",
            f"the phase of round {number} is {view.phase.name}; only settled rounds can be checked",
        )
    earlier = await _read_earlier(client, task, view)
    return view, *panel_requests(submitted.specification, view, earlier, submitted.version)


async def _read_earlier(client: RoundSource, task: TaskId, view: RoundView) -> EarlierWork | None:
    if view.previous is None:
        return None
    previous = await client.round(task, view.previous)
    numbers = compared_rounds(view.round)[1:]
    bases = [(await client.round(task, number)).base for number in numbers]
    return EarlierWork(tuple(dict.fromkeys(bases)), () if previous.step else _used(previous))


def panel_requests(
    spec: SubmitTask, view: RoundView, earlier: EarlierWork | None, version: int = 1
) -> tuple[InspectRound, JudgeRound]:
    """What the panel was asked. Updates that it could not get are not fetched here either.

    version: that of `learning` whose rules the task follows.
    """
    served = tuple(
        None if seat.verdict is Verdict.UNAVAILABLE else seat.update
        for seat in view.seats
        if seat.update is not None
    )
    rows = tuple(
        RowSlice(None if each.verdict is Verdict.UNAVAILABLE else each.rows, each.size)
        for each in view.rows
        if each.rows is not None
    )
    shards = tuple(
        each.rows
        for each in view.rows
        if each.rows is not None and each.verdict is Verdict.ACCEPTED
    )
    if spec.test_shard is not None:
        shards = (spec.test_shard,)
    weights = tuple(s.weight for s in view.seats if s.verdict is Verdict.ACCEPTED)
    assert view.seed is not None
    judging = JudgeRound(
        spec,
        view.base,
        _used(view),
        weights,
        shards,
        view.seed,
        view.best,
        earlier,
        version=version,
        masks=masks_of(view.task, view.round, view.seats),
    )
    columns, is_masked = columns_of(spec.fairness), spec.masking is not None
    return InspectRound(spec.model, spec.update_limit, served, rows, columns, is_masked), judging


def _used(view: RoundView) -> tuple[Cid, ...]:
    return tuple(
        seat.update
        for seat in view.seats
        if seat.update is not None and seat.verdict is Verdict.ACCEPTED
    )


def _compare_model(view: RoundView, verdicts: tuple[Verdict, ...], model: Cid) -> tuple[str, ...]:
    revealed = [seat for seat in view.seats if seat.update is not None]
    shown = [seat for seat in view.rows if seat.rows is not None]
    decided = [*(seat.verdict for seat in revealed), *(each.verdict for each in shown)]
    aggregate = "none" if view.aggregate is None else format_cid(view.aggregate)
    return differing(
        ("verdicts", _names(decided), _names(verdicts)),
        ("aggregate", aggregate, format_cid(model)),
    )


def compare_values(view: RoundView, result: RoundResult) -> tuple[str, ...]:
    """Differences between the values of a round on the chain and in a new calculation."""
    used = [seat for seat in view.seats if seat.verdict is Verdict.ACCEPTED]
    reasons = [
        accepted_code(reason, seat.debt, seat.paid)
        for seat, reason in zip(used, result.reasons, strict=True)
    ]
    return differing(
        ("score", view.score, result.score),
        ("metrics", view.metrics, result.metrics),
        ("tallies", view.tallies, result.tallies),
        ("impacts", [seat.impact for seat in used], list(result.impacts)),
        ("reasons", [seat.reason for seat in used], reasons),
        ("reference", view.reference, result.reference),
    )


def differing(*compared: tuple[str, object, object]) -> tuple[str, ...]:
    """compared: a name, what the chain has, and what it should be."""
    return tuple(
        f"{name}: the chain has {_shown(recorded)}, but the result is {_shown(found)}"
        for name, recorded, found in compared
        if recorded != found
    )


def _shown(value: object) -> object:
    if isinstance(value, bytes):
        return format_cid(Cid(value)) if is_cid(value) else value.hex()
    return value


def _names(verdicts: Iterable[Verdict | None]) -> list[str]:
    return ["NONE" if verdict is None else verdict.name for verdict in verdicts]
