"""`aios learn features` and `aios learn rows`: from tables to the inputs of a model.

Numpy and Arrow are imported where they are used, because `aios learn --help` loads this file.
"""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from compute.cli.table_files import open_table, refuse_overwriting, warn_of_unknown
from p2p_aios.cli.blob.files import open_output
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from compute.contributor.local_data import LocalData
    from compute.features.document import FeaturesDocument
    from compute.features.fit import FitChoices, FittedFeatures
    from p2p_aios.tables.options import TableOptions

HIDDEN_WIDTH: Final = 64
"""Of the model that is proposed."""
_NO_REGRESSION: Final = (
    "these features are for a regression, but learning tasks only classify; make them with "
    "`aios learn features --goal classification`"
)
TableArgument = Annotated[
    Path, typer.Argument(metavar="TABLE", help="CSV, Parquet, Excel, JSON Lines and more.")
]


@spread
def features(
    sample: TableArgument,
    label: Annotated[str, typer.Option(metavar="COLUMN", help="The column to predict.")],
    reading: TableReading,
    out: Annotated[Path, typer.Option("--out", "-o", help="File to write.")] = Path(
        "features.json"
    ),
    goal: Annotated[
        str | None,
        typer.Option(
            "--goal", metavar="GOAL", help="classification or regression. Default: by the label."
        ),
    ] = None,
    kinds: Annotated[
        list[str] | None,
        typer.Option(
            "--kind",
            metavar="COLUMN=KIND",
            help="number, category, date, text or ignore. Repeat it for more columns.",
        ),
    ] = None,
    rows_min: Annotated[
        int,
        typer.Option(
            "--category-rows", min=1, metavar="N", help="List no category with fewer rows."
        ),
    ] = 5,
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
    from compute.features.fit import fit_features

    choices = _parse_choices(goal, kinds or [], reading.missing or [], rows_min)
    refuse_overwriting(out, sample)
    with open_table(sample, reading.options()) as loaded:
        fitted = fit_features(loaded.table, label, replace(choices, identifiers=loaded.key))
    text = format_features(fitted.document)
    if not may_replace and _differs(out, text):
        raise Invalid(
            "file_exists",
            f"{out} has other content, and rows that were made with it fit no other features; "
            "choose another name with --out, or replace it with --force",
        )
    with open_output(out) as file:
        file.write(text)
    _tell_choices(fitted, out, rows_min)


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
    from compute.contributor.prepared_rows import write_prepared
    from compute.features.document import read_features

    refuse_overwriting(out, table, document)
    chosen = read_features(document)
    data = read_rows(chosen, table, reading.options())
    with open_output(out) as file:
        write_prepared(file, data, chosen.cid)
    size = {"rows": len(data.y), "columns": data.x.shape[1]}
    emit_fields({"file": str(out), **size, "features": format_cid(chosen.cid)})


def read_rows(document: "FeaturesDocument", file: Path, options: "TableOptions") -> "LocalData":
    """The rows of a table that have a class.

    Raises Invalid: `features_misfit` for a regression, and the codes of `load_table` and
    `transform_labelled`.
    """
    from compute.contributor.local_data import LocalData
    from compute.features.document import ClassLabel
    from compute.features.transform import transform_labelled

    if not isinstance(document.label, ClassLabel):
        raise Invalid("features_misfit", _NO_REGRESSION)
    with open_table(file, options) as loaded:
        labelled = transform_labelled(document, loaded.table)
    warn_of_unknown(document, loaded)
    if labelled.unlabelled:
        warn(f"{file}: rows without {document.label.name!r} are left out: {labelled.unlabelled}")
    return LocalData(labelled.x, labelled.y)


def _differs(file: Path, content: bytes) -> bool:
    """Whether the file exists with other content."""
    with suppress(OSError):  # Writing it tells what is wrong.
        if file.is_file():
            return file.stat().st_size != len(content) or file.read_bytes() != content
    return False


def _parse_choices(
    goal: str | None, kinds: list[str], missing: list[str], rows_min: int
) -> "FitChoices":
    from compute.features.fit import FeatureKind, FitChoices, LearningGoal

    if goal is not None and goal.lower() not in list(LearningGoal):
        raise typer.BadParameter(f"--goal must be {' or '.join(LearningGoal)}")
    named = {}
    for text in kinds:
        name, _, kind = text.rpartition("=")
        if not name or kind.strip().lower() not in list(FeatureKind):
            raise typer.BadParameter(f"--kind takes COLUMN=KIND, with {', '.join(FeatureKind)}")
        named[name] = FeatureKind(kind.strip().lower())
    chosen = LearningGoal(goal.lower()) if goal else None
    return FitChoices(chosen, named, missing=missing, category_rows_min=rows_min)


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
    print()
    emit_fields({**fields, "layers": f"for example [{document.width}, {HIDDEN_WIDTH}, {outputs}]"})
    warn(f"this file is public. It reveals {revealed}.")
    warn(f"categories with fewer than {rows_min} rows are not listed, and count as unknown")
    if not isinstance(label, ClassLabel):
        warn(_NO_REGRESSION)
