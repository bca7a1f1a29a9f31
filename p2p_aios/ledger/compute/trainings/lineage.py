"""Links a training to the datasets that it names, and to the record of its model.

Both links are statements of the submitter, because the ledger reads neither rows nor states. They
have their own tables, so that older programs can still decode all records of datasets and models.
"""

from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.compute.queries import GetJob, no_job
from p2p_aios.ledger.compute.trainings.records import TRAININGS, TrainingJob, TrainingStatus
from p2p_aios.ledger.datasets.registration import check_open_use
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.models import MODELS, check_import, record_import
from p2p_aios.ledger.query import query
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key, table
from p2p_aios.params import Params
from p2p_aios.types.compute import JobId
from p2p_aios.types.datasets import DatasetId
from p2p_aios.types.learning import ModelNumber
from p2p_aios.types.model_records import ModelRecord, PublishTraining
from p2p_aios.types.trainings import SubmitTraining, training_id
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Address, Epoch


@dataclass(frozen=True, slots=True)
class TrainingPointer:
    training: JobId


@dataclass(frozen=True, slots=True)
class PublishedTraining:
    training: JobId
    model: ModelNumber


DATASET_TRAININGS: Final = table(b"\x3e", TrainingPointer)
"""A linked list for each dataset, the newest first. See `_list_key`."""
PUBLISHED_TRAININGS: Final = table(b"\x3f", PublishedTraining)
"""Each is stored twice: by the id of the training, and by the `number_key` of the model."""


def check_datasets(state: State, sender: Address, epoch: Epoch, order: SubmitTraining) -> None:
    """Raises Invalid(`use_not_allowed`), and as `check_open_use`."""
    earlier = state.get(TRAININGS, training_id(sender, order.work, order.attempt))
    if earlier is not None and earlier.order.data != order.data:
        why = "a training goes on only with the datasets, purpose and promises that it began with"
        raise Invalid("use_not_allowed", why)
    if order.data is not None:
        check_open_use(state, sender, epoch, order.data)


def link_datasets(state: State, training: TrainingJob) -> None:
    """Add a new training to the lists of its datasets."""
    for dataset in training.order.datasets:
        if (newest := state.get(DATASET_TRAININGS, _list_key(dataset))) is not None:
            state.put(DATASET_TRAININGS, _list_key(dataset, training.id), newest)
        state.put(DATASET_TRAININGS, _list_key(dataset), TrainingPointer(training.id))


def _list_key(dataset: DatasetId, after: JobId | None = None) -> bytes:
    """Make the key of the first entry, or of the next. Both ids would be too long for a proof."""
    return sha256(dataset + (after or b""))


def check_publishing(state: State, sender: Address, action: PublishTraining) -> None:
    """Raises Invalid: `action_too_new`, `unknown_job`, `not_submitter`, `model_untrained`,
    `already_published`, and as `check_import`."""
    if (active_version(state, "learning") or 0) < 3:
        raise Invalid("action_too_new", "the model of a training needs version 3 of learning")
    training = state.get(TRAININGS, action.training)
    if training is None:
        raise no_job(GetJob(action.training))
    if sender != training.submitter:
        raise Invalid("not_submitter", "only its submitter can publish the model of a training")
    if training.status is not TrainingStatus.PASSED:
        raise Invalid("model_untrained", "the last part of this training has not passed")
    if (published := state.get(PUBLISHED_TRAININGS, training.id)) is not None:
        why = f"the model of this training has the number {published.model}"
        raise Invalid("already_published", why)
    check_import(action.as_import)


def publish_training(env: Environment, sender: Address, action: PublishTraining) -> None:
    check_publishing(env.state, sender, action)
    number = record_import(env, sender, action.as_import)
    for key in (action.training, number_key(number)):
        env.state.put(PUBLISHED_TRAININGS, key, PublishedTraining(action.training, number))


def training_of(state: State, model: ModelNumber) -> TrainingJob | None:
    """Find the training whose model has this number."""
    published = state.get(PUBLISHED_TRAININGS, number_key(model))
    return None if published is None else state.require(TRAININGS, published.training)


@dataclass(frozen=True, slots=True)
class TrainingWithModel:
    training: TrainingJob
    model: ModelRecord | None
    """Null unless its submitter has published it."""


@dataclass(frozen=True, slots=True)
class ListDatasetTrainings:
    id: DatasetId
    after: JobId | None = None
    """Last training of the previous page."""
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX


DatasetTrainings = Annotated[tuple[TrainingWithModel, ...], Size(0, PAGE_MAX)]


@query("data.trainings", ListDatasetTrainings, DatasetTrainings)
def list_dataset_trainings(
    state: State, _: Params, asked: ListDatasetTrainings
) -> tuple[TrainingWithModel, ...]:
    """The trainings that name a dataset, with their models, the newest first."""
    trainings: list[TrainingWithModel] = []
    pointer = state.get(DATASET_TRAININGS, _list_key(asked.id, asked.after))
    while pointer is not None and len(trainings) < asked.limit:
        training = state.require(TRAININGS, pointer.training)
        trainings.append(TrainingWithModel(training, _model_of(state, training.id)))
        pointer = state.get(DATASET_TRAININGS, _list_key(asked.id, training.id))
    return tuple(trainings)


def _unpublished(asked: GetJob) -> Invalid:
    why = f"no model record names the training {asked.id.hex()[:16]}"
    return Invalid("unknown_model", f"{why}; see `aios model publish --help`")


@query("training.model", GetJob, ModelRecord, absent=_unpublished)
def get_training_model(state: State, _: Params, asked: GetJob) -> ModelRecord | None:
    """The model that the submitter of a training has published as its result."""
    return _model_of(state, asked.id)


def _model_of(state: State, training: JobId) -> ModelRecord | None:
    published = state.get(PUBLISHED_TRAININGS, training)
    return None if published is None else state.require(MODELS, number_key(published.model))
