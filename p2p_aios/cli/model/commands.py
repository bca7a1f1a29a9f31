"""`aios model list`, `show`, `export`, `predict`, `score`, `import`, `publish`, and their group.

Numpy and Arrow are imported where they are used, because `aios model --help` loads this file.
"""

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios.cli.fairness.measuring import fairness
from p2p_aios.cli.model.adapt import adapt
from p2p_aios.cli.model.foreign import ONLY_TRAINED, is_onnx, predict_here, read_options, score_here
from p2p_aios.cli.model.options import (
    ON_CHAIN,
    AppliedModelArgument,
    BeforeOption,
    FolderOption,
    InputColumnsOption,
    LastOption,
    ModelArgument,
    ModelFlags,
    ModelPositiveOption,
    ModelThresholdOption,
    ReplaceOption,
)
from p2p_aios.cli.model.pretrained import chat, is_pretrained, pull
from p2p_aios.cli.model.recommending import recommend
from p2p_aios.cli.shell.display import emit_fields, emit_json, warn
from p2p_aios.cli.shell.files import open_output
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_progress, open_row_progress, open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, deliver
from p2p_aios.cli.shell.storage_access import Owning
from p2p_aios.cli.shell.table_options import FormulasOption, TableReading
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError
from p2p_aios.types.model_records import PublishModel, PublishTraining
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from compute.export.api import ModelSource
    from compute.sdk.models import ChainModel
    from p2p_aios.sdk import Client

DaysOption = Annotated[
    float | None,
    typer.Option(
        min=0.001,
        help="Also pay storage providers to keep the folder for so long, encrypted for your key.",
    ),
]
MergedOption = Annotated[
    bool,
    typer.Option(
        "--merged",
        help="Save a fine-tuning or a model of images with its base, as a plain folder of "
        "transformers. MODEL may be a model folder.",
    ),
]

NOT_CSV: Final = frozenset(
    {".xlsx", ".xls", ".ods", ".parquet", ".json", ".jsonl", ".tsv", ".npz", ".gz", ".zip", ".zst"}
)
"""Endings that promise another format."""

app = new_group("Save and download models, predict and chat with them.")


@app.command("list")
def list_all(before: BeforeOption = None) -> None:
    """List the models of the chain, the newest first, at most 100 at a time.

    \b
    aios model list
    """
    from compute.sdk.naming import list_models
    from p2p_aios.cli.model.showing import tell_records

    tell_records(ask(lambda client: list_models(client, before=before)))


@app.command()
@spread
def export(
    model: Annotated[str, typer.Argument(metavar="MODEL", help=f"The model: {ON_CHAIN}")],
    flags: ModelFlags,
    out: FolderOption = Path("model"),
    with_rounds: Annotated[
        bool,
        typer.Option(
            "--with-rounds",
            help="Also save all updates and test rows, so that `aios verify model` can repeat the "
            "training.",
        ),
    ] = False,
    may_replace: ReplaceOption = False,
    days: DaysOption = None,
    is_merged: MergedOption = False,
    *,
    owning: Owning,
) -> None:
    """Save a model as a folder that works without a node.

    It has the weights as safetensors, an ONNX file, the features, a model card, and proofs.

    \b
    aios model export income -o model
    aios model export 3f9c... -o model --with-rounds --days 30
    aios model export intents --merged -o merged
    """
    current().signers.append(owning.unlock)
    if is_merged:
        from compute.sdk.pretrained import export_merged

        if with_rounds or may_replace or days is not None:
            raise typer.BadParameter("--merged does not work with --with-rounds, --force or --days")
        export_merged(flags.load(model), out, warn)
        emit_fields({"folder": str(out)})
        return
    from compute.sdk.models import check_providers, describe_deal, export_model, keep_model
    from p2p_aios.cli.model.showing import tell_model

    account = None if days is None else owning.unlock()

    async def save(client: "Client", source: "ModelSource", **options: Any) -> "ChainModel":
        if account is not None:
            await check_providers(client)
        with open_progress("saving the model") as report:
            return await export_model(
                client, source, out, with_rounds=with_rounds, may_replace=may_replace,
                on_progress=report, **options,
            )  # fmt: skip

    async def keep(client: "Client", key: KeyPair, days: float) -> str:
        with open_steps() as show:
            cid = await keep_model(
                client, key, out, days, home=current().folder, on_progress=show, on_warning=warn
            )
        return await describe_deal(client, key.address, cid)

    saved, place = flags.ask_about(model, save), {"folder": str(out)}
    if account is not None and days is not None:
        try:
            place["stored"] = ask(lambda client: keep(client, account, days))
        except AiosError:
            warn(f"the model is saved in {out}, but not stored; `aios storage put` can go on")
            raise
    tell_model(saved.manifest, saved.features, saved.family, place)


