"""Remembers which rows each study has used, against differencing: two results whose rows differ by
a few show these rows.

A row is known by the hash of its cells. A sketch counts the rows in each of `BUCKETS` classes of
hashes. So sketches can be subtracted, and their distance never exceeds the number of rows that
differ: an error makes the site ask, and never hides a difference.
"""

import zlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import combinations
from pathlib import Path
from typing import Annotated, Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.contributor.data.row_names import mix_words
from compute.contributor.studies.isolation import BUCKETS, DerivedSketch, isolate_together
from compute.features.cells import read_texts
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.system.files import replace_file, sync_folder
from p2p_aios.tables.dataset import DataText, DataTexts
from p2p_aios.tables.names import column_key
from p2p_aios.units import ZERO_HASH, Hash

LISTED_MAX: Final = 4096
"""Up to so many rows are listed by their hashes, which can prove that two studies share none."""
LAYOUTS_MAX: Final = 4
"""Rows are hashed over today's columns, and over those that the table had at earlier studies."""
PAIRED_MAX: Final = 200
"""The latest studies, whose unions and differences are tried."""
CONCERNS_MAX: Final = 5


@dataclass(frozen=True, slots=True)
class RowSketch:
    columns: DataTexts
    """The sorted `column_key`s of the cells in a row's hash."""
    table: int
    """The sum of the hashes of all rows of the table, modulo 2^64."""
    used: int
    """The same for the rows of the study."""
    counts: Annotated[bytes, Size.exactly(8 * BUCKETS)]
    listed: Annotated[bytes, Size(0, 4 * LISTED_MAX)] | None
    derived: Annotated[DerivedSketch | None, Since(4)] = None

    @property
    def buckets(self) -> npt.NDArray[np.int64]:
        return np.frombuffer(self.counts, "<i8")

    @property
    def weights(self) -> DerivedSketch:
        """Also for a study without derived columns, which weights all its rows alike."""
        ones = np.ones(BUCKETS, "<f8").tobytes()
        return self.derived or DerivedSketch(self.buckets.astype("<f8").tobytes(), ones)


@dataclass(frozen=True, slots=True)
class RowUse:
    count: int
    selection: Hash
    """The hash of the conditions that chose the rows."""
    sketches: Annotated[tuple[RowSketch, ...], Size(1, LAYOUTS_MAX)]
    """The first is over all offered columns."""
    view: Hash = ZERO_HASH
    """The hash of the table's name and mapping. In another view, a row can have another hash."""
    cohort: Annotated[tuple[RowSketch, ...], Size(0, LAYOUTS_MAX), Since(4)] = ()
    """As `sketches`, but also with the rows that were left out as incomplete. Empty: unknown."""

    @property
    def with_incomplete(self) -> "RowUse":
        """Needs `cohort`."""
        return RowUse(int(self.cohort[0].buckets.sum()), self.selection, self.cohort, self.view)

    def like(self, other: RowSketch) -> RowSketch | None:
        return next((own for own in self.sketches if own.columns == other.columns), None)


class RowSketcher:
    """Makes a `RowSketch` of a table that comes in parts."""

    def __init__(self, columns: tuple[str, ...]) -> None:
        self._columns, self._listed = columns, b""
        self._sums, self._counts = np.zeros(2, np.uint64), np.zeros(BUCKETS, "<i8")

    def hash_rows(self, rows: pa.Table) -> npt.NDArray[np.uint64]:
        """rows: as `RowChunk.table`."""
        hashes, keys = np.zeros(len(rows), np.uint64), set(self._columns)
        for key, column in zip(map(column_key, rows.column_names), rows.columns, strict=True):
            if key in keys:
                seed = np.uint64(zlib.crc32(key.encode()))
                hashes += mix_words(mix_words(_words_of(column)) ^ seed)
        return mix_words(hashes)

    def add(self, hashes: npt.NDArray[np.uint64], is_used: npt.NDArray[np.bool_]) -> None:
        used = hashes[is_used]
        self._sums += np.array([hashes.sum(), used.sum()])
        self._counts += np.bincount((used % BUCKETS).astype(np.intp), minlength=BUCKETS)
        if self._counts.sum() <= LISTED_MAX:
            self._listed += used.astype("<u4").tobytes()

    def finish(self) -> RowSketch:
        listed = self._listed if self._counts.sum() <= LISTED_MAX else None
        table, used = self._sums.tolist()
        return RowSketch(self._columns, table, used, self._counts.tobytes(), listed)


