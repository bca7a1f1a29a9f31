"""`aios model export`, `show` and `predict`.

Numpy and Arrow are imported where they are used, because `aios model --help` loads this file.
"""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from compute.cli.table_files import open_table, refuse_overwriting, warn_of_unknown
from p2p_aios.cli.blob.files import open_output
from p2p_aios.cli.shell.arguments import checked, parse_id
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table, score_text, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from compute.cli.model.saving import ModelRequest
    from compute.export.manifest import ModelManifest
    from compute.export.model import TrainedModel
    from compute.features.document import FeaturesDocument
    from p2p_aios.sdk import Client

ModelArgument = Annotated[
    str, typer.Argument(metavar="MODEL", help="A model folder, or the id of a learning task.")
]

NOT_CSV: Final = frozenset(
    {".xlsx", ".xls", ".ods", ".parquet", ".json", ".jsonl", ".tsv", ".npz", ".gz", ".zip", ".zst"}
)
"""Endings that promise another format."""

app = typer.Typer(
    help="Save trained models, and predict with them.", no_args_is_help=True, add_completion=False
)


@dataclass(frozen=True, slots=True)
class ModelFlags:
    """What the chain does not know about a model."""

    features: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="For a task: its features.json. Default: the one with which you submitted it, or "
            "else numbered columns.",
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
    trusts_features: Annotated[
        bool,
        typer.Option(
            "--trust-features", help="Take --features although the chain does not confirm them."
        ),
    ] = False

    def request(self, task: Hash) -> "ModelRequest":
        from compute.cli.model.saving import ModelRequest
        from compute.features.document import read_features

        features = None if self.features is None else read_features(self.features)
        return ModelRequest(task, features, frozenset(self.modules or ()), self.trusts_features)

    def locate(self, model: str) -> "Path | ModelRequest":
        """The folder or the task with this name. A folder goes first.

        Raises Invalid(`unknown_model`).
        """
        if os.path.isdir(model):
            if self.features is not None:
                raise typer.BadParameter("a folder has its own features; --features is for a task")
            return Path(model)
        try:
            task = parse_id(model)
        except Invalid:
            raise Invalid(
                "unknown_model", "MODEL is neither a folder nor a task id of 64 hexadecimal digits"
            ) from None
        return self.request(task)


@app.command()
@spread
def export(
    task: Annotated[
        bytes, typer.Argument(parser=checked(parse_id), metavar="TASK", help="Id of the task.")
    ],
    flags: ModelFlags,
    out: Annotated[
        Path, typer.Option("--out", "-o", metavar="FOLDER", help="Folder to create.")
    ] = Path("model"),
    with_rounds: Annotated[
        bool,
        typer.Option(
            "--with-rounds",
            help="Also save all updates and test rows, so that `aios verify model` can repeat the "
            "training.",
        ),
    ] = False,
    may_replace: Annotated[
        bool, typer.Option("--force", help="Replace a model folder with this name.")
    ] = False,
) -> None:
    """Save the model of a learning task as a folder that works without a node.

    It has the weights as safetensors, an ONNX file, the features, a model card, and proofs.

    \b
    aios model export 3f9c... -o model
    aios model export 3f9c... -o model --features features.json --with-rounds
    """
    from compute.cli.model.saving import save_model

    request = flags.request(Hash(task))
    with open_progress("saving the model") as report:
        saved = ask(
            lambda client: save_model(
                client,
                request,
                out,
                with_rounds=with_rounds,
                may_replace=may_replace,
                report=report,
            )
        )
    _tell_model(saved.manifest, saved.features, {"folder": str(out)})


