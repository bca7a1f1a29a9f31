"""Prints values as text for people, or with `--json` as one JSON value per line."""

import shutil
import sys
import types
import typing
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import fields, is_dataclass
from datetime import UTC, datetime, timedelta
from enum import IntEnum
from itertools import takewhile
from typing import Annotated, Any, Final, NewType, get_args, get_origin

from p2p_aios.cli.shell.names import named
from p2p_aios.cli.shell.session import current
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.codec.tagged import is_family
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import invariant
from p2p_aios.scales import PARAMETER_ONE, RATE_ONE, format_scaled
from p2p_aios.system.terminal import escape, json_line, say, say_piece
from p2p_aios.system.terminal import warn as warn
from p2p_aios.types.learning import Score
from p2p_aios.types.privacy import (
    DEFAULT_DELTA,
    DELTA_ONE,
    BudgetStatement,
    Guarantee,
    guarantee_of,
)
from p2p_aios.units import FIXED_ONE, format_amount

COLUMN_GAP: Final = "   "
INDENT: Final = "  "
_FORMS: Final[dict[str, Callable[[Any], str]]] = {
    "Amount": lambda units: f"{format_amount(units)} AIOS",
    "Address": format_address,
    "Cid": format_cid,
    "Leaves": lambda leaves: _size(leaves << 10),
    "Millis": lambda ms: _duration(ms) if ms < 10**12 else _date(ms),
}
"""Text forms, by the name of the annotated type."""
_SCALED: Final = {
    "learning_rate": RATE_ONE,
    "momentum": RATE_ONE,
    "weight_decay": RATE_ONE,
    "clip": RATE_ONE,
    "noise": RATE_ONE,
    "penalty": RATE_ONE,
    "power": RATE_ONE,
    "update_limit": PARAMETER_ONE,
    "clip_norm": PARAMETER_ONE,
}
"""Integer fields that stand for fractions, by name, with the integer that means 1.0."""


def emit(value: Any, annotation: Any = None, *, apart: Collection[str] = ()) -> None:
    """Print one value: as JSON, or with one field per line, without those that the caller prints
    apart."""
    if current().is_json:
        emit_json(schema.to_json(value, annotation))
    elif is_dataclass(value):
        hidden = tuple(f"{name}." for name in apart)
        _print_fields([pair for pair in _flatten(value) if not f"{pair[0]}.".startswith(hidden)])
    else:
        say(text_of(value, annotation or type(value)))


def emit_fields(values: dict[str, Any]) -> None:
    """Print plain values that are not part of a dataclass."""
    if current().is_json:
        emit_json(values)
    else:
        _print_fields([(name, plain_text(value)) for name, value in values.items()])


def emit_table(entries: Sequence[Any], annotation: Any, columns: Sequence[str]) -> None:
    """Print a list: as a JSON array, or as a table of the given fields (`a.b` if nested)."""
    if current().is_json:
        emit_json(schema.to_json(entries, annotation))
        return
    if entries:
        known = {field.name for field in fields(entries[0])}
        missing = [column for column in columns if column.split(".")[0] not in known]
        invariant(not missing, f"{type(entries[0]).__name__} has no {missing}")
    rows = [dict(_flatten(entry)) for entry in entries]
    print_table(columns, [[row.get(column, "") for column in columns] for row in rows])


def emit_rows(rows: Sequence[dict[str, Any]], columns: Sequence[str]) -> None:
    """Print plain records: whole as a JSON array, or as a table of the given fields."""
    if current().is_json:
        emit_json(rows)
    else:
        print_table(columns, [[plain_text(row[column]) for column in columns] for row in rows])


def emit_either(value: Any, *lines: str) -> None:
    """Print a result: `value` as JSON for programs, or `lines` for people."""
    if current().is_json:
        emit_json(value)
    else:
        say(*lines)


