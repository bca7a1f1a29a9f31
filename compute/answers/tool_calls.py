"""The grammar of an answer that may call tools, and how its text is parted from its calls."""

import json
from collections.abc import Sequence
from typing import Final

from compute.answers.argument_rules import Arguments, GemmaArguments, JsonArguments, XmlArguments
from compute.answers.grammar import json_rule
from compute.answers.skills import Json
from compute.answers.tool_prompts import ANSWER_TOOL, PLAIN_SYNTAX, answers_by_call, syntax_of
from compute.answers.tools import CALLS_MAX, callable_tools
from compute.pretrained.api import GEMMA_QUOTE, Dialect, TextCoder

_ANY_TEXT: Final = "/(?s:.+)/"
_TEXT_UNLIKE_CALL: Final = r"/ ?[^{ \t\r\n](?s:.*)/"


class CallingForm:
    """The form of the answers to a chat that has `tools`."""

    def __init__(self, coder: TextCoder, read: Json, version: int) -> None:
        self._coder, self._read, self._version = coder, read, version
        self._syntax = syntax_of(coder, version) or PLAIN_SYNTAX
        self._answer_head = self._syntax.opening + ANSWER_TOOL + self._syntax.middle

    def lark(self) -> str:
        """Each schema has a rule of its own, so that a `$ref` means what it means alone."""
        syntax, tools = self._syntax, callable_tools(self._read)
        ending = f"{self._calls()} {self._fixed(syntax.closing)}"
        rules = {
            "start": self._start(),
            "calls": f"{self._fixed(syntax.opening)} {ending}",
            "call": " | ".join(f"call_{number}" for number in range(len(tools))),
        }
        if syntax.spelled:
            rules["start"] += f" | {self._fixed(self._spelled_opening())} {ending}"
            rules["TEXT"] = f"{_ANY_TEXT} & ~({json.dumps(syntax.spelled)} {_ANY_TEXT}?)"
        for number, tool in enumerate(tools):
            head = self._fixed(tool["name"] + syntax.middle)
            rules[f"call_{number}"] = f"{head} arguments_{number}"
            rules[f"arguments_{number}"] = self._arguments(tool).rule
        if "schema" in self._read:
            rules["answer"] = json_rule(self._read["schema"], self._version)
        return "".join(f"{name}: {rule}\n" for name, rule in rules.items())

    def part(self, tokens: Sequence[int], is_end: bool) -> tuple[str, list[Json]]:
        """The text so far, and at the end the whole calls. tokens: which the grammar allows."""
        start, spelled = self._find_calls(tokens), self._syntax.spelled
        text = self._spell(tokens[:start])
        if spelled and text.startswith(spelled):
            written = text.replace(self._spelled_opening(), self._syntax.opening, 1)
            return "", self._whole_calls(written) if is_end else []
        if spelled.startswith(text) and not is_end:
            return "", []
        if start is None and is_end:
            return text, []
        # A line feed before a call is a part of its syntax.
        text = text.rstrip("\n")
        if not is_end:
            return text, []
        written = self._spell(tokens[start:])
        if written.startswith(self._answer_head):
            return written.removeprefix(self._answer_head).removesuffix(self._syntax.closing), []
        return text, self._whole_calls(written)

    def _spelled_opening(self) -> str:
        mark = self._coder.split_at_marks(self._syntax.opening)[0]
        return self._syntax.spelled + self._syntax.opening.removeprefix(mark)

    def _arguments(self, tool: Json) -> Arguments:
        schema_text, version = tool["parameters"], self._version
        match self._syntax.dialect:
            case Dialect.QWEN_XML:
                return XmlArguments(schema_text, version)
            case Dialect.GEMMA4:
                return GemmaArguments(schema_text, version, self._coder.marks[GEMMA_QUOTE])
        return JsonArguments(schema_text, version)

    def _spell(self, tokens: Sequence[int]) -> str:
        """The text as the grammar saw it, up to its last whole character."""
        return b"".join(map(self._coder.token_bytes, tokens)).decode(errors="ignore")

    def _start(self) -> str:
        syntax = self._syntax
        if "tool_choice" in self._read:
            return "calls"
        if answers_by_call(self._coder, self._read):
            head = f"{self._fixed(syntax.opening)} {self._fixed(ANSWER_TOOL + syntax.middle)}"
            return f"calls | {head} answer {self._fixed(syntax.closing)}"
        if "schema" in self._read:
            return "calls | answer"
        if syntax.spelled:
            return "TEXT? calls?"
        return f"(calls | {_TEXT_UNLIKE_CALL})?" if syntax.is_bare else f"{_ANY_TEXT}? calls?"

    def _calls(self) -> str:
        is_named = isinstance(self._read.get("tool_choice"), dict)
        is_parallel = self._read.get("parallel_tool_calls", True) and not is_named
        if self._syntax.between is None or not is_parallel:
            return "call"
        return f"call ({self._fixed(self._syntax.between)} call){{0,{CALLS_MAX - 1}}}"

    def _fixed(self, text: str) -> str:
        """A text of the syntax, in Lark."""
        marks, pieces = self._coder.marks, self._coder.split_at_marks(text)
        return " ".join(
            f"<[{marks[piece]}]>" if piece in marks else json.dumps(piece, ensure_ascii=False)
            for piece in pieces
        )

    def _find_calls(self, tokens: Sequence[int]) -> int | None:
        """The place of the token with which they begin."""
        if self._syntax.is_bare:
            return 0 if tokens and self._coder.token_bytes(tokens[0]).startswith(b"{") else None
        mark = self._coder.marks[self._coder.split_at_marks(self._syntax.opening)[0]]
        return tokens.index(mark) if mark in tokens else None

    def _whole_calls(self, written: str) -> list[Json]:
        calls, before = [], self._syntax.opening
        tools = {tool["name"]: tool for tool in self._read["tools"]}
        while written.startswith(before):
            name, _, rest = written.removeprefix(before).partition(self._syntax.middle)
            if name not in tools or not (whole := self._arguments(tools[name]).read(rest)):
                break
            arguments, length = whole
            calls.append({"name": name, "arguments": arguments})
            written, before = rest[length:], self._syntax.between or ""
        return calls
