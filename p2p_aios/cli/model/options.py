"""How a command names a model, and gets it."""

import csv
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, TypeVar

import typer

from p2p_aios.cli.model.owners import own_keys
from p2p_aios.cli.shell.bases import fetch_base_of
from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.session import ask
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.pretrained import FILE_UNSUPPORTED

if TYPE_CHECKING:
    from compute.export.api import TrainedModel
    from p2p_aios.sdk import Client

T = TypeVar("T")
ON_CHAIN: Final = (
    "a name (income, income@2, OWNER/income, dao/income), a number, or the id of a task."
)
ModelArgument = Annotated[str, typer.Argument(metavar="MODEL", help=f"A model folder, {ON_CHAIN}")]
AppliedModelArgument = Annotated[
    str, typer.Argument(metavar="MODEL", help=f"A model folder, an ONNX file, {ON_CHAIN}")
]
BeforeOption = Annotated[
    int | None,
    typer.Option(min=1, max=2**64 - 1, help="Start below this number, for the next page."),
]
FolderOption = Annotated[
    Path, typer.Option("--out", "-o", metavar="FOLDER", help="Folder to create.")
]
ReplaceOption = Annotated[
    bool, typer.Option("--force", help="Replace a model folder with this name.")
]
LastOption = Annotated[
    bool, typer.Option("--last", help="Use the last weights instead of the best ones.")
]
ModelPositiveOption = Annotated[
    str | None,
    typer.Option(metavar="CLASS", help="The class to find. Default: that of the model's task."),
]
ModelThresholdOption = Annotated[
    float | None,
    typer.Option(
        metavar="P",
        help="Predict the positive class from this probability on. Default: as the model does.",
    ),
]
InputColumnsOption = Annotated[
    str | None,
    typer.Option(
        "--columns",
        metavar="A,B,…",
        help="For ONNX: the columns of a wide input, in the order of the training.",
    ),
]


def split_columns(text: str | None) -> tuple[str, ...]:
    """Read `--columns` as CSV, so that a name in quotes may have a comma."""
    rows = csv.reader((text or "").splitlines(), skipinitialspace=True)
    return tuple(name.strip() for row in rows for name in row)


def refuse_unexported(model: str) -> None:
    """Say how to export a pickle or the like. Raises Invalid(`model_not_exported`)."""
    if os.path.isfile(model):
        from compute.answers.api import check_model_file

        check_model_file(model)


@dataclass(frozen=True, slots=True)
class ModelFlags:
    """What the chain does not know about a model."""

    features: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="A features.json, if the chain names none for the model. Nothing proves it.",
        ),
    ] = None
    modules: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-module",
            metavar="PATH",
            help="Let the code of this PyTorch module run on your machine, e.g. nets.small:Net.",
        ),
    ] = None

    @property
    def allowed(self) -> frozenset[str]:
        return frozenset(self.modules or ())

    def folder_of(self, model: str) -> Path | None:
        """None if MODEL is no model folder."""
        from compute.export.api import is_model_folder

        if not is_model_folder(model):
            return None
        if self.features is not None:
            raise typer.BadParameter("a folder has its own features; leave out --features")
        return Path(model)

    def ask_about(self, model: str, act: Callable[..., Awaitable[T]]) -> T:
        """Call `act` like `fetch_model`, for the model of the chain that MODEL means."""
        from compute.export.api import is_model_folder
        from compute.features.api import read_features
        from compute.sdk.naming import find_source

        refuse_unexported(model)
        features = None if self.features is None else read_features(self.features)

        async def run(client: "Client") -> T:
            try:
                source = await find_source(client, model, own_keys(), warn)
            except (Invalid, Unavailable) as fault:
                if is_model_folder(model):  # Only `export` takes a folder's name for the chain's.
                    why = "MODEL is a model folder already, which only --merged can export"
                    fault.message = f"{why}; on the chain: {fault.message}"
                elif os.path.isfile(model):
                    fault.message = f"{FILE_UNSUPPORTED}; on the chain: {fault.message}"
                elif isinstance(fault, Unavailable):
                    fault.message = f"MODEL is no model folder here, and {fault.message}"
                raise
            return await act(client, source, features=features, allow_modules=self.allowed)

        return ask(run)

    def load(self, model: str, *, last: bool = False) -> "TrainedModel":
        """From its folder, or else from the chain."""
        from compute.export.api import load_model

        if (folder := self.folder_of(model)) is not None:
            trained = load_model(folder, last=last, allow_modules=self.allowed)
        else:
            from compute.sdk.models import fetch_model

            trained = self.ask_about(model, partial(fetch_model, last=last))
        fetch_base_of(trained.features)
        return trained
