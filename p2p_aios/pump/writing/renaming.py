"""Gives schemas, tables and columns other names in the target."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from p2p_aios.errors import Invalid
from p2p_aios.pump.dataset import DataTable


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
        name = self.tables.get(table.title) or self.tables.get(table.name) or table.name
        first, point, second = name.partition(".")
        names = {each.name: self._column(table, each.name) for each in table.columns}
        return replace(
            table,
            schema=first if point else schema,
            name=second if point else first,
            columns=tuple(replace(each, name=names[each.name]) for each in table.columns),
            key=tuple(names[each] for each in table.key),
        )

    def _column(self, table: DataTable, name: str) -> str:
        known = (f"{table.title}.{name}", f"{table.name}.{name}", name)
        return next((self.columns[each] for each in known if each in self.columns), name)

    def check(self, tables: Iterable[DataTable]) -> None:
        """Raises Invalid: `unknown_table`, `unknown_column` for an old name that nothing has."""
        found = list(tables)
        names = {name for table in found for name in (table.name, table.title)}
        if unknown := set(self.tables) - names:
            raise Invalid("unknown_table", f"there is no table {min(unknown)!r} to rename")
        if unknown := set(self.schemas) - {table.schema for table in found}:
            raise Invalid("unknown_table", f"there is no schema {min(unknown)!r} to rename")
        columns = {
            f"{before}{column.name}"
            for table in found
            for column in table.columns
            for before in ("", f"{table.name}.", f"{table.title}.")
        }
        if unknown := set(self.columns) - columns:
            raise Invalid("unknown_column", f"there is no column {min(unknown)!r} to rename")
