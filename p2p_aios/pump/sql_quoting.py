"""Names and texts as they stand in SQL, and what databases say when they refuse rows."""

import re
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

REASONS: Final = {
    **dict.fromkeys(("23505", "1062"), "a row with the same key is there already"),
    **dict.fromkeys(("23502", "1048", "1364"), "a column that must have values would get none"),
    **dict.fromkeys(("23503", "1451", "1452"), "a row would belong to one that is not there"),
    **dict.fromkeys(("23514", "3819", "4025"), "a row breaks a rule (CHECK) of its table"),
    **dict.fromkeys(("22001", "1406"), "a text is too long for its column"),
    **dict.fromkeys(("22003", "1264"), "a number is too large for its column"),
    **dict.fromkeys(("22P02", "22007"), "a text does not have the form that its type needs"),
    **dict.fromkeys(("22008", "1292"), "a date or time does not fit its column"),
    **dict.fromkeys(("1265", "1366"), "a value does not fit the type or encoding of its column"),
    "22P05": "a text has a character that the encoding of the database lacks",
    "23P01": "a row conflicts with another one (EXCLUDE)",
    **dict.fromkeys(("P0001", "1644"), "a trigger or function raised an error"),
}
"""By SQLSTATE of PostgreSQL, and by error number of MySQL. Their own texts repeat values."""

SQLITE_QUOTED: Final = re.compile(
    r"""'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]|--[^\n]*|/\*.*?\*/""", re.DOTALL
)
"""A text, a name in quotes, or a comment."""


def quote_name(name: str) -> str:
    """A name in standard SQL."""
    return '"' + name.replace('"', '""') + '"'


def quote_mysql_name(name: str) -> str:
    return f"`{name.replace('`', '``')}`"


def quote_text(value: str) -> str:
    """A text as an SQL literal, for texts without backslashes."""
    return "'" + value.replace("'", "''") + "'"


def quote_query(query: str) -> str:
    """A query as it stands after FROM. It may end with a semicolon or a comment."""
    return f"({query.rstrip().rstrip(';')}\n) AS q"


def refuse_rows(state: str, column: str = "") -> Invalid:
    """The error for what `REASONS` knows, or for an error that is only a number."""
    reason = f": {REASONS[state]}" if state in REASONS else f", with error {state}"
    place = f" (column {quoted(column)})" if column else ""
    return Invalid("database_refused", f"the database refused{reason}{place}")
