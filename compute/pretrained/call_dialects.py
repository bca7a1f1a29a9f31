"""The syntaxes of tool calls that `find_call_syntax` cannot learn from a template.

Either their arguments are no JSON, or the template lists the tools but writes no calls. Each is
known in advance, and applies if a sample comes out of the template as it should.

Receipts depend on every text here, from version 5 of answers on.
"""

import json
from collections.abc import Collection, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import Any, Final

from compute.pretrained.call_syntax import PROBE_CALL, PROBE_TOOL, CallSyntax
from compute.pretrained.sealing import BREAK, seal
from compute.pretrained.template import ChatTemplate
from p2p_aios.errors import Invalid

_Json = dict[str, Any]
GEMMA_QUOTE: Final = '<|"|>'
"""The token before and after each text in a call of Gemma 4."""
_NAME, _ARGUMENTS = '{"name": "', '", "arguments": '
_PHI_SYSTEM: Final = "You are a helpful assistant with some tools."
"""Phi-4-mini's tools stand in the system message. Its model card has this one."""


class Dialect(StrEnum):
    QWEN_XML = "qwen-xml"
    GEMMA4 = "gemma4"
    SMOLLM3 = "smollm3"
    PHI4_MINI = "phi4-mini"
    GRANITE = "granite"


def _repeated(dialect: Dialect, opening: str, middle: str, closing: str, gap: str) -> CallSyntax:
    return CallSyntax(opening, middle, closing, closing + gap + opening, dialect)


def _listed(dialect: Dialect, opening: str, closing: str, spelled: str = "") -> CallSyntax:
    opening, closing = f"{opening}[{_NAME}", f"}}]{closing}"
    return CallSyntax(opening, _ARGUMENTS, closing, f"}}, {_NAME}", dialect, spelled)


_SYNTAXES: Final = (
    _repeated(
        Dialect.QWEN_XML, "<tool_call>\n<function=", ">\n", "</function>\n</tool_call>", "\n"
    ),
    _repeated(Dialect.GEMMA4, "<|tool_call>call:", "{", "}<tool_call|>", ""),
    _repeated(Dialect.SMOLLM3, f"<tool_call>\n{_NAME}", _ARGUMENTS, "}\n</tool_call>", "\n"),
    _listed(Dialect.PHI4_MINI, "<|tool_call|>", "<|/tool_call|>"),
    # Granite 3.1 is told to write the token, but has learned to write this text.
    _listed(Dialect.GRANITE, "<|tool_call|>", "", spelled="<tool_call>"),
)
_NEEDED_MARKS: Final[dict[str, set[str]]] = {
    Dialect.QWEN_XML: {"<tool_call>", "</tool_call>"},
    Dialect.GEMMA4: {"<|tool_call>", "<tool_call|>", GEMMA_QUOTE},
    Dialect.SMOLLM3: {"<tool_call>", "</tool_call>"},
    Dialect.PHI4_MINI: {"<|tool_call|>", "<|/tool_call|>"},
    Dialect.GRANITE: {"<|tool_call|>"},
}
_PROBE_ARGUMENTS: Final = {
    Dialect.QWEN_XML: "<parameter=probe_key>\nprobe_value\n</parameter>\n",
    Dialect.GEMMA4: f"probe_key:{GEMMA_QUOTE}probe_value{GEMMA_QUOTE}",
}
"""Of the dialects whose templates write the calls."""


def find_dialect(template: ChatTemplate, marks: Collection[str]) -> CallSyntax | None:
    """None if the template has none of these syntaxes. marks: as for `find_call_syntax`."""
    fitting = (syntax for syntax in _SYNTAXES if _NEEDED_MARKS[syntax.dialect].issubset(marks))
    return next((syntax for syntax in fitting if _is_followed(template, syntax)), None)


