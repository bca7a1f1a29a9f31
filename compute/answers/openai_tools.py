"""OpenAI's tools, calls and results, to and from those of a chat.

A chat knows only functions, and no ids: its results stand in the order of their calls. Chat
completions nest the fields of a function under `function`, and responses do not. Both are read.
"""

from collections.abc import Sequence
from typing import Any, Final

from compute.answers.skills import Json, malformed
from compute.answers.tools import UNUSED
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

ONLY_FUNCTIONS: Final = (
    "Some tools were not used: the model can call only the entries of `tools` whose type is "
    "`function`."
)


def read_tools(given: Json) -> Json:
    """The arguments of a chat for the tools of a request. Raises Invalid(`unsupported_parameter`).

    The functions are left for the chat to check, because one that drops them refuses none.
    """
    choice, allowed = _read_choice(given.get("tool_choice", "auto"))
    functions = [_read_function(tool) for tool in given.get("tools", ()) if is_function(tool)]
    if allowed is not None:
        if choice == "required" and (unknown := allowed - set(map(_name_of, functions))):
            raise _unfit_choice(f"allows {quoted(min(unknown))}, which is not among `tools`")
        functions = [function for function in functions if _name_of(function) in allowed]
    if not functions:
        if choice not in ("auto", "none"):
            raise _unfit_choice("demands a call, but `tools` has no function for it")
        return {}
    arguments = {"tools": functions, "tool_choice": choice}
    if "parallel_tool_calls" in given:
        arguments["parallel_tool_calls"] = given["parallel_tool_calls"]
    return arguments


def is_function(tool: Any) -> bool:
    return isinstance(tool, dict) and tool.get("type", "function") == "function"


def allows_text(tool_choice: Any) -> bool:
    match tool_choice:
        case "none" | "auto" | {"mode": "auto"} | {"allowed_tools": {"mode": "auto"}}:
            return True
    return False


def tools_remark(body: Json, takes_functions: bool) -> Json:
    """`tools_unused`, if a checked request offers tools that never reach the model."""
    tools = [] if body.get("tool_choice") == "none" else body.get("tools") or []
    has_legacy = body.get("functions") and body.get("function_call") != "none"
    if not takes_functions:
        return {"tools_unused": UNUSED} if tools or has_legacy else {}
    is_any_dropped = has_legacy or not all(map(is_function, tools))
    return {"tools_unused": ONLY_FUNCTIONS} if is_any_dropped else {}


def read_calls(calls: Any, param: str) -> list[Json]:
    """Those of an earlier turn, with their ids. Raises Invalid(`question_malformed`)."""
    if not isinstance(calls, list):
        raise malformed("`tool_calls` must be a list", param)
    read = []
    for call in calls:
        match call:
            case {"id": str(id), "function": {"name": str(name), "arguments": str(arguments)}}:
                read.append({"id": id, "name": name, "arguments": arguments})
            case _:
                why = "a call needs its id, the `name` of a function and `arguments`, all as texts"
                raise malformed(why, param)
    return read


def match_results(turns: Sequence[Json], param: str) -> list[Json]:
    """The messages of a chat: without ids, and with results in the order of their calls.

    turns: as `read_message` gives them. Raises Invalid(`question_malformed`).
    """
    messages: list[Json] = []
    awaited: dict[str, Json] = {}
    for turn in turns:
        if turn["role"] == "tool":
            if turn["id"] not in awaited:
                why = f"no call with the id {quoted(turn['id'])} is waiting for a result"
                raise malformed(why, param)
            awaited.pop(turn["id"])["content"] = turn["content"]
        elif awaited:
            break
        elif calls := turn.get("tool_calls"):
            awaited = {call["id"]: {"role": "tool", "name": call["name"]} for call in calls}
            if len(awaited) < len(calls):
                raise malformed("two calls of one turn have the same id", param)
            messages += [turn | {"tool_calls": list(map(_bare_call, calls))}, *awaited.values()]
        else:
            messages.append(turn)
    if awaited:
        why = f"the call {quoted(next(iter(awaited)))} must be followed by its result"
        raise malformed(why, param)
    return messages


def chat_calls(output: Json, answer_id: str) -> list[Json]:
    """The `tool_calls` of a chat completion."""
    return [
        {"id": f"call_{_tag(answer_id, index)}", "type": "function", "function": _bare_call(call)}
        for index, call in enumerate(output.get("tool_calls", ()))
    ]


def call_items(output: Json, answer_id: str) -> list[Json]:
    """The items of a response that are calls."""
    items = []
    for index, call in enumerate(output.get("tool_calls", ())):
        tag = _tag(answer_id, index)
        ids = {"id": f"fc_{tag}", "call_id": f"call_{tag}"}
        items.append({**ids, "type": "function_call", "status": "completed", **_bare_call(call)})
    return items


def has_only_calls(output: Json) -> bool:
    """Then a chat completion has null as its content, and a response has no message."""
    return bool(output.get("tool_calls")) and output.get("text") == ""


def _tag(answer_id: str, index: int) -> str:
    """A hash, because tools see the id of a call, and that of the answer fetches its receipt."""
    return sha256(f"{answer_id} {index}".encode()).hex()[:32]


def _bare_call(call: Json) -> Json:
    return {"name": call["name"], "arguments": call["arguments"]}


def _read_choice(choice: Any) -> tuple[str | Json, set[str] | None]:
    """As a chat takes it, and the names of the allowed functions if it lists them."""
    if isinstance(choice, dict) and isinstance(choice.get("allowed_tools"), dict):
        choice = choice["allowed_tools"]
    match choice:
        case "auto" | "none" | "required":
            return choice, None
        case {"mode": "auto" | "required" as mode, "tools": list(tools)}:
            return mode, {_name_of(tool) for tool in tools if is_function(tool)}
        case {"mode": "auto"}:
            return "auto", None
        case {"type": "function"} if name := _name_of(choice):
            return {"name": name}, None
    raise _unfit_choice('must be "auto", "none", "required", a function, or `allowed_tools`')


def _read_function(tool: Json) -> Json:
    fields = _function_of(tool)
    return {name: fields.get(name) for name in ("name", "description", "parameters")}


def _function_of(tool: Json) -> Json:
    nested = tool.get("function")
    return nested if isinstance(nested, dict) else tool


def _name_of(tool: Json) -> str:
    name = _function_of(tool).get("name")
    return name if isinstance(name, str) else ""


def _unfit_choice(why: str) -> Invalid:
    return Invalid("unsupported_parameter", f"`tool_choice` {why}", param="tool_choice")
