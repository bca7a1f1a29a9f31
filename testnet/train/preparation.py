"""Reads and divides the user's tables, and plans the task.

All that can be refused is refused here, before any process starts.
"""

import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.data.task_rows import apply_features, choose_columns
from compute.export.folder import check_place
from compute.export.model import TrainedModel, load_model
from compute.features.chats import ChatColumns, chat_columns_of, warn_of_weights
from compute.features.document import FeaturesDocument, VectorFeature, basket_of
from compute.features.transform import describe_cut, name_unlabelled, transform_labelled
from compute.planning.chat_tables import gather_chats, wished_chats
from compute.planning.comparison import compare_sites
from compute.planning.masking import choose_masking, round_rows
from compute.planning.persons import note_persons, wishes_for_public
from compute.planning.plan import PlannedTask, fit_sample, plan_task
from compute.planning.split import (
    TEST_SHARE,
    hold_back,
    hold_back_persons,
    keep_rows,
    locating,
    persons_of,
    users_of,
)
from compute.planning.tables import load_rows, require_public, warn_of_reading, warn_of_text
from compute.planning.wishes import TaskWishes, wrong_wish
from p2p_aios.errors import Invalid
from p2p_aios.tables.habits import inherit_habits
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.types.model import is_exact
from p2p_aios.units import Address
from testnet.train.copies import check_copies
from testnet.train.request import NewsListener, TrainingNews, TrainingRequest, note
from testnet.train.written import find_notation, load_written

_TEST: Final = "the test table"


@dataclass(frozen=True, slots=True)
class PreparedTraining:
    request: TrainingRequest
    planned: PlannedTask
    parts: tuple[LoadedTable, ...]
    """The table of each contributor."""
    rows: tuple[int, ...]
    """For each of them, the rows that have a label. In a private task: all rows, to two digits."""
    test: pa.Table | None = None
    """All test rows, if the model is to be scored on them at the end."""


@dataclass(frozen=True, slots=True)
class DividedRows:
    """All tables have their columns in the same order, and know the lines of their rows."""

    parts: tuple[LoadedTable, ...]
    """One for each contributor. No test row is among them."""
    tests: tuple[LoadedTable, ...]
    columns: tuple[str, ...]
    """Those of the first table, or of the public one. The model can learn from no others."""
    whole: tuple[LoadedTable, ...]
    """The user's tables, before they were divided. A test table is the last."""


def prepare_training(request: TrainingRequest, tell: NewsListener) -> PreparedTraining:
    """Read and check all tables, and plan the task.

    Raises Invalid: `testnet_folder_foreign`, and as `check_place`, `load_model`, `open_device`,
    `read_rows` and `plan_task`.
    """
    tell(note("test rows are public on their network: here, one that runs only on this machine"))
    require_public(request.wishes, request.test)
    _check_folders(request)
    if request.code:
        _open_working_folder(request.device)
    if (start := _load_start(request)) is not None:
        warn_of_weights(start.features, lambda text: tell(note(text)))
    if start is not None and (basket := basket_of(start.features)) is not None:
        request = replace(request, wishes=replace(request.wishes, per=basket.name))
    is_tuned = bool(request.wishes.base or (start and start.family.lora))
    if is_tuned:
        _check_packages(request.device)
    chats = wished_chats(request.label, request.wishes)
    divided = read_rows(request, tell, chat_columns_of(start.features) if start else chats)
    wishes = _with_own_defaults(wishes_for_public(request.wishes, divided.tests[0]), divided)
    sampled = divided.tests if wishes.is_private else divided.parts
    sample = join_tables(sampled, divided.columns)
    with locating_joined(sampled):
        features = start.features if start else fit_sample(sample, request.label, wishes).document
    for text in _find_doubts(request, features, divided.whole):
        tell(note(text))
    count_private = partial(_count_private, is_strict=wishes.has_guarantee)
    count = count_private if wishes.is_private else _count_labelled
    rows = tuple(count(features, part, tell) for part in divided.parts)
    for part in divided.tests:
        with locating(part) as cells:
            transform_labelled(features, cells)
    test = join_tables(divided.tests, divided.columns)
    # The network has no keys yet. `local_task` puts in their addresses.
    named = [Address(bytes([n]) * 20) for n in range(len(rows))] if wishes.masked else []
    planned = plan_task(sample, test, request.label, rows, wishes, start, named)
    for line in (*_describe_rows(request, rows, planned), *planned.choices):
        tell(TrainingNews("choice", line))
    if request.wishes.protection is None and not wishes.is_private:
        tell(note("the rows are your own and stay on this machine, so nothing protects them"))
    if start is not None and wishes.is_private:
        tell(note("the model of --start-from becomes public: nothing protects what it has learned"))
    whole_test = test if is_tuned or wishes.per else None
    return PreparedTraining(request, planned, divided.parts, rows, whole_test)