@app.command()
@spread
def show(model: ModelArgument, flags: ModelFlags) -> None:
    """Show a model: its scores, where it comes from, and the columns that it takes.

    For a model on the chain, this also says until when the node and storage providers keep it.

    \b
    aios model show model
    aios model show income@2 --json
    """
    from compute.export.api import open_family, read_folder_features, read_manifest
    from p2p_aios.cli.model.showing import tell_columns, tell_model

    async def read(
        client: "Client", source: "ModelSource", **options: Any
    ) -> "tuple[ChainModel, dict[str, str]]":
        from compute.sdk.models import describe_keeping, prove_model

        on_chain = await prove_model(client, source, **options)
        return on_chain, await describe_keeping(client, on_chain.manifest, current().folder)

    if (folder := flags.folder_of(model)) is not None:
        manifest = read_manifest(folder)
        features = read_folder_features(folder, manifest)
        tell_model(manifest, features, open_family(folder, manifest), {"folder": model})
    else:
        on_chain, place = flags.ask_about(model, read)
        features = on_chain.features
        tell_model(on_chain.manifest, features, on_chain.family, place, on_chain.proven)
    tell_columns(features)


@app.command()
@spread
def predict(
    model: AppliedModelArgument,
    file: Annotated[
        Path,
        typer.Argument(
            metavar="TABLE", help="The rows: CSV, Parquet, Excel, .npz and more. Or images."
        ),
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
    last: LastOption = False,
    escape_formulas: FormulasOption = True,
    positive: ModelPositiveOption = None,
    threshold: ModelThresholdOption = None,
    columns: InputColumnsOption = None,
    overwrite: Annotated[
        bool, typer.Option("--overwrite", help="Also replace a file that has no predictions.")
    ] = False,
) -> None:
    """Predict the label of each row of a table, with the probability of each class, if any.

    The rows keep their order. Values unlike those that the model has learned are counted in
    warnings. A model of images takes a folder, one image, or a table with their paths. A
    pretrained classifier (OWNER/NAME of Hugging Face, or its folder) reads the column --text.

    \b
    aios model predict model new.csv -o predictions.csv
    aios model predict income new.xlsx --keep id
    aios model predict model.onnx claims.csv -o predictions.csv
    aios model predict leaves photos/ -o predictions.csv
    """
    from compute.sdk.predicting import FileRun, check_output, check_replaceable

    if out is None and current().is_json:
        raise typer.BadParameter("with --json, name a file for the predictions with --out")
    if out is not None:
        check_output(out, file, Path(model), flags.features)
        if out.suffix.lower() in NOT_CSV:
            raise typer.BadParameter(f"the predictions are CSV: name the file {out.stem}.csv")
        if not overwrite:
            check_replaceable(out)
    if (is_graph := is_onnx(model, flags, last, columns)) or is_pretrained(model):
        decides = positive or threshold is not None
        if not is_graph and (last or flags.features or flags.modules or decides):
            raise typer.BadParameter(ONLY_TRAINED)
        options = read_options(reading, columns, positive, threshold)
        options = replace(options, keep=tuple(kept or ()), escapes_formulas=escape_formulas)
        predict_here(model, file, out, options)
        return
    trained = flags.load(model, last=last).with_decision(positive, threshold)
    # A bar would mix with predictions on the terminal.
    table_bar = open_progress("predicting") if out else nullcontext(lambda _: None)
    image_bar = open_row_progress("images") if out else nullcontext(lambda *_: None)
    run = FileRun(trained, file, reading.options(), warn, table_bar, image_bar)
    counts = run.predict(open_output(out), kept or (), escape_formulas)
    if out is not None:
        emit_fields({"file": str(out), **counts})


@app.command()
@spread
def score(
    model: AppliedModelArgument,
    file: Annotated[
        Path,
        typer.Argument(metavar="TABLE", help="Rows with their labels, chats, or users and items."),
    ],
    flags: ModelFlags,
    reading: TableReading,
    last: LastOption = False,
    positive: ModelPositiveOption = None,
    threshold: ModelThresholdOption = None,
    columns: InputColumnsOption = None,
    label: Annotated[
        str | None, typer.Option(metavar="COLUMN", help="For ONNX: the column of the true values.")
    ] = None,
) -> None:
    """Score a model on all rows of a table, as validators do.

    Every machine gets the same integers, unless the model is a PyTorch module. For a
    recommendation, each item of each user is held out in turn. Images may lie in a folder for each
    class.

    \b
    aios model score intents test.csv
    aios model score model.onnx test.csv --label fraud
    aios model score model test.csv --positive died --threshold 0.05
    """
    from compute.sdk.predicting import FileRun

    if is_onnx(model, flags, last, columns, label):
        score_here(model, file, read_options(reading, columns, positive, threshold), label or "")
        return
    trained = flags.load(model, last=last).with_decision(positive, threshold)
    bars = open_progress("scoring"), open_row_progress("images")
    scored = FileRun(trained, file, reading.options(), warn, *bars).score()
    for note in scored.notes:
        warn(note)
    if current().is_json:
        emit_json(scored.figures)
    else:
        emit_fields({"results": scored.text, "exactly": scored.exactly})


app.command()(adapt)
app.command()(recommend)
app.command()(fairness)
app.command()(chat)
app.command()(pull)


@app.command("import")
@spread
def import_folder(
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="A model folder.")],
    signing: Signing,
    name: Annotated[
        str | None, typer.Option(help="Name of the model. Default: the one that it had.")
    ] = None,
) -> None:
    """Record the model of a folder on the chain, so that tasks can start from it.

    Other tools may have changed its model.safetensors. Weights and features become public. Nobody
    scores or checks them, and only the node that you ask keeps them.

    \b
    aios model import model --name income
    """
    from compute.sdk.models import read_import
    from p2p_aios.sdk.chapters import require_newest

    action, blobs = read_import(folder, name)
    key = signing.unlock()

    async def send(client: "Client") -> None:
        await require_newest(client, "the record of a model", "learning")
        await _tell_record(client, await deliver(client, key, action, signing.fee, blobs), signing)

    ask(send)


