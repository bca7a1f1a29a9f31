"""The constraints and indexes of a table of a dataset, with their names."""

from collections.abc import Iterable
from typing import Final

from p2p_aios.tables.dataset import DataTable, Definition

KINDS: Final = {
    "INDEX ": "index",
    "UNIQUE INDEX ": "index",
    "UNIQUE ": "unique",
    "CHECK ": "check",
    "EXCLUDE ": "exclusion",
    "FOREIGN KEY ": "foreign key",
}
"""By how their text begins."""


def list_constraints(definitions: Iterable[Definition], table: DataTable) -> list[Definition]:
    """Those of `DataTable.constraints`, and exclusion constraints. Early datasets have no names."""
    own = [part for part in definitions if (part.schema, part.table) == (table.schema, table.name)]
    names: dict[str, list[str]] = {}
    for part in own:
        if part.kind == "constraint":
            names.setdefault(part.sql, []).append(part.name)
    return [
        Definition("constraint", table.schema, (names.get(sql) or [""]).pop(0), sql, table.name)
        for sql in table.constraints
    ] + [part for part in own if part.kind == "exclusion"]


def kind_of(constraint: Definition) -> str:
    """One of `KINDS`, or `constraint` for a text that is none of them."""
    kinds = (kind for beginning, kind in KINDS.items() if constraint.sql.startswith(beginning))
    return next(kinds, "constraint")


def title_of(constraint: Definition) -> str:
    """For people: with its text if it has no name."""
    if constraint.name:
        return constraint.title
    return f"{constraint.schema}.{constraint.table}: {constraint.sql}"
