"""`aios learn new`, `features`, `rows`, `base`, `shard` and `example`: the files of a task.

Numpy and Arrow are imported where they are used, because `aios learn --help` loads this file.
"""

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from compute.fairness.words import describe_groups
from compute.planning.api import (
    encode_base,
    encode_shard,
    example_task,
    refuse_overwriting,
    write_features,
    write_rows,
)
from p2p_aios.cli.learn.options import (
    FeatureOptions,
    PurposeOption,
    SiteTableOption,
    TaskOptions,
    parse_wishes,
)
from p2p_aios.cli.learn.sites import ask_private
from p2p_aios.cli.shell.arguments import OutOption, StdoutOption, checked, parse_owner
from p2p_aios.cli.shell.bases import LABEL_HELP, choose_label, fetch_base_of
from p2p_aios.cli.shell.display import emit_either, emit_fields, emit_json, print_table, warn
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.model_options import LAYERS, ActivationOption, KindOption, parse_model
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.system.terminal import say
from p2p_aios.types.membership import MemberRole

if TYPE_CHECKING:
    from compute.features.api import FittedFeatures

HIDDEN_WIDTH: Final = 64
"""Of the model that is proposed."""
LabelColumnOption = Annotated[str, typer.Option(metavar="COLUMN", help="The column to predict.")]
TableArgument = Annotated[
    Path, typer.Argument(metavar="TABLE", help="CSV, Parquet, Excel, JSON Lines and more.")
]


@spread
def new(
    options: TaskOptions,
    reading: TableReading,
    label: Annotated[str | None, typer.Option(metavar="COLUMN", help=LABEL_HELP)] = None,
    test: Annotated[
        Path | None,
        typer.Option(metavar="TABLE", help="Rows that become public, and decide the features."),
    ] = None,
    like: Annotated[
        Path | None,
        typer.Option(metavar="TABLE", help="Rows of a contributor, only to count and compare."),
    ] = None,
    rows: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="Rows of a site. Default: as --like or --test."),
    ] = None,
    named: Annotated[
        list[str] | None,
        typer.Option(
            "--contributor",
            "--site",
            metavar="NAME|ADDRESS",
            help="Only these take part. Repeat it.",
        ),
    ] = None,
    out: Annotated[
        Path, typer.Option("--out", "-o", help="Task file. The other files are written beside it.")
    ] = Path("task.toml"),
    may_replace: Annotated[
        bool, typer.Option("--force", help="Replace files with other content.")
    ] = False,
    purpose: PurposeOption = "",
    site_table: SiteTableOption = "",
) -> None:
    """Write a task file that learns a column of a table, with its features and test rows.

    It needs --test, and a choice of --epsilon, --masked or --protection. It prints what it has
    chosen. Nothing is sent yet.

    \b
    aios learn new --test public.csv --label income --rows 10000 --epsilon 8
    aios learn new --test public.csv --label price --like mine.csv --protection default
    aios learn new --test visits.csv --recommend item --per user --protection none
    """
    from compute.sdk.learning import write_task

    label, wishes = options.parse(label, reading)
    label = choose_label(label, wishes.base)
    warnings: list[str] = []

    def tell(text: str) -> None:
        warnings.append(text)
        warn(text)

    written = write_task(
        out, like or test, label, wishes, test=test, rows=rows, reading=reading.options(),
        contributors=[checked(parse_owner)(site, MemberRole.SITE) for site in named or ()],
        may_replace=may_replace, on_warning=tell, purpose=purpose, table=site_table,
    )  # fmt: skip
    files = list(map(str, written.paths))
    if current().is_json:
        told = {"choices": list(written.choices), "warnings": warnings}
        emit_fields({"file": str(out), "files": files, **told})
    else:
        is_private = current().saved.member or ("node" in current().asked and ask(ask_private))
        lines = (line for line in written.choices if not (is_private and "(--budget)" in line))
        say(*lines, "", f"written: {', '.join(files)}")
        say(f"next: aios learn submit {out} --follow")


@spread
def features(
    sample: Annotated[
        Path, typer.Argument(metavar="TABLE", help="Public rows, such as the task's test rows.")
    ],
    label: LabelColumnOption,
    options: FeatureOptions,
    reading: TableReading,
    out: OutOption = Path("features.json"),
    may_replace: Annotated[
        bool, typer.Option("--force", help="Replace a file with other features.")
    ] = False,
) -> None:
    """Choose from public rows how the columns of a table become the inputs of a model.

    The result is for a task file, for its contributors, and for all who use the model. So it is
    public, and this command says what it reveals.

    \b
    aios learn features public.csv --label income -o features.json
    aios learn features wine.csv --label quality --goal classification --kind batch=ignore
    """
    from compute.features.api import CATEGORY_ROWS_MIN

    wishes = parse_wishes(**asdict(options), missing=reading.missing or ())
    fitted = write_features(out, sample, label, wishes, reading.options(), may_replace, warn)
    _tell_choices(fitted, out, wishes.category_rows or CATEGORY_ROWS_MIN)


