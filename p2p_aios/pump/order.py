"""What a user asks the pump to read."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.codec.versions import Since
from p2p_aios.tables.dataset import DataText, DataTexts
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions

MINUTES_PER_DAY: Final = 24 * 60


class Hiding(StrEnum):
    """A way to hide a column, by the name of its option."""

    DROP = "drop"
    HASH = "hash"
    MASK = "mask"


ColumnName = tuple[str, str]
"""The title of a table, and the name of one of its columns."""
HiddenColumns = Mapping[ColumnName, Hiding]


@dataclass(frozen=True, slots=True)
class PumpOrder:
    """What to read. It is kept for `aios pump resume`."""

    source: DataText
    """Address without a password."""
    query: DataText = ""
    """Read the result of this query instead of tables."""
    include: DataTexts = ()
    """Patterns of table names, such as `public.*`. Empty: all tables."""
    exclude: DataTexts = ()
    key: DataTexts = ()
    """Columns that divide the table into parts, instead of its own key."""
    text: DataTexts = ()
    """Columns that are read as text."""
    part_rows: Annotated[int, Range(0, 1 << 30)] = 0
    """Rows of a part. 0: as many as fit well into memory."""
    drop: DataTexts = ()
    """Columns that are left out."""
    hashed: DataTexts = ()
    """Columns of which only hashes are kept."""
    masked: DataTexts = ()
    """Columns whose letters and digits are hidden."""
    hash_mark: DataText = ""
    """Tells whether a later run has the same key for hashes."""
    sample_ppm: Annotated[int, Range(1, 1_000_000)] = 1_000_000
    """Share of the rows that is read, drawn at random, in millionths."""
    since: DataText = ""
    """Column that tells which rows are new. The dataset can then grow."""
    is_remote: bool = False
    """Whether the chunks are on the storage network."""
    kept_minutes: Annotated[int, Range(0, 1 << 32)] = 0
    """For how long storage providers are paid to keep the chunks. 0: only one node has them."""
    content: DataText = "all"
    """`all`, `data` without comments and constraints, or `metadata` without rows."""
    reading: Annotated[TableOptions, Since(2)] = DEFAULT_OPTIONS
    """How a file is read."""
    kept: Annotated[DataTexts, Since(7)] = ()
    """Columns or tables that stay as they are, although they may tell of hidden columns."""

    @property
    def hidden(self) -> tuple[str, ...]:
        """The columns that are dropped, hashed or masked."""
        return *self.drop, *self.hashed, *self.masked
