"""The records of models. They have numbers, and each account counts the versions of its names."""

from dataclasses import replace
from typing import Annotated, Final

from p2p_aios.codec.cid import is_cid
from p2p_aios.codec.limits import Range, Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.records import LearningTask
from p2p_aios.ledger.query import newest_first, query
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Count, number_key, table
from p2p_aios.params import Params
from p2p_aios.types.learning import ModelName, ModelNumber, SubmitTask
from p2p_aios.types.model import ModelSpec, check_model
from p2p_aios.types.model_records import (
    ImportModel,
    ModelRecord,
    ModelRecorded,
    ModelVersion,
    StatedResults,
    check_name,
)
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.types.workload import update_bytes_max
from p2p_aios.units import Address

MODEL_BYTES: Final = 1024
"""Most bytes that an imported model adds to the state, with its name."""
FETCHED_PIECE_BYTES: Final = 4 << 20
PIECE_FEE_BYTES: Final = 1024
"""Each piece of a blob that validators fetch costs as much as a message of a study."""


@dataclass(frozen=True, slots=True)
class ModelPointer:
    number: Count


MODELS: Final = table(b"\x16", ModelRecord)
"""By `number_key`."""
MODEL_NAMES: Final = table(b"\x17", ModelPointer)
"""By `_name_key`. The empty key has the newest model of the chain."""
Models = Annotated[tuple[ModelRecord, ...], Size(0, PAGE_MAX)]


def record_task(env: Environment, task: LearningTask) -> ModelNumber:
    """Record the model of a task that ends with a settled round."""
    spec = task.spec
    draft = ModelRecord(
        number=1,
        owner=task.submitter,
        name=spec.name or f"task-{task.id.hex()[:8]}",
        version=1,
        height=env.context.height,
        model=spec.model,
        best=task.best,
        last=task.model,
        features=spec.features,
        parent=spec.parent,
        task=task.id,
        round=task.best_round,
        score=task.best_score,
        metrics=task.best_metrics,
        fairness=spec.fairness,
        tallies=task.best_tallies,
        guarantee=spec.guarantee,
    )
    return _record(env, draft)


def check_import(action: ImportModel) -> None:
    """Raises Invalid: `name_malformed`, `cid_malformed`, and as `check_model`."""
    check_name(action.name)
    check_model(action.model)
    if not (is_cid(action.weights) and (action.features is None or is_cid(action.features))):
        raise Invalid("cid_malformed", "weights and features must be raw or dag-cbor CIDv1s")


def import_model(env: Environment, sender: Address, action: ImportModel) -> None:
    """Raises Invalid as `check_import`."""
    check_import(action)
    record_import(env, sender, action)


def record_import(
    env: Environment, sender: Address, action: ImportModel, stated: StatedResults | None = None
) -> ModelNumber:
    draft = ModelRecord(
        number=1,
        owner=sender,
        name=action.name,
        version=1,
        height=env.context.height,
        model=action.model,
        best=action.weights,
        last=action.weights,
        features=action.features,
        parent=None,
        task=None,
        round=None,
        score=None,
        metrics=(),
        stated=stated,
    )
    return _record(env, draft)


def published_bytes(model: ModelSpec) -> int:
    """Count the bytes in the fee of a published model: its record, and three fetched blobs."""
    pieces = 1 + update_bytes_max(model) // FETCHED_PIECE_BYTES
    return 2 * MODEL_BYTES + 3 * pieces * PIECE_FEE_BYTES


def check_parent(state: State, task: SubmitTask) -> None:
    """Raises Invalid: `unknown_model`, `parent_differs`."""
    if task.parent is None:
        return
    parent = state.get(MODELS, number_key(task.parent))
    if parent is None:
        raise no_model(GetModel(task.parent))
    is_alike = (parent.model, parent.features) == (task.model, task.features)
    if not is_alike or task.base not in (parent.best, parent.last):
        raise Invalid(
            "parent_differs", "a task needs the model, the features and the weights of its parent"
        )


def _record(env: Environment, draft: ModelRecord) -> ModelNumber:
    """Give it the next number, and the next version of its name."""
    state, owner, name = env.state, draft.owner, draft.name
    earlier = _follow(state, _name_key(owner, name, 0))
    number, version = _count(state) + 1, 1 if earlier is None else earlier.version + 1
    state.put(MODELS, number_key(number), replace(draft, number=number, version=version))
    for key in (b"", _name_key(owner, name, 0), _name_key(owner, name, version)):
        state.put(MODEL_NAMES, key, ModelPointer(number))
    env.events.append(ModelRecorded(number, owner, name, version, draft.task))
    return number


def _name_key(owner: Address, name: str, version: int) -> bytes:
    """Version 0 stands for the newest one."""
    return sha256(owner + version.to_bytes(8, "big") + name.encode())


def _follow(state: State, key: bytes) -> ModelRecord | None:
    pointer = state.get(MODEL_NAMES, key)
    return None if pointer is None else state.require(MODELS, number_key(pointer.number))


def _count(state: State) -> int:
    newest = state.get(MODEL_NAMES, b"")
    return 0 if newest is None else newest.number


@dataclass(frozen=True, slots=True)
class GetModel:
    number: ModelNumber


@dataclass(frozen=True, slots=True)
class FindModel:
    owner: Address
    name: ModelName
    version: ModelVersion | None = None
    """Null: the newest one."""


@dataclass(frozen=True, slots=True)
class ListModels:
    before: ModelNumber | None = None
    """Last number of the previous page."""
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX


def no_model(asked: GetModel) -> Invalid:
    return Invalid("unknown_model", f"no model number {asked.number} in the final state")


def no_name(_: FindModel) -> Invalid:
    return Invalid("unknown_model", "no model of this account with this name and version")


@query("model.get", GetModel, ModelRecord, absent=no_model)
def get_model(state: State, _: Params, asked: GetModel) -> ModelRecord | None:
    """A model: its weights, features and metrics."""
    return state.get(MODELS, number_key(asked.number))


@query("model.find", FindModel, ModelRecord, absent=no_name)
def find_model(state: State, _: Params, asked: FindModel) -> ModelRecord | None:
    """The model that an account has under a name."""
    return _follow(state, _name_key(asked.owner, asked.name, asked.version or 0))


@query("model.list", ListModels, Models)
def list_models(state: State, _: Params, asked: ListModels) -> tuple[ModelRecord, ...]:
    """Models, the newest first."""
    numbers = newest_first(_count(state), asked)
    return tuple(state.require(MODELS, number_key(number)) for number in numbers)


MODEL_QUERIES: Final = (get_model, find_model, list_models)
