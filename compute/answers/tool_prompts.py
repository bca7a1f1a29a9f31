"""What a model is shown of tools, calls and results.

It is not shown a `schema`: that takes tokens, and makes a small model's values no better.
Receipts depend on every word here: another wording is another version of answers.
"""

import json
from typing import Final

from compute.answers.skills import Json
from compute.answers.tools import callable_tools, find_addition
from compute.pretrained.api import CallSyntax, TextCoder, Thinking

PLAIN_SYNTAX: Final = CallSyntax('{"name": "', '", "arguments": ', "}")
"""For a model that knows no tools."""
ANSWER_TOOL: Final = "final answer"
"""No tool of a caller can have this name."""
DIALECTS_VERSION: Final = 5
"""In earlier versions of answers, a model with a `Dialect` counts as knowing no tools."""


def syntax_of(coder: TextCoder, version: int) -> CallSyntax | None:
    """The model's own syntax of calls, if this version of answers follows it."""
    return None if version < DIALECTS_VERSION and has_dialect(coder) else coder.call_syntax


def has_dialect(coder: TextCoder) -> bool:
    return coder.call_syntax is not None and bool(coder.call_syntax.dialect)


def encode_question(
    coder: TextCoder, read: Json, version: int, thinking: Thinking | None = None
) -> list[int]:
    """The prompt of a chat, as its skill has read it. Raises as `TextCoder.encode_chat`."""
    if find_addition(read) is None:
        return coder.encode_chat(read["messages"], thinking)
    if (syntax := syntax_of(coder, version)) is None:
        return coder.encode_tool_chat(_plain_turns(read), [], thinking)
    messages, tools = read["messages"], callable_tools(read)
    if answers_by_call(coder, read):
        answer = {"name": ANSWER_TOOL, "description": "Gives the answer to the user."}
        tools = [*tools, answer | {"parameters": read["schema"]}]
    if syntax.between is None:
        messages = _one_call_per_turn(messages)
    functions = [_function(tool, "parameters") for tool in tools]
    return coder.encode_tool_chat(list(map(_template_message, messages)), functions, thinking)


def answers_by_call(coder: TextCoder, read: Json) -> bool:
    """JSON to a schema could look like a bare call. So it is written as a call of `ANSWER_TOOL`."""
    is_bare = coder.call_syntax is not None and coder.call_syntax.is_bare
    return is_bare and "schema" in read and "tools" in read


def _function(fields: Json, parsed: str) -> Json:
    """A tool or a call, as templates take it. parsed: its field that is a JSON text."""
    return {"type": "function", "function": fields | {parsed: json.loads(fields[parsed])}}


def _template_message(message: Json) -> Json:
    if "tool_calls" not in message:
        return message
    calls = [_function(call, "arguments") for call in message["tool_calls"]]
    return message | {"tool_calls": calls}


def _one_call_per_turn(messages: list[Json]) -> list[Json]:
    """Each call moves to the place before its result."""
    turns, waiting = list[Json](), list[Json]()
    for message in messages:
        if "tool_calls" in message:
            first, *others = message["tool_calls"]
            waiting = [message | {"tool_calls": [first]}]
            waiting += [message | {"content": "", "tool_calls": [call]} for call in others]
        elif message["role"] == "tool":
            turns += [waiting.pop(0), message]
        else:
            turns.append(message)
    return turns


def _plain_turns(read: Json) -> list[Json]:
    """Earlier calls are told in prose: after a turn of JSON, a small model answers in JSON."""
    messages, tools = read["messages"], callable_tools(read)
    turns: list[Json] = []
    for message in messages:
        if message["role"] == "tool":
            _tell(turns, f"The result of {message['name']} is: {message['content']}")
        elif message["role"] == "user":
            _tell(turns, message["content"])
        else:
            lines = [message["content"]] if message["content"] else []
            for call in message.get("tool_calls", ()):
                lines.append(f"I will call {call['name']} with {call['arguments']}.")
            turns.append({"role": message["role"], "content": "\n".join(lines)})
    if tools:
        listing = "\n".join(map(_signature, tools))
        _tell(turns, f"Answer with a call of one of these tools, in JSON:\n{listing}")
    elif messages[-1]["role"] == "tool" and "schema" not in read:
        _tell(turns, "Tell me the result in plain words.")
    return turns


def _tell(turns: list[Json], text: str) -> None:
    """Add words of the user. Some templates refuse two turns of one role in a row."""
    if turns and turns[-1]["role"] == "user":
        turns[-1]["content"] += f"\n\n{text}"
    else:
        turns.append({"role": "user", "content": text})


def _signature(tool: Json) -> str:
    names = ", ".join(json.loads(tool["parameters"]).get("properties", ()))
    return f"{tool['name']}({names}): {tool['description']}"