@app.command()
@spread
def publish(
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="The folder of the model.")],
    name: Annotated[str, typer.Option(help="Name of the model.")],
    signing: Signing,
) -> None:
    """Record the model of your study or of your bought training on the chain.

    The record names the study or the training. Weights and features become public, for good. A
    study must have asked for this with --publish, and also publishes the scores and ε that its
    sites state.

    \b
    aios model publish model --name heart
    """
    from compute.export.api import read_manifest
    from compute.export.descriptions import describe_published, describe_stated
    from compute.sdk.publishing import draft_publishing, draft_training_record

    key = signing.unlock()

    async def send(client: "Client") -> None:
        action: PublishTraining | PublishModel
        if read_manifest(folder).is_training_folder:
            action, blobs = await draft_training_record(client, key.address, folder, name)
            results = describe_published(action.training)
        else:
            action, blobs = await draft_publishing(client, key.address, folder, name)
            results = describe_stated(action.statement.stated)
        id = await deliver(client, key, action, signing.fee, blobs)
        await _tell_record(client, id, signing, results)

    ask(send)


async def _tell_record(client: "Client", id: Hash, signing: Signing, results: str = "") -> None:
    from compute.sdk.models import recorded_by
    from p2p_aios.cli.model.showing import tell_import
    from p2p_aios.sdk.client import require_success

    if signing.no_wait:
        emit_fields({"id": id.hex()})
    else:
        status = await client.wait(id, signing.timeout_s)
        require_success(status)
        tell_import(recorded_by(status), results)
