"""A site's rows as an algorithm sees them: fixed for the study, and in chunks."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import repeat
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Protocol, TypeVar

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.exact.quantize import Float64s, Int64s
from compute.features.document import ColumnType
from compute.privacy.discrete import RandomBytes
from compute.privacy.study_noise import StudyPrivacy
from compute.studies.spelling import place_labels
from p2p_aios.codec.limits import Size
from p2p_aios.tables.codebooks import Codebooks
from p2p_aios.tables.names import column_key
from p2p_aios.types.pretrained import NONE_ALLOWED, AllowedBases, PretrainedBase

CHUNK_ROWS: Final = 1 << 16
MISSING: Final = -1
UNLISTED: Final = -2
ERROR_FILE: Final = "error"
"""For `SiteRows.keep`: the whole error of the owner's code."""
FILE_COLUMN: Final = "file"
LABEL_COLUMN: Final = "label"
"""The columns of a folder of images."""

T = TypeVar("T")
CellKind = Literal["number", "text", "date", "empty", "absent"]


@dataclass(frozen=True, slots=True)
class RowNeeds:
    """What an algorithm reads."""

    columns: tuple[str, ...] | None
    """None: all that the owner offers."""
    complete: tuple[str, ...] = ()
    """Every site must have these columns. Rows with a missing value there are left out."""
    descending: str | None = None
    """A column of `complete`, by whose numbers the rows are sorted over all chunks."""
    verbatim: bool = False
    """Whether `RowChunk.table` has the cells as `load_table` gives them, for a model's features."""
    settled: tuple[str, ...] = ()
    """Columns that stay text if they are ambiguous, because the algorithm knows their notation."""
    named: tuple[str, ...] = ()
    """Without `columns`: those that the settings name. Some site must have each."""
    privacy: StudyPrivacy | None = None
    """With it, there is no census. Every site needs all `columns`, and gives them as written."""
    app: str = ""
    """The hash of a Flower app, which reads its own data. Then there is no table and no census."""
    images: str | None = None
    """A column of `complete` with paths. Its cells become `compute.studies.fixed_files`."""
    label: str | None = None
    """A column of `complete`. The owner is shown its classes, which may be names of folders."""
    modules: tuple[str, ...] = ()
    base: PretrainedBase | None = None
    """What it runs on the rows. A site whose owner has not allowed it declines before it joins."""
    categories: tuple[str, ...] = ()
    """Columns of levels or persons. They are text where a table has both 1.1 and 1.10."""
    literal: tuple[str, ...] = ()
    """With `verbatim`: columns whose numbers are always given as they are written."""
    numeric: tuple[str, ...] = ()
    """Columns that give their codes in place of their value labels."""
    has_features: bool = False
    """With `verbatim`: durations and periods keep their types, for a finished model to read."""
    elapsed: tuple[str, ...] = ()
    """Columns of times that it subtracts, so that they must not be dates such as 20241231."""


@dataclass(frozen=True, slots=True)
class RowChunk:
    """At most `CHUNK_ROWS` rows. A column that the site lacks reads as missing."""

    table: pa.Table
    """Numbers are finite float64, all else is text, and missing cells are null."""

    def __len__(self) -> int:
        return int(self.table.num_rows)

    def numbers(self, column: str) -> Float64s:
        """NaN where missing, and for a column of text."""
        column = match_column(column, self.table.column_names)
        if column not in self.table.column_names or self.table[column].type != pa.float64():
            return np.full(len(self), np.nan)
        return np.asarray(self.table[column].to_numpy())

    def labels(self, column: str) -> tuple[Int64s, list[str]]:
        """For each row its place in a list of the values as text, or `MISSING`."""
        column = match_column(column, self.table.column_names)
        if column not in self.table.column_names:
            return np.full(len(self), MISSING), []
        cells = self.table[column]
        cells = cells if cells.type == pa.float64() else cells.cast(pa.string())
        coded = pc.dictionary_encode(cells.combine_chunks())
        places = coded.indices.fill_null(MISSING).to_numpy().astype(np.int64)
        return places, [spell_level(value) for value in coded.dictionary.to_pylist()]

    def codes(self, column: str, levels: Sequence[str]) -> Int64s:
        """For each row its place in `levels`, or `MISSING`, or `UNLISTED`."""
        places, labels = self.labels(column)
        return np.array([*place_labels(labels, levels, UNLISTED), MISSING])[places]


