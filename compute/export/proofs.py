"""`proofs.cbor`: what ties the weights of a model folder to a chain, without a node.

weights → their CID in the records of model and task → state root → header → certificate
→ committee → the committees before it → genesis
"""

from collections import Counter
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from compute.export.descriptions import describe_published, describe_stated
from compute.export.manifest import (
    LAST_STATE_FILE,
    PROOFS_FILE,
    TRAINING_RECIPE_FILE,
    VERSION,
    ModelManifest,
    ModelSource,
    NamedShape,
    RecordName,
    RoundWeights,
    damaged,
    plain_features,
    read_part,
)
from compute.export.record_proofs import PROOFS_BYTES_MAX, ModelProofs, check_records, prove_records
from compute.fairness.words import Course, report_round
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.trainings.lineage import PUBLISHED_TRAININGS, training_of
from p2p_aios.ledger.compute.trainings.records import TRAININGS, TrainingJob
from p2p_aios.ledger.fairness.report import FairnessReport, make_report
from p2p_aios.ledger.learning.models import MODELS, GetModel, get_model
from p2p_aios.ledger.learning.queries import RoundView, view_round
from p2p_aios.ledger.learning.records import ROUNDS, TASKS, LearningTask, TaskStatus, round_key
from p2p_aios.ledger.table import number_key
from p2p_aios.sdk import Client
from p2p_aios.types.block import Header
from p2p_aios.types.committee import Committee
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import ModelSpec
from p2p_aios.types.model_records import ModelRecord, StatedResults
from p2p_aios.units import Cid, Height, PublicKey


@dataclass(frozen=True, slots=True)
class ProvenModel:
    """What follows from the proofs, if `committees[0]` is right. It has a task or a record."""

    task: LearningTask | None
    rounds: tuple[RoundView, ...]
    """The closed ones, from 0."""
    record: ModelRecord | None
    parent: ModelRecord | None
    header: Header
    committees: tuple[Committee, ...]
    signers: frozenset[PublicKey] = frozenset()
    """The validators whose certificate makes `header` final."""
    training: TrainingJob | None = None
    """The training job that the record names."""

    @property
    def spec(self) -> ModelSpec:
        return self._terms.model

    @property
    def features(self) -> Cid | None:
        return self._terms.features

    @property
    def stated(self) -> StatedResults | None:
        return self.record.stated if self.record else None

    @property
    def origin(self) -> str:
        """Where a model without a task comes from, in words."""
        if self.training is None:
            return describe_stated(self.stated)
        return describe_published(self.training.id)

    @property
    def settled(self) -> list[RoundWeights]:
        """The model after each settled round."""
        return [
            RoundWeights(view.aggregate, view.round, view.score, view.metrics)
            for view in self.rounds
            if view.aggregate is not None and view.score is not None
        ]

    @property
    def fairness(self) -> Course:
        """Empty if no task has named sensitive columns."""
        task = self.task
        reports = ((v.round, task and report_round(task.spec, v.tallies)) for v in self.rounds)
        return {number: report for number, report in reports if report}

    def report_of(self, weights: Cid) -> FairnessReport | None:
        """None if no task has named sensitive columns, or if these weights are not its own."""
        record = self.record
        if record is not None and record.best == weights and record.fairness is not None:
            return make_report(record.fairness, record.model.objective, record.tallies)
        rounds = (view.round for view in self.rounds if view.aggregate == weights)
        return self.fairness.get(next(rounds, -1))

    @property
    def _terms(self) -> SubmitTask | ModelRecord:
        terms = self.record if self.task is None else self.task.spec
        assert terms is not None
        return terms


async def fetch_proofs(
    client: Client, source: ModelSource, *, from_genesis: bool = True
) -> ModelProofs:
    """Proofs of a model as it is now. If the client checks its answers, it checks these, too.

    Raises Invalid: `unknown_task`, `unknown_model`, and the errors of the node.
    """
    keys = partial(_fetch_keys, client, source)
    return await prove_records(client, _key_of(source), keys, from_genesis=from_genesis)


