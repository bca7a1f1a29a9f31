"""Looks for rows that are in two of the user's tables.

Only here are all tables on one machine. A contributor never makes such a check, since declining for
it would tell others something about its rows.
"""

from collections.abc import Sequence
from itertools import combinations

import numpy as np

from compute.planning.overlap import (
    RowHashes,
    count_common,
    has_copies,
    hash_contents,
    hash_rows,
    share_repeated,
)
from compute.planning.wishes import wrong_wish
from p2p_aios.errors import Invalid
from p2p_aios.tables.reader import LoadedTable
from testnet.train.request import NewsListener, TrainingRequest, note


def check_copies(
    request: TrainingRequest, tables: Sequence[LoadedTable], tell: NewsListener
) -> None:
    """tables: those of the contributors, and then the test table if there is one.

    Raises Invalid: `wish_malformed` if private rows would become public, `rows_unfit` if a row
    would spend its ε twice.
    """
    if len(tables) < 2:
        return
    wishes, sites = request.wishes, len(request.tables)
    hashes = hash_contents(tables, request.label, wishes)
    for first, second in combinations(range(len(tables)), 2):
        one, other = tables[first], tables[second]
        if not (has_copies(hashes[first], hashes[second]) or _are_equal(one, other)):
            continue
        rows = other.table.num_rows
        common = count_common(hashes[second], hashes[first]) or rows
        if second == sites:
            _object(request, f"{common:,} of {rows:,} rows of {other.path} are in {one.path}", tell)
            continue
        repeats = f"{other.path} repeats {one.path} in {common:,} of its {rows:,} rows"
        if wishes.has_guarantee:
            raise Invalid("rows_unfit", f"{repeats}, so ε would not hold; keep each in one table")
        tell(note(f"{repeats}, so these count twice"))
    if wishes.is_private and not wishes.per:
        _count_public(request, tables[-1], hashes[-1], np.concatenate(hashes[:-1]), tell)


def _count_public(
    request: TrainingRequest,
    test: LoadedTable,
    public: RowHashes,
    private: RowHashes,
    tell: NewsListener,
) -> None:
    common = count_common(public, private)
    text = f"{common:,} of {len(public):,} rows of {test.path} equal a row of a contributor"
    if has_copies(public, private):
        _object(request, text, tell)
    if common:
        text += (
            f"; of the contributors' own rows, {100 * share_repeated(private):.1f} % equal "
            "another. If they are copies, they become public without any protection"
        )
    tell(note(text))


def _object(request: TrainingRequest, overlap: str, tell: NewsListener) -> None:
    if request.wishes.is_private:
        raise wrong_wish(
            "test",
            f"becomes public, so it cannot be a contributor's table or have rows of one: {overlap}"
            ", far more than the equal rows within the tables explain",
        )
    tell(note(f"the test rows are also trained on, so the scores will be too good: {overlap}"))


def _are_equal(one: LoadedTable, other: LoadedTable) -> bool:
    """Apart from their order. Tables can be too small or too uniform for `has_copies`."""
    if one.table.shape != other.table.shape:
        return False
    left, right = hash_rows([one.table, other.table])
    return np.array_equal(np.sort(left), np.sort(right))