def _words_of(column: pa.ChunkedArray) -> npt.NDArray[np.uint64]:
    if column.type == pa.float64():
        # Rounded to about 10 digits, because programs that save a file change the last ones.
        return np.asarray((column.fill_null(np.inf).to_numpy().view(np.uint64) + (1 << 19)) >> 20)
    distinct = read_texts(column)
    words = [zlib.crc32(text.encode()) for text in distinct.texts]
    return np.array(words, np.uint64)[distinct.indices]


@dataclass(frozen=True, slots=True)
class PastStudy:
    number: int
    """Later studies have higher ones."""
    study: DataText
    partners: DataTexts
    use: RowUse


@dataclass(frozen=True, slots=True)
class UsedRows:
    """One file for each study. Only one thread at a time may use it. Its methods raise OSError."""

    folder: Path

    def remember(self, study: str, use: RowUse, partners: Iterable[str]) -> None:
        number = 1 + max((past.number for past in self._load()[0]), default=0)
        self.folder.mkdir(0o700, parents=True, exist_ok=True)
        sync_folder(self.folder.parent)
        past = PastStudy(number, study, tuple(sorted(partners)), use)
        replace_file(self._path(study), zlib.compress(schema.encode(past)))

    def forget(self, study: str) -> None:
        """For a study that has ended before the site gave any answer."""
        self._path(study).unlink(missing_ok=True)

    def sketchers(self, offered: Iterable[str]) -> list[RowSketcher]:
        """For a table with these columns, so that it can be compared with earlier studies."""
        keys = set(map(column_key, offered))
        earlier = (past.use.sketches[0].columns for past in self._load()[0])
        layouts = dict.fromkeys([tuple(sorted(keys)), *filter(keys.issuperset, earlier)])
        return [RowSketcher(columns) for columns in list(layouts)[:LAYOUTS_MAX]]

    def concerns(
        self, use: RowUse, partners: Iterable[str], cohort_min: int, study: str = ""
    ) -> list[str]:
        """Why the owner must agree to this study, if at all. Only the owner may read it."""
        (earlier, concerns), partners = self._load(), tuple(sorted(partners))
        earlier = [past for past in earlier if past.study != study]
        concerns += _compare(use, partners, earlier, cohort_min)
        if use.cohort and not concerns:
            # A result counts the incomplete rows, so two results can differ in these alone.
            cohorts = [replace(it, use=it.use.with_incomplete) for it in earlier if it.use.cohort]
            for concern in _compare(use.with_incomplete, partners, cohorts, cohort_min):
                concerns.append(f"with the rows that are left out as incomplete, {concern}")
        return concerns[:CONCERNS_MAX]

    def concerns_of_derived(self, use: RowUse, cell_min: int, study: str = "") -> list[str]:
        """As `concerns`, for the derived columns of this study and of earlier ones."""
        earlier = [past for past in self._load()[0] if past.study != study]
        concerns = []
        for past in earlier:
            then = past.use.sketches[0]
            if (now := use.like(then)) is None:
                continue
            if now.used == then.used and {*now.weights.all_sums} <= {*then.weights.all_sums}:
                return []  # The same was accepted beside all others.
            has_derived = now.derived or then.derived
            if has_derived and isolate_together(now.weights, then.weights, cell_min):
                concerns.append(
                    f"together with study {past.study}, derived columns or knots set apart fewer "
                    f"than {cell_min} rows, so the difference of the results may show single people"
                )
        return concerns[:CONCERNS_MAX]

    def _path(self, study: str) -> Path:
        return self.folder / f"{sha256(study.encode()).hex()}.used"

    def _load(self) -> tuple[list[PastStudy], list[str]]:
        """The studies, with the latest first, and a concern for each file that is damaged."""
        studies, concerns = [], []
        for path in sorted(self.folder.glob("*.used")):
            try:
                data = zlib.decompress(path.read_bytes())
                studies.append(schema.decode(PastStudy, data, len(data)))
            except Invalid, zlib.error:
                concerns.append(f"{path} is damaged, so the rows of an earlier study are unknown")
        return sorted(studies, key=lambda past: -past.number), concerns