def _find_doubts(
    request: TrainingRequest, features: FeaturesDocument, tables: Sequence[LoadedTable]
) -> list[str]:
    """They are only printed. Nothing of the task depends on them."""
    doubts = [] if request.wishes.per else compare_sites(features, tables)
    for loaded in tables:
        warn_of_text(features, loaded, doubts.append)
    sites, test = (tables, None) if request.test is None else (tables[:-1], tables[-1])
    return [*doubts, *note_persons(features, request.wishes, sites, test)]


def _check_folders(request: TrainingRequest) -> None:
    if request.out is not None:
        check_place(request.out, may_replace=request.may_replace)
    keep = request.keep
    if keep is None:
        return
    is_in_model = request.out is not None and keep.resolve().is_relative_to(request.out.resolve())
    if is_in_model or (keep.exists() and (not keep.is_dir() or any(keep.iterdir()))):
        raise Invalid(
            "testnet_folder_foreign", f"--keep needs a new or empty folder of its own, not {keep}"
        )


def _open_working_folder(device: str) -> None:
    """For the user's module. It is searched last, so none of its files hides a library."""
    from compute.models.pytorch.running import open_device

    open_device(device)
    if not {"", str(Path.cwd())} & set(sys.path):
        sys.path.append(str(Path.cwd()))


def _check_packages(device: str) -> None:
    """Importing them takes seconds, and only the contributors need them."""
    if device != "cpu" or not all(map(find_spec, ("torch", "transformers", "peft"))):
        from compute.models.lora.family import check_trainable

        check_trainable(device)


def _load_start(request: TrainingRequest) -> TrainedModel | None:
    if request.start_from is None:
        return None
    start, wishes = load_model(request.start_from, allow_modules=request.code), request.wishes
    if wishes.model or wishes.hidden or wishes.goal or wishes.kinds or wishes.groups or wishes.base:
        why = "fixes --model, --hidden, --goal, --kind, --group and --base; leave them out"
        raise wrong_wish("start_from", why)
    if wishes.positive is not None or wishes.threshold is not None:
        raise wrong_wish("start_from", "fixes --positive and --threshold; leave them out")
    if bool(wishes.module) == is_exact(start.family.spec):
        raise wrong_wish("start_from", "needs --module if, and only if, its model is such a module")
    if column_key(start.features.label.name) != column_key(request.label):
        raise wrong_wish("start_from", f"has a model for {quoted(start.features.label.name)}")
    basket = basket_of(start.features)
    if wishes.per and column_key(wishes.per) != (basket and column_key(basket.name)):
        raise wrong_wish("start_from", f"has no model that recommends per {quoted(wishes.per)}")
    return start


def _with_own_defaults(wishes: TaskWishes, divided: DividedRows) -> TaskWishes:
    """All contributors are the user. So none needs protection, and none is hostile. But several
    masked groups are there only for a robust rule."""
    is_robust = wishes.masked and choose_masking(len(divided.parts), wishes.mask_groups).groups > 2
    return replace(
        wishes,
        protection=wishes.protection or (None if wishes.has_guarantee else "none"),
        aggregation=wishes.aggregation or (None if is_robust else "weighted_mean"),
        identifiers=(*wishes.identifiers, *divided.parts[0].key),
    )


def _count_labelled(features: FeaturesDocument, part: LoadedTable, tell: NewsListener) -> int:
    """It does what the contributor will do, so that the error can name the file and the line."""
    with locating(part) as cells:
        labelled = transform_labelled(features, cells)
    if labelled.unlabelled:
        tell(
            note(f"{part.path}: {name_unlabelled(features)} are left out: {labelled.unlabelled:,}")
        )
    for text in describe_cut(features, labelled.x):
        tell(note(f"{part.path}: {text} (--max-tokens)"))
    return len(labelled.y)


