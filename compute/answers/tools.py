"""Tools, their calls and their results, as the arguments of a chat have them."""

import json
import re
from typing import Any, Final

from compute.answers.json_schemas import PARTS_MAX, count_parts, read_schema
from compute.answers.skills import TEXT, Json, array, canonical, malformed, parse_object, record
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

TOOLS_MAX: Final = 64
CALLS_MAX: Final = 8
"""In one answer."""
ARGUMENTS_DEPTH_MAX: Final = 64
UNUSED: Final = (
    "The tools were not used: this model knows no tools, or cannot take these. "
    'With `tool_choice` "required", it calls one or the request is refused with the reason.'
)
_NAME: Final = re.compile(r"[A-Za-z0-9_.-]{1,128}")
_CHOICES: Final = ("auto", "none", "required")
_SCHEMA: Final = {"anyOf": [{"type": "object"}, TEXT]}
_TOOL: Final = record({"name": TEXT, "description": TEXT, "parameters": _SCHEMA}, ["name"])
_ANNOTATIONS: Final = frozenset({"$schema", "title", "description"})
CALLS: Final = array(record({"name": TEXT, "arguments": TEXT}))
ADDED_ARGUMENTS: Final = {
    "schema": _SCHEMA,
    "tools": array(_TOOL) | {"maxItems": TOOLS_MAX},
    "tool_choice": {"anyOf": [TEXT | {"enum": list(_CHOICES)}, record({"name": TEXT})]},
    "parallel_tool_calls": {"type": "boolean", "default": True},
}
"""Those that version 2 of a chat lacks, with their JSON Schemas."""


def find_addition(read: Json) -> str | None:
    """What version 2 lacks. read: the arguments of a chat, as its skill has read them."""
    if name := next((name for name in ADDED_ARGUMENTS if name in read), None):
        return f"`{name}`"
    has_calls = any(map(is_about_tools, read.get("messages", ())))
    return "tool calls in `messages`" if has_calls else None


def are_unused(given: Json, read: Json) -> bool:
    """Whether the model was free to call tools that it is not shown."""
    is_free = given.get("tool_choice") in (None, "auto")
    return is_free and bool(given.get("tools")) and "messages" in read and "tools" not in read


def is_about_tools(message: Any) -> bool:
    return isinstance(message, dict) and (message.get("role") == "tool" or "tool_calls" in message)


def read_choice(arguments: Json) -> str | Json:
    """Raises Invalid(`question_malformed`)."""
    match choice := arguments.get("tool_choice"):
        case None:
            return "auto"
        case str() if choice in _CHOICES:
            return choice
        case {"name": str(name), **others} if not others:
            return {"name": name}
    why = '`tool_choice` must be "auto", "none", "required", or an object with a `name`'
    raise malformed(why, "tool_choice")


def read_offer(arguments: Json) -> Json:
    """`tools`, with `tool_choice` and `parallel_tool_calls` unless they have their defaults.

    Raises Invalid: `question_malformed`, `schema_unsupported`.
    """
    given = arguments.get("tools")
    if not isinstance(given, list) or not 0 < len(given) <= TOOLS_MAX:
        raise malformed(f"a call needs `tools`, a list of 1 to {TOOLS_MAX} tools", "tools")
    offer: Json = {"tools": _read_tools(given)}
    names = {tool["name"] for tool in offer["tools"]}
    if len(names) < len(given):
        raise malformed("two of the `tools` have the same name", "tools")
    choice = read_choice(arguments)
    if isinstance(choice, dict) and choice["name"] not in names:
        raise malformed(f"none of the `tools` is named {quoted(choice['name'])}", "tool_choice")
    if choice != "auto":
        offer["tool_choice"] = choice
    if not isinstance(is_parallel := arguments.get("parallel_tool_calls"), bool | None):
        raise malformed("`parallel_tool_calls` must be true or false", "parallel_tool_calls")
    if is_parallel is False:
        offer["parallel_tool_calls"] = False
    return offer


def callable_tools(read: Json) -> list[Json]:
    """Those that `tool_choice` leaves to the model."""
    tools: list[Json] = read.get("tools", [])
    if isinstance(choice := read.get("tool_choice"), dict):
        return [tool for tool in tools if tool["name"] == choice["name"]]
    return tools


