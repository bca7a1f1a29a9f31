"""The inputs of a job: the shape of a model, its parameters, and shards.

Users name a model or a shard by a file, which is then uploaded, or by its CID. With `--task`, the
values that they leave out come from a learning task: the shape of the model, its latest parameters,
the test shard, the plan and the rule.
"""

from dataclasses import dataclass
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import checked, parse_short_id
from p2p_aios.cli.shell.files import NamedBlob, name_blob
from p2p_aios.cli.shell.model_options import LAYERS, parse_model
from p2p_aios.cli.shell.session import ask
from p2p_aios.ledger.learning.queries import TaskView
from p2p_aios.types.blob_checks import check_parameters
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import ModelSpec
from p2p_aios.units import Cid

TaskOption = Annotated[
    str | None,
    typer.Option(
        "--task", metavar="ID", help="Learning task that provides the values you leave out."
    ),
]


@dataclass(frozen=True, slots=True)
class Shape:
    """Options for the shape of the model."""

    HEADING = "The shape of the model"
    kind: Annotated[
        str | None,
        typer.Option("--model", metavar="KIND", help="mlp, linear or logistic. Default: mlp."),
    ] = None
    layers: Annotated[str | None, LAYERS] = None
    activation: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="For mlp: relu or sigmoid. Default: relu."),
    ] = None
    task: TaskOption = None


@dataclass(frozen=True, slots=True)
class Subject:
    """The model of a job, and the learning task that `--task` names, if any."""

    spec: ModelSpec
    task: TaskView | None

    @property
    def specification(self) -> SubmitTask | None:
        return self.task.specification if self.task else None

    def model(self, text: str | None, name: str) -> NamedBlob:
        """The parameters that `text` names, or the latest ones of the task."""
        return self.parameters(text, name, self.task.model if self.task else None)

    def shard(self, text: str | None, name: str) -> NamedBlob:
        """The shard that `text` names, or the test shard of the task."""
        return _blob(text, name, self.specification.test_shard if self.specification else None)

    def parameters(self, text: str | None, name: str, fallback: Cid | None = None) -> NamedBlob:
        """A model or an update. If it is a file, its length must match the shape."""
        blob = _blob(text, name, fallback)
        if blob.data is not None:
            check_parameters(blob.data, self.spec, str(text))
        return blob


def find_subject(shape: Shape) -> Subject:
    """Parse the shape. Asks the node for the task, if one is named."""
    if shape.layers is None and (shape.kind is not None or shape.activation is not None):
        raise typer.BadParameter("--model and --activation also need --layers")
    task = None
    if shape.task is not None:
        id = checked(parse_short_id)(shape.task)
        task = ask(lambda client: client.task(id))
    if shape.layers is not None:
        kind, activation = shape.kind or "mlp", shape.activation or "relu"
        return Subject(checked(parse_model)(kind, shape.layers, activation), task)
    if task is None:
        raise typer.BadParameter("name the --layers of the model, or a --task")
    return Subject(task.specification.model, task)


def _blob(text: str | None, name: str, fallback: Cid | None) -> NamedBlob:
    if text is not None:
        return name_blob(text)
    if fallback is None:
        raise typer.BadParameter(f"name {name} (a file or a CID), or a --task")
    return NamedBlob(fallback, None)
