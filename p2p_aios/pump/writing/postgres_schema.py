"""Builds the schema of a dataset in PostgreSQL. What the target cannot take is listed by name.

All text of the manifest passes `expressions.SqlGuard`. Nothing that the target has is changed,
except for what is replaced: the tables, and the views and types that the dataset has, too.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from graphlib import CycleError, TopologicalSorter
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.pump.expressions import (
    UNSAFE_FUNCTIONS,
    QualifiedName,
    SqlGuard,
    SqlRefused,
    is_same_text,
    names_in,
    qualified_names,
)
from p2p_aios.pump.reading.postgres_schema import (
    list_attached,
    list_views,
    plain_catalog,
    qualify,
    read_types,
)
from p2p_aios.pump.sql_quoting import quote_name, quote_text
from p2p_aios.pump.writing.constraints import kind_of, list_constraints, title_of
from p2p_aios.pump.writing.postgres_session import PostgresSession
from p2p_aios.pump.writing.postgres_tables import TableBuilder, path_of, renamed_columns
from p2p_aios.pump.writing.sequences import follow_source, make_sequence, set_sequences
from p2p_aios.pump.writing.target import TableJob, TableStep, dropped_along, in_use, while_writing
from p2p_aios.tables.dataset import Definition

CREATE_TYPE: Final = {
    "enum": "CREATE TYPE {} AS ENUM ({})",
    "composite type": "CREATE TYPE {} AS ({})",
    "domain": "CREATE DOMAIN {} AS {}",
}


@dataclass(frozen=True, slots=True)
class SchemaOrder:
    """The schema of a dataset, and what `OutletOrder` says about it."""

    definitions: Sequence[Definition] = ()
    schemas: Mapping[str, str] = field(default_factory=dict)
    """New names by old ones."""
    is_plain: bool = False
    is_trusted: bool = False


class SchemaBuilder:
    """For one pump, inside its transaction: `begin` before the rows, `end` after them."""

    def __init__(
        self, session: PostgresSession, order: SchemaOrder, jobs: Sequence[TableJob]
    ) -> None:
        self._session, self._order, self._jobs = session, order, jobs
        self._new = {(job.source.schema, job.source.name): job for job in jobs if job.is_new}
        self._owned: dict[QualifiedName, list[Definition]] = {name: [] for name in self._new}
        for part in order.definitions:
            self._owned.get((part.schema, part.table), []).append(part)
        unsafe = None if order.is_trusted else {name for (name,) in session.ask(UNSAFE_FUNCTIONS)}
        self._guard = SqlGuard(unsafe, {(j.source.schema, j.source.name): j.name for j in jobs})
        for part in self._shared(*CREATE_TYPE, "view"):
            self._guard.names[part.schema, part.name] = qualify(self._place_of(part))
        self._positions: dict[str, tuple[Definition, bool]] = {}
        self._views = list(self._shared("view"))
        self._dropped_views: set[QualifiedName] = set()
        self._tables = TableBuilder(session, self._guard, jobs, self._positions)

    def begin(self, dialect: str) -> None:
        """dialect: of the source. Raises Invalid: `table_in_use`, `database_refused`."""
        self._drop()
        for job in self._new.values():
            with while_writing(job.table):
                self._make_schema(path_of(job)[0])
        for sequence in self._shared("sequence"):
            with self._session.attempt(sequence.kind, sequence.title):
                self._make_sequence(sequence)
        self._make_types()
        for key, job in self._new.items():
            with while_writing(job.table):
                self._tables.create(job, self._owned[key], dialect)

    def end(self) -> dict[str, tuple[str, ...]]:
        """Returns what each new table got of `DataTable.constraints`, by its name in SQL."""
        for key, job in self._new.items():
            with while_writing(job.table):
                self._tables.complete(job, self._owned[key])
        constraints = {} if self._order.is_plain else self._constrain()
        self._make_views()
        set_sequences(self._session, self._jobs, self._positions)
        for job in (job for job in self._jobs if job.step is TableStep.APPEND):
            follow_source(self._session, job, self._order.definitions)
        return constraints

    def _shared(self, *kinds: str) -> Iterator[Definition]:
        """Definitions that tables may share. None if no table is made."""
        parts = self._order.definitions if self._new else ()
        used = {
            name for own in self._owned.values() for p in own for name in qualified_names(p.sql)
        }
        for part in (part for part in parts if part.kind in kinds):
            is_owned = (part.schema, part.table) in self._new
            if not part.table or is_owned or (part.schema, part.name) in used:
                yield part

    def _place_of(self, part: Definition) -> QualifiedName:
        owner = self._new.get((part.schema, part.table))
        schema = path_of(owner)[0] if owner else self._order.schemas.get(part.schema, part.schema)
        return schema, part.name

    def _make_schema(self, schema: str) -> None:
        if schema.startswith("pg_") or schema == "information_schema":
            raise SqlRefused("this schema belongs to PostgreSQL")
        if not self._session.ask(
            f"SELECT 1 FROM pg_namespace WHERE nspname = {quote_text(schema)}"
        ):
            self._session.ask(f"CREATE SCHEMA {quote_name(schema)}")

    def _drop(self) -> None:
        """PostgreSQL itself refuses, and names them, if others depend on what is dropped."""
        tables = {path_of(job) for job in self._jobs if job.step is TableStep.REPLACE}
        if not tables:
            return
        ask, own = self._session.ask, set(map(self._place_of, self._views))
        views = {view: used for view, used in list_views(ask).items() if view in own}
        gone = set(tables)
        while more := {view for view, used in views.items() if used & gone} - gone:
            gone |= more
        self._dropped_views = gone - tables
        self._session.left_out += (dropped_along(*row) for row in list_attached(ask, gone))
        for kind, names in (("VIEW", self._dropped_views), ("TABLE", tables)):
            if names:
                ask(f"DROP {kind} {', '.join(map(qualify, sorted(names)))}")

    def _make_sequence(self, sequence: Definition) -> None:
        schema, _ = self._place_of(sequence)
        self._make_schema(schema)
        name, is_new = make_sequence(self._session, schema, sequence)
        self._guard.sequences[sequence.schema, sequence.name] = name
        self._positions[name] = sequence, is_new

    def _make_types(self) -> None:
        ask, wanted = self._session.ask, _in_order(list(self._shared(*CREATE_TYPE)))
        if not wanted:
            return
        with plain_catalog(ask):
            types = {(part.schema, part.name): part for part in read_types(ask)}
        there = {
            part: types[self._place_of(part)] for part in wanted if self._place_of(part) in types
        }
        is_replacing = any(job.step is TableStep.REPLACE for job in self._jobs)
        if is_replacing and not all(self._is_same(*pair) for pair in there.items()):
            # Also those that are the same, because they may use one that is not.
            for part in reversed(list(there)):
                with self._session.attempt():
                    self._guard.admit(part.sql)  # What could not be made again stays.
                    ask(f"DROP TYPE {qualify(self._place_of(part))}")
                    del there[part]
        for part in wanted:
            place = self._place_of(part)
            with self._session.attempt(part.kind, part.title):
                if part not in there:
                    self._make_schema(place[0])
                    ask(CREATE_TYPE[part.kind].format(qualify(place), self._guard.admit(part.sql)))
                elif not self._is_same(part, there[part]):
                    raise SqlRefused("the target keeps its own type of this name, which differs")

    def _is_same(self, wanted: Definition, there: Definition) -> bool:
        try:
            sql = self._guard.admit(wanted.sql)
        except SqlRefused:
            return wanted.sql == there.sql
        return wanted.kind == there.kind and is_same_text(sql, there.sql)

    def _constrain(self) -> dict[str, tuple[str, ...]]:
        """Foreign keys come last, because they need the other constraints."""
        kept: dict[str, tuple[str, ...]] = {}
        wanted = [
            (job, constraint)
            for key, job in self._new.items()
            for constraint in list_constraints(self._owned[key], job.source)
        ]
        for job, constraint in sorted(wanted, key=lambda pair: kind_of(pair[1]) == "foreign key"):
            with (
                while_writing(job.table),
                self._session.attempt(kind_of(constraint), title_of(constraint)),
            ):
                self._session.ask(self._tables.constraint_statement(job, constraint))
                if constraint.kind == "constraint":
                    kept[job.name] = (*kept.get(job.name, ()), constraint.sql)
        return kept

    def _make_views(self) -> None:
        """Raises Invalid(`table_in_use`) if one that was dropped cannot be made again."""
        ask, made = self._session.ask, {path_of(job) for job in self._new.values()}
        for view in self._views:
            place = self._place_of(view)
            with self._session.attempt(view.kind, view.title):
                self._make_view(view, made)
                if others := list_views(ask, place).get(place, set()) - made:
                    raise SqlRefused(f"it reads {'.'.join(min(others))}, which is not made here")
                made.add(place)
        if lost := sorted(self._dropped_views - made):
            raise in_use([f"the view {'.'.join(view)} cannot be made again" for view in lost])

    def _make_view(self, view: Definition, made: set[QualifiedName]) -> None:
        """made: the new tables and views. Raises SqlRefused."""
        place, names = self._place_of(view), qualified_names(view.sql)
        jobs = [job for key, job in self._new.items() if key in names]
        if any(renamed_columns(job) & names_in(view.sql) for job in jobs):
            raise SqlRefused("it names a column that has another name now")
        if self._session.has_relation(qualify(place)):
            raise SqlRefused("the target has one of this name already")
        for other in (part for part in self._views if (part.schema, part.name) in names):
            if self._place_of(other) not in made:
                raise SqlRefused(f"it reads {other.title}, which is not made here")
        self._make_schema(place[0])
        try:
            self._session.ask(f"CREATE VIEW {qualify(place)} AS {self._guard.admit(view.sql)}")
        except Invalid:
            if any(job.table.name != job.source.name for job in jobs):
                raise SqlRefused("it names a table that has another name now") from None
            raise


def _in_order(types: Sequence[Definition]) -> Sequence[Definition]:
    """Each after those that it names."""
    by_name = {(part.schema, part.name): part for part in types}
    needs = {
        part: [by_name[name] for name in qualified_names(part.sql) if name in by_name]
        for part in types
    }
    try:
        return list(TopologicalSorter(needs).static_order())
    except CycleError:
        return types
