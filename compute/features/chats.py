"""Reads chats in their common forms: OpenAI's messages, ShareGPT, Alpaca, prompt and completion.

Each row is read by itself, in the first form whose answer it has. So sites may use different
forms, and no row decides how another is read. A null is the same as a key that is left out.
These rules are part of version 2 of the features, and `is_verbatim` of version 3.
"""

import json
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final

import pyarrow as pa

from compute.features.columns import TableColumns
from compute.features.document import FeaturesDocument, tokens_of
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted

Turn = dict[str, Any]
"""`role`, `content`, and `weight`, which is 0 or 1. An answer may have `reasoning_content`."""

_FORMS: Final = {
    "messages": (),
    "conversations": (),
    "completion": ("prompt",),
    "output": ("instruction", "input"),
}
"""The column with the answers, and those that make the question if it has only one answer."""
_CONTEXT: Final = ("system", "history")
_ROLES: Final = {
    **dict.fromkeys(("system", "developer"), "system"),
    **dict.fromkeys(("user", "human"), "user"),
    **dict.fromkeys(("assistant", "gpt"), "assistant"),
}
_TEXT_PARTS: Final = ("text", "input_text", "output_text")
_THOUGHTS: Final = ("reasoning_content", "reasoning", "thinking")
_BLANKS: Final = " \t\r\n\0\u00a0\u2009\u202f\u3000\ufeff\u200b"
_CHAT_FORM: Final = (
    'this base learns chats, as JSON such as [{"role": "user", "content": "Hello"}, …], or the '
    "answers to the column --text; to learn classes, take an encoder"
)


@dataclass(frozen=True, slots=True)
class ChatColumns:
    """Where a task looks for chats. If it names one of the common forms, it takes all of them."""

    label: str
    prompt: str | None = None
    is_verbatim: bool = False
    """Otherwise, messages are stripped and in NFC, and thoughts beside them are left out."""

    @property
    def is_common(self) -> bool:
        asked = _FORMS.get(column_key(self.label))
        return asked is not None and (self.prompt is None or column_key(self.prompt) in asked[:1])

    @property
    def forms(self) -> Mapping[str, Sequence[str]]:
        own = {column_key(self.label): [column_key(self.prompt)] if self.prompt else []}
        return {**own, **_FORMS} if self.is_common else own

    @property
    def keys(self) -> frozenset[str]:
        """Of all columns that may be read."""
        return frozenset(self.forms).union(*self.forms.values(), _CONTEXT if self.is_common else ())

    def choose(self, names: Sequence[str], allowed: str = "") -> list[str]:
        """Those of the names that are read, with the answers first.

        allowed: the only column whose answers may be learned; empty for any.
        Raises Invalid: `column_missing`, `label_not_allowed`.
        """
        spelled, forms = {column_key(name): name for name in names}, self.forms
        if not (answers := [key for key in forms if key in spelled]):
            raise Invalid(
                "column_missing",
                f"the table has no column {' or '.join(map(quoted, forms))}; it has "
                f"{listed(names)}. A new task can name its chats with --label, or its questions "
                "and answers with --text and --label",
                columns=[self.label],
            )
        if allowed and column_key(allowed) not in answers:
            why = f"the task predicts {quoted(answers[0])}, but --label allows only"
            raise Invalid("label_not_allowed", f"{why} {quoted(allowed)}")
        answers = [column_key(allowed)] if allowed else answers
        asked = [key for answer in answers for key in forms[answer]]
        keys = (*answers, *asked, *(_CONTEXT if self.is_common else ()))
        return [spelled[key] for key in keys if key in spelled]

    def rows(self, table: pa.Table) -> Iterator[dict[str, Any] | None]:
        """The cells of each row by their keys; None if it has no answer. Raises as `choose`."""
        names, forms = self.choose(table.column_names), self.forms
        keys = [*map(column_key, names)]
        for cells in zip(*map(_cells_of, TableColumns(table).require(names)), strict=True):
            row = {key: cell for key, cell in zip(keys, cells, strict=True) if cell is not None}
            yield row if row.keys() & forms else None

    def read(self, row: Mapping[str, Any]) -> list[Turn]:
        """row: one of `rows`. Raises Invalid(`chat_malformed`)."""
        if not self.is_verbatim:
            row = {key: _tidy(cell) if isinstance(cell, str) else cell for key, cell in row.items()}
            return [
                _turn(t["role"], _tidy(t["content"]), t["weight"]) for t in self._read_turns(row)
            ]
        turns = self._read_turns(row)
        for turn in turns:
            _check_text(turn.get("reasoning_content", ""))
        return turns

    def _read_turns(self, row: Mapping[str, Any]) -> list[Turn]:
        answer, asked = next(form for form in self.forms.items() if form[0] in row)
        if questions := [row[key] for key in asked if key in row]:
            turns = _read_history(row.get("history", [])) + _read_pair(questions, row[answer])
        elif asked and not _has_messages(row[answer]):
            raise _malformed(f"this answer has no question in the column {quoted(asked[0])}")
        else:
            turns = _read_messages(row[answer])
        if "system" in row and turns and turns[0]["role"] != "system":
            return [_turn("system", row["system"]), *turns]
        return turns

    def needs_verbatim(self, table: pa.Table) -> bool:
        """Whether some chat has a thought, or would be changed without `is_verbatim`."""
        from compute.pretrained.api import has_thought  # Other inputs need no tokenizer.

        tidied = replace(self, is_verbatim=False)
        for row in filter(None, self.rows(table)):
            with suppress(Invalid):
                plain = tidied.read(row)
                if self._read_turns(row) != plain or any(map(has_thought, plain)):
                    return True
        return False