@spread
def rows(
    table: TableArgument,
    reading: TableReading,
    document: Annotated[
        Path, typer.Option("--features", metavar="FILE", help="The features of the task.")
    ] = Path("features.json"),
    out: OutOption = Path("rows.npz"),
) -> None:
    """Turn a table into the .npz file that `aios worker join` and `aios learn shard` take.

    \b
    aios learn rows mine.csv --features features.json -o mine.npz
    """
    from compute.features.api import check_features_learnable, read_features

    refuse_overwriting(out, table, document)
    check_features_learnable(chosen := read_features(document))
    fetch_base_of(chosen)
    size = write_rows(out, table, chosen, reading.options(), warn)
    emit_fields({"file": str(out), **size, "features": format_cid(chosen.cid)})


def base(
    layers: Annotated[str, LAYERS],
    kind: KindOption = "mlp",
    activation: ActivationOption = "relu",
    module: Annotated[
        str,
        typer.Option(metavar="PATH", help="For torch: the PyTorch module, e.g. nets.small:Net."),
    ] = "",
    seed: Annotated[
        str, typer.Option(metavar="TEXT", help="The same seed gives the same parameters.")
    ] = "aios",
    out: OutOption = Path("base.bin"),
) -> None:
    """Create a base model from a seed. Anyone can create the same one again.

    \b
    aios learn base --layers 64,64,10 --out base.bin
    aios learn base --model linear --layers 64,10 --seed mine
    aios learn base --model logistic --layers 30,1
    aios learn base --model torch --module nets.small:Net --layers 64,10
    """
    spec = checked(parse_model)(kind, layers, activation)
    blob, count = encode_base(spec, module, seed)
    _save_blob(out, blob, parameters=count, bytes=len(blob), seed=seed)


def shard(
    data: Annotated[
        Path,
        typer.Argument(metavar="DATA.npz", help="Rows: x (rows × columns) and y (class numbers)."),
    ],
    out: OutOption = Path("test.bin"),
) -> None:
    """Create a test shard: public rows with which validators score each new model.

    The class numbers start from 0. The number of columns must match the inputs of the model.

    \b
    aios learn shard digits-test.npz --out test.bin
    """
    blob, sizes = encode_shard(data)
    _save_blob(out, blob, **sizes, bytes=len(blob))


def _save_blob(out: Path, blob: bytes, **fields: object) -> None:
    write_file(out, blob)
    emit_fields({"file": str(out), "cid": format_cid(cid_of(blob)), **fields})


def example(
    out: StdoutOption = None,
) -> None:
    """Print an example of a task file, with all fields and their defaults.

    \b
    aios learn example > task.toml
    """
    text = example_task()
    if out is not None:
        write_file(out, text.encode())
        emit_fields({"file": str(out)})
    else:
        emit_either({"toml": text}, *text.splitlines())


def _tell_choices(fitted: "FittedFeatures", out: Path, rows_min: int) -> None:
    from compute.features.api import ClassLabel, describe_column, inputs_of

    document, label = fitted.document, fitted.document.label
    outputs = len(label.classes) if isinstance(label, ClassLabel) else 1
    fields = {"file": str(out), "cid": format_cid(document.cid), "inputs": document.width}
    revealed = inputs_of(document).describe_revealed()
    if current().is_json:
        more = {"outputs": outputs, "left_out": fitted.left_out, "reveals": revealed}
        emit_json({**fields, **more, "features": schema.to_json(document)})
        return
    lines = [(column.name, *describe_column(column)) for column in document.features]
    lines += [(name, "left out", why) for name, why in fitted.left_out.items()]
    print_table(
        ("column", "kind", "values"), [*lines, (label.name, *inputs_of(document).describe_label())]
    )
    say()
    if document.fairness is not None:
        fields["groups"] = describe_groups(document.fairness)
    emit_fields({**fields, "layers": f"for example [{document.width}, {HIDDEN_WIDTH}, {outputs}]"})
    warn(f"this file is public. It reveals {revealed}.")
    warn(f"categories with fewer than {rows_min} rows are not listed, and count as unknown")
