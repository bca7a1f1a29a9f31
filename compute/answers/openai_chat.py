"""From OpenAI's parameters to the arguments of a skill, and from an output to OpenAI's shapes.

The hub and the files of batches share this. A parameter is followed, or cannot change the answer,
or is refused.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import accumulate
from typing import Any, Final

from compute.answers.openai_tools import (
    allows_text,
    chat_calls,
    has_only_calls,
    match_results,
    read_calls,
    read_tools,
)
from compute.answers.samplers import SAMPLERS, asked_samplers
from compute.answers.skills import NUMBER_MAX, Json, malformed, read_number
from compute.answers.thinking import BUDGET, SWITCH, THOUGHT, THOUGHT_TOKENS, without_thinking
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

_FIRST_SAMPLING: Final = ("temperature", "top_p", "seed", "max_tokens", "stop")
SAMPLING: Final = (*_FIRST_SAMPLING, *SAMPLERS, "repetition_penalty")
THINKING_PARAMETERS: Final = (SWITCH, BUDGET, "thinking_budget_tokens", "chat_template_kwargs")
_PLAIN_PARAMETERS: Final = (
    *_FIRST_SAMPLING,
    *("messages", "max_completion_tokens", "logprobs", "top_logprobs"),
)
_TOOL_PARAMETERS: Final = (*_PLAIN_PARAMETERS, "response_format", "tool_choice")
CHAT_PARAMETERS: Final = (*_TOOL_PARAMETERS, *SAMPLING, *THINKING_PARAMETERS)
STEERING: Final[Mapping[str, list[Any]]] = {
    **{name: [0] for name in ("frequency_penalty", "presence_penalty", "min_p")},
    "best_of": [1],
    "logit_bias": [{}],
    "repetition_penalty": [1],
    "top_k": [0, -1],
}
"""Ways to choose tokens that version 4 of answers lacks, with the values that ask for nothing."""
_NEUTRAL: Final[Mapping[str, list[Any]]] = {
    **STEERING,
    "background": [False],
    "context_management": [[]],
    "modalities": [["text"]],
    "n": [1],
    "response_format": [{"type": "text"}],
    "stream": [False],
    "suffix": [""],
    "truncation": ["disabled", "auto"],
}
_HINTS: Final = (
    *("model", "user", "safety_identifier", "metadata", "store", "service_tier", "access_programs"),
    *("prompt_cache_key", "prompt_cache_options", "prompt_cache_retention", "prediction"),
    *("tools", "functions", "parallel_tool_calls", "max_tool_calls", "image"),
    *("reasoning", "reasoning_effort", "verbosity", "stream_options", "background_options"),
)
_TYPES: Final = {
    **dict.fromkeys(("stream", "store", "echo", "truncate"), (bool, "true or false")),
    **dict.fromkeys(("stream_options", "response_format", "text"), (dict, "an object")),
    **dict.fromkeys(("messages", "tools", "functions", "include"), (list, "a list")),
    **dict.fromkeys(("instructions", "previous_response_id"), (str, "a text")),
}
_SEED: Final = {"type": "integer", "minimum": -(2**63), "maximum": 2**64 - 1}
_ALTERNATIVES: Final = {"type": "integer", "minimum": 0, "maximum": 20, "default": 0}
_EFFORTS: Final = ("minimal", "low", "medium", "high", "xhigh", "max")
"""They switch thinking on. Any other value is passed over, as AIOS 0.14 did with all."""
_TEXT_PARTS: Final = ("text", "input_text", "output_text")


def chat_arguments(body: Json, version: int = 3) -> Json:
    """Those of `ChatSkill`, for the body of a chat completion. Raises as `check_parameters`.

    version: of answers. Before 3, offered tools are dropped, and JSON and calls are refused.
    Before 5, thoughts and the wish for them are dropped, and the samplers are refused.
    """
    if version < 3:
        return without_thinking(_read_plain_chat(check_parameters(body, _PLAIN_PARAMETERS)))
    given = check_parameters(body, CHAT_PARAMETERS if version >= 5 else _TOOL_PARAMETERS)
    chat = read_chat(given) | schema_argument(given.get("response_format"), "response_format")
    return chat if version >= 5 else without_thinking(chat)


def chat_completion(output: Json, id: str, model: str, created: int = 0) -> Json:
    content = None if has_only_calls(output) else output["text"]
    message = {"role": "assistant", "content": content, "refusal": None}
    if THOUGHT in output:
        message[THOUGHT] = output[THOUGHT]
    if calls := chat_calls(output, id):
        message["tool_calls"] = calls
    logprobs = {"content": output["logprobs"], "refusal": None} if "logprobs" in output else None
    choice = {"index": 0, "message": message, "logprobs": logprobs}
    choice["finish_reason"] = output["finish_reason"]
    head = {"id": id, "created": created, "model": model, "object": "chat.completion"}
    return head | {"choices": [choice], "usage": usage_of([output])}


def usage_of(outputs: Sequence[Json]) -> Json:
    read, written = (sum(own[f"{side}_tokens"] for own in outputs) for side in ("input", "output"))
    usage = {"prompt_tokens": read, "completion_tokens": written, "total_tokens": read + written}
    if counts := [own[THOUGHT_TOKENS] for own in outputs if THOUGHT_TOKENS in own]:
        usage["completion_tokens_details"] = {THOUGHT_TOKENS: sum(counts)}
    return usage


def thought_items(output: Json, answer_id: str) -> list[Json]:
    """The item of a response that has its thought, unless that is empty."""
    if not output.get(THOUGHT):
        return []
    content = [{"type": "reasoning_text", "text": output[THOUGHT]}]
    id = "rs_" + answer_id.removeprefix("resp_")
    return [{"id": id, "type": "reasoning", "summary": [], "content": content}]


def completion_logprobs(output: Json) -> Json | None:
    """In the columns of `/v1/completions`, where the alternatives include the token itself."""
    if (entries := output.get("logprobs")) is None:
        return None
    tops: list[Json] = [{} for _ in entries]
    for top, entry in zip(tops, entries, strict=True):
        for own in () if entry["logprob"] is None else (*entry["top_logprobs"], entry):
            top.setdefault(own["token"], own["logprob"])
    # In UTF-8, every byte but 10xxxxxx begins a character.
    lengths = [sum(byte >> 6 != 0b10 for byte in entry["bytes"]) for entry in entries]
    return {
        "tokens": [entry["token"] for entry in entries],
        "token_logprobs": [entry["logprob"] for entry in entries],
        "top_logprobs": [top or None for top in tops],
        "text_offset": list(accumulate(lengths, initial=0))[:-1],
    }


def unsupported(name: str, why: str = "") -> Invalid:
    message = why or f"AIOS cannot honour the parameter {quoted(name)}; leave it out"
    return Invalid("unsupported_parameter", message, param=name[:64])


def check_parameters(body: Json, own: Collection[str]) -> Json:
    """Those that are not null. Raises Invalid: `unsupported_parameter`, `question_malformed`."""
    given = {name: value for name, value in body.items() if value is not None}
    for name, value in given.items():
        if name in ("tool_choice", "function_call") and name not in own:
            if not allows_text(value):
                why = f'`{name}` cannot demand a call here; let it be "auto"'
                raise unsupported(name, why)
        elif name not in own and name not in _HINTS and value not in _NEUTRAL.get(name, ()):
            raise unsupported(name)
        if name in _TYPES and not isinstance(value, _TYPES[name][0]):
            raise malformed(f"`{name}` must be {_TYPES[name][1]}", name)
    return given


def read_chat(given: Json) -> Json:
    """All arguments but the schema. given: as `check_parameters` returns it."""
    options = read_chat_options(given)
    turns = [read_message(message, "messages") for message in given.get("messages", ())]
    return {"messages": match_results(turns, "messages"), **options}


def read_chat_options(given: Json) -> Json:
    arguments = read_sampling(given) | read_tools(given) | _read_thinking(given)
    if "max_completion_tokens" in given:
        arguments["max_tokens"] = given["max_completion_tokens"]
    if given.get("logprobs", False) not in (True, False):
        raise malformed("`logprobs` must be true or false", "logprobs")
    if (top := read_number(given, "top_logprobs", _ALTERNATIVES)) or given.get("logprobs"):
        arguments["logprobs"] = top
    return arguments


def schema_argument(form: Any, param: str) -> Json:
    """What a format asks of a chat. Raises Invalid(`unsupported_parameter`)."""
    match form:
        case None | {"type": "text"}:
            return {}
        case {"type": "json_object"}:
            return {"schema": {"type": "object"}}
        case {"type": "json_schema", "json_schema": {"schema": dict(schema)}}:
            return {"schema": schema}
        case {"type": "json_schema", "schema": dict(schema)}:
            return {"schema": schema}
    why = "a format is `text`, `json_object`, or `json_schema` with an object as its `schema`"
    raise unsupported(param, why)


def read_sampling(given: Json) -> Json:
    arguments: Json = {name: given[name] for name in _FIRST_SAMPLING if name in given}
    arguments |= asked_samplers({"repeat_penalty": given.get("repetition_penalty")} | given)
    if (seed := read_number(given, "seed", _SEED)) is not None:
        arguments["seed"] = seed & NUMBER_MAX
    stop = arguments.pop("stop", [])
    stops = [own for own in (stop if isinstance(stop, list) else [stop]) if own != ""]
    return arguments | ({"stop": stops} if stops else {})


def with_usual_messages(body: Json) -> Json:
    """The body of a chat completion, with `usual_message` for each of its messages."""
    if not isinstance(messages := body.get("messages"), list):
        return body
    return body | {"messages": list(map(usual_message, messages))}


def usual_message(message: Any) -> Any:
    """For `read_message`: a refusal as text, and a legacy `function_call` as that of a tool."""
    match message:
        case {"role": "function", "name": str(name)}:
            return {"role": "tool", "tool_call_id": name, "content": message.get("content") or ""}
        case {"role": "assistant"}:
            usual, content = dict(message), message.get("content")
            if isinstance(content, list) and content:
                usual["content"] = list(map(_usual_part, content))
            elif content in (None, "", []):
                usual["content"] = message.get("refusal") or ""
            if (
                isinstance(call := usual.get("function_call"), dict)
                and call
                and not usual.get("tool_calls")
            ):
                usual["tool_calls"] = [{"id": call.get("name"), "function": call}]
                del usual["function_call"]
            return usual
    return message


def _usual_part(part: Any) -> Any:
    is_refusal = isinstance(part, dict) and part.get("type") == "refusal"
    return {"type": "text", "text": part.get("refusal")} if is_refusal else part


def read_message(message: Any, param: str) -> Json:
    """For `match_results`. Raises Invalid: `question_malformed`, `unsupported_parameter`."""
    if not isinstance(message, dict):
        raise malformed("a message must be an object with `role` and `content`", param)
    role, calls = message.get("role"), message.get("tool_calls")
    is_foreign = role == "function" or message.get("type", "message") != "message"
    if is_foreign or message.get("function_call") or message.get("audio"):
        raise unsupported(param, "a message can have only a text, `tool_calls`, or a tool's result")
    content = message.get("content")
    text = "" if calls and content is None else _read_content(content, param)
    if role not in ("system", "developer", "user", "assistant", "tool") or text is None:
        raise malformed("a message needs a `role` and a text as `content`", param)
    turn: Json = {"role": "system" if role == "developer" else role, "content": text}
    if calls:
        if role != "assistant":
            raise malformed("only a message of the assistant can have `tool_calls`", param)
        turn["tool_calls"] = read_calls(calls, param)
    # Some servers call it `reasoning`, and their clients send that back.
    thought = message.get(THOUGHT) or message.get("reasoning")
    if role == "assistant" and thought and isinstance(thought, str):
        turn[THOUGHT] = thought
    if role == "tool":
        if not isinstance(message.get("tool_call_id"), str):
            raise malformed("a tool's result needs the id of its call", param)
        turn["id"] = message["tool_call_id"]
    return turn


def _read_thinking(given: Json) -> Json:
    """As in llama.cpp, the effort `none` goes before the switch. No other effort sets a budget."""
    if not isinstance(variables := given.get("chat_template_kwargs", {}), dict):
        raise malformed("`chat_template_kwargs` must be an object", "chat_template_kwargs")
    if others := variables.keys() - {SWITCH}:
        why = f"a template can be given only `{SWITCH}`, and not {quoted(min(others))}"
        raise unsupported("chat_template_kwargs", why)
    effort, switch = given.get("reasoning_effort"), variables.get(SWITCH, given.get(SWITCH))
    if isinstance(given.get("reasoning"), dict):
        effort = given["reasoning"].get("effort") or effort
    if effort == "none" or (effort in _EFFORTS and switch is None):
        switch = effort != "none"
    read = {SWITCH: switch, BUDGET: given.get(BUDGET, given.get("thinking_budget_tokens"))}
    return {name: value for name, value in read.items() if value is not None}


def _read_plain_chat(given: Json) -> Json:
    options, messages = read_chat_options(given | {"tools": [], "tool_choice": "none"}), []
    for message in given.get("messages", ()):
        fields = message if isinstance(message, dict) else {}
        if fields.get("role") == "tool" or fields.get("tool_calls"):
            raise unsupported("messages", "a message can have only a role and a text")
        messages.append(read_message(message, "messages"))
    return {"messages": messages, **options}


def _read_content(content: Any, param: str) -> str | None:
    if not isinstance(content, list):
        return content if isinstance(content, str) else None
    if not all(isinstance(part, dict) and part.get("type") in _TEXT_PARTS for part in content):
        raise unsupported(param, "a message can have only text")
    texts = [part.get("text") for part in content]
    return "\n".join(texts) if all(isinstance(text, str) for text in texts) else None
