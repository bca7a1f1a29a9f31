"""Finds all columns that must be hidden, so that no other one shows the values of a named one.

Columns that foreign keys connect hold the same values. So all of them are hashed with one, which
also keeps the joins. Dropping and masking pass only to the columns that refer to one, since they
would destroy the table at the other end. Where the right way is not clear, the user must choose.
"""

import logging
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from p2p_aios.errors import Invalid
from p2p_aios.pump.order import ColumnName, HiddenColumns, Hiding, PumpOrder
from p2p_aios.pump.reading.column_links import ColumnLinks, names_column
from p2p_aios.tables.dataset import DataTable
from p2p_aios.tables.names import listed, quoted

log = logging.getLogger(__name__)


_Neighbours = Mapping[ColumnName, Collection[ColumnName]]


def name_hidden(tables: Sequence[DataTable], order: PumpOrder) -> dict[ColumnName, Hiding]:
    """Find the columns that an order names. Of several ways for one, the strongest counts."""
    ways = (Hiding.MASK, order.masked), (Hiding.HASH, order.hashed), (Hiding.DROP, order.drop)
    return {column: way for way, names in ways for column in _find_named(tables, names)}


def follow_links(
    tables: Sequence[DataTable], order: PumpOrder, links: ColumnLinks, dialect: str
) -> HiddenColumns:
    """Find all columns to hide. Raises Invalid(`hidden_value_shown`)."""
    named = name_hidden(tables, order)
    kept = {*_find_named(tables, order.kept, are_tables=True)} - named.keys()
    referring, connected = _connect_columns(tables, links, dialect)
    hidden: dict[ColumnName, Hiding] = {}
    for way in Hiding.MASK, Hiding.DROP, Hiding.HASH:
        starts = (column for column in named if named[column] is way)
        neighbours = connected if way is Hiding.HASH else referring
        hidden |= dict.fromkeys(_reach(starts, neighbours, kept), way)
    hidden |= named
    present = {(table.title, column.name) for table in tables for column in table.columns}
    if order.content != "metadata":
        shown = present - hidden.keys() - kept
        related = _reach(hidden, connected, kept)
        _refuse(related & shown, "is tied to a hidden column by a foreign key or by inheritance")
        _check_formulas(tables, links, hidden, related, shown)
        _check_views(links, related, shown)
    for way in Hiding:
        if more := [name for name in present - named.keys() if hidden.get(name) is way]:
            log.warning(
                "--%s also applies to %s, which share values with its column", way, _list(more)
            )
    return {column: way for column, way in hidden.items() if column in present}


def _find_named(
    tables: Sequence[DataTable], names: Sequence[str], *, are_tables: bool = False
) -> Iterator[ColumnName]:
    """are_tables: the name of a table stands for all its columns, unless a column has it, too."""
    wanted = set(names)
    whole = wanted - {column.name for table in tables for column in table.columns}
    for table in tables:
        is_named = are_tables and not whole.isdisjoint((table.name, table.title))
        for column in table.columns:
            if is_named or not wanted.isdisjoint(table.spellings(column.name)):
                yield table.title, column.name


def _connect_columns(
    tables: Sequence[DataTable], links: ColumnLinks, dialect: str
) -> tuple[_Neighbours, _Neighbours]:
    """For each column: those that refer to it, and these with those that it refers to."""

    def fold(column: ColumnName) -> ColumnName:
        """A foreign key may spell a name in another case, where the database ignores that."""
        title, name = column
        if dialect == "postgresql":
            return column
        return title.lower() if dialect == "sqlite" else title, name.lower()

    present = [(table.title, column.name) for table in tables for column in table.columns]
    spelled, known = {fold(column): column for column in present}, set(present)
    referring, connected = defaultdict(set), defaultdict(set)
    for pair in links.references:
        child, parent = (end if end in known else spelled.get(fold(end), fold(end)) for end in pair)
        referring[parent].add(child)
        connected[parent].add(child)
        connected[child].add(parent)
    return referring, connected


def _reach(
    starts: Iterable[ColumnName], neighbours: _Neighbours, kept: Collection[ColumnName]
) -> set[ColumnName]:
    waiting = list(starts)
    reached = set(waiting)
    while waiting:
        for column in neighbours.get(waiting.pop(), ()):
            if column not in reached and column not in kept:
                reached.add(column)
                waiting.append(column)
    return reached


def _check_formulas(
    tables: Sequence[DataTable],
    links: ColumnLinks,
    hidden: HiddenColumns,
    related: Collection[ColumnName],
    shown: set[ColumnName],
) -> None:
    """A generated column tells of its sources, and they together tell its values."""
    columns = {table.title: [column.name for column in table.columns] for table in tables}
    computed = set()
    for (title, name), formula in links.formulas:
        others = (other for other in columns.get(title, ()) if other != name)
        sources = {(title, other) for other in others if names_column(formula, other)}
        if not sources.isdisjoint(related):
            computed.add((title, name))
        elif hidden.get((title, name)) in (Hiding.HASH, Hiding.MASK):
            _refuse(sources & shown, f"is a source of the hidden column {quoted(name)}")
    _refuse(computed & shown, "is generated from a hidden column")


def _check_views(
    links: ColumnLinks, related: Collection[ColumnName], shown: Collection[ColumnName]
) -> None:
    """The catalog does not tell all columns that a query reads, so its tables count."""
    titles, open_titles = ({title for title, _ in columns} for columns in (related, shown))
    for view, used in sorted(links.views):
        if view in open_titles and (used in titles or not used):
            source = f"reads {quoted(used)}" if used else "calls a function that may read any table"
            raise Invalid(
                "hidden_value_shown",
                f"the materialized view {quoted(view)} {source}, so it could show hidden values: "
                "leave it out with --exclude, or hide its columns that do, and name it with --keep",
            )


def _refuse(columns: Collection[ColumnName], why: str) -> None:
    if columns:
        raise Invalid(
            "hidden_value_shown",
            f"{'each of ' if len(columns) > 1 else ''}{_list(columns)} {why}, and would show what "
            "is hidden: name it with --drop, --hash or --mask too, or with --keep if it may stay",
        )


def _list(columns: Iterable[ColumnName]) -> str:
    return listed(sorted(map(".".join, columns)))