def check_proofs(proofs: ModelProofs, source: ModelSource) -> ProvenModel:
    """Raises Invalid: `proof_off_topic`, `committee_unproven`, and the codes of wrong proofs."""
    block = check_records(proofs)
    state, finality = block.state, (block.header, block.committees, block.signers)

    def model(number: int | None) -> ModelRecord | None:
        return None if number is None else _present(state.get(MODELS, number_key(number)))

    if isinstance(source, int):
        record = _present(model(source))
        if record.task is None:
            is_published = any(path.key == _published_key(source) for path in proofs.records)
            training = training_of(state, source) if is_published else None
            return ProvenModel(None, (), record, None, *finality, training)
        source = record.task
    task = _present(state.get(TASKS, source))
    stored = (state.get(ROUNDS, round_key(source, number)) for number in range(task.round + 1))
    rounds = (view_round(round_) for round_ in stored if round_ is not None)
    closed = tuple(view for view in rounds if view.closed is not None)
    parent = model(task.spec.parent)
    return ProvenModel(task, closed, model(task.record), parent, *finality)


def manifest_of(
    proven: ProvenModel, features: Cid, tensors: tuple[NamedShape, ...]
) -> ModelManifest:
    """features: they count only if the chain names none. Raises Invalid(`model_untrained`)."""
    task, (best, last) = proven.task, _weights_of(proven)
    updates = Counter(seat.worker for view in proven.rounds for seat in view.seats if seat.update)
    return ModelManifest(
        version=VERSION,
        chain=proven.header.chain_id,
        record=name_of(proven.record) if proven.record else None,
        parent=name_of(proven.parent) if proven.parent else None,
        task=task.id if task else None,
        is_finished=task is None or task.status is TaskStatus.FINISHED,
        protection=task.spec.protection if task else None,
        passes=task.spec.plan.epochs * max(updates.values(), default=0) if task else 0,
        model=proven.spec,
        features=proven.features or features,
        has_proven_features=bool(proven.features) or features == plain_features(proven.spec).cid,
        tensors=tensors,
        best=best,
        last=last,
        masking=task.spec.masking if task else None,
        guarantee=task.spec.guarantee if task else None,
    )


def name_of(record: ModelRecord) -> RecordName:
    return RecordName(record.number, record.owner, record.name, record.version)


def origin_files(training: TrainingJob | None) -> dict[str, Cid]:
    """Name the files that show which model a training job has given."""
    if training is None or training.state is None:
        return {}
    return {LAST_STATE_FILE: training.state, TRAINING_RECIPE_FILE: training.order.work.recipe}


def read_proofs(folder: Path) -> ModelProofs:
    """They are not checked yet. Raises Invalid(`model_folder_damaged`)."""
    path = folder / PROOFS_FILE
    content = read_part(path, PROOFS_BYTES_MAX)
    try:
        return schema.decode(ModelProofs, content, PROOFS_BYTES_MAX)
    except Invalid as fault:
        raise damaged(path, fault.message) from None


def _weights_of(proven: ProvenModel) -> tuple[RoundWeights, RoundWeights]:
    """The best and the last ones."""
    task = proven.task
    if task is None:
        imported = RoundWeights(_present(proven.record).best)
        return imported, imported
    settled = proven.settled
    if not settled:
        raise Invalid("model_untrained", "no round of this task is settled, so it has no model")
    return next(w for w in settled if (w.cid, w.score) == (task.best, task.best_score)), settled[-1]


def _present[Record](record: Record | None) -> Record:
    if record is None:
        raise Invalid("proof_off_topic", "the proofs say that there is no such task or model")
    return record


def _key_of(source: ModelSource) -> bytes:
    return MODELS.prefix + number_key(source) if isinstance(source, int) else TASKS.prefix + source


async def _fetch_keys(client: Client, source: ModelSource, height: Height) -> list[bytes]:
    """Of all records that `check_proofs` reads."""
    task = source
    if isinstance(task, int):
        record = await client.read(get_model, GetModel(task), height)
        if record.task is None:
            return [_key_of(source), *await _fetch_training_keys(client, task, height)]
        task = record.task
    view = await client.task(task, height)
    numbers = filter(None, (view.record, view.specification.parent))
    rounds = (ROUNDS.prefix + round_key(task, number) for number in range(view.round + 1))
    return [_key_of(task), *map(_key_of, numbers), *rounds]


def _published_key(model: int) -> bytes:
    return PUBLISHED_TRAININGS.prefix + number_key(model)


async def _fetch_training_keys(client: Client, model: int, height: Height) -> list[bytes]:
    """Ask for the plain record, which a node can prove absent even if it knows no trainings."""
    key = _published_key(model)
    value = (await client.prove_state(key, height)).value
    if value is None:
        return []
    return [key, TRAININGS.prefix + PUBLISHED_TRAININGS.decode(value).training]
