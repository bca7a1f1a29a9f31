"""`aios pump`: copies data from databases and files into datasets, and back."""

import shlex
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import copy_context
from dataclasses import asdict, replace
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from p2p_aios.cli.pump.options import Choice, Landing, Password, Selection, hash_key, open_place
from p2p_aios.cli.shell.clusters import Clustered, check_cluster
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_row_progress
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.storage_access import Owning, use_storage
from p2p_aios.cli.shell.table_options import EncodingOption, TableReading
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.pump.api import (
    UNFINISHED,
    ChunkStore,
    DataAddress,
    NetworkStore,
    PartReader,
    PumpOrder,
    copy_data,
    estimate_pump,
    find_unfinished,
    is_on_network,
    look_anywhere,
    open_journal,
    open_prefix,
    read_part,
    resume_intake,
    start_intake,
    stop_pump,
    verify_dataset,
    write_out,
)
from p2p_aios.system.terminal import say
from p2p_aios.tables.dataset import Dataset
from p2p_aios.tables.names import quoted
from p2p_aios.tables.s3 import is_s3, object_key

GUESSED: Final = ("csv", "jsonl", "excel")
"""Formats in which the reader chooses the types."""
SHOWN_COLUMNS_MAX: Final = 50

app = new_group("Copy data from databases and files, and back.")
DatasetArgument = Annotated[
    Path, typer.Argument(metavar="DATASET", help="Folder of the dataset, or s3://BUCKET/PREFIX.")
]
SourceArgument = Annotated[
    str,
    typer.Argument(
        metavar="SOURCE",
        help="postgresql://USER@HOST/DATABASE, mysql://…, or a file: .db, .csv, .jsonl, .parquet, "
        ".xlsx, .sav, .dta, .sas7bdat, .xpt, .npz, also compressed, or as s3://BUCKET/KEY.",
    ),
]
TargetArgument = Annotated[
    str,
    typer.Argument(
        metavar="TARGET",
        help="A database, or a file: .db, .csv, .jsonl, .parquet, or s3://BUCKET/KEY.",
    ),
]
ReadersOption = Annotated[int, typer.Option(min=1, max=64, help="Parts that are read at once.")]


@app.command("in")
@spread
def take_in(
    source: SourceArgument,
    dataset: DatasetArgument,
    selection: Selection,
    choice: Choice,
    reading: TableReading,
    owning: Owning,
    clustered: Clustered,
    password: Password,
    jobs: ReadersOption = 2,
) -> None:
    """Copy tables of a database or a file into a new dataset.

    All rows are from one moment, also while others write to the database. If the command is
    interrupted, `aios pump resume` goes on with it.

    \b
    aios pump in postgresql://reader@localhost/shop customers/ --include customers
    aios pump in shop.db shop/
    aios pump in sales.csv.gz sales/ --decimal , --day-first
    """
    place, order = password.open(source), choice.order(source, selection, reading)
    _fill(start_intake, place, order, dataset, jobs, owning, clustered)


@app.command()
@spread
def out(
    dataset: DatasetArgument,
    target: TargetArgument,
    selection: Selection,
    landing: Landing,
    owning: Owning,
    password: Password,
) -> None:
    """Write tables of a dataset into a database.

    It writes all, or leaves the target as it was. If it is interrupted, run it again.

    \b
    aios pump out customers/ postgresql://writer@localhost/archive
    aios pump out shop/ copy.db --if-exists replace
    """
    place = password.open(target, is_source=False)
    order = landing.order(selection)
    with (
        _open_dataset(dataset, owning) as (folder, chunk_store),
        open_row_progress("Writing") as report,
    ):
        written = write_out(folder, place, order, report, chunk_store)
    _show(written, "complete")


@app.command()
@spread
def copy(
    source: SourceArgument,
    target: TargetArgument,
    selection: Selection,
    choice: Choice,
    reading: TableReading,
    landing: Landing,
    password: Password,
    jobs: ReadersOption = 2,
    target_password_file: Annotated[
        Path | None, typer.Option(help="The same for the database that is written to.")
    ] = None,
    ask_target_password: Annotated[
        bool, typer.Option("--ask-target-password", help="Ask for this password.")
    ] = False,
) -> None:
    """Copy tables from one database or file to another.

    If the command is interrupted, run it again: it goes on without loss or repetition.

    \b
    aios pump copy postgresql://reader@localhost/shop shop.db --include customers
    aios pump copy table.csv postgresql://writer@localhost/archive
    """
    places = (
        password.open(source),
        open_place(target, target_password_file, ask_target_password, "AIOS_TARGET_PASSWORD"),
    )
    order, outlet = choice.order(source, selection, reading), landing.order()
    copied = copy_data(
        places[0], order, places[1], outlet, _work(), jobs, open_row_progress, hash_key()
    )
    _show(copied, "complete")
    _show_types(copied)


@app.command()
@spread
def estimate(
    source: SourceArgument,
    selection: Selection,
    choice: Choice,
    reading: TableReading,
    password: Password,
) -> None:
    """Estimate how large a dataset would be, and how long it would take.

    \b
    aios pump estimate postgresql://reader@localhost/shop
    """
    place = password.open(source)
    found = [
        asdict(each) for each in estimate_pump(place, choice.order(source, selection, reading))
    ]
    if current().is_json:
        emit_json(found)
        return
    rows = [
        [each["table"], str(each["rows"]), str(each["bytes"]), f"{each['seconds']:.1f}"]
        for each in found
    ]
    print_table(["table", "rows", "bytes", "seconds"], rows)


