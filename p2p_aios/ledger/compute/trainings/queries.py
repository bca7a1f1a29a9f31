"""What clients can read about trainings."""

from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.compute.queries import GetJob, ListJobs, no_job
from p2p_aios.ledger.compute.trainings.lineage import get_training_model, list_dataset_trainings
from p2p_aios.ledger.compute.trainings.records import (
    PASSED_PARTS,
    TRAININGS,
    PassedPart,
    TrainingJob,
    open_trainings,
    part_key,
)
from p2p_aios.ledger.query import page, query
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.compute import JobId
from p2p_aios.types.trainings import PartNumber
from p2p_aios.types.views import PAGE_MAX

TrainingJobs = Annotated[tuple[TrainingJob, ...], Size(0, PAGE_MAX)]
PassedParts = Annotated[tuple[PassedPart, ...], Size(0, PAGE_MAX)]


@dataclass(frozen=True, slots=True)
class ListPassedParts:
    id: JobId
    first: PartNumber = 0
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX


@query("training.get", GetJob, TrainingJob, absent=no_job)
def get_training(state: State, _: Params, asked: GetJob) -> TrainingJob | None:
    """A training, its workers, and its last passed state."""
    return state.get(TRAININGS, asked.id)


@query("training.list", ListJobs, TrainingJobs)
def list_trainings(state: State, _: Params, asked: ListJobs) -> tuple[TrainingJob, ...]:
    """Open trainings, by id."""
    return tuple(state.require(TRAININGS, id) for id in page(sorted(open_trainings(state)), asked))


@query("training.parts", ListPassedParts, PassedParts)
def list_passed_parts(state: State, _: Params, asked: ListPassedParts) -> tuple[PassedPart, ...]:
    """The passed parts of a training, in their order."""
    training = state.get(TRAININGS, asked.id)
    parts = range(asked.first, 0 if training is None else training.part)[: asked.limit]
    return tuple(state.require(PASSED_PARTS, part_key(asked.id, part)) for part in parts)


TRAINING_QUERIES: Final = (
    get_training,
    list_trainings,
    list_passed_parts,
    get_training_model,
    list_dataset_trainings,
)
