"""SQL of PostgreSQL from a manifest. A dataset may come from somebody who would like to run SQL.

The rule: such a text is only ever put into one place of one statement, which it cannot leave. And
it may call only functions that compute from their arguments: the IMMUTABLE ones of PostgreSQL and
of installed extensions, those of `HARMLESS`, and `nextval` for a sequence of the dataset.

To be sure of that, the text is read token by token. What PostgreSQL might read in another way is
refused: comments, `;`, `$`, backslashes, and texts with a prefix such as `E'…'`. PostgreSQL calls a
function for `name(…)` and for `value.name`, so both are looked up in the catalog of the target.
Operators, casts and domains that the target has count as its owner's own.
"""

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Final

from p2p_aios.pump.sql_quoting import quote_text

HARMLESS: Final = (
    *("now", "clock_timestamp", "statement_timestamp", "transaction_timestamp", "random"),
    *("gen_random_uuid", "uuidv4", "uuidv7", "uuid_generate_v1", "uuid_generate_v4"),
    *("age", "date_part", "date_trunc", "extract", "overlaps", "timezone", "make_timestamptz"),
    *("to_char", "to_date", "to_number", "to_timestamp", "generate_series", "to_tsvector"),
    *("concat", "concat_ws", "format", "length", "array_to_string", "to_json", "to_jsonb"),
    *("json_agg", "json_build_array", "json_build_object", "json_object_agg", "row_to_json"),
    *("jsonb_agg", "jsonb_build_array", "jsonb_build_object", "jsonb_object_agg"),
    *("date", "time", "timetz", "timestamp", "timestamptz", "numeric", "money", "text", "name"),
)
"""They depend on the clock, on chance or on the locale, but read and change nothing."""
UNSAFE_FUNCTIONS: Final = f"""
SELECT DISTINCT proname::text FROM pg_proc p
WHERE NOT ((provolatile = 'i' OR proname IN ({", ".join(map(quote_text, HARMLESS))}))
  AND NOT prosecdef AND (pronamespace = 'pg_catalog'::regnamespace OR EXISTS (
    SELECT FROM pg_depend WHERE classid = 'pg_proc'::regclass AND objid = p.oid AND deptype = 'e')))
"""
"""Query for the names that the rule forbids."""
NAME_BYTES_MAX: Final = 63
TRUST: Final = "if you trust the dataset, use --trust-schema"
_TOKEN: Final = re.compile(
    r"""[ \t\r\n]+ | (?<![\w&])'(?:[^'\0]|'')*+' | (?<!&)"(?:[^"\0]|"")++" | [A-Za-z_]\w*+
    | \d++(?:[eE][+-]?\d++)?+(?!\w) | :: | (?!--|/\*)[-+*/<>=~!@\#%^&|`?:,.()\[\]]""",
    re.ASCII | re.VERBOSE,
)
QualifiedName = tuple[str, str]
"""A schema and a name in it."""


class SqlRefused(Exception):
    """A text of a manifest is not run. The message says why."""


@dataclass(frozen=True, slots=True)
class SqlGuard:
    """Admits texts of one dataset to one target."""

    unsafe: Collection[str] | None
    """The answer to `UNSAFE_FUNCTIONS`. None: the user trusts the dataset."""
    names: dict[QualifiedName, str] = field(default_factory=dict)
    """Tables, types and views of the dataset, and how SQL names them in the target."""
    sequences: dict[QualifiedName, str] = field(default_factory=dict)

    def admit(self, sql: str, *, is_list: bool = True) -> str:
        """The text with the names of the target. Raises SqlRefused.

        is_list: whether it may have commas outside of parentheses.
        """
        tokens = split_tokens(sql)
        places = [place for place, token in enumerate(tokens) if not token.isspace()]
        words = [tokens[place] for place in places]
        _check_nesting(words, is_list)
        if self.unsafe is not None:
            self._check_calls(words, self.unsafe)
        for number, name in _qualified(words):
            if words[number].startswith("'"):
                if name in self.sequences:
                    tokens[places[number]] = quote_text(self.sequences[name])
            elif name in self.names:
                first, point, second = places[number : number + 3]
                tokens[first], tokens[point], tokens[second] = self.names[name], "", ""
        return "".join(tokens)

    def _check_calls(self, words: list[str], unsafe: Collection[str]) -> None:
        counters = {number for number, name in _qualified(words) if name in self.sequences}
        for number, word in enumerate(words):
            name, after = name_in(word), words[number + 1 : number + 6]
            if len(name.encode()) > NAME_BYTES_MAX:
                raise SqlRefused("it has a name that PostgreSQL would cut")
            if name.startswith("pg_") and name != "pg_catalog":
                raise SqlRefused(f"it uses {name}: {TRUST}")
            is_call = after[:1] == ["("] or words[number - 1 : number] == ["."]
            is_counter = name == "nextval" and number + 2 in counters
            if is_counter and after[2:] == ["::", "regclass", ")"]:
                continue
            if is_call and name in unsafe:
                raise SqlRefused(f"it calls {name}: {TRUST}")


def split_tokens(sql: str) -> list[str]:
    """Raises SqlRefused."""
    tokens, place = [], 0
    while place < len(sql):
        if (token := _TOKEN.match(sql, place)) is None:
            raise SqlRefused("it is not as PostgreSQL writes definitions")
        tokens.append(token[0])
        place = token.end()
    return tokens


def name_in(token: str) -> str:
    """The name that a token stands for; empty if it is none."""
    if token.startswith('"'):
        return token[1:-1].replace('""', '"')
    return token.lower() if token.isidentifier() else ""


def names_in(sql: str) -> set[str]:
    """All names in a text. None if it would be refused."""
    return set(map(name_in, _words(sql)))


def qualified_names(sql: str) -> list[QualifiedName]:
    """The names with a schema in a text. None if it would be refused."""
    return [name for _, name in _qualified(_words(sql))]


def is_same_text(first: str, second: str) -> bool:
    """Whether two texts differ only in blanks and in the quotes around names."""
    return [name_in(w) or w for w in _words(first)] == [name_in(w) or w for w in _words(second)]


def _words(sql: str) -> list[str]:
    try:
        return [token for token in split_tokens(sql) if not token.isspace()]
    except SqlRefused:
        return []


def _qualified(words: list[str]) -> Iterator[tuple[int, QualifiedName]]:
    """Where `schema.name` and `'schema.name'::regclass` begin, and their names."""
    for number, word in enumerate(words):
        parts = words[number : number + 3]
        if word.startswith("'") and parts[1:] == ["::", "regclass"]:
            parts = _words(word[1:-1].replace("''", "'"))
        if len(parts) == 3 and parts[1] == "." and name_in(parts[0]) and name_in(parts[2]):
            yield number, (name_in(parts[0]), name_in(parts[2]))


def _check_nesting(words: list[str], is_list: bool) -> None:
    depth = 0
    for word in words:
        depth += (word in ("(", "[")) - (word in (")", "]"))
        if depth < 0 or (word == "," and not depth and not is_list):
            raise SqlRefused("it is more than one definition")
    if depth:
        raise SqlRefused("its parentheses are not closed")
