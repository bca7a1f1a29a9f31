"""A contributor's file, dataset or folder of images as a table in parts, however large it is."""

import json
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Final

import pyarrow as pa
import trio

from compute.contributor.data.changes import stamp_place
from compute.contributor.data.file_rows import find_numbering, options_for, other_readings
from compute.contributor.data.mapping import TableMapping
from compute.contributor.data.origin import (
    DataOrigin,
    ReadingOrder,
    describe_dataset,
    has_images,
    order_reading,
    run_reader,
)
from compute.contributor.data.row_names import name_parts
from compute.contributor.studies.images import open_folder
from compute.contributor.studies.times import SPELLED_TYPE
from compute.privacy.accounts import DataNames, name_cids, name_place
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.system.refusal import raise_full_disk
from p2p_aios.tables.names import find_columns
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.scanning import ScannedTable, UntypedTable, open_untyped

LINE_BYTES_MAX: Final = 128 << 20
"""The size of a batch of a dataset's rows, as JSON."""

log = logging.getLogger(__name__)


@contextmanager
def open_source(origin: DataOrigin, reader: KeyPair, scratch: Path) -> Iterator[UntypedTable]:
    """scratch: a folder for a file without a name. Raises as `open_untyped` and `run_reader`."""
    options = origin.reading
    if has_images(origin.place):
        yield map_table(open_folder(origin.place, options), origin.use.mapping)
    elif path := _file_of(origin):
        options = replace(options, sheet=origin.use.table or options.sheet)
        with open_untyped(path, options) as table:
            yield map_table(table, origin.use.mapping)
    else:
        with TemporaryFile(dir=scratch) as spool:
            trio.run(_spool_dataset, origin, reader, spool)
            options = TableOptions(text=options.text, missing=options.missing)
            yield UntypedTable(Path("the dataset"), partial(_read_spool, spool), options)


@contextmanager
def hiding_cause(origin: DataOrigin, stamp: tuple[int, ...] | None) -> Iterator[None]:
    """Replace the reader's errors, which name paths, lines, and columns that are not offered."""
    try:
        yield
    except (AiosError, pa.ArrowException) as fault:
        raise_full_disk(fault)
        # Arrow's messages may repeat a cell.
        why = fault if isinstance(fault, AiosError) else type(fault).__name__
        log.warning("the data cannot be read for a study: %s", why)
        is_early = isinstance(fault, Invalid) and fault.has(Trait.EARLY)
        may_come = not isinstance(origin.place, Path) and (
            is_early or isinstance(fault, Unavailable)
        )
        if may_come or stamp != stamp_place(origin.place):
            raise Unavailable("data_awaited", "the site's data is not ready") from None
        raise Invalid(
            "data_unreadable", "the site cannot read its data; its log says why"
        ) from None


def list_offered(origin: DataOrigin, table: ScannedTable) -> list[str]:
    """The columns that studies may use. Raises Invalid(`unknown_column`)."""
    names = list(table.types)
    hidden = set(find_numbering(names, table.options.separator))
    if path := (origin.place if has_images(origin.place) else _file_of(origin)):
        hidden.update(find_columns(names, origin.use.left_out, path))
    return [name for name in names if name not in hidden]


def name_data(origin: DataOrigin, reader: KeyPair) -> DataNames:
    """The names that find the privacy account of `open_rows`, with 8 bytes of memory for a row.

    Raises OSError, and as `describe_dataset`.
    """
    names = name_place(origin.place)
    if has_images(origin.place):
        return names
    if (path := _file_of(origin)) is None:
        order = trio.run(order_cells, origin, reader)
        return names | name_cids(trio.run(describe_dataset, order, reader).first_chunks)
    return names.union(*(name_file(path, each) for each in {origin, origin.unmapped()}))


def name_file(path: Path, origin: DataOrigin) -> DataNames:
    """The names of its rows alone."""
    options, mapping = options_for(origin.use, origin.reading), origin.use.mapping
    with suppress(Invalid):
        return _name_reading(path, options, mapping)
    names: DataNames = frozenset()
    for other in other_readings(options):
        with suppress(Invalid):
            names |= _name_reading(path, other, mapping)
    return names


def _name_reading(path: Path, options: TableOptions, mapping: TableMapping) -> DataNames:
    with open_untyped(path, options, keeps_apart=False) as untyped:
        table = ScannedTable(map_table(untyped, mapping), lambda _: True)
        return name_parts(table.parts(list(table.types)))


def map_table(table: UntypedTable, mapping: TableMapping) -> UntypedTable:
    mapping, codebooks = mapping.fit_codebooks(table.codebooks)

    def read() -> Iterator[pa.Table]:
        names: dict[str, None] = {}
        for part in table.read():
            names |= dict.fromkeys(part.column_names)
            yield mapping.apply(part)
        mapping.check(list(names), table.path)

    return replace(table, read=read, records=None, codebooks=codebooks) if mapping else table


async def order_cells(origin: DataOrigin, reader: KeyPair) -> ReadingOrder:
    """A label means nothing to a study, and may be that of another table."""
    return await order_reading(replace(origin, use=replace(origin.use, label="")), reader)


def _file_of(origin: DataOrigin) -> Path | None:
    return origin.place if isinstance(origin.place, Path) and not origin.place.is_dir() else None


async def _spool_dataset(origin: DataOrigin, reader: KeyPair, spool: IO[bytes]) -> None:
    order = replace(await order_cells(origin, reader), is_spelled=True)
    ours, theirs = os.pipe()

    async def drain() -> None:
        async with trio.lowlevel.FdStream(ours) as pipe:
            async for piece in pipe:
                if spool.tell() + len(piece) > origin.bytes_max:
                    raise Invalid("data_too_large", "as text, the dataset is larger than --memory")
                spool.write(piece)

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(drain)
            with open(theirs, "wb"):
                await run_reader(order, reader, theirs)
    except ExceptionGroup as faults:
        raise faults.exceptions[0] from None


def _read_spool(spool: IO[bytes]) -> Iterator[pa.Table]:
    spool.seek(0)
    while line := spool.readline(LINE_BYTES_MAX):
        try:
            columns = dict(json.loads(line))
            spelled = dict(columns.pop("", {}))
            marks = {name: {SPELLED_TYPE: str(kind)} for name, kind in spelled.items()}
            heads = [pa.field(name, pa.string(), metadata=marks.get(name)) for name in columns]
            arrays = [pa.array(cells, pa.string()) for cells in columns.values()]
            yield pa.table(arrays, schema=pa.schema(heads))
        except ValueError, TypeError, RecursionError:
            raise Invalid(
                "data_malformed", "the dataset's rows are too long, or no table"
            ) from None
