"""The grammars of a call's arguments in the notations that are no JSON, and their way to JSON.

Qwen writes each argument as an XML element, with a text as it is and any other value as JSON.
Gemma 4 writes JSON with bare names, and with each text as it is between two special tokens.
Both grammars follow the whole schema, so the JSON that is read from them fits it.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Final, Protocol

from llguidance import regex_to_lark

from compute.answers.grammar import check_grammar, has_value, json_rule
from compute.answers.json_schemas import DEFINED, narrow_schema
from compute.answers.schema_rules import Frame, RuleWriter, Subschema, lark_text
from compute.answers.schema_values import TYPES, unsupported
from compute.answers.skills import Json
from compute.pretrained.api import GEMMA_QUOTE
from p2p_aios.tables.names import quoted

_KEPT_RULES_MAX: Final = 128
_ANY: Final = "/(?s:.*)/"
_ANY_VALUE: Final[Json] = {"type": list(TYPES), "properties": {}, "required": []}
_OCTET: Final = r"(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)"
_LABEL: Final = r"[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
_FORMATS: Final = {
    "hostname": rf"{_LABEL}(\.{_LABEL})*",
    "ipv4": rf"{_OCTET}(\.{_OCTET}){{3}}",
    "uuid": r"[0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}",
}
"""Those that `narrow_string` leaves to llguidance, which knows them only inside JSON."""
_STRING_OR_BRACE: Final = re.compile(r'"(?:[^"\\]|\\.)*"?|[{}]')

_END: Final = "\n</parameter>\n"
_PARAMETER: Final = re.compile(f"<parameter=([^>\n]+)>\n(.*?){_END}", re.DOTALL)
_PYTHON_WORDS: Final = {"True": True, "False": False, "None": None}
"""Qwen's templates print these, so its models write them too."""
_NUMBER: Final = r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?"
_WORDS: Final = {"null": "null|None", "boolean": "true|false|True|False", "number": _NUMBER}
_BRACKETS: Final = {"array": "[", "object": "{"}
"""An argument that may be of one of these kinds, and that looks like it, is no text."""

_BARE_NAME: Final = r"[^\x00- <:,{}\[\]]+( [^\x00- <:,{}\[\]]+)*"
_QUOTE: Final = re.escape(GEMMA_QUOTE)
_GEMMA_PIECE: Final = re.compile(
    rf"{_QUOTE}(?P<text>.*?){_QUOTE}|(?P<name>{_BARE_NAME})(?=:)|[^<:,{{}}\[\]]+|[^<]", re.DOTALL
)


class Arguments(Protocol):
    """How a model writes the arguments of one tool."""

    @property
    def rule(self) -> str:
        """The right side of a rule in Lark. Raises Invalid(`schema_unsupported`)."""

    def read(self, text: str) -> tuple[str, int] | None:
        """The arguments with which a text begins, as JSON, and their length. None if cut off."""


class JsonArguments:
    def __init__(self, schema_text: str, version: int) -> None:
        self._schema_text, self._version = schema_text, version

    @property
    def rule(self) -> str:
        return json_rule(self._schema_text, self._version)

    def read(self, text: str) -> tuple[str, int] | None:
        """Python's parser is not used: its limits on depth and digits differ between machines."""
        depth = 0
        for piece in _STRING_OR_BRACE.finditer(text):
            depth += {"{": 1, "}": -1}.get(piece[0], 0)
            if depth == 0:
                return text[: piece.end()].lstrip(), piece.end()
        return None


class XmlArguments:
    """Such as `<parameter=city>`, `Oslo` and `</parameter>`, each on a line of its own."""

    def __init__(self, schema_text: str, version: int) -> None:
        self.rule, self._other_kinds = _write_xml_rules(schema_text, version)

    def read(self, text: str) -> tuple[str, int] | None:
        members, end = [], 0
        while found := _PARAMETER.match(text, end):
            name, value, end = found[1], found[2], found.end()
            other_kinds = self._other_kinds.get(name, self._other_kinds.get(None, []))
            if not any(_looks_like(value, kind) for kind in other_kinds):
                value = _to_json(value)
            elif value in _PYTHON_WORDS:
                value = _to_json(_PYTHON_WORDS[value])
            members.append(f"{_to_json(name)}: {value}")
        return ("{" + ", ".join(members) + "}", end) if text.startswith("</", end) else None


