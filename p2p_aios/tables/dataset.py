"""A dataset: tables as compressed Parquet files, and a manifest that describes them.

    customers/
        manifest.json           # tables, columns, keys, comments, and the CIDs of all chunks
        chunks/bafk….parquet    # rows; the name of a file is the CID of its content

The manifest holds no rows, no passwords and no address of the database.
"""

import json
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since, version_of
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    parse_json,
    read_file,
)
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.system.files import replace_file
from p2p_aios.units import Cid, Millis

MANIFEST: Final = "manifest.json"
MANIFEST_BYTES_MAX: Final = 1 << 30
CHUNKS: Final = "chunks"
SUFFIX: Final = ".parquet"
VERSION: Final = 1
DataText = Annotated[str, Size(0, 1 << 20)]
DataTexts = Annotated[tuple[DataText, ...], Size(0, 1 << 16)]


class Consistency(IntEnum):
    """What the rows of a dataset have in common."""

    ONE_STATE = 1
    """All rows are from one moment, also if the pump was interrupted."""
    SEVERAL_STATES = 2
    """The pump was interrupted, and the database changed before it went on. Each chunk is from one
    moment. A row that got another key in between can be missing, or be there twice."""
    UNPROTECTED = 3
    """The database cannot read a fixed state of these tables, such as MyISAM. Or a file has
    changed while it was read."""
    GROWN = 4
    """Several runs have added rows. Those of each run are from one moment or several."""


@dataclass(frozen=True, slots=True)
class DataColumn:
    """A column of a table."""

    name: DataText
    kind: DataText
    """Type in Arrow's notation, such as `int64` or `decimal128(12, 2)`."""
    origin: DataText
    """Type in the source, such as `character varying(40)`."""
    is_nullable: bool
    comment: DataText


@dataclass(frozen=True, slots=True)
class DataChunk:
    """A Parquet file with some rows of a table."""

    cid: Cid
    rows: int
    bytes: int


@dataclass(frozen=True, slots=True)
class DataTable:
    """A table with its columns, and the chunks that hold its rows."""

    schema: DataText
    """Empty where there are no schemas, as in SQLite."""
    name: DataText
    comment: DataText
    columns: Annotated[tuple[DataColumn, ...], Size(0, 1 << 16)]
    key: DataTexts
    """Columns of the primary key."""
    constraints: DataTexts
    """Other constraints and indexes of PostgreSQL, as it writes them in SQL."""
    chunks: Annotated[tuple[DataChunk, ...], Size(0, 1 << 24)]
    grown_from: DataText = ""
    """For a dataset that grows: the highest value before this run, as an SQL literal."""
    grown_to: DataText = ""
    """The highest value that the dataset has."""

    @property
    def title(self) -> str:
        """Name with schema, for people."""
        return f"{self.schema}.{self.name}" if self.schema else self.name

    def spellings(self, column: str) -> tuple[str, ...]:
        """How people may name a column. The most exact way comes first."""
        return f"{self.title}.{column}", f"{self.name}.{column}", column

    @property
    def rows(self) -> int:
        return sum(chunk.rows for chunk in self.chunks)

    @property
    def bytes(self) -> int:
        """Size of its chunks."""
        return sum(chunk.bytes for chunk in self.chunks)


DataTables = Annotated[tuple[DataTable, ...], Size(0, 1 << 20)]


@dataclass(frozen=True, slots=True)
class Omission:
    """Something that the source has, and the dataset has not."""

    kind: DataText
    """Such as `view`, `foreign table` or `trigger`."""
    name: DataText
    """With its schema, as `DataTable.title`."""
    reason: DataText


Omissions = Annotated[tuple[Omission, ...], Size(0, 1 << 20)]


@dataclass(frozen=True, slots=True)
class Definition:
    """A part of the schema of PostgreSQL that `DataTable` has no place for."""

    kind: DataText
    """`enum`, `composite type`, `domain`, `sequence` or `view`. Of a table: `primary key`,
    `constraint`, `exclusion`. Of a column: `type`, `collation`, `default`, `generated`, `identity`,
    `identity by default`."""
    schema: DataText
    name: DataText
    """Empty for what has no name of its own, such as a default."""
    sql: DataText
    """What defines it, as PostgreSQL writes it. It is text of a stranger (`pump.expressions`)."""
    table: DataText = ""
    """That it belongs to, in the same schema."""
    column: DataText = ""
    next_value: DataText = ""
    """Of a sequence or an identity, in digits. Empty if the reader was not allowed to see it."""

    @property
    def title(self) -> str:
        """For people."""
        names = (self.table, self.column or self.name) if self.table else (self.name,)
        return ".".join((self.schema, *((self.name,) if self.kind == "sequence" else names)))


Definitions = Annotated[tuple[Definition, ...], Size(0, 1 << 22)]


@dataclass(frozen=True, slots=True)
class Dataset:
    """What a manifest says."""

    version: int
    dialect: DataText
    """Kind of the source: `postgresql`, `mysql`, `sqlite`, or a format such as `csv`."""
    consistency: Consistency
    read_at: Annotated[tuple[Millis, ...], Size(0, 1 << 20)]
    """The moments whose state was read. There is more than one only after an interruption."""
    tables: DataTables
    left_out: Annotated[Omissions, Since(2)] = ()
    """What the pump could not take along. What its user has excluded is not listed."""
    definitions: Annotated[Definitions, Since(2)] = ()

    @property
    def rows(self) -> int:
        return sum(table.rows for table in self.tables)

    @property
    def bytes(self) -> int:
        return sum(table.bytes for table in self.tables)


def write_manifest(folder: Path, dataset: Dataset) -> None:
    """Write or replace the manifest in one step. Raises OSError."""
    # In the oldest form that holds it: an earlier release reads it, and its bytes stay the same.
    described = schema.to_json(dataset, version=version_of(dataset))
    text = json.dumps(described, indent=1, ensure_ascii=False)
    replace_file(folder / MANIFEST, text.encode(), 0o644)


def read_manifest(folder: Path) -> Dataset:
    """Raises Invalid(`dataset_missing`), Corrupt(`dataset_damaged`)."""
    try:
        return parse_manifest(read_file(folder / MANIFEST, MANIFEST_BYTES_MAX))
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("dataset_missing", f"{folder} holds no complete dataset: {fault}") from None
    except (FileMalformed, Invalid) as fault:
        raise damaged(folder / MANIFEST, str(fault)) from None


def parse_manifest(data: bytes) -> Dataset:
    """Raises FileMalformed, Invalid."""
    return schema.from_json(Dataset, parse_json(decode_text(data)))


def damaged(place: Path, why: str) -> Corrupt:
    return Corrupt("dataset_damaged", f"{place} is damaged: {why}")
