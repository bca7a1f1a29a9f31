"""Checks the user's tables against each other, and tries them with the features.

Only here are all tables on one machine. A contributor never compares its rows with others, since
declining for that would tell something about them. No warning changes the task.
"""

from collections.abc import Sequence
from itertools import combinations
from typing import Final

import numpy as np

from compute.features.api import (
    RowHashes,
    TableColumns,
    check_types,
    count_common,
    find_identifiers,
    has_copies,
    hash_rows,
    inputs_of,
    share_repeated,
    transform_labelled,
)
from compute.features.document import FeaturesDocument, is_by_order
from compute.planning.comparison import SiteDifference, compare_sites
from compute.planning.masking import round_rows
from compute.planning.persons import ROW_GUARANTEE, doubt_tested_persons, note_persons
from compute.planning.reading import DividedRows
from compute.planning.request import TaskRequest
from compute.planning.split import locating
from compute.planning.tables import OnWarning, warn_of_text, warn_of_unknown
from compute.planning.wishes import TaskWishes, wrong_wish
from compute.studies.quality.accepting import is_accepted, refuse_columns, refuse_row_epsilon
from compute.studies.training.doubts import doubt_copies, doubt_inputs, doubt_table
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.tables.reader import LoadedTable

DIFFERENCES_MAX: Final = 20
"""The largest number of warnings about columns that differ between the tables."""


def check_copies(request: TaskRequest, tables: Sequence[LoadedTable], warn: OnWarning) -> None:
    """tables: those of the contributors, and then the test table if there is one.

    Raises Invalid: `wish_malformed` if private rows would become public, `rows_unfit` if a row
    would spend its ε twice.
    """
    wishes, sites = request.wishes, len(request.tables)
    if len(tables) < 2:
        return
    hashes = hash_contents(tables, request.label, wishes)
    public, private = hashes[-1], np.concatenate(hashes[:-1])
    if request.is_sample:
        if request.has_test_as_sample or not (has_copies(private, public) or _are_equal(*tables)):
            return
        common, rows = count_common(public, private), tables[-1].table.num_rows
        overlap = f"{common or rows:,} of {rows:,} test rows are also in the sample"
        if wishes.masked or wishes.privacy.clip:
            raise wrong_wish(
                "test",
                f"becomes public without any protection, but {overlap} of a contributor's rows. "
                "Remove them from --test. If the sample is public too, give --rows in place of "
                "--like; in Python, give `rows`, and the test table as the sample",
            )
        warn(f"{overlap}; if a contributor has them, they become public")
        return
    for first, second in combinations(range(len(tables)), 2):
        one, other = tables[first], tables[second]
        is_equal = hashes[first].sum() == hashes[second].sum() and _are_equal(one, other)
        if not (is_equal or has_copies(hashes[first], hashes[second])):
            continue
        rows = other.table.num_rows
        common = count_common(hashes[second], hashes[first]) or rows
        if second == sites:
            _object(request, f"{common:,} of {rows:,} rows of {other.path} are in {one.path}", warn)
            continue
        repeats = f"{other.path} repeats {one.path} in {common:,} of its {rows:,} rows"
        if wishes.has_guarantee:
            raise Invalid("rows_unfit", f"{repeats}, so ε would not hold; keep each in one table")
        warn(f"{repeats}, so these count twice")
    if not (wishes.is_private and len(public)):
        return
    common = count_common(public, private)
    text = f"{common:,} of {len(public):,} rows of {tables[-1].path} equal a row of a contributor"
    if has_copies(public, private):
        _object(request, text, warn)
    if common:
        text += (
            f"; of the contributors' own rows, {100 * share_repeated(private):.1f} % equal "
            "another. If they are copies, they become public without any protection"
        )
    warn(text)


def note_doubts(
    request: TaskRequest,
    features: FeaturesDocument,
    tables: Sequence[LoadedTable],
    test: LoadedTable,
    warn: OnWarning,
) -> None:
    """tables: as for `check_copies`. test: the rows that become public.

    Raises Invalid: `cell_unfit`, `persons_repeated`, `sites_differ`.
    """
    wishes, sites = request.wishes, tables[: len(request.tables)]
    if request.is_sample:
        warn_of_unknown(features, test, warn)
    if request.has_test_as_sample:  # It says nothing of private rows.
        if wishes.person and wishes.has_guarantee:
            if not wishes.accepts_repeats:
                raise refuse_row_epsilon("--person says that persons have several rows")
            warn(ROW_GUARANTEE)
        return
    for loaded in () if request.is_sample or is_by_order(features) else tables:
        with locating(loaded) as cells:
            check_types(features, cells, with_label=True)
    _check_differences(request, compare_sites(features, tables), warn)
    for loaded in tables[:-1] if request.is_sample else tables:  # `warn_of_unknown` had the last
        warn_of_text(features, loaded, warn)
    for text in note_persons(features, wishes, sites, None if request.test is None else tables[-1]):
        warn(text)