def _count_private(
    features: FeaturesDocument, part: LoadedTable, tell: NewsListener, *, is_strict: bool
) -> int:
    """What the public rows do not foresee is only noted. It changes no number of the task."""
    if is_by_order(features):
        _count_labelled(features, part, tell)
    else:
        try:
            table = part.table.select(choose_columns(part.table.column_names, "", features))
        except Invalid as fault:
            raise Invalid(fault.code, f"{part.path}: {fault.message}") from None
        applied = apply_features(
            features, table, part.where, is_protected=is_strict, is_strict=is_strict
        )
        for text in applied.notes:
            tell(note(text if str(part.path) in text else f"{part.path}: {text}"))
        if unused := part.table.num_rows - applied.labelled + applied.unknown:
            counts = f"{unused:,} of {part.table.num_rows:,}"
            tell(note(f"{part.path}: {counts} rows have no label that the test table has"))
    return round_rows(part.table.num_rows)


def is_by_order(features: FeaturesDocument) -> bool:
    """A contributor never takes the columns of a table by their order. So it gets finished rows."""
    return any(isinstance(feature, VectorFeature) for feature in features.features)


def _describe_rows(
    request: TrainingRequest, rows: tuple[int, ...], planned: PlannedTask
) -> tuple[str, str]:
    counts = "about " * request.wishes.is_private + " + ".join(f"{count:,}" for count in rows)
    origin = (
        "held back from training (--test, --test-share)" if request.test is None else "(--test)"
    )
    return (
        f"contributors: {len(rows)}, with {counts} rows (--contributors)",
        f"test rows: {planned.task.test_rows:,} {origin}",
    )


def read_rows(
    request: TrainingRequest, tell: NewsListener, chats: ChatColumns | None = None
) -> DividedRows:
    """Raises Invalid: `too_few_rows`, and as `load_table`, `check_copies` and `hold_back`."""
    sources = {f"table {number}": table for number, table in enumerate(request.tables, start=1)}
    if request.test is not None:
        sources[_TEST] = request.test
    load_typed = partial(load_rows, texts=chats.keys if chats else ())
    load: Callable[[Any, TableOptions, str], LoadedTable] = load_typed
    reading, is_strict = request.reading, request.wishes.has_guarantee
    if is_strict:
        spelling = replace(find_notation(request.test, reading), is_for_notations=not chats)
        load = partial(load_written, spelling)
    tables = [
        (load_typed if name == _TEST else load)(source, reading, name)
        for name, source in sources.items()
    ]
    if chats:
        private = (request.wishes.is_private and name != _TEST for name in sources)
        tables = [*map(partial(gather_chats, chats), tables, private)]
    first, per, person = tables[0], request.wishes.per, request.wishes.person
    chosen = tables[-1] if request.wishes.is_private else first
    known = {column_key(name) for name in chosen.table.column_names}
    for source, loaded in zip(sources, tables, strict=True):
        warn_of_reading(loaded, lambda text: tell(note(text)))
        loaded.find(request.label, *filter(None, [per, None if source == _TEST else person]))
        if others := [name for name in loaded.table.column_names if column_key(name) not in known]:
            tell(note(f"{loaded.path}: left out, because not in {chosen.path}: {listed(others)}"))
    typed = (
        list(map(partial(_load_alone, reading), sources.values(), tables))
        if is_strict and not chats
        else tables
    )
    check_copies(request, typed, tell)
    rank = _rank_as_in(first) if request.wishes.module else _rank_by_name
    tables = [_in_order(loaded, rank) for loaded in tables]
    if request.test is None:
        parts, tests = _hold_back_all(request, tables)
    else:
        parts, tests = tuple(tables[:-1]), (tables[-1],)
    if len(parts) == 1:
        parts = _deal(parts[0], request.contributors or 1, request.wishes)
    if per is not None:
        missing = request.wishes.missing
        apart = [_rename_users(t, per, n, missing) for n, t in enumerate((*parts, *tests))]
        parts, tests = tuple(apart[: len(parts)]), tuple(apart[len(parts) :])
    return DividedRows(
        parts, tests, tuple(_in_order(chosen, rank).table.column_names), tuple(typed)
    )


