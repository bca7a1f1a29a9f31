"""Makes a table of a dataset in PostgreSQL, with what belongs to its columns."""

from collections.abc import Sequence
from typing import Final

from p2p_aios.pump.expressions import (
    QualifiedName,
    SqlGuard,
    SqlRefused,
    names_in,
    qualified_names,
    split_tokens,
)
from p2p_aios.pump.reading.postgres_catalog import DIRECT
from p2p_aios.pump.reading.postgres_schema import qualify
from p2p_aios.pump.sql_quoting import quote_name, quote_text
from p2p_aios.pump.writing.constraints import kind_of
from p2p_aios.pump.writing.postgres_session import PostgresSession
from p2p_aios.pump.writing.sequences import free_name, options_of
from p2p_aios.pump.writing.target import TableJob, basic_kind, define_table, other_type
from p2p_aios.tables.dataset import DataColumn, Definition, Omission

TYPES: Final = {
    **{kind: origin for origin, kind in DIRECT.items()},
    "int8": "smallint",
    "uint64": "numeric(20)",
    "time64[us]": "time",
}
IDENTITIES: Final = {"identity": "ALWAYS", "identity by default": "BY DEFAULT"}


class TableBuilder:
    """For the new tables of one pump."""

    def __init__(
        self,
        session: PostgresSession,
        guard: SqlGuard,
        jobs: Sequence[TableJob],
        positions: dict[str, tuple[Definition, bool]],
    ) -> None:
        """positions: as for `set_sequences`. It gets those of identities."""
        self._session, self._guard, self._jobs, self._positions = session, guard, jobs, positions
        self._known_types: dict[str, bool] = {}

    def create(self, job: TableJob, own: Sequence[Definition], dialect: str) -> None:
        """own: its definitions. dialect: of the source."""
        table = job.table
        places = {column.name: place for place, column in enumerate(job.source.columns)}
        exact = {part.column: part.sql for part in own if part.kind == "type"}
        types = [
            self._type_of(job, column, exact.get(old, column.origin), dialect)
            for old, column in zip(places, table.columns, strict=True)
        ]
        # Each clause is tried by itself, so that one that is refused takes no other along.
        for part in own:
            if part.kind in ("collation", "generated") and part.column in places:
                with self._session.attempt(part.kind, part.title):
                    tried = list(types)
                    tried[places[part.column]] += self._clause(job, part)
                    self._session.ask(define_table(quote_name, job.name, table, tried))
                    self._session.ask(f"DROP TABLE {job.name}")
                    types = tried
        self._session.ask(define_table(quote_name, job.name, table, types))

    def _type_of(self, job: TableJob, column: DataColumn, origin: str, dialect: str) -> str:
        kind = basic_kind(column.kind)
        basic = TYPES.get(kind, kind)
        if dialect != "postgresql" or not column.origin:
            return basic
        if origin not in self._known_types:
            self._known_types[origin] = False
            with self._session.attempt():
                # It takes a type and nothing else.
                question = f"to_regtype({quote_text(self._guard.admit(origin))}) IS NOT NULL"
                self._known_types[origin] = self._session.ask(f"SELECT {question}")[0][0]
        if self._known_types[origin]:
            return self._guard.admit(origin)
        self._session.left_out.append(other_type(job.table, column, basic))
        return basic

    def _clause(self, job: TableJob, part: Definition) -> str:
        self._column(job, part)
        if part.kind == "generated":
            return f" GENERATED ALWAYS AS ({self._admit(job, part.sql)}) STORED"
        if split_tokens(part.sql)[1::2] not in ([], ["."]):
            raise SqlRefused("this is no name of a collation")
        return f" COLLATE {part.sql}"

    def _column(self, job: TableJob, part: Definition) -> str:
        """The column that a definition belongs to, in SQL. Raises SqlRefused."""
        for old, new in zip(job.source.columns, job.table.columns, strict=True):
            if old.name == part.column and new.origin:
                return quote_name(new.name)
        raise SqlRefused("its column is written as text")

    def _admit(self, job: TableJob, sql: str) -> str:
        """A text about the columns of a table. Raises SqlRefused."""
        if renamed := sorted(renamed_columns(job) & names_in(sql)):
            raise SqlRefused(f"it names the column {renamed[0]}, which has another name now")
        return self._guard.admit(sql, is_list=False)

    def complete(self, job: TableJob, own: Sequence[Definition]) -> None:
        """Add what the rows did not need: comments, defaults, identities, the name of the key."""
        self._comment(job)
        for part in own:
            if part.kind in ("default", "sequence", "primary key", *IDENTITIES):
                with self._session.attempt(part.kind, part.title):
                    self._alter(job, part)

    def _alter(self, job: TableJob, part: Definition) -> None:
        ask, alter = self._session.ask, f"ALTER TABLE {job.name}"
        if part.kind == "primary key":
            self._name_key(job, part)
        elif part.kind == "default":
            column, value = self._column(job, part), self._guard.admit(part.sql)
            ask(f"{alter} ALTER {column} SET DEFAULT ({value})")
        elif part.kind == "sequence":
            name = self._guard.sequences.get((part.schema, part.name), "")
            if name and self._positions[name][1]:
                ask(f"ALTER SEQUENCE {name} OWNED BY {job.name}.{self._column(job, part)}")
        else:
            name = free_name(self._session, path_of(job)[0], part.name)
            ask(
                f"{alter} ALTER {self._column(job, part)} ADD GENERATED {IDENTITIES[part.kind]} "
                f"AS IDENTITY (SEQUENCE NAME {name} {options_of(part)})"
            )
            self._positions[name] = part, True

    def _name_key(self, job: TableJob, key: Definition) -> None:
        where = f"conrelid = {quote_text(job.name)}::regclass AND contype = 'p'"
        for (given,) in self._session.ask(f"SELECT conname::text FROM pg_constraint WHERE {where}"):
            if name := self._constraint_name(job, key):
                self._session.ask(
                    f"ALTER TABLE {job.name} RENAME CONSTRAINT {quote_name(given)} TO {name}"
                )
        if not key.sql.endswith(")") or ") INCLUDE (" in key.sql:
            reason = "it has only its columns here"
            self._session.left_out.append(Omission("options of primary key", key.title, reason))

    def _constraint_name(self, job: TableJob, constraint: Definition) -> str:
        """In SQL. Empty, so that PostgreSQL chooses one, for a renamed table or if it is taken."""
        if not constraint.name or job.table.name != job.source.name:
            return ""
        is_taken = self._session.has_relation(qualify((path_of(job)[0], constraint.name)))
        return "" if is_taken else quote_name(constraint.name)

    def _comment(self, job: TableJob) -> None:
        comments = {f"TABLE {job.name}": job.table.comment} | {
            f"COLUMN {job.name}.{quote_name(column.name)}": column.comment
            for column in job.table.columns
        }
        for place, comment in comments.items():
            if comment:
                with self._session.attempt("comment", place):
                    self._session.ask(f"COMMENT ON {place} IS {quote_text(comment)}")

    def constraint_statement(self, job: TableJob, constraint: Definition) -> str:
        """Raises SqlRefused."""
        kind, name = kind_of(constraint), self._constraint_name(job, constraint)
        sql = self._admit(job, constraint.sql)
        if kind == "index":
            unique, _, rest = sql.partition("INDEX ")
            return f"CREATE {unique}INDEX {name} ON {job.name} {rest}"
        if kind == "constraint":
            raise SqlRefused("this is no constraint")
        if kind == "foreign key":
            self._check_parent(job, constraint.sql)
        return f"ALTER TABLE {job.name} ADD {f'CONSTRAINT {name} ' if name else ''}{sql}"

    def _check_parent(self, job: TableJob, sql: str) -> None:
        """With new names, a foreign key could come to mean other columns or an old table."""
        names = qualified_names(sql)
        parents = [j for j in self._jobs if (j.source.schema, j.source.name) in names]
        if not parents and job.table.title != job.source.title:
            raise SqlRefused("its table has another name now, and the other one is not written")
        for parent in parents:
            self._admit(parent, sql)


def path_of(job: TableJob) -> QualifiedName:
    """Schema and name of its table in the target."""
    return qualified_names(job.name)[0]


def renamed_columns(job: TableJob) -> set[str]:
    """Their old names."""
    pairs = zip(job.source.columns, job.table.columns, strict=True)
    return {old.name for old, new in pairs if old.name != new.name}
