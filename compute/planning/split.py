"""Chooses test rows: the same ones on every machine, with each label in its proportion."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from compute.exact.quantize import Float64s, Int64s
from compute.features.api import (
    MISSING_KEYS,
    TableColumns,
    find_identifiers,
    may_number_persons,
    names_persons,
    naming_cell,
    numbers_persons,
)
from compute.features.cells import (
    CellUnfit,
    class_key,
    literal_key,
    number_users,
    read_numbers,
    read_texts,
    value_key,
)
from compute.planning.wishes import wrong_wish
from p2p_aios.errors import Invalid
from p2p_aios.tables.habits import find_kept
from p2p_aios.tables.merging import has_long_digits, has_long_integers
from p2p_aios.tables.names import column_key
from p2p_aios.tables.reader import LoadedTable

TEST_SHARE: Final = 0.2
HELD_ROWS_MIN: Final = 30
"""At least so many rows are held back, or a quarter of a small table."""
HELD_ROWS_MAX: Final = 10_000
"""They measure an accuracy to within a point. More would only be published, and not learned."""
PERSONS_MIN: Final = 6
"""A split by persons needs one for each of five folds, and one for the test."""


@dataclass(frozen=True, slots=True)
class JoinedTable(LoadedTable):
    """The rows of several tables. It has no file of its own, and its `lines` count from 0."""

    parts: Sequence[LoadedTable] = ()

    def where(self, row: int, column: str | None = None) -> str:
        row, following = int(self.lines[row]), iter(self.parts)
        while row >= (part := next(following)).table.num_rows:
            row -= part.table.num_rows
        return part.where(row, column)


def hold_back[AnyTable: (pa.Table, LoadedTable)](
    table: AnyTable,
    label: str,
    share: float = TEST_SHARE,
    per: str | None = None,
    *,
    person: str | None = None,
) -> tuple[AnyTable, AnyTable]:
    """The rows for training and the test rows, each in their order.

    The choice depends only on the order of the rows and the meaning of their labels. Rows without a
    label, and the only row of a class, are never test rows. per: the column of the users of a
    recommendation. All rows of a user stay together, and so do those of a `person`.

    Raises Invalid: `wish_malformed`, `too_few_rows`, `column_missing`, `column_ambiguous`,
    `cell_unfit`.
    """
    if person is not None:
        return hold_back_persons([table], label, person, share)[0]
    _check_share(share)
    if per is not None:
        return _hold_back_users(table, users_of(table, per), share)
    strata = _strata_of(table, label)
    candidates = np.flatnonzero(~np.isnan(strata))
    _, places, counts = np.unique(strata[candidates], return_inverse=True, return_counts=True)
    if 2 * len(counts) <= len(candidates):
        candidates = candidates[counts[places] > 1]
    least = min(HELD_ROWS_MIN, len(candidates) // 4)
    if not least:
        raise Invalid("too_few_rows", "fewer than 4 rows have a label, so none can be held back")
    count = min(max(int(share * len(candidates)), least), HELD_ROWS_MAX)
    is_held = np.zeros(len(strata), np.bool_)
    is_held[candidates[spread_over(strata[candidates], count)]] = True
    return keep_rows(table, ~is_held), keep_rows(table, is_held)


def hold_back_persons[AnyTable: (pa.Table, LoadedTable)](
    tables: Sequence[AnyTable], label: str, person: str, share: float = TEST_SHARE
) -> list[tuple[AnyTable, AnyTable]]:
    """As `hold_back` for each table. A person is on the same side in all of them.

    The share is one of persons, who are spread over the means of their labels. The only person of a
    class stays for training.
    """
    _check_share(share)
    numbered = persons_of(tables, person)
    total = sum(map(len, numbered))
    is_open, is_held = np.ones(total, np.bool_), np.zeros(total, np.bool_)
    for table, persons in zip(tables, numbered, strict=True):
        strata = _strata_of(table, label)
        owners, strata = persons[~np.isnan(strata)], strata[~np.isnan(strata)]
        kinds, places = np.unique(strata, return_inverse=True)
        kind, owner = np.divmod(np.unique(places * total + owners), total)
        if 2 * len(kinds) <= len(np.unique(owners)):
            is_open[owner[np.bincount(kind)[kind] == 1]] = False
        sizes = np.bincount(owners, minlength=total)
        candidates = np.flatnonzero(is_open & (sizes > 0))
        if len(candidates) >= 4:
            means = np.bincount(owners, strata, total)[candidates] / sizes[candidates]
            size = sizes[candidates].mean()
            least = min(HELD_ROWS_MIN / size, len(candidates) // 4)
            count = int(min(max(share * len(candidates), least), HELD_ROWS_MAX / size))
            is_held[candidates[spread_over(means, max(count, 1))]] = True
            is_open[candidates] = False
    if not is_held.any():
        raise Invalid("too_few_rows", "fewer than 4 persons have a label, so none can be held back")
    return [
        (keep_rows(table, ~is_held[persons]), keep_rows(table, is_held[persons]))
        for table, persons in zip(tables, numbered, strict=True)
    ]


def persons_of(tables: Sequence[pa.Table | LoadedTable], person: str) -> list[Int64s]:
    """For each row of each table the number of its person, from 0 on and without gaps.

    `007` and `7` are one person, since some formats drop the zeros. A row that names nobody is a
    person of its own. Raises Invalid as `hold_back`.
    """
    numbers: dict[str, int] = {}
    pieces = []
    for table in tables:
        with locating(table) as cells, naming_cell(person):
            distinct = read_texts(TableColumns(cells).require([person])[0])
        known = [
            -1 if key in MISSING_KEYS else numbers.setdefault(key.lstrip("0"), len(numbers))
            for key in map(value_key, distinct.texts)
        ]
        pieces.append(np.array(known, np.int64)[distinct.indices])
    persons = np.concatenate(pieces)
    persons = np.where(persons < 0, len(numbers) + np.arange(len(persons)), persons)
    ends = np.cumsum([len(piece) for piece in pieces])
    return np.split(np.unique(persons, return_inverse=True)[1], ends[:-1])


def find_person(table: pa.Table, used: Collection[str]) -> tuple[str, int] | None:
    """Find the repeating identifier that most likely names persons, and count these.

    used: columns that the user wants the model to read or predict.
    """
    unused = {*map(column_key, table.column_names)} - {"", *map(column_key, used)}
    identifiers, ranked = find_identifiers(table), []
    for name, cells in zip(table.column_names, table.columns, strict=True):
        is_named = may_number_persons(name)
        # As floats, long numbers can look like a constant.
        is_meant = is_named and (
            names_persons(name)
            or pa.types.is_integer(cells.type)
            or has_long_integers(cells)
            or has_long_digits(pa.table({name: cells}))
        )
        if column_key(name) not in unused or not (name in identifiers or is_meant):
            continue
        with suppress(Invalid, pa.ArrowException):  # Lists and records name nobody.
            if len(pc.unique(cells).drop_null()) < 3:
                continue
            persons = int(persons_of([table], name)[0].max()) + 1
            if len(table) - persons >= (1 if is_named else len(table) / 20):
                rank = persons < PERSONS_MIN, not numbers_persons(name), not is_named
                ranked.append((rank, persons, name))
    if not ranked:
        return None
    _, persons, name = min(ranked)
    return name, persons


def person_in(public: pa.Table | LoadedTable, person: str | None) -> str | None:
    """None if it lacks this column: a public table need not name its persons."""
    with locating(public) as cells:
        return person if person and TableColumns(cells).spelling(person) else None


def users_of(table: pa.Table | LoadedTable, per: str, missing: Sequence[str] = ()) -> Int64s:
    """As `number_users`. missing: further values. Raises Invalid as `hold_back`."""
    with locating(table) as cells, naming_cell(per):
        (column,) = TableColumns(cells).require([per])
        return number_users(read_texts(column), MISSING_KEYS | {*map(value_key, missing)})


def spread_over(labels: npt.NDArray[Any], count: int) -> Int64s:
    """Places of `count` rows, ascending: evenly spaced among the rows, sorted by their labels."""
    # The raw words of PCG64 are the same in all versions of numpy.
    order = np.lexsort((np.random.PCG64(0).random_raw(len(labels)), labels))
    return np.sort(order[(2 * np.arange(count) + 1) * len(labels) // (2 * count)])


@contextmanager
def locating(table: pa.Table | LoadedTable, name: str = "") -> Iterator[pa.Table]:
    """Its cells. Inside, an error about them gets the file and the line, or else this name."""
    is_loaded = isinstance(table, LoadedTable)
    try:
        yield table.table if is_loaded else table
    except Invalid as fault:
        details = fault.details
        if is_loaded and "row" in details:
            place = table.where(details["row"] - 1, details["column"])
            raise Invalid(fault.code, f"{place}: {details['why']}") from None
        if source := table.path if type(table) is LoadedTable else name:
            raise Invalid(fault.code, f"{source}: {fault.message}") from None
        raise


def _hold_back_users[AnyTable: (pa.Table, LoadedTable)](
    table: AnyTable, users: Int64s, share: float
) -> tuple[AnyTable, AnyTable]:
    sizes = np.bincount(users[users >= 0])
    candidates = np.flatnonzero(sizes > 1)
    if len(candidates) < 4:
        raise Invalid("too_few_rows", "fewer than 4 users have two rows, so none can be held back")
    count = min(max(int(share * len(candidates)), 1), HELD_ROWS_MAX)
    is_held = np.isin(users, candidates[spread_over(sizes[candidates], count)])
    return keep_rows(table, ~is_held), keep_rows(table, is_held)


def _check_share(share: float) -> None:
    if not 0 < share <= 0.5:
        raise wrong_wish("test_share", "must be above 0, and at most 0.5")


def _strata_of(table: pa.Table | LoadedTable, label: str) -> Float64s:
    """For each row a number by which equal and similar labels come together. NaN: no label."""
    with locating(table) as cells, naming_cell(label):
        (column,) = TableColumns(cells).require([label])
        if pa.types.is_nested(column.type):
            return np.where(column.is_valid().to_numpy(), 0.0, np.nan)
        has_codes = column_key(label) in find_kept([cells])
        if not has_codes:
            with suppress(CellUnfit):
                return read_numbers(column, MISSING_KEYS)
        distinct = read_texts(column)
    keys = [*map(literal_key if has_codes else class_key, distinct.texts)]
    ranks = {key: rank for rank, key in enumerate(sorted(set(keys) - MISSING_KEYS))}
    return np.array([ranks.get(key, np.nan) for key in keys], np.float64)[distinct.indices]


def keep_rows[AnyTable: (pa.Table, LoadedTable)](
    table: AnyTable, is_kept: npt.NDArray[np.bool_]
) -> AnyTable:
    if isinstance(table, LoadedTable):
        return replace(table, table=table.table.filter(is_kept), lines=table.lines[is_kept])
    return table.filter(is_kept)