def chat_columns_of(document: FeaturesDocument) -> ChatColumns | None:
    """None unless it has chats of version 2 or later."""
    if (tokens := tokens_of(document)) is None or tokens.layout is None:
        return None
    return ChatColumns(tokens.name, tokens.layout.prompt, bool(tokens.layout.is_verbatim))


def parse_chat(cell: Any) -> list[Any]:
    """Raises Invalid(`chat_malformed`)."""
    if (chat := _list_in(cell)) is None:
        raise _malformed(_CHAT_FORM)
    return chat


def _list_in(cell: Any) -> list[Any] | None:
    """A file without lists, such as CSV, has them as JSON."""
    try:
        value = json.loads(cell.strip(_BLANKS)) if isinstance(cell, str) else cell
    except ValueError, RecursionError:
        return None
    return value if isinstance(value, list) else None


def _cells_of(column: pa.ChunkedArray) -> list[Any]:
    is_flat = pa.types.is_primitive(column.type) or pa.types.is_decimal(column.type)
    cells = (column.cast(pa.string()) if is_flat else column).to_pylist()
    return [None if isinstance(cell, str) and not cell.strip(_BLANKS) else cell for cell in cells]


def _has_messages(cell: Any) -> bool:
    first = (_list_in(cell) or [None])[0]
    return isinstance(first, dict) and _either(first, "role", "from") is not None


def _read_pair(questions: Sequence[Any], answer: Any) -> list[Turn]:
    """Both may be lists of messages. Then the answers within the prompt are not learned."""
    if len(questions) == 1 and _has_messages(questions[0]) and _has_messages(answer):
        given = [turn | {"weight": 0} for turn in _read_messages(questions[0])]
        return given + _read_messages(answer)
    return [_turn("user", "\n".join(map(_check_text, questions))), _turn("assistant", answer)]


def _read_history(cell: Any) -> list[Turn]:
    pairs = _list_in(cell)
    if pairs is None or not all(isinstance(pair, list) and len(pair) == 2 for pair in pairs):
        raise _malformed("`history` must be a list of pairs, each a question and its answer")
    return [turn for pair in pairs for turn in map(_turn, ("user", "assistant"), pair)]


def _read_messages(cell: Any) -> list[Turn]:
    return [_read_message(message, number) for number, message in enumerate(parse_chat(cell), 1)]


def _read_message(message: Any, number: int) -> Turn:
    role = _either(message, "role", "from") if isinstance(message, dict) else None
    if not isinstance(role, str) or role not in _ROLES:
        raise _malformed(f"message {number} needs a role, one of {', '.join(_ROLES)}")
    if message.get("tool_calls") or message.get("function_call"):
        raise _malformed("calls of tools cannot be learned")
    if (weight := message.get("weight")) not in (None, 0, 1):
        raise _malformed(f"the `weight` of message {number} must be the number 0 or 1")
    content = _either(message, "content", "value")
    if isinstance(content, list):
        if not all(map(_is_text_part, content)):
            raise _malformed(f"all parts of message {number} must be texts")
        content = "\n".join(part["text"] for part in content)  # as the hub joins them
    turn = _turn(_ROLES[role], content, int(weight != 0))
    thought = next(filter(None, map(message.get, _THOUGHTS)), None)
    if thought and turn["role"] == "assistant":
        turn["reasoning_content"] = thought
    return turn


def _is_text_part(part: Any) -> bool:
    is_named = isinstance(part, dict) and part.get("type") in _TEXT_PARTS
    return is_named and isinstance(part.get("text"), str)


def _either(message: Mapping[str, Any], key: str, other: str) -> Any:
    return message.get(other) if message.get(key) is None else message[key]


def _turn(role: str, content: Any, weight: int = 1) -> Turn:
    return {"role": role, "content": _check_text(content), "weight": weight}


def _check_text(text: Any) -> str:
    if not isinstance(text, str):
        raise _malformed(f"a text is needed, not {type(text).__name__}")
    try:
        text.encode()
    except UnicodeError:
        raise _malformed("the text is not UTF-8") from None
    return text


def _tidy(text: str) -> str:
    return unicodedata.normalize("NFC", text.strip(_BLANKS))


def _malformed(why: str) -> Invalid:
    return Invalid("chat_malformed", why)