def render_tool_chat(
    template: ChatTemplate,
    syntax: CallSyntax | None,
    messages: list[_Json],
    tools: list[_Json],
    marks: Collection[str],
) -> str:
    """Write a chat as its model has learned it. Raises as `ChatTemplate.render`.

    messages, tools: as transformers takes them, with a `BREAK` in each name of a mark.
    """
    match syntax:
        case CallSyntax(dialect=Dialect.QWEN_XML):
            tools = [_with_broken_tags(tool, "parameters", marks) for tool in tools]
            return template.render([_break_calls(own, marks) for own in messages], tools=tools)
        case CallSyntax(dialect=Dialect.GEMMA4):
            text = template.render(_number_calls(messages), tools=tools)
            # If a text stood before the calls, the template ends the turn and opens no other.
            is_closed = messages[-1]["role"] == "tool" and text.endswith("<turn|>\n")
            return text + "<|turn>model\n" if is_closed else text
        case CallSyntax(dialect=Dialect.SMOLLM3):
            template, listed = replace(template, tools_name="xml_tools"), list(map(_print, tools))
            return template.render(_write_calls(syntax, messages), tools=listed)
        case CallSyntax(dialect=Dialect.PHI4_MINI):
            return template.render(_offer_in_system(_write_calls(syntax, messages), tools))
        case CallSyntax(dialect=Dialect.GRANITE):
            return template.render(_write_calls(syntax, messages), tools=tools)
    return template.render(messages, tools=tools)


def _is_followed(template: ChatTemplate, syntax: CallSyntax) -> bool:
    """Whether a sample shows the tool, its call and its result."""
    arguments = _PROBE_ARGUMENTS.get(Dialect(syntax.dialect))
    if arguments is None and "tool_calls" in template.source + template.tool_source:
        return False  # It writes calls in a way of its own.
    name = PROBE_TOOL["name"]
    messages: list[_Json] = [
        {"role": "user", "content": "A question."},
        {"role": "assistant", "content": "", "tool_calls": [PROBE_CALL]},
        {"role": "tool", "name": name, "content": "A result."},
    ]
    tools = [{"type": "function", "function": PROBE_TOOL}]
    try:
        text = render_tool_chat(template, syntax, messages, tools, ())
    except Invalid:
        return False
    arguments = arguments or json.dumps(PROBE_CALL["function"]["arguments"])
    call = syntax.opening + name + syntax.middle + arguments + syntax.closing
    return all(piece in text for piece in (PROBE_TOOL["description"], call, "A result."))


def _break_calls(message: _Json, marks: Collection[str]) -> _Json:
    calls = [_with_broken_tags(call, "arguments", marks) for call in message.get("tool_calls", ())]
    return message | {"tool_calls": calls} if calls else message


def _with_broken_tags(wrapped: _Json, field: str, marks: Collection[str]) -> _Json:
    """A tool or a call, with `_break_tags` applied to the field that its caller has written."""
    function = wrapped["function"]
    return wrapped | {"function": function | {field: _break_tags(function[field], marks)}}


def _break_tags(value: Any, marks: Collection[str]) -> Any:
    """A template of XML puts angle brackets around keys, which could complete a mark."""
    if isinstance(value, list):
        return [_break_tags(own, marks) for own in value]
    if not isinstance(value, dict):
        return value
    broken = {}
    for key, own in value.items():
        is_tag = any(mark in f"<{key}></{key}>" for mark in marks)
        broken[BREAK + key + BREAK if is_tag else key] = _break_tags(own, marks)
    return broken


def _number_calls(messages: Sequence[_Json]) -> list[_Json]:
    """Without ids, Gemma's template gives all results the name of the last call."""
    numbered, results = [], 0
    for message in messages:
        if "tool_calls" in message:
            calls = [call | {"id": str(place)} for place, call in enumerate(message["tool_calls"])]
            numbered.append(message | {"tool_calls": calls})
            results = 0
        elif message["role"] == "tool":
            numbered.append(message | {"tool_call_id": str(results)})
            results += 1
        else:
            numbered.append(message)
    return numbered


def _print(tool: _Json) -> str:
    """As the template would print it, but the same in each version of Python."""
    return repr(seal(tool)).replace(ascii(BREAK).strip("'"), BREAK)


def _write_calls(syntax: CallSyntax, messages: Sequence[_Json]) -> list[_Json]:
    """Put the calls into the text of their turn, for a template that would drop them."""
    written = []
    for message in map(dict, messages):
        if calls := [call["function"] for call in message.pop("tool_calls", ())]:
            texts = [call["name"] + syntax.middle + _to_json(call["arguments"]) for call in calls]
            text = syntax.opening + (syntax.between or "").join(texts) + syntax.closing
            message["content"] = "\n".join(filter(None, [message["content"], text]))
        written.append(message)
    return written


def _offer_in_system(messages: list[_Json], tools: Sequence[_Json]) -> list[_Json]:
    if not tools:
        return messages
    if messages[0]["role"] != "system":
        messages = [{"role": "system", "content": _PHI_SYSTEM}, *messages]
    system, *others = messages
    return [system | {"tools": _to_json([tool["function"] for tool in tools])}, *others]


def _to_json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