@app.command()
@spread
def resume(
    dataset: DatasetArgument,
    owning: Owning,
    clustered: Clustered,
    password: Password,
    jobs: ReadersOption = 2,
    encoding: EncodingOption = "",
) -> None:
    """Go on with a dataset that is not complete.

    \b
    aios pump resume customers/
    """
    order = open_journal(find_unfinished(dataset, _work()), is_read_only=True).plan.order
    order = replace(order, reading=order.reading.with_encoding(encoding))
    place = password.open(order.source)
    _fill(resume_intake, place, order, dataset, jobs, owning, clustered)


@app.command()
def status(dataset: DatasetArgument) -> None:
    """Show what a dataset holds, and how far a pump is.

    \b
    aios pump status customers/
    """
    found = look_anywhere(dataset, _work())
    _show(found.dataset, found.progress)


@app.command()
def stop(dataset: DatasetArgument) -> None:
    """Stop the pump that fills a dataset. `aios pump resume` goes on with it.

    \b
    aios pump stop customers/
    """
    emit_fields({"stopped": stop_pump(find_unfinished(dataset, _work()))})


@app.command()
@spread
def verify(dataset: DatasetArgument, owning: Owning) -> None:
    """Read a dataset again, and compare each file with its CID and its number of rows.

    \b
    aios pump verify customers/
    """
    with (
        _open_dataset(dataset, owning) as (folder, chunk_store),
        open_row_progress("Checking") as report,
    ):
        found = verify_dataset(folder, report, chunk_store)
    emit_fields({"is_intact": True, "rows": found.rows, "bytes": found.bytes})


def _fill(
    intake: Callable[..., Dataset],
    place: DataAddress,
    order: PumpOrder,
    dataset: Path,
    readers: int,
    owning: Owning,
    clustered: Clustered,
) -> None:
    """intake: `start_intake` or `resume_intake`."""
    with (
        _open_dataset(dataset, owning, order) as (folder, chunk_store),
        open_row_progress("Reading") as report,
    ):
        read = _open_reader(clustered, place.dialect)
        try:
            made = intake(place, order, folder, readers, report, hash_key(), chunk_store, read)
        except (Invalid, Unavailable) as fault:
            if UNFINISHED in fault.details:
                fault.message += _way_on(fault, dataset)
            raise
    _show(made, "complete")
    _show_types(made)


def _work() -> Path:
    return current().home / "pump"


@contextmanager
def _open_dataset(
    dataset: Path, owning: Owning, order: PumpOrder | None = None
) -> Iterator[tuple[Path, ChunkStore | None]]:
    """The folder with its manifest, and its chunks. order: what will be read into it."""
    if not is_s3(dataset):
        with _open_chunks(dataset, owning, order) as chunk_store:
            yield dataset, chunk_store
    elif order and order.is_remote:
        raise Invalid("pump_option_unfit", "--network and --days are not for a dataset in S3")
    else:
        with open_prefix(dataset, _work() if order else None) as opened:
            yield opened


def _open_chunks(
    dataset: Path, owning: Owning, order: PumpOrder | None = None
) -> AbstractContextManager[NetworkStore | None]:
    """None if they are in the folder. Then the SDK, which takes long to load, is not needed."""
    if not is_on_network(dataset, order):
        return nullcontext()
    from p2p_aios.sdk.datasets.chunks import open_network_store

    # The threads of the pump do not know the session.
    key, session = owning.unlock(), copy_context()
    return open_network_store(dataset, lambda act: session.copy().run(use_storage, act, key), order)


def _way_on(fault: Invalid | Unavailable, dataset: Path) -> str:
    """What to do with a dataset that an error has left unfinished."""
    name = f"s3://{object_key(dataset)}" if is_s3(dataset) else str(dataset)
    going_on = f"`aios pump resume {shlex.quote(name)}` goes on"
    if isinstance(fault, Unavailable):
        return f". {going_on}, unless columns have changed: then start again in another folder"
    return f". With other options, choose another folder. If you mend the cause, {going_on}"


def _open_reader(clustered: Clustered, dialect: str) -> PartReader:
    if clustered.ray is None:
        return read_part
    from compute.cluster.pump_parts import open_part_reader

    check_cluster(clustered.ray, clustered.ray_token_file)
    return open_part_reader(clustered.ray, clustered.ray_token_file, dialect)


def _show(dataset: Dataset, progress: str) -> None:
    facts: dict[str, Any] = {
        "progress": progress,
        "consistency": dataset.consistency.name.lower(),
        "rows": dataset.rows,
        "bytes": dataset.bytes,
    }
    if current().is_json:
        emit_json({**facts, "dataset": schema.to_json(dataset)})
        return
    emit_fields(facts)
    say()
    print_table(
        ["table", "columns", "rows", "bytes", "chunks"],
        [
            [each.title, *map(str, (len(each.columns), each.rows, each.bytes, len(each.chunks)))]
            for each in dataset.tables
        ],
    )
    if dataset.left_out:
        say()
        omissions = [[gap.kind, quoted(gap.name), gap.reason] for gap in dataset.left_out]
        print_table(["left out", "name", "reason"], omissions)


def _show_types(dataset: Dataset) -> None:
    if current().is_json or dataset.dialect not in GUESSED:
        return
    columns = dataset.tables[0].columns
    rows = [[quoted(column.name), column.kind] for column in columns[:SHOWN_COLUMNS_MAX]]
    if len(columns) > len(rows):
        rows.append([f"{len(columns) - len(rows)} more", "see --json"])
    say()
    print_table(["column", "read as"], rows)
