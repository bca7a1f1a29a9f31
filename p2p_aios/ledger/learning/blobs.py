"""The blobs of tasks and models: which nodes keep, and which they wait for."""

from collections.abc import Iterator
from typing import Final

from p2p_aios.ledger.blobs import Keeper, KeptBlobs, Uploader, cids_in
from p2p_aios.ledger.compute.trainings.lineage import training_of
from p2p_aios.ledger.learning.approvals import TASK_APPROVALS
from p2p_aios.ledger.learning.models import MODELS
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    TASK_INDEX,
    TASKS,
    LearningTask,
    RoundPhase,
    TaskStatus,
    round_key,
)
from p2p_aios.ledger.state import State
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.types.model_records import ModelRecord
from p2p_aios.types.workload import update_bytes_max
from p2p_aios.units import Cid


def list_uploaders(state: State) -> Iterator[Uploader]:
    """The examiners of open tasks, and the seats of rounds that still accept blobs."""
    uploading = (RoundPhase.COMMIT, RoundPhase.REVEAL, RoundPhase.INSPECT)
    for due in state.require(TASK_INDEX).open:
        task = state.require(TASKS, due.id)
        yield from ((share.owner, None) for share in task.rows)
        round_ = state.get(ROUNDS, key := round_key(task.id, task.round))
        if round_ is not None and round_.phase in uploading:
            yield from ((seat.worker, (key, seat.worker)) for seat in round_.seats)
            yield from ((seat.owner, (key, seat.offer)) for seat in round_.rows)


def _latest_tasks(state: State) -> list[bytes]:
    index = state.require(TASK_INDEX)
    return [*(due.id for due in index.open), *index.recent]


def _task_blobs(state: State, task: LearningTask, recorded: int) -> KeptBlobs:
    rounds = 0 if task.settled is None else task.settled + 1
    is_finished = task.status is TaskStatus.FINISHED
    inputs: set[Cid] = set()
    results: set[Cid] = set()
    for number in range(recorded, rounds):
        round_ = state.get(ROUNDS, round_key(task.id, number))
        if round_ is not None and round_.phase is RoundPhase.SETTLED:
            inputs.update(cids_in(round_), cids_in(task.spec))
    if is_finished and rounds:
        documents = set(cids_in(task)) - {task.spec.base, task.spec.test_shard}
        results = documents | {task.model, task.best}
    if may_idle := state.get(TASK_APPROVALS, task.id) is not None:
        inputs.update(cids_in(task.spec))
    return KeptBlobs(results, inputs, rounds, is_finished, is_fetched=True, may_idle=may_idle)


def _imported_blobs(state: State, model: ModelRecord, _: int) -> KeptBlobs | None:
    training = training_of(state, model.number)
    if model.stated is not None or training is not None:
        # With these two, anybody can check that the training has given this model.
        origin = () if training is None else (training.order.work.recipe, training.state)
        most = max(update_bytes_max(model.model), DOCUMENT_BYTES_MAX)
        if training is not None:
            most += 2 * DOCUMENT_BYTES_MAX  # The state also has a recipe, scores and losses.
        return KeptBlobs(set(cids_in((model, origin))), is_fetched=True, fetched_bytes_max=most)
    return KeptBlobs(set(cids_in(model))) if model.task is None else None


TASK_KEEPER: Final = Keeper(TASKS, _task_blobs, _latest_tasks, has_prefix=False)
IMPORT_KEEPER: Final = Keeper(MODELS, _imported_blobs, has_prefix=False)