@contextmanager
def show_growing() -> Iterator[dict[str, Callable[[str], None]]]:
    """Give `on_text` and `on_thought` for one chat. The thought stays out of the output."""
    is_thinking = False

    def on_thought(piece: str) -> None:
        nonlocal is_thinking
        is_thinking = True
        say_piece(piece, is_aside=True)

    def end_thought() -> None:
        nonlocal is_thinking
        if is_thinking:
            is_thinking = False
            say_piece("\n\n", is_aside=True)

    def on_text(piece: str) -> None:
        end_thought()
        say_piece(piece)

    try:
        yield {} if current().is_json else {"on_text": on_text, "on_thought": on_thought}
    finally:
        end_thought()


def emit_json(value: Any) -> None:
    """Print one JSON value on its own line, without buffering."""
    say(json_line(value))


def print_table(
    columns: Sequence[str],
    rows: Sequence[Sequence[str]],
    *,
    has_fields: bool = True,
    shows_names: bool = True,
) -> None:
    """Print a table. If the terminal is too narrow, print each row as a list of fields.

    Ids and addresses are never cut or wrapped, because people copy them.
    has_fields: whether the columns are names of fields. Otherwise they are titles as they stand.
    shows_names: whether members appear by their names. Otherwise, their addresses stay.
    """
    if not rows:
        say("none")
        return
    # Escaped before they are measured.
    titles = [escape(_label(name.rpartition(".")[2]) if has_fields else name) for name in columns]
    rows = [[escape(named(cell) if shows_names else cell) for cell in row] for row in rows]
    widths = [max(map(len, cells)) for cells in zip(titles, *rows, strict=True)]
    whole = sum(widths) + len(COLUMN_GAP) * (len(widths) - 1)
    if sys.stdout.isatty() and whole > shutil.get_terminal_size().columns:
        for number, row in enumerate(rows):
            if number:
                say()
            _print_fields(list(zip(titles, row, strict=True)), shows_names=False)
        return
    say(*(COLUMN_GAP.join(map(str.ljust, cells, widths)).rstrip() for cells in (titles, *rows)))


def text_of(value: Any, annotation: Any) -> str:
    """Text of a value, by its annotated type: amounts in AIOS, addresses and CIDs as text."""
    if value is None:
        return "-"
    alias, bare = _unwrap(annotation)
    if alias in _FORMS:
        return _FORMS[alias](value)
    if isinstance(value, IntEnum):
        return value.name.lower()
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, tuple):
        inner = get_args(bare)[0] if get_args(bare) else Any
        return ", ".join(text_of(item, inner) for item in value) or "none"
    if is_dataclass(value):
        named = " ".join(f"{name}={text}" for name, text in _flatten(value))
        return f"{type(value).__name__} {named}" if _is_choice(bare) else named
    return plain_text(value)


def plain_text(value: Any) -> str:
    """Text of a plain value."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return ", ".join(map(plain_text, value)) or "none"
    return "-" if value is None else str(value)


def score_text(score: Score) -> str:
    """Text of a score: how many rows were classified correctly. A regression has none."""
    if not score.correct:
        mean = format_scaled(score.loss // max(1, score.rows), PARAMETER_ONE)
        return f"mean loss {mean} on {score.rows} rows"
    share = 100 * score.correct / max(1, score.rows)
    return f"{score.correct} of {score.rows} correct ({share:.1f} %)"


def _guarantee_text(guarantee: Guarantee) -> str:
    return f"ε = {guarantee.epsilon / FIXED_ONE:g} at δ = {guarantee.delta / DELTA_ONE:g}"


def _budget_text(budget: BudgetStatement) -> str:
    limit = budget.limit
    spent = guarantee_of(budget.spent, DEFAULT_DELTA if limit is None else limit.delta)
    used = "all, by an update without noise" if spent is None else _guarantee_text(spent)
    return f"spent: {used}; limit: {'none' if limit is None else _guarantee_text(limit)}"


def _unwrap(annotation: Any) -> tuple[str, Any]:
    """Name of the outermost NewType, and the type without NewType, Annotated and Optional."""
    alias = ""
    while True:
        if isinstance(annotation, NewType):
            alias, annotation = alias or annotation.__name__, annotation.__supertype__
        elif get_origin(annotation) is Annotated:
            annotation = get_args(annotation)[0]
        elif get_origin(annotation) in (types.UnionType, typing.Union):
            present = [arg for arg in get_args(annotation) if arg is not type(None)]
            if len(present) != 1:
                return alias, annotation
            annotation = present[0]
        else:
            return alias, annotation


def _is_choice(bare: Any) -> bool:
    """Whether the type has several kinds of value, so that the value's kind must be shown."""
    return get_origin(bare) in (types.UnionType, typing.Union) or is_family(bare)