def doubt_task(request: TaskRequest, features: FeaturesDocument, divided: DividedRows) -> list[str]:
    """List the warnings that the model's card repeats. With `is_test_only`, only of `test`."""
    wishes = request.wishes
    has_goal = bool(wishes.goal or request.start_from)
    doubts = doubt_tested_persons(wishes, request.label, divided.test)
    doubts += [*divided.doubts, *doubt_table(features, divided.sample.table, has_goal)]
    if request.test is None:  # `check_copies` has compared a given table.
        tested, learned = hash_contents([divided.test, divided.sample], request.label, wishes)
        doubts += doubt_copies(count_common(tested, learned), len(tested))
    return doubt_test_rows(features, divided.test, doubts)


def doubt_test_rows(
    features: FeaturesDocument, test: LoadedTable, known: Sequence[str]
) -> list[str]:
    """Add what the test rows show to the known warnings, and name the options of tasks."""
    doubts = (*known, *doubt_inputs(features, test.table))
    return [*dict.fromkeys(text.replace("--ignore.", "--kind COLUMN=ignore.") for text in doubts)]


def count_rows(
    request: TaskRequest, features: FeaturesDocument, parts: Sequence[LoadedTable], warn: OnWarning
) -> list[int]:
    """For each contributor the rows that have a label, or in a private task all rows.

    It does what the contributors will do, so that an error can name the file and the line.
    """
    wishes, counts = request.wishes, []
    if request.is_sample:
        columns, label = TableColumns(parts[0].table), features.label.name
        if columns.spelling(label) and (gaps := columns.require([label])[0].null_count):
            warn(f"{parts[0].path}: rows without a label are left out: {gaps:,}")
        if request.rows is None and wishes.shares_noise:
            warn("name the rows of a contributor with --rows: those beyond it do not add weight")
        return [request.rows or round_rows(parts[0].table.num_rows)] * (request.contributors or 1)
    for part in parts:
        if wishes.is_private and not is_by_order(features):
            _try_private(features, part, wishes.has_guarantee, warn)
        else:
            counts.append(_count_labelled(features, part, warn))
    return [part.table.num_rows for part in parts] if wishes.is_private else counts


def _check_differences(
    request: TaskRequest, differences: Sequence[SiteDifference], warn: OnWarning
) -> None:
    """Refuse columns that differ, unless they are accepted. No task trains on a sample."""
    accepted = request.wishes.accepted
    refused = [found for found in differences if not is_accepted(found.column, accepted)]
    if refused and not request.is_sample:
        raise refuse_columns({found.column for found in refused}, [found.text for found in refused])
    for difference in differences[:DIFFERENCES_MAX]:
        warn(difference.text)
    if len(differences) > DIFFERENCES_MAX:
        warn(f"further differences between the tables: {len(differences) - DIFFERENCES_MAX:,}")


def _count_labelled(features: FeaturesDocument, part: LoadedTable, warn: OnWarning) -> int:
    inputs = inputs_of(features)
    with locating(part) as cells:
        labelled = transform_labelled(features, cells)
    if labelled.unlabelled:
        warn(f"{part.path}: {inputs.unlabelled} are left out: {labelled.unlabelled:,}")
    for text in inputs.describe_cut(labelled.x):
        warn(f"{part.path}: {text} (--max-tokens)")
    return len(labelled.y)


def _try_private(
    features: FeaturesDocument, part: LoadedTable, is_strict: bool, warn: OnWarning
) -> None:
    """What the public rows do not foresee is only noted. It changes no number of the task."""
    from compute.contributor.data.task_rows import apply_features, choose_columns

    with locating(part) as cells:
        table = cells.select(choose_columns(cells.column_names, "", features))
    applied = apply_features(
        features, table, part.where, is_protected=is_strict, is_strict=is_strict
    )
    for text in applied.notes:
        warn(text if str(part.path) in text else f"{part.path}: {text}")
    if unused := part.table.num_rows - applied.labelled + applied.unknown:
        counts = f"{unused:,} of {part.table.num_rows:,}"
        warn(f"{part.path}: {counts} rows have no label that the test table has")


def _object(request: TaskRequest, overlap: str, warn: OnWarning) -> None:
    if request.wishes.is_private:
        raise wrong_wish(
            "test",
            f"becomes public, so it cannot be a contributor's table or have rows of one: {overlap}"
            ", far more than the equal rows within the tables explain",
        )
    warn(f"the test rows are also trained on, so the scores will be too good: {overlap}")


def _are_equal(one: LoadedTable, other: LoadedTable) -> bool:
    """Apart from their order. Tables can be too small or too uniform for `has_copies`."""
    if one.table.shape != other.table.shape:
        return False
    left, right = hash_rows([one.table, other.table])
    return np.array_equal(np.sort(left), np.sort(right))


def hash_contents(tables: Sequence[LoadedTable], label: str, wishes: TaskWishes) -> list[RowHashes]:
    """As `hash_rows` without identifiers: a copy is still one when it gets new numbers.

    The rows of a recommendation have no hashes, since each table numbers its own users.
    """
    if wishes.per:
        return [np.zeros(0, np.uint64) for _ in tables]
    ignored = {*find_identifiers(tables[-1].table), *wishes.identifiers, wishes.person or label}
    ignored.update(*(loaded.key for loaded in tables), wishes.kinds)
    used = {label, *(name for name, kind in wishes.kinds.items() if kind != "ignore")}
    cells = [loaded.table for loaded in tables]
    return hash_rows(cells, {*map(column_key, ignored)} - {*map(column_key, used)})