def _load_alone(reading: TableOptions, source: Any, written: LoadedTable) -> LoadedTable:
    """In its own notation: a copy is still one when it is saved with decimal commas."""
    try:
        return load_rows(source, reading, str(written.path))
    except Invalid:  # The table alone may leave open what the public one decides.
        return written


def _hold_back_all(
    request: TrainingRequest, tables: Sequence[LoadedTable]
) -> tuple[tuple[LoadedTable, ...], tuple[LoadedTable, ...]]:
    share = TEST_SHARE if request.test_share is None else request.test_share
    if (person := request.wishes.person) is None:
        pairs = [hold_back(table, request.label, share, request.wishes.per) for table in tables]
    else:
        pairs = hold_back_persons(tables, request.label, person, share)
    return tuple(rest for rest, _ in pairs), tuple(held for _, held in pairs if len(held.table))


def join_tables(tables: Sequence[LoadedTable], columns: Sequence[str]) -> pa.Table:
    """The rows of all, matched by the names of their columns. A column that a table lacks is empty.

    Raises Invalid(`cell_unfit`).
    """
    spellings = [{column_key(n): n for n in loaded.table.column_names} for loaded in tables]
    joined = {}
    for name in columns:
        pieces = [
            loaded.table[spelled[column_key(name)]]
            if column_key(name) in spelled
            else pa.chunked_array([pa.nulls(loaded.table.num_rows)])
            for loaded, spelled in zip(tables, spellings, strict=True)
        ]
        joined[name] = _join_column(name, pieces)
    return inherit_habits(pa.table(joined), [loaded.table for loaded in tables])


@contextmanager
def locating_joined(tables: Sequence[LoadedTable]) -> Iterator[None]:
    """Inside, an error about a cell of the joined tables gets its file and its line."""
    try:
        yield
    except Invalid as fault:
        details = fault.details
        if "row" not in details:
            raise
        row, following = details["row"] - 1, iter(tables)
        while row >= (loaded := next(following)).table.num_rows:
            row -= loaded.table.num_rows
        place = loaded.where(row, details["column"])
        raise Invalid(fault.code, f"{place}: {details['why']}") from None


def _rank_by_name(name: str) -> list[tuple[int, str]]:
    """So the order in a file cannot change the model. `pixel2` stays before `pixel10`."""
    pieces = re.split("([0-9]+)", column_key(name))
    return [(len(piece) if place % 2 else 0, piece) for place, piece in enumerate(pieces)]


def _rank_as_in(first: LoadedTable) -> Callable[[str], int]:
    """A module may rely on the order of the columns."""
    places = {column_key(name): place for place, name in enumerate(first.table.column_names)}
    return lambda name: places.get(column_key(name), len(places))


def _in_order(loaded: LoadedTable, rank: Callable[[str], Any]) -> LoadedTable:
    return replace(loaded, table=loaded.table.select(sorted(loaded.table.column_names, key=rank)))


def _rename_users(
    loaded: LoadedTable, per: str, number: int, missing: Sequence[str]
) -> LoadedTable:
    """User 1 of one table is not user 1 of another, also when the tables are joined."""
    users, (name,) = users_of(loaded, per, missing), loaded.find(per)
    numbers = pa.array(users, mask=users < 0).cast(pa.string())
    names = pc.binary_join_element_wise(f"table {number}", numbers, ", user ")
    place = loaded.table.column_names.index(name)
    return replace(loaded, table=loaded.table.set_column(place, name, names))


def _deal(loaded: LoadedTable, count: int, wishes: TaskWishes) -> tuple[LoadedTable, ...]:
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
        return (loaded,)
    return tuple(keep_rows(loaded, cards % count == place) for place in range(count))


def _join_column(name: str, pieces: Sequence[pa.ChunkedArray]) -> pa.ChunkedArray:
    """Files can give a column different types. As numbers or as text, its cells mean the same."""
    kinds = {piece.type for piece in pieces if piece.null_count < len(piece)}
    is_numeric = all(pa.types.is_integer(kind) or pa.types.is_floating(kind) for kind in kinds)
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