def _flatten(value: Any, prefix: str = "") -> Iterator[tuple[str, str]]:
    hints = typing.get_type_hints(type(value), include_extras=True)
    for field in fields(value):
        item, name = getattr(value, field.name), prefix + field.name
        if isinstance(item, Score):
            yield name, score_text(item)
            mean = item.loss // max(1, item.rows)
            yield f"{name}.loss", f"{format_scaled(mean, PARAMETER_ONE)} a row"
        elif isinstance(item, Guarantee):
            yield name, _guarantee_text(item)
        elif isinstance(item, BudgetStatement):
            yield name, _budget_text(item)
        elif is_dataclass(item):
            if _is_choice(_unwrap(hints[field.name])[1]):
                yield name, type(item).__name__
            yield from _flatten(item, f"{name}.")
        elif isinstance(item, tuple) and _is_long(item):
            inner = get_args(_unwrap(hints[field.name])[1])[0]
            for number, each in enumerate(item):
                yield from _flatten_entry(each, inner, f"{name}.{number}")
        elif field.name in _SCALED and item is not None:
            yield name, format_scaled(item, _SCALED[field.name])
        else:
            yield name, text_of(item, hints[field.name])


def _flatten_entry(entry: Any, annotation: Any, name: str) -> Iterator[tuple[str, str]]:
    if not is_dataclass(entry):
        yield name, text_of(entry, annotation)
        return
    if _is_choice(_unwrap(annotation)[1]):
        yield name, type(entry).__name__
    yield from _flatten(entry, f"{name}.")


def _is_long(items: tuple[Any, ...]) -> bool:
    """Whether each item gets its own line: items with fields, or several ids or CIDs."""
    return any(map(is_dataclass, items)) or (len(items) > 1 and isinstance(items[0], bytes))


def _print_fields(pairs: Sequence[tuple[str, str]], *, shows_names: bool = True) -> None:
    """Print one field per line. A nested field such as `a.b` is indented below `a`."""
    rows: list[tuple[str, str]] = []
    above: list[str] = []
    for name, plain in pairs:
        path, text = name.split("."), named(plain) if shows_names else plain
        if text != plain and path[-1] == "address":
            text = f"{plain} ({text})"
        shared = takewhile(lambda pair: pair[0] == pair[1], zip(above, path, strict=False))
        for depth in range(sum(1 for _ in shared), len(path)):
            label = INDENT * depth + escape(_label(path[depth]))
            rows.append((label, text if depth == len(path) - 1 else ""))
        above = path
    width = max((len(label) for label, text in rows if text), default=0)
    for label, text in rows:
        say(f"{label:<{width}}  {escape(text)}".rstrip())


def _label(name: str) -> str:
    """Name of a field in words, without its unit, which is part of the value."""
    return name.removeprefix("is_").removesuffix("_ms").replace("_", " ")


def _size(size: int) -> str:
    """`12.34 GiB` for a number of bytes."""
    power = max(1, min(4, (size.bit_length() - 1) // 10))
    return f"{size / 1024**power:.4g} {'KMGT'[power - 1]}iB"


def _date(ms: int) -> str:
    return datetime.fromtimestamp(ms / 1000, UTC).isoformat(sep=" ", timespec="milliseconds")


def _duration(ms: int) -> str:
    if ms < 1000:
        return f"{ms} ms"
    return f"{ms / 1000:.1f} s" if ms < 60_000 else str(timedelta(seconds=ms // 1000))