def read_tool_message(message: Json) -> Json:
    """One with calls, or with a result. Raises Invalid(`question_malformed`)."""
    match {"content": None} | message:
        case {"role": "tool", "name": name, "content": str(text), **others} if not others:
            return {"role": "tool", "name": _read_name(name, "messages"), "content": text}
        case {
            "role": "assistant",
            "content": str() | None as content,
            "tool_calls": list(calls),
            **others,
        } if not others:
            plain: Json = {"role": "assistant", "content": content or ""}
            return plain | {"tool_calls": list(map(_read_call, calls))} if calls else plain
    raise malformed(
        "a message of the role `tool` has a `name` and a `content`, and only one of the role "
        "`assistant` can have a list of `tool_calls`",
        "messages",
    )


def check_results(messages: list[Json]) -> None:
    """Only its place tells to which call a result belongs. Raises Invalid(`question_malformed`)."""
    why = "each tool call must be followed by its result, in the order of the calls"
    awaited: list[str] = []
    for message in messages:
        if message["role"] != "tool" and not awaited:
            awaited = [call["name"] for call in message.get("tool_calls", ())]
        elif not awaited or message.get("name") != awaited.pop(0):
            raise malformed(why, "messages")
    if awaited:
        raise malformed(why, "messages")


def _read_tools(given: list[Any]) -> list[Json]:
    """Together they may cost as much as one schema."""
    tools, parts = [], 0
    for tool in map(_read_tool, given):
        if (parts := parts + count_parts(tool["parameters"])) > PARTS_MAX:
            why = f"the `tools` are too costly: their schemas have more than {PARTS_MAX:,} parts"
            raise Invalid("schema_unsupported", why, param="tools")
        tools.append(tool)
    return tools


def _read_tool(tool: Any) -> Json:
    if not isinstance(tool, dict) or tool.keys() - _TOOL["properties"].keys():
        raise malformed("a tool is an object with `name`, `description` and `parameters`", "tools")
    name, description = _read_name(tool.get("name"), "tools"), tool.get("description")
    if not isinstance(description, str | None):
        raise malformed(f"the `description` of the tool {quoted(name)} must be a text", "tools")
    try:
        parameters = _read_parameters(tool.get("parameters"))
    except Invalid as fault:
        why = f"the tool {quoted(name)}: {fault.message}"
        raise Invalid(fault.code, why, param="tools") from None
    return {"name": name, "description": description or "", "parameters": parameters}


def _read_parameters(given: Any) -> str:
    text = read_schema({} if given is None else given, "parameters")
    schema = json.loads(text)
    if schema.get("type") == "object":
        return text
    match schema:
        # So Pydantic writes a class that contains itself.
        case {"$ref": str(reference), "$defs": dict(definitions), **others} if not others:
            if isinstance(root := definitions.get(reference.removeprefix("#/$defs/")), dict):
                schema = root | {"$defs": definitions}
    if schema.get("type", "object") != "object":
        raise malformed('`parameters` must have the type "object"')
    if schema.keys() <= _ANNOTATIONS:
        schema["properties"] = {}
    return read_schema({"type": "object"} | schema, "parameters")


def _read_name(name: Any, param: str) -> str:
    if not isinstance(name, str) or not _NAME.fullmatch(name):
        raise malformed("the name of a tool has 1 to 128 letters, digits, `_`, `-` or `.`", param)
    return name


def _read_call(call: Any) -> Json:
    match call:
        case {"name": name, "arguments": str(text), **others} if not others:
            # Some clients send an empty text for a tool without parameters.
            _check_arguments(text := text or "{}")
            return {"name": _read_name(name, "messages"), "arguments": text}
    raise malformed("a tool call has a `name`, and a JSON text as `arguments`", "messages")


def _check_arguments(text: str) -> None:
    what = "the `arguments` of a tool call"
    level: list[Any] = [arguments := parse_object(text, what)]
    for _ in range(ARGUMENTS_DEPTH_MAX):
        lists = [list(value.values()) if isinstance(value, dict) else value for value in level]
        level = [value for values in lists if isinstance(values, list) for value in values]
    if level:
        raise malformed(f"{what} may have {ARGUMENTS_DEPTH_MAX} levels", "messages")
    canonical(arguments)