class GemmaArguments:
    """Such as `city:<|"|>Oslo<|"|>,days:[1,2]`. Their braces belong to the call."""

    def __init__(self, schema_text: str, version: int, quote_token: int) -> None:
        self.rule = _write_gemma_rules(schema_text, version, quote_token)

    def read(self, text: str) -> tuple[str, int] | None:
        pieces, depth, end = ["{"], 1, 0
        while found := _GEMMA_PIECE.match(text, end):
            if found.lastgroup:
                pieces.append(_to_json(found[found.lastgroup]))
            else:
                pieces.append(found[0] + " " if found[0] in (",", ":") else found[0])
                depth += {"{": 1, "}": -1}.get(found[0], 0)
            if depth == 0:
                return "".join(pieces), end
            end = found.end()
        return None


@lru_cache(_KEPT_RULES_MAX)
def _write_xml_rules(schema_text: str, version: int) -> tuple[str, Mapping[str | None, list[str]]]:
    writer = _XmlWriter(_narrow(schema_text, version))
    return writer.write(), writer.other_kinds


@lru_cache(_KEPT_RULES_MAX)
def _write_gemma_rules(schema_text: str, version: int, quote_token: int) -> str:
    return _GemmaWriter(_narrow(schema_text, version), quote_token).write()


def _narrow(schema_text: str, version: int) -> Json:
    """What is too costly as JSON is refused here too."""
    check_grammar(f"start: {json_rule(schema_text, version)}")
    return narrow_schema(json.loads(schema_text), version)[0]


class _RawTextWriter(RuleWriter):
    """What both notations share: texts without escapes, and bare names."""

    def __init__(self, narrowed: Json) -> None:
        super().__init__(has_value)
        self._narrowed = narrowed
        self._objects = [
            parts
            for parts in self._resolve(narrowed["allOf"])
            if all("object" in part["type"] for part in parts)
        ]
        """The options for the arguments as a whole."""

    def _write_objects(self, frame: Frame) -> str:
        return " | ".join(filter(None, [self._object(parts, frame) for parts in self._objects]))

    def _resolve(self, schemas: Sequence[Subschema]) -> list[list[Json]]:
        """The options of a value, with those of the definition in place of each `$ref`."""
        resolved, seen = [], set()
        waiting = self._options({"allOf": schemas})
        for parts in waiting:
            if not any("$ref" in part for part in parts):
                resolved.append(parts or [_ANY_VALUE])
            elif (name := parts[0]["$ref"].removeprefix(DEFINED)) not in seen:
                seen.add(name)
                waiting += self._options(self._narrowed["$defs"][name])
        return resolved

    def _scalar_of(self, parts: list[Json], *kinds: str) -> str | None:
        """The rule for a scalar of these kinds in JSON."""
        parts = _restrict(parts, *kinds)
        return self._json_scalar(parts) if all(part["type"] for part in parts) else None

    def _raw_text(self, parts: list[Json]) -> str | None:
        """The right side of a terminal, for the texts that fit all parts."""
        if not self._scalar_of(parts, "string"):
            return None
        conditions = [own for part in parts for own in _list_conditions(part)]
        return " & ".join(conditions) or _ANY

    def _free_name(self, text: Json) -> str | None:
        raw = self._raw_text([text])
        return raw and self._add(f"{self._any_name} & {raw}", "NAME")


class _XmlWriter(_RawTextWriter):
    """Only the arguments themselves are elements. All that is inside them is JSON."""

    _any_name = r"/[^>\n]+/"

    def __init__(self, narrowed: Json) -> None:
        super().__init__(narrowed)
        self._json = RuleWriter(has_value)
        self.lines = self._json.lines
        self.other_kinds: dict[str | None, list[str]] = {}
        """For each argument, the kinds of its values beside texts. None: for all others."""
        self._texts: list[tuple[list[str], str]] = []

    def write(self) -> str:
        self._json.define(self._narrowed)
        start = self._write_objects(Frame('""', "", '""', ""))
        for number, (other_kinds, raw) in enumerate(self._texts):
            conditions = [raw, _lacking(_END.rstrip()), *_list_unlike(other_kinds)]
            self.lines.append(f"TEXT_{number}: ({' & '.join(conditions)}) {lark_text(_END)}")
        return self.finish(start)

    def _property(self, name: str | None, schemas: Sequence[Subschema]) -> str | None:
        # The reader does not know which of several objects the model has chosen.
        other_kinds, rules = (
            self.other_kinds.setdefault(name if len(self._objects) == 1 else None, []),
            [],
        )
        for parts in self._resolve(schemas):
            for kind in (*_WORDS, *_BRACKETS):
                if values := self._list_values(_restrict(parts, kind)):
                    rules += [f"{value} {lark_text(_END)}" for value in values]
                    other_kinds += [] if kind in other_kinds else [kind]
            if raw := self._raw_text(parts):
                rules.append(f"TEXT_{len(self._texts)}")
                self._texts.append((other_kinds, raw))
        return self._add(" | ".join(rules)) if rules else None

    def _list_values(self, parts: list[Json]) -> list[str]:
        """The rule for JSON of one kind, and Python's words for it."""
        if not (rule := self._json.value(parts)):
            return []
        words = [
            lark_text(word)
            for word, value in _PYTHON_WORDS.items()
            if ("null" if value is None else "boolean") in parts[0]["type"]
            and self._json_scalar([*parts, {"const": value}])
        ]
        return [rule, *words]

    def _pair(self, name: str, value: str) -> str:
        return rf'"<parameter=" {name} ">\n" {value}'

    def _spell_name(self, name: str) -> str:
        if not name or ">" in name or "\n" in name:
            raise unsupported(f"this model cannot write a parameter named {quoted(name)}")
        return lark_text(name)