def _compare(
    use: RowUse, partners: tuple[str, ...], earlier: Sequence[PastStudy], least: int
) -> list[str]:
    twins = [past for past in earlier if past.partners == partners and _is_same(use, past.use)]
    is_repeated = any(twin.use.selection == use.selection for twin in twins)
    concerns = []
    for past in earlier:
        if bool(use.count) != bool(past.use.count) and not is_repeated:
            concerns.append(
                f"this site has rows in only one of this study and study {past.study}, so the "
                "difference of the results may show the site's own figures"
            )
        if not (use.count and past.use.count) or (twins and _vouches(twins[0], use, past)):
            continue
        if how := _find_few(use, past.use, least):
            concerns.append(
                f"its rows differ from those of study {past.study} {how}, so the difference "
                "of the results may show single people"
            )
        if past.partners != partners and _may_share(use, past.use):
            concerns.append(
                f"it may share rows with study {past.study}, which had other partners, so the "
                "difference of the results may show a site"
            )
    if use.count >= least and not twins and not concerns:  # Fewer are a concern by themselves.
        concerns += _find_pairs(use, earlier[:PAIRED_MAX], least)
    return concerns


def _is_same(use: RowUse, past: RowUse) -> bool:
    now = use.like(past.sketches[0])
    return now is not None and now.used == past.sketches[0].used


def _if_unchanged(use: RowUse, past: RowUse) -> RowSketch | None:
    """The sketch to compare with that of the past, if the table has kept its rows."""
    now = use.like(past.sketches[0])
    return now if now is not None and now.table == past.sketches[0].table else None


def _vouches(twin: PastStudy, use: RowUse, past: PastStudy) -> bool:
    """A study of the same rows was accepted beside all others. But it knows nothing about edits
    in a column that came later."""
    shared = {*past.use.sketches[0].columns} & {*use.sketches[0].columns}
    has_columns = shared <= {*twin.use.sketches[0].columns}
    return past.number < twin.number or has_columns or _if_unchanged(use, past.use) is not None


def _find_few(use: RowUse, past: RowUse, least: int) -> str:
    if _is_same(use, past) or abs(use.count - past.count) >= least:
        return ""
    if (now := _if_unchanged(use, past)) is None:
        # New numbers or a new date in every row would hide that the people are the same.
        doubt = f"perhaps by fewer than {least} (the table is another, or has changed)"
        return doubt if least > 1 else ""
    distance = np.abs(now.buckets - past.sketches[0].buckets).sum()
    return f"by fewer than {least}" if distance < least else ""


def _may_share(use: RowUse, past: RowUse) -> bool:
    now, then = _if_unchanged(use, past), past.sketches[0]
    if now is None or now.listed is None or then.listed is None:
        return True
    return bool(np.isin(np.frombuffer(now.listed, "<u4"), np.frombuffer(then.listed, "<u4")).any())


def _find_pairs(use: RowUse, earlier: Sequence[PastStudy], least: int) -> Iterator[str]:
    for later, older in combinations(earlier, 2):
        then = older.use.sketches[0]
        now, other = use.like(then), later.use.like(then)
        for a, b in ((1, 1), (1, -1), (-1, 1)):
            if abs(use.count - a * older.use.count - b * later.use.count) >= least:
                continue
            if not use.view == older.use.view == later.use.view or (
                now is not None
                and other is not None
                and (now.used - a * then.used - b * other.used) % 2**64
                and np.abs(now.buckets - a * then.buckets - b * other.buckets).sum() < least
            ):
                yield (
                    f"its rows may differ by fewer than {least} from the "
                    f"{'union' if a == b else 'difference'} of studies {older.study} and "
                    f"{later.study}, so the three results may show single people"
                )
