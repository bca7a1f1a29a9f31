"""Gives schemas, tables and columns other names in the target, and checks that they differ."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.pump.source import check_columns
from p2p_aios.pump.writing.target import DataTarget, TableJob
from p2p_aios.tables.dataset import DataTable, Omission
from p2p_aios.tables.names import default_name, quoted

NAME_MAX: Final = {"postgresql": 63, "mysql": 64}
"""PostgreSQL counts bytes, and cuts longer names. MySQL counts characters, and refuses them."""


@dataclass(frozen=True, slots=True)
class NewNames:
    """New names by old ones."""

    schemas: Mapping[str, str] = field(default_factory=dict)
    tables: Mapping[str, str] = field(default_factory=dict)
    """Old names with or without schema. A new name with a point has a schema."""
    columns: Mapping[str, str] = field(default_factory=dict)
    """Old names with or without table."""

    def apply(self, table: DataTable) -> DataTable:
        """The table as the target gets it."""
        schema = self.schemas.get(table.schema, table.schema)
        name = self.tables.get(table.title) or self.tables.get(table.name)
        first, point, second = name.partition(".") if name else (table.name, "", "")
        names = {each.name: self._column(table, each.name) for each in table.columns}
        return replace(
            table,
            schema=first if point else schema,
            name=second if point else first,
            columns=tuple(replace(each, name=names[each.name]) for each in table.columns),
            key=tuple(names[each] for each in table.key),
        )

    def _column(self, table: DataTable, name: str) -> str:
        known = table.spellings(name)
        return next((self.columns[each] for each in known if each in self.columns), name)

    def check(self, tables: Iterable[DataTable]) -> None:
        """Raises Invalid: `unknown_table`, `unknown_column` for an old name that nothing has."""
        found = list(tables)
        names = {name for table in found for name in (table.name, table.title)}
        if unknown := set(self.tables) - names:
            raise Invalid("unknown_table", f"there is no table {min(unknown)!r} to rename")
        if unknown := set(self.schemas) - {table.schema for table in found}:
            raise Invalid("unknown_table", f"there is no schema {min(unknown)!r} to rename")
        check_columns(found, list(self.columns))


def name_jobs(
    target: DataTarget, tables: Sequence[DataTable], names: NewNames, text: Sequence[str]
) -> list[TableJob]:
    """A job for each table. text: columns that are written as text.

    Raises Invalid: `name_unfit`, `unknown_column`.
    """
    check_columns(tables, text)
    jobs: dict[str, TableJob] = {}
    for source in tables:
        columns = tuple(
            replace(column, kind="string", origin="")
            if set(text).intersection(source.spellings(column.name))
            else column
            for column in source.columns
        )
        table = _name_columns(target, names.apply(replace(source, columns=columns)))
        _check_name(target, table.name, "--rename-table OLD=NEW")
        job = TableJob(source, table, target.name_of(table))
        first = jobs.setdefault(target.table_key(job.name), job)
        if first is not job:
            raise Invalid(
                "name_unfit",
                f"the tables {quoted(first.source.title)} and {quoted(source.title)} would have "
                "the same name in the target: give one another name with --rename-table OLD=NEW",
            )
    return list(jobs.values())


def _name_columns(target: DataTarget, table: DataTable) -> DataTable:
    """The table with a name for each column. Early datasets have columns without one."""
    if target.dialect != "sqlite":
        named = (
            replace(column, name=column.name or default_name(place))
            for place, column in enumerate(table.columns)
        )
        table = replace(table, columns=tuple(named))
    places: dict[str, int] = {}
    for place, column in enumerate(table.columns):
        _check_name(target, column.name, "--rename-column OLD=NEW")
        first = places.setdefault(target.column_key(column.name), place)
        if first != place:
            raise Invalid(
                "name_unfit",
                f"the columns {quoted(table.columns[first].name)} and {quoted(column.name)} of "
                f"{quoted(table.title)} would have the same name in the target: give one another "
                "name with --rename-column OLD=NEW",
            )
    return table


def _check_name(target: DataTarget, name: str, option: str) -> None:
    limit = NAME_MAX.get(target.dialect)
    is_refused = target.dialect == "mysql" and (
        len(name) > NAME_MAX["mysql"] or name.endswith(" ") or max(name, default="") > "\uffff"
    )
    if is_refused or "\0" in name:
        raise Invalid(
            "name_unfit",
            f"the target cannot have the name {quoted(name)}, which is too long or has a character "
            f"that it refuses: use {option}",
        )
    if target.dialect == "postgresql" and limit and len(name.encode()) > limit:
        target.left_out.append(Omission("end of name", name, f"PostgreSQL keeps {limit} bytes"))