@app.command()
@spread
def show(model: ModelArgument, flags: ModelFlags) -> None:
    """Show a model: its scores, where it comes from, and the columns that it takes.

    For a task, this also says until when the node keeps the weights.

    \b
    aios model show model
    aios model show 3f9c... --json
    """
    from compute.export.manifest import read_manifest
    from compute.export.model import read_folder_features
    from compute.features.summary import describe_column

    source = flags.locate(model)
    if isinstance(source, Path):
        manifest = read_manifest(source)
        features, place = read_folder_features(source, manifest), {"folder": model}
    else:
        from compute.cli.model.saving import describe_keeping, find_model

        on_chain = ask(lambda client: find_model(client, source))
        manifest, features = on_chain.manifest, on_chain.features
        place = {"kept": ask(lambda client: describe_keeping(client, manifest.best.cid))}
    _tell_model(manifest, features, place)
    if not current().is_json:
        print()
        rows = [(c.name, *describe_column(c)) for c in (*features.features, features.label)]
        print_table(("column", "kind", "values"), rows)


@app.command()
@spread
def predict(
    model: ModelArgument,
    file: Annotated[
        Path, typer.Argument(metavar="TABLE", help="The rows: CSV, Parquet, Excel, .npz and more.")
    ],
    flags: ModelFlags,
    reading: TableReading,
    out: Annotated[
        Path | None,
        typer.Option("--out", "-o", help="CSV file to write. Default: standard output."),
    ] = None,
    kept: Annotated[
        list[str] | None,
        typer.Option(
            "--keep", metavar="COLUMN", help="Copy this column to the result. Repeat it for more."
        ),
    ] = None,
    last: Annotated[
        bool, typer.Option("--last", help="Use the last weights instead of the best ones.")
    ] = False,
) -> None:
    """Predict the label of each row of a table, with the probability of each class.

    The result has one row for each row of the table, in the same order.

    \b
    aios model predict model new.csv -o predictions.csv
    aios model predict 3f9c... new.xlsx --keep id
    """
    from compute.export.predictions import write_predictions

    if out is None and current().is_json:
        raise typer.BadParameter("with --json, name a file for the predictions with --out")
    if out is not None:
        refuse_overwriting(out, file, flags.features, *_files_of(model))
        if out.suffix.lower() in NOT_CSV:
            raise typer.BadParameter(f"the predictions are CSV: name the file {out.stem}.csv")
    trained = _load(flags.locate(model), frozenset(flags.modules or ()), last)
    with open_table(file, reading.options()) as loaded, open_output(out) as output:
        write_predictions(trained, loaded.table, output, kept or ())
    warn_of_unknown(trained.features, loaded)
    if out is not None:
        emit_fields({"file": str(out), "rows": loaded.table.num_rows})


def _files_of(model: str) -> list[Path]:
    from compute.export.manifest import OWN_NAMES

    return [Path(model, name) for name in OWN_NAMES]


def _load(source: "Path | ModelRequest", modules: frozenset[str], last: bool) -> "TrainedModel":
    if isinstance(source, Path):
        from compute.export.model import load_model

        return load_model(source, last=last, allow_modules=modules)
    from compute.cli.model.saving import find_model

    async def fetch(client: "Client") -> "TrainedModel":
        on_chain = await find_model(client, source)
        return await on_chain.fetch(client, last=last)

    return ask(fetch)


def _tell_model(
    manifest: "ModelManifest", features: "FeaturesDocument", place: dict[str, str]
) -> None:
    from compute.export.families import family_of
    from compute.features.document import VectorFeature

    if current().is_json:
        emit_json({**place, **schema.to_json(manifest), "columns": schema.to_json(features)})
        return
    fields = {**place, "model": family_of(manifest.model).title, "predicts": features.label.name}
    for name, weights in (("best", manifest.best), ("last", manifest.last)):
        fields[name] = f"round {weights.round}: {score_text(weights.score)}"
        fields[f"{name}.weights"] = format_cid(weights.cid)
    emit_fields(fields | {"features": format_cid(manifest.features), "task": manifest.task.hex()})
    if not manifest.is_finished:
        warn("this model is from a task that was not finished: later rounds may be better")
    if isinstance(features.features[0], VectorFeature):
        warn("it takes numbered columns; if its task had a features.json, export with --features")
