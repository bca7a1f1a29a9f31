"""Follows a model back to the data that it learned from, for `aios verify model`.

    model  →  rounds  →  task  →  datasets  →  the data from which they were made

Each step is calculated again:

- Each round gives the next model (`compute.verify.rounds`). The first one begins with the base of
  the task, and the last one ends with the model.
- The record of the model names the best and the last of these models, with the figures of the best.
- The id of the task is the hash of the transaction that names the datasets.
- The id of a dataset is the hash of its record, eq. (6). It covers a commitment to the content, and
  the records of its sources.

Only the owner, or somebody with the salt, can compare the content: `aios data verify`. Nobody can
prove which rows a contributor really used.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import TYPE_CHECKING, Annotated, Final

from compute.verify.rounds import RoundSource, differing, verify_settled_round
from p2p_aios.codec.cid import format_cid
from p2p_aios.codec.limits import Size
from p2p_aios.ledger.datasets.queries import GetLineage, get_lineage
from p2p_aios.ledger.datasets.records import DatasetRecord
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.ledger.learning.queries import RoundView, TaskView
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.sdk import Client
from p2p_aios.sdk.datasets.documents import name_in, read_document
from p2p_aios.system.terminal import escape
from p2p_aios.types.datasets import DatasetId, dataset_id
from p2p_aios.types.learning import SubmitTask, TaskId, as_recorded
from p2p_aios.types.model_records import ModelRecord
from p2p_aios.types.transaction import transaction_id
from p2p_aios.types.views import TransactionStatus
from p2p_aios.units import Cid

if TYPE_CHECKING:
    from rich.tree import Tree

NAME_CHARS_MAX: Final = 60
SomeText = Annotated[str, Size(0, 1 << 16)]
Texts = Annotated[tuple[SomeText, ...], Size(0, 1 << 16)]


@dataclass(frozen=True, slots=True)
class TracedDataset:
    """A dataset from which the model learned, or from which such a dataset was made."""

    record: DatasetRecord
    name: SomeText
    """As its owner wrote it."""


@dataclass(frozen=True, slots=True)
class ModelTrace:
    """The way from a model back to its data."""

    task: TaskId
    model: Cid
    rounds: int
    """Number of settled rounds. All were calculated again."""
    named: Annotated[tuple[DatasetId, ...], Size(0, 1 << 16)]
    """Datasets that the task names."""
    datasets: Annotated[tuple[TracedDataset, ...], Size(0, 1 << 16)]
    """Those, and their sources."""
    differences: Texts
    """What is not as the chain says. Empty if all is right."""


async def trace_model(
    client: Client, task: TaskId, on_progress: Callable[[float], None] = lambda _: None
) -> ModelTrace:
    """Follow the latest model of a task. on_progress: gets the finished share.

    Raises as `verify_settled_round`; Corrupt(`metadata_mismatch`).
    """
    view = await client.task(task)
    # Its block may be dropped. The id is proof enough.
    sent = (await client.request("tx.get", TransactionStatus, id=task.hex())).transaction.body
    differences = []
    spec = as_recorded(sent.action) if isinstance(sent.action, SubmitTask) else None
    if transaction_id(sent) != task or spec != view.specification:
        differences.append("the task is not the one that its submitter has signed")
    rounds, found = await repeat_rounds(client, view, on_progress)
    data = view.specification.data
    named = () if data is None else data.datasets
    datasets = await read_datasets(client, named)
    differences += found
    if view.record is not None:
        record = await client.read(get_model, GetModel(view.record))
        views = [await client.round(task, number) for number in range(view.round + 1)]
        differences += compare_record(record, view, views)
    differences += [
        f"{each.name}: the record is not the one of its id"
        for each in datasets
        if _id_of(each.record) != each.record.id
    ]
    return ModelTrace(task, view.model, rounds, named, datasets, tuple(differences))


async def repeat_rounds(
    client: RoundSource, view: TaskView, on_progress: Callable[[float], None]
) -> tuple[int, list[str]]:
    """Calculate all settled rounds again. Returns their number, and what differs in them."""
    model, settled, differences = view.specification.base, 0, []
    for number in range(view.round + 1):
        round = await client.round(view.id, number)
        if round.phase is RoundPhase.SETTLED and round.aggregate is not None:
            if round.base != model:
                differences.append(f"round {number}: it did not begin with the model before it")
            found = await verify_settled_round(client, view.id, number)
            differences += [f"round {number}: {each}" for each in found.differences]
            model, settled = round.aggregate, settled + 1
        on_progress((number + 1) / (view.round + 1))
    if model != view.model:
        differences.append(f"the rounds lead to {format_cid(model)}, not to the model")
    return settled, differences


def compare_record(
    record: ModelRecord, task: TaskView, rounds: Sequence[RoundView]
) -> tuple[str, ...]:
    """Differences between the record of a model, and its task with all its rounds."""
    losses = {
        round.round: Fraction(round.score.loss, round.score.rows)
        for round in rounds
        if round.phase is RoundPhase.SETTLED and round.score is not None
    }
    if not losses:
        return ("model record: its task has no settled round",)
    # Of equal ones, `min` takes the first, as the ledger does.
    best, last, spec = (
        rounds[min(losses, key=losses.__getitem__)],
        rounds[max(losses)],
        task.specification,
    )
    differences = differing(
        ("task", record.task, task.id),
        ("owner", record.owner, task.submitter),
        ("name", record.name, spec.name or record.name),
        ("model", record.model, spec.model),
        ("features", record.features, spec.features),
        ("parent", record.parent, spec.parent),
        ("best round", record.round, best.round),
        ("best weights", record.best, best.aggregate),
        ("last weights", record.last, last.aggregate),
        ("score", record.score, best.score),
        ("metrics", record.metrics, best.metrics),
        ("sensitive columns", record.fairness, spec.fairness),
        ("tallies", record.tallies, best.tallies),
        ("guarantee", record.guarantee, spec.guarantee),
    )
    return tuple(f"model record: {difference}" for difference in differences)


async def read_datasets(client: Client, named: tuple[DatasetId, ...]) -> tuple[TracedDataset, ...]:
    found: dict[DatasetId, TracedDataset] = {}
    for id in named:
        for record in await client.read(get_lineage, GetLineage(id)):
            if record.id not in found:
                name = name_in(await read_document(client, record))[:NAME_CHARS_MAX]
                found[record.id] = TracedDataset(record, name)
    return tuple(found.values())


def _id_of(record: DatasetRecord) -> DatasetId:
    """Eq. (6)."""
    origin = record.owner, record.content, record.previous, record.sources
    return dataset_id(*origin, record.timestamp_ms, record.metadata)


def draw_trace(trace: ModelTrace, notes: Mapping[DatasetId, str]) -> "Tree":
    """The way as a tree, from the model to its data. notes: more about some of the datasets."""
    from rich.text import Text
    from rich.tree import Tree

    known = {each.record.id: each for each in trace.datasets}
    shown: set[DatasetId] = set()

    def add(branch: Tree, why: str, id: DatasetId) -> None:
        name = f" {escape(known[id].name)} " if id in known else ""
        twig = branch.add(Text(f"{why}{name} {id.hex()[:16]}"))
        if id not in known or id in shown:
            return
        shown.add(id)
        if id in notes:
            twig.add(Text(escape(notes[id])))
        record = known[id].record
        if record.previous is not None:
            add(twig, "replaces", record.previous)
        for source in record.sources:
            add(twig, "made from", source)

    tree = Tree(Text(f"model {format_cid(trace.model)}"))
    rounds = tree.add(Text(f"{trace.rounds} round{'s' if trace.rounds != 1 else ''} of training"))
    task = rounds.add(Text(f"task {trace.task.hex()[:16]}"))
    for id in sorted(trace.named, key=lambda id: known[id].name if id in known else ""):
        add(task, "dataset", id)
    if not trace.named:
        task.add(Text("it names no datasets"))
    return tree
