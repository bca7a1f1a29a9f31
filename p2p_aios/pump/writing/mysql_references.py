"""Foreign keys of MySQL. It checks each row at once, so no order of rows suits a circle of them.

For a table that refers to itself, or tables that refer to each other, the pump switches the checks
off. It counts the rows without a parent before and after, in the same transaction.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter
from typing import Final

from p2p_aios.pump.reading.postgres_schema import SqlAsk
from p2p_aios.pump.sql_quoting import quote_mysql_name

_COLUMNS: Final = """
SELECT nullif(table_schema, database()), table_name, nullif(referenced_table_schema, database()),
  referenced_table_name, constraint_name, column_name, referenced_column_name
FROM information_schema.key_column_usage
WHERE referenced_table_name IS NOT NULL AND database() IN (table_schema, referenced_table_schema)"""


@dataclass(frozen=True, slots=True)
class ForeignKey:
    """All names are as they stand in SQL."""

    child: str
    parent: str
    columns: Sequence[tuple[str, str]]
    """Each of the child, with that of the parent."""

    def count_orphans(self, ask: SqlAsk) -> int:
        given = " AND ".join(f"c.{own} IS NOT NULL" for own, _ in self.columns)
        equal = " AND ".join(f"c.{own} = p.{other}" for own, other in self.columns)
        has_parent = f"EXISTS (SELECT 1 FROM {self.parent} p WHERE {equal})"
        return int(
            ask(f"SELECT count(*) FROM {self.child} c WHERE {given} AND NOT {has_parent}")[0][0]
        )


def list_foreign_keys(ask: SqlAsk) -> list[ForeignKey]:
    """Those that begin or end in this database."""
    keys: dict[tuple[str, str, str], list[tuple[str, str]]] = {}
    for row in ask(_COLUMNS):
        child, parent = (
            ".".join(map(quote_mysql_name, filter(None, n))) for n in (row[:2], row[2:4])
        )
        pair = quote_mysql_name(row[5]), quote_mysql_name(row[6])
        keys.setdefault((child, parent, row[4]), []).append(pair)
    return [ForeignKey(child, parent, columns) for (child, parent, _), columns in keys.items()]


def has_circle(keys: Sequence[ForeignKey]) -> bool:
    order: TopologicalSorter[str] = TopologicalSorter()
    for key in keys:
        order.add(key.child, key.parent)
    try:
        order.prepare()
    except CycleError:
        return True
    return False