def match_column(column: str, names: Collection[str]) -> str:
    """The one of `names` that differs only in case or blanks, or else `column` itself."""
    if column in names:
        return column
    alike = [name for name in names if column_key(name) == column_key(column)]
    return alike[0] if len(alike) == 1 else column


def distinct_columns(names: Iterable[str]) -> tuple[str, ...]:
    """The first spelling of each column."""
    spellings: dict[str, str] = {}
    for name in names:
        spellings.setdefault(column_key(name), name)
    return tuple(spellings.values())


def spell_level(value: str | float) -> str:
    """4.0 at one site and 4 at another are the same level."""
    return value if isinstance(value, str) else repr(value + 0.0).removesuffix(".0")


class ChunkRunner(Protocol):
    def map(self, function: Callable[..., T], *arguments: Iterable[Any]) -> Iterator[T]: ...


class ChunkSource(Protocol):
    def map(self, function: Callable[..., T], *arguments: Iterable[Any]) -> Iterator[T]:
        """As the built-in `map` over the chunks, of which there is at least one, perhaps empty.

        It may run on Ray, so `function` must not change or capture large things.
        """


@dataclass(frozen=True, slots=True)
class RepeatedIdentifier:
    """A column that identifies persons, and that a study need not use."""

    column: Annotated[str, Size(0, 1 << 20)]
    rows: int
    """Those whose value an earlier row has."""


@dataclass(frozen=True, slots=True)
class PaddedNumbers:
    """The numbers of a column that its file writes with a last decimal of zero, such as 1.10."""

    column: Annotated[str, Size(0, 1 << 20)]
    texts: Annotated[tuple[Annotated[str, Size(1, 1 << 20)], ...], Size(1, 1 << 16)]


@dataclass(frozen=True, slots=True)
class SiteRows:
    """The rows of the cohort that are complete."""

    chunks: ChunkSource
    kinds: Mapping[str, CellKind]
    """The kinds of the columns that are needed, as the study spells them."""
    count: int
    incomplete: int
    """Rows of the cohort that were left out for missing values."""
    site: int = 0
    """The site's place in the study's list of sites."""
    attachment: bytes = b""
    modules: frozenset[str] = frozenset()
    bases: AllowedBases = NONE_ALLOWED
    """The PyTorch modules and pretrained models that the owner allows."""
    memo: dict[Any, Any] = field(default_factory=dict, compare=False, repr=False)
    """What questions keep for later steps. It only saves time: a restart empties it."""
    keep: Callable[[str, bytes], None] = field(default=lambda _name, _data: None, compare=False)
    """Stores a file for the site's owner alone."""
    chance: RandomBytes | None = field(default=None, compare=False, repr=False)
    """The secret source of the noise of one answer. None: a new one."""
    home: Path | None = None
    """The site's own folder, for what outlasts a study."""
    runner: ChunkRunner | None = field(default=None, compare=False, repr=False)
    """The site's Ray cluster, for work other than on `chunks`."""
    run_app: Callable[[Mapping[str, Any], Path, Path | None, Path], bytes] | None = None
    """Lets the site's Flower app take a turn: see `InstalledApp.take_turn`."""
    repeated: RepeatedIdentifier | None = None
    """Of the offered identifiers, the one that repeats most among these rows."""
    codebooks: Codebooks = field(default_factory=dict)
    respelled: Collection[str] = ()
    """The columns in which the table writes one number in several ways, such as 1.1 and 1.10."""
    types: Mapping[str, ColumnType] = field(default_factory=dict)
    """The columns of durations, of periods, and of times with a zone, by their `column_key`."""
    padded: Collection[PaddedNumbers] = ()

    def kind_of(self, column: str) -> CellKind:
        return self.kinds.get(match_column(column, self.kinds), "absent")

    def add(self, function: Callable[[RowChunk], Iterable[int]]) -> list[int]:
        """The exact sum of a vector for each chunk."""
        total: Iterable[int] = repeat(0)
        for part in self.chunks.map(function):
            total = [sum_ + int(value) for sum_, value in zip(total, part, strict=False)]
        return list(total)
