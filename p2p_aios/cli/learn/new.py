"""`aios learn new`: writes a task file for a table."""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.blob.files import open_output
from p2p_aios.cli.learn.features import LabelColumnOption, refuse_replacing
from p2p_aios.cli.learn.options import TaskOptions
from p2p_aios.cli.learn.tasktext import format_task
from p2p_aios.cli.shell.display import emit_fields, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.table_files import (
    read_noted,
    refuse_overwriting,
    warn_of_text,
    warn_of_unknown,
)
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say
from p2p_aios.tables.options import DEFAULT_OPTIONS

if TYPE_CHECKING:
    from p2p_aios.tables.reader import LoadedTable

FEATURES_FILE: Final = "features.json"
HELD_FILE: Final = "test-rows.parquet"
REST_FILE: Final = "training-rows.parquet"


@spread
def new(
    like: Annotated[
        Path, typer.Option(metavar="TABLE", help="A sample of rows like those of the contributors.")
    ],
    label: LabelColumnOption,
    options: TaskOptions,
    reading: TableReading,
    test: Annotated[
        Path | None,
        typer.Option(metavar="TABLE", help="Test rows. Default: a fifth of the sample."),
    ] = None,
    rows: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="Rows of a contributor. Default: as the sample."),
    ] = None,
    out: Annotated[
        Path, typer.Option("--out", "-o", help="Task file. The other files are written beside it.")
    ] = Path("task.toml"),
    may_replace: Annotated[
        bool, typer.Option("--force", help="Replace files with other content.")
    ] = False,
) -> None:
    """Write a task file that learns a column of a table, with its features and test rows.

    It prints what it has chosen. Nothing is sent yet.

    \b
    aios learn new --like sample.csv --label income
    aios learn new --like sample.csv --label price --test test.csv --protection epsilon=8
    """
    from compute.features.document import format_features
    from compute.planning.plan import plan_task
    from compute.planning.split import hold_back

    wishes, table_options = options.wishes(reading.missing or ()), reading.options()
    if out.name in ("", FEATURES_FILE, HELD_FILE, REST_FILE):
        raise Invalid("output_is_input", "--out is the name of the task file, such as task.toml")
    warn("the test rows and the features become public when you submit this task")
    sample = read_noted(like, table_options)
    if test is None:
        sample, held = hold_back(sample, label)
    else:
        held = read_noted(test, table_options)
    estimate = rows or sample.table.num_rows
    planned = plan_task(sample, held, label, [estimate], wishes)
    warn_of_unknown(planned.features, held)
    files = {out.with_name(FEATURES_FILE): format_features(planned.features)}
    if test is None:
        files |= {out.with_name(HELD_FILE): _pack(held), out.with_name(REST_FILE): _pack(sample)}
        source = HELD_FILE, DEFAULT_OPTIONS
    else:
        warn_of_text(planned.features, sample)
        source = os.path.relpath(test.resolve(), out.parent.resolve()), table_options
    files[out] = format_task(planned.task, wishes, FEATURES_FILE, *source).encode()
    _write_all(files, like, test, may_replace)
    choices = [*planned.choices, f"planned for {estimate:,} rows at each contributor (--rows)"]
    if test is None:
        choices.append(
            f"test rows: {held.table.num_rows:,} are held back; if you contribute the sample, use "
            f"{REST_FILE}, which has the others (--test)"
        )
    if current().is_json:
        emit_fields({"file": str(out), "files": list(map(str, files)), "choices": choices})
    else:
        say(*choices, "", f"written: {', '.join(map(str, files))}")
        say(f"next: aios learn submit {out} --follow")


def _pack(loaded: "LoadedTable") -> bytes:
    """As Parquet, which keeps the types that the whole file gave its columns."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    sink = pa.BufferOutputStream()
    pq.write_table(loaded.table, sink)
    return bytes(sink.getvalue())


def _write_all(files: dict[Path, bytes], like: Path, test: Path | None, may_replace: bool) -> None:
    """None is written if one is refused."""
    for file, content in files.items():
        refuse_overwriting(file, like, test)
        if not may_replace:
            refuse_replacing(file, content)
    for file, content in files.items():
        with open_output(file) as stream:
            stream.write(content)