class _GemmaWriter(_RawTextWriter):
    _any_name = f"/{_BARE_NAME}/"

    def __init__(self, narrowed: Json, quote_token: int) -> None:
        super().__init__(narrowed)
        self.lines, self._quote = ['space: ""'], f"<[{quote_token}]>"

    def write(self) -> str:
        self.define(self._narrowed)
        return self.finish(self._write_objects(Frame('""', '","', '""')))

    def _scalar(self, parts: list[Json]) -> str | None:
        rules = [self._scalar_of(parts, "null", "boolean", "number")]
        if raw := self._raw_text(parts):
            text = self._add(f"{raw} & {_lacking(GEMMA_QUOTE)}", "TEXT")
            rules.append(f"{self._quote} {text} {self._quote}")
        return " | ".join(filter(None, rules)) or None

    def _order(self, names: list[str]) -> list[str]:
        """The template sorts them, so the model has learned this order."""
        return sorted(names, key=lambda name: name.encode().lower())

    def _spell_name(self, name: str) -> str:
        return lark_text(name)

    def _listed_name(self, name: str) -> str:
        if re.fullmatch(_BARE_NAME, name):
            return lark_text(name)
        if GEMMA_QUOTE in name:
            raise unsupported(f"this model cannot write a parameter named {quoted(name)}")
        return f"{self._quote} {lark_text(name)} {self._quote}"


def _restrict(parts: list[Json], *kinds: str) -> list[Json]:
    """The parts with only these types. An integer is a number."""
    allowed = {*kinds, *(["integer"] if "number" in kinds else [])}
    return [
        part | {"type": [name for name in part["type"] if name in allowed]}
        for part in parts or [_ANY_VALUE]
    ]


def _list_conditions(part: Json) -> Iterator[str]:
    """Say in regular expressions what a narrowed schema demands of a text."""
    if "enum" in part:
        yield f"({' | '.join(lark_text(own) for own in part['enum'] if isinstance(own, str))})"
    if part.keys() & {"minLength", "maxLength"}:
        yield f"/(?s:.{{{part.get('minLength', 0)},{part.get('maxLength', '')}}})/"
    if "format" in part:
        yield _regex(_FORMATS[part["format"]])
    if (pattern := part.get("pattern")) is not None:
        # A pattern is searched for. Beside an anchor, even of one option, nothing is added.
        before = "" if re.search(r"(?<!\[)\^|\\A", pattern) else _ANY
        after = "" if re.search(r"\$|\\z", pattern) else _ANY
        yield f"({before} {_regex(pattern or '(?:)')} {after})"
    for inner in part.get("allOf", ()):
        yield from _list_conditions(inner)


def _lacking(marker: str) -> str:
    """The texts without a marker whose first character does not come again in it.

    It is no complement: llguidance would try each length to learn that one has become empty.
    """
    first, *rest = (rf"\x{ord(letter):02x}" for letter in marker)
    unfinished = ""
    for letter in reversed(rest):
        further = f"|{letter}{unfinished}" if unfinished else ""
        unfinished = f"([^{first}{letter}][^{first}]*{further})?"
    return f"/[^{first}]*({first}{unfinished})*/"


def _list_unlike(kinds: Sequence[str]) -> Iterator[str]:
    """Say in regular expressions that a text does not look like a value of these kinds.

    The lexer never goes back, so not even its first line may look like one.
    """
    if brackets := "".join(_BRACKETS[kind] for kind in kinds if kind in _BRACKETS):
        yield f"/([^{re.escape(brackets)}](?s:.*))?/"
    if words := "|".join(_WORDS[kind] for kind in kinds if kind in _WORDS):
        yield rf"((/[^\n]*/ & ~/{words}/) /(\n(?s:.*))?/)"


def _looks_like(value: str, kind: str) -> bool:
    if kind in _BRACKETS:
        return value.startswith(_BRACKETS[kind])
    return re.fullmatch(_WORDS[kind], value) is not None


def _regex(pattern: str) -> str:
    return f"/{regex_to_lark(pattern, 'dw')}/"


def _to_json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
