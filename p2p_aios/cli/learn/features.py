"""`aios learn features` and `aios learn rows`: from tables to the inputs of a model.

Numpy and Arrow are imported where they are used, because `aios learn --help` loads this file.
"""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.blob.files import open_output
from p2p_aios.cli.learn.options import CategoryRowsOption, GoalOption, KindsOption, TaskOptions
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.table_files import (
    read_noted,
    refuse_overwriting,
    warn_of_text,
    warn_of_unknown,
)
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument
    from compute.features.fit import FittedFeatures
    from compute.models.local_data import LocalData
    from p2p_aios.tables.options import TableOptions

HIDDEN_WIDTH: Final = 64
"""Of the model that is proposed."""
LabelColumnOption = Annotated[str, typer.Option(metavar="COLUMN", help="The column to predict.")]
TableArgument = Annotated[
    Path, typer.Argument(metavar="TABLE", help="CSV, Parquet, Excel, JSON Lines and more.")
]


@spread
def features(
    sample: TableArgument,
    label: LabelColumnOption,
    reading: TableReading,
    out: Annotated[Path, typer.Option("--out", "-o", help="File to write.")] = Path(
        "features.json"
    ),
    goal: GoalOption = None,
    kinds: KindsOption = None,
    rows_min: CategoryRowsOption = None,
    may_replace: Annotated[
        bool, typer.Option("--force", help="Replace a file with other features.")
    ] = False,
) -> None:
    """Choose from a sample how the columns of a table become the inputs of a model.

    The result is for a task file, for its contributors, and for all who use the model. So it is
    public, and this command says what it reveals.

    \b
    aios learn features sample.csv --label income -o features.json
    aios learn features wine.csv --label quality --goal classification --kind batch=ignore
    """
    from compute.features.document import format_features
    from compute.features.fit import CATEGORY_ROWS_MIN
    from compute.planning.plan import fit_sample

    options = TaskOptions(goal=goal, kinds=kinds, category_rows=rows_min)
    wishes = options.wishes(reading.missing or ())
    refuse_overwriting(out, sample)
    loaded = read_noted(sample, reading.options())
    fitted = fit_sample(loaded, label, wishes)
    warn_of_text(fitted.document, loaded)
    text = format_features(fitted.document)
    if not may_replace:
        refuse_replacing(out, text)
    with open_output(out) as file:
        file.write(text)
    _tell_choices(fitted, out, rows_min or CATEGORY_ROWS_MIN)


@spread
def rows(
    table: TableArgument,
    reading: TableReading,
    document: Annotated[
        Path, typer.Option("--features", metavar="FILE", help="The features of the task.")
    ] = Path("features.json"),
    out: Annotated[Path, typer.Option("--out", "-o", help="File to write.")] = Path("rows.npz"),
) -> None:
    """Turn a table into the .npz file that `aios worker join` and `aios learn shard` take.

    \b
    aios learn rows mine.csv --features features.json -o mine.npz
    """
    from compute.features.document import read_features
    from compute.models.local_data import write_prepared

    refuse_overwriting(out, table, document)
    chosen = read_features(document)
    data = read_rows(chosen, table, reading.options())
    with open_output(out) as file:
        write_prepared(file, data, chosen.cid)
    size = {"rows": len(data.y), "columns": data.x.shape[1]}
    emit_fields({"file": str(out), **size, "features": format_cid(chosen.cid)})


def read_rows(document: "FeaturesDocument", file: Path, options: "TableOptions") -> "LocalData":
    """The rows of a table that have a label. Raises as `load_table` and `transform_labelled`."""
    from compute.features.transform import transform_labelled
    from compute.models.local_data import LocalData
    from compute.planning.split import locating

    loaded = read_noted(file, options)
    with locating(loaded) as cells:
        labelled = transform_labelled(document, cells)
    warn_of_unknown(document, loaded)
    if labelled.unlabelled:
        warn(f"{file}: rows without {document.label.name!r} are left out: {labelled.unlabelled}")
    return LocalData(labelled.x, labelled.y)


def refuse_replacing(file: Path, content: bytes) -> None:
    """Raises Invalid(`file_exists`) if the file exists with other content."""
    with suppress(OSError):  # Writing it tells what is wrong.
        if file.is_file() and (file.stat().st_size != len(content) or file.read_bytes() != content):
            raise Invalid(
                "file_exists",
                f"{file} has other content, on which a task or its rows may depend; choose "
                "another place with --out, or replace it with --force",
            )


def _tell_choices(fitted: "FittedFeatures", out: Path, rows_min: int) -> None:
    from compute.features.document import ClassLabel
    from compute.features.summary import describe_column, describe_revealed

    document, label = fitted.document, fitted.document.label
    outputs = len(label.classes) if isinstance(label, ClassLabel) else 1
    fields = {"file": str(out), "cid": format_cid(document.cid), "inputs": document.width}
    revealed = describe_revealed(document)
    if current().is_json:
        more = {"outputs": outputs, "left_out": fitted.left_out, "reveals": revealed}
        emit_json({**fields, **more, "features": schema.to_json(document)})
        return
    lines = [(column.name, *describe_column(column)) for column in document.features]
    lines += [(name, "left out", why) for name, why in fitted.left_out.items()]
    print_table(("column", "kind", "values"), [*lines, (label.name, *describe_column(label))])
    say()
    emit_fields({**fields, "layers": f"for example [{document.width}, {HIDDEN_WIDTH}, {outputs}]"})
    warn(f"this file is public. It reveals {revealed}.")
    warn(f"categories with fewer than {rows_min} rows are not listed, and count as unknown")
