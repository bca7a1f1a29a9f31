"""Reads the tables of a request, and divides their rows among the contributors and the test."""

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.features.api import inputs_of
from compute.features.document import FeaturesDocument
from compute.planning.persons import guess_person
from compute.planning.planner import TableForm
from compute.planning.request import TaskRequest
from compute.planning.split import (
    TEST_SHARE,
    JoinedTable,
    hold_back,
    hold_back_persons,
    keep_rows,
    persons_of,
    users_of,
)
from compute.planning.tables import OnWarning, load_rows, warn_of_reading
from compute.planning.wishes import TaskWishes
from compute.studies.training.doubts import say_repeats
from p2p_aios.errors import Invalid
from p2p_aios.tables.habits import find_kept, inherit_habits
from p2p_aios.tables.merging import has_long_integers
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import LoadedTable, TablePurpose
from p2p_aios.tables.times import as_durations, is_counted, plain_times

_TEST: Final = "the test table"


@dataclass(frozen=True, slots=True)
class DividedRows:
    parts: Sequence[LoadedTable]
    """One for each contributor, or the sample. No test row is among them."""
    test: LoadedTable
    sample: LoadedTable
    """The rows that decide the features. If `is_test_only`, these are the public ones."""
    doubts: Sequence[str] = ()
    """Warnings about the way in which they were divided."""


def read_tables(
    request: TaskRequest,
    form: TableForm | None,
    warn: OnWarning,
    earlier: FeaturesDocument | None = None,
) -> tuple[list[LoadedTable], list[LoadedTable]]:
    """The tables as they are trained on, and as they are compared. A test table is the last.

    earlier: the features of the model that the training continues.
    Raises Invalid: `wish_malformed`, and as `load_table`.
    """
    wishes, sites = request.wishes, len(request.tables)
    names = ["the table"] if request.is_sample else [f"table {n + 1}" for n in range(sites)]
    sources = dict(zip(names, request.tables, strict=True))
    if request.test is not None:
        sources[_TEST] = request.test
    elif request.is_test_only:
        when = "" if request.is_sample else "with --masked or --epsilon, "
        raise Invalid(
            "wish_malformed",
            f"{when}name a table that may become public with --test: the test rows and the "
            "features come only from it",
        )
    purpose = TablePurpose(texts=frozenset(form.texts if form else ()), label=request.label)
    if earlier is not None:
        learned = inputs_of(earlier).purpose
        purpose = replace(purpose, codes=learned.codes, levels=learned.levels)
    if wishes.has_guarantee and not request.is_sample:
        from compute.planning.written import read_strictly

        tables, compared = read_strictly(sources, request.reading, purpose)
    else:
        tables = compared = _read_alike(sources, request.reading, purpose, request.is_test_only)
    if form is not None:
        private = sites if wishes.is_private and not request.is_sample else 0
        tables = compared = [form.gather(own, n < private) for n, own in enumerate(tables)]
    chosen = tables[-1 if request.is_test_only else 0]
    known = {column_key(name) for name in chosen.table.column_names}
    for name, loaded in zip(sources, tables, strict=True):
        warn_of_reading(loaded, warn)
        if wishes.person and name != _TEST:
            loaded.find(wishes.person)
        if request.is_sample:
            continue
        loaded.find(request.label, *filter(None, [wishes.per]))
        if others := [own for own in loaded.table.column_names if column_key(own) not in known]:
            warn(f"{loaded.path}: left out, because not in {chosen.path}: {listed(others)}")
    return tables, compared


def _read_alike(
    sources: Mapping[str, Any], options: TableOptions, purpose: TablePurpose, is_test_only: bool
) -> list[LoadedTable]:
    """Read the same columns as codes everywhere: a table with only 1.10 seems to have numbers."""
    tables = {
        name: load_rows(rows, options, name, purpose=purpose) for name, rows in sources.items()
    }
    codes = find_kept(
        [own.table for name, own in tables.items() if name == _TEST or not is_test_only]
    )
    purpose = replace(purpose, codes=purpose.codes | codes)
    for name, loaded in tables.items():
        if codes - find_kept([loaded.table]):
            tables[name] = load_rows(sources[name], options, name, purpose=purpose)
    return [*tables.values()]


def divide_rows(request: TaskRequest, tables: list[LoadedTable], keeps_order: bool) -> DividedRows:
    """keeps_order: of the first table's columns. Raises Invalid as `hold_back`."""
    wishes, doubts = request.wishes, list[str]()
    if not request.is_sample:
        rank = _rank_as_in(tables[0]) if keeps_order else rank_by_name
        tables = [
            replace(t, table=t.table.select(sorted(t.table.column_names, key=rank))) for t in tables
        ]
    parts, tests = tables[:-1], tables[-1:]
    if request.test is None:
        pairs = _hold_back_all(request, tables, doubts.append)
        parts, tests = [rest for rest, _ in pairs], [held for _, held in pairs if len(held.table)]
    if request.is_sample:
        return DividedRows(parts, tests[0], tests[0])
    if len(parts) == 1:
        parts = _deal(parts[0], request.contributors or 1, wishes)
    if (per := wishes.per) is not None:
        apart = [_rename_users(t, per, n, wishes.missing) for n, t in enumerate(parts + tests)]
        parts, tests = apart[: len(parts)], apart[len(parts) :]
    sample = replace(_join(tests if wishes.is_private else parts), key=parts[0].key)
    return DividedRows(parts, tests[0] if len(tests) == 1 else _join(tests), sample, doubts)


