"""`aios model predict` and `score` with a model that AIOS has not trained."""

import os
import shutil
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Final

import typer

from p2p_aios.cli.model.options import ModelFlags, split_columns
from p2p_aios.cli.shell.display import emit_fields, emit_json
from p2p_aios.cli.shell.files import open_output
from p2p_aios.cli.shell.progress import open_phases, open_steps
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.system.terminal import warn

if TYPE_CHECKING:
    from compute.sdk.batches import ReadingOptions

ONLY_TRAINED: Final = (
    "a pretrained model takes no --last, --features, --allow-module, --positive or --threshold"
)


def is_onnx(model: str, flags: ModelFlags, last: bool, *own_options: str | None) -> bool:
    """Tell whether MODEL has this format, and refuse the options that then do not apply."""
    is_graph = False
    if (os.path.exists(model) or model.endswith(".onnx")) and not flags.folder_of(model):
        from compute.answers.api import recognize_format

        is_graph = recognize_format(model) == "onnx"
    if is_graph and (last or flags.features or flags.modules):
        raise typer.BadParameter("an ONNX model takes no --last, --features or --allow-module")
    if not is_graph and any(own_options):
        raise typer.BadParameter("--columns and --label are only for ONNX models")
    return is_graph


def read_options(
    reading: TableReading, columns: str | None, positive: str | None, threshold: float | None
) -> "ReadingOptions":
    """Collect what both commands share with `aios job run predict`."""
    from compute.sdk.batches import ReadingOptions

    return ReadingOptions(
        table=reading.options(),
        positive=positive,
        threshold=None if threshold is None else repr(threshold),
        columns=split_columns(columns),
    )


def predict_here(model: str, file: Path, out: Path | None, options: "ReadingOptions") -> None:
    """Write the CSV that `aios job run predict --local` does."""
    from compute.planning.api import refuse_overwriting
    from compute.sdk.batches import open_batch

    is_calculating = False

    def show_step(step: str, share: float) -> None:
        if not is_calculating:  # The output is written meanwhile.
            phases.show(step, share)

    def show_rows(done: int, rows: int) -> None:
        nonlocal is_calculating
        is_calculating = True
        phases.show("predicting", done / rows, f"{done:,} of {rows:,} rows")

    with ExitStack() as stack:
        output = stack.enter_context(open_output(out))
        draft = Path(stack.enter_context(TemporaryDirectory()), "predictions.csv")
        with open_phases("opening the input and the model") as phases:
            opening = open_batch("predict", file, model, draft, options, on_progress=show_step)
            batch = stack.enter_context(opening)
            if out is not None:
                refuse_overwriting(out, *batch.task.model.files)
            batch.on_step = show_step
            summary = batch.run_here(show_rows)
        with draft.open("rb") as predictions:
            shutil.copyfileobj(predictions, output)
    for note in batch.notes:
        warn(note)
    if summary.bad_rows:
        warn(f"rows without a result: {summary.bad_rows:,}; see the column `error`")
    if out is not None:
        emit_fields({"file": str(out), "rows": summary.rows})


def score_here(model: str, file: Path, options: "ReadingOptions", label: str) -> None:
    """Print the metrics of an ONNX model."""
    from compute.batch.api import choose_model
    from compute.sdk.task_scores import score_file

    with open_steps() as show:
        scored = score_file(choose_model("predict", model, show), file, options, label, show)
    for note in scored.notes:
        warn(note)
    if current().is_json:
        emit_json({"metrics": scored.metrics, "titles": scored.titles, "rows": scored.rows})
    else:
        emit_fields({"results": scored.text, "rows": scored.rows})