def _hold_back_all(
    request: TaskRequest, tables: Sequence[LoadedTable], warn: OnWarning
) -> list[tuple[LoadedTable, LoadedTable]]:
    """Hold back whole persons, if the user names their column or an identifier repeats."""
    wishes, label = request.wishes, request.label
    share = TEST_SHARE if request.test_share is None else request.test_share
    if wishes.person is not None:
        return hold_back_persons(tables, label, wishes.person, share)
    if wishes.per is None and (person := guess_person(tables, label, wishes)):
        with suppress(Invalid):  # The persons are too few, or a table lacks the column.
            pairs = hold_back_persons(tables, label, person, share)
            warn(say_repeats(person, is_kept_together=True))
            return pairs
        warn(say_repeats(person, is_kept_together=False))
    return [hold_back(table, label, share, wishes.per) for table in tables]


def _join(tables: Sequence[LoadedTable]) -> JoinedTable:
    """The rows of all, in the columns of the first. A column that a table lacks is empty."""
    spellings = [{column_key(n): n for n in loaded.table.column_names} for loaded in tables]
    joined = {}
    for name in tables[0].table.column_names:
        pieces = [
            loaded.table[spelled[column_key(name)]]
            if column_key(name) in spelled
            else pa.chunked_array([pa.nulls(loaded.table.num_rows)])
            for loaded, spelled in zip(tables, spellings, strict=True)
        ]
        joined[name] = _join_column(name, pieces)
    table = inherit_habits(pa.table(joined), [loaded.table for loaded in tables])
    return JoinedTable(Path(), table, np.arange(table.num_rows), parts=tables)


def _join_column(name: str, pieces: Sequence[pa.ChunkedArray]) -> pa.ChunkedArray:
    """Files can give a column different types. As numbers or as text, its cells mean the same."""
    kinds = {piece.type for piece in pieces if piece.null_count < len(piece)}
    if len(kinds) > 1 and any(map(is_counted, kinds)):
        joined = _join_column(name, [*map(plain_times, pieces)])
        if joined.type == pa.float64() and any(map(pa.types.is_duration, kinds)):
            return pa.chunked_array([as_durations(joined.to_numpy())])
        return joined
    is_numeric = all(pa.types.is_integer(kind) or pa.types.is_floating(kind) for kind in kinds)
    is_numeric = is_numeric and not any(map(has_long_integers, pieces))
    kind = kinds.pop() if len(kinds) == 1 else pa.float64() if is_numeric else pa.string()
    chunks = []
    for piece in pieces:
        if piece.null_count == len(piece):
            chunks.append(pa.nulls(len(piece), kind))
            continue
        try:
            chunks += piece.cast(kind, safe=not is_numeric).chunks
        except pa.ArrowException:
            raise Invalid(
                "cell_unfit", f"the tables have different kinds of value in {quoted(name)}"
            ) from None
    return pa.chunked_array(chunks, kind)


def rank_by_name(name: str) -> list[tuple[int, str]]:
    """So the order in a file cannot change the model. `pixel2` stays before `pixel10`."""
    pieces = re.split("([0-9]+)", column_key(name))
    return [(len(piece) if place % 2 else 0, piece) for place, piece in enumerate(pieces)]


def _rank_as_in(first: LoadedTable) -> Callable[[str], Any]:
    """A module may rely on the order of the columns."""
    places = {column_key(name): place for place, name in enumerate(first.table.column_names)}
    return lambda name: places.get(column_key(name), len(places))


def _rename_users(
    loaded: LoadedTable, per: str, number: int, missing: Sequence[str]
) -> LoadedTable:
    """User 1 of one table is not user 1 of another, also when the tables are joined."""
    users, (name,) = users_of(loaded, per, missing), loaded.find(per)
    numbers = pa.array(users, mask=users < 0).cast(pa.string())
    names = pc.binary_join_element_wise(f"table {number}", numbers, ", user ")
    place = loaded.table.column_names.index(name)
    return replace(loaded, table=loaded.table.set_column(place, name, names))


def _deal(loaded: LoadedTable, count: int, wishes: TaskWishes) -> list[LoadedTable]:
    """Rows, users or persons in turn, like cards. So the parts are alike, also in a sorted file."""
    if wishes.per is not None:
        what, cards = "users", users_of(loaded, wishes.per)
    elif wishes.person is not None:
        what, cards = "persons", persons_of([loaded], wishes.person)[0]
    else:
        what, cards = "rows", np.arange(loaded.table.num_rows)
    if (found := cards.max(initial=-1) + 1) < count:
        raise Invalid("too_few_rows", f"{loaded.path} has {found} {what} for {count} contributors")
    if count == 1:
        return [loaded]
    return [keep_rows(loaded, cards % count == place) for place in range(count)]
