"""OpenAI's `/v1/responses`. A request can refer to the turns that `compute.hub.kept` has."""

import json
import time
from functools import partial
from typing import Any, Final

from starlette.routing import Route

from compute.answers.api import (
    SAMPLING,
    THINKING_PARAMETERS,
    THOUGHT,
    THOUGHT_TOKENS,
    call_items,
    has_only_calls,
    is_function,
    match_results,
    read_chat_options,
    read_message,
    thought_items,
    unsupported,
    usual_message,
)
from compute.answers.skills import Json, canonical, malformed
from compute.hub.hub import Hub
from compute.hub.protocols.http import BODY_BYTES_MAX, HubCall, HubEndpoint, HubFault, openai_error
from compute.hub.protocols.openai import ChatReply, read_request, reply_to_chat
from p2p_aios.errors import Invalid

_OWN: Final = (
    *("input", "instructions", "previous_response_id", "stream", "text", "include", "tool_choice"),
    *(name for name in SAMPLING if name != "max_tokens"),
    *("max_output_tokens", "top_logprobs", *THINKING_PARAMETERS),
)
_ECHOED: Final[Json] = {
    "frequency_penalty": 0,
    "instructions": None,
    "max_output_tokens": None,
    "metadata": {},
    "parallel_tool_calls": True,
    "presence_penalty": 0,
    "previous_response_id": None,
    "prompt_cache_key": None,
    "safety_identifier": None,
    "store": True,
    "temperature": 0,
    "text": {"format": {"type": "text"}},
    "tool_choice": "auto",
    "top_logprobs": 0,
    "top_p": 1,
}
"""With their defaults."""
_FIXED: Final[Json] = {
    **dict.fromkeys(("error", "max_tool_calls", "reasoning")),
    "background": False,
    "object": "response",
    "service_tier": "default",
    "truncation": "disabled",
}
_REFERENCES: Final = ("item_reference", None)
_GONE: Final = (
    "nothing is stored under this id, or no longer; send the whole conversation, as clients do "
    "with `store: false`"
)


def routes(hub: Hub) -> list[Route]:
    own = partial(HubEndpoint, hub, "openai", describe_error=_describe_error)
    return [
        Route("/v1/responses", own(_respond), methods=["POST"]),
        Route("/v1/responses/{id}", own(_retrieve), methods=["GET"]),
    ]


async def _respond(hub: Hub, call: HubCall) -> Json | None:
    agent, body = await read_request(hub, call, _OWN)
    turns, instructions = _read_turns(hub, call, body), body.get("instructions")
    system = [{"role": "system", "content": instructions}] if instructions else []
    renamed = {
        "max_tokens": body.get("max_output_tokens"),
        "logprobs": "message.output_text.logprobs" in body.get("include", ()),
    }
    chat = read_chat_options(body | renamed)
    chat["messages"] = system + match_results(_join_calls(_join_thoughts(turns)), "input")
    draft = _ResponseDraft(call, agent.name, body)
    on_text = draft.tell if body.get("stream") else None
    call.payment.on_thought = draft.tell_thought if on_text else None
    whole = draft.whole(await reply_to_chat(hub, call, agent, body, chat, on_text))
    if body.get("store", True):
        _keep(hub, call, turns, whole)
    if on_text is None:
        return whole
    await draft.end(whole)
    return None


async def _retrieve(hub: Hub, call: HubCall) -> Json | None:
    for name, value in call.request.query_params.items():
        if (name, value) != ("stream", "false"):
            raise unsupported(name)
    if (whole := hub.kept.find(call.caller, f"response {call.request.path_params['id']}")) is None:
        why = "the hub has no such response for your key; it keeps one for an hour at most"
        raise Invalid("receipt_not_kept", why)
    return dict(whole)


def _keep(hub: Hub, call: HubCall, earlier: list[Json], whole: Json) -> None:
    added = {item["id"]: _read_item(item) for item in whole["output"]}
    hub.kept.keep(call.caller, [f"response {whole['id']}"], whole)
    hub.kept.keep(call.caller, [f"turns {whole['id']}"], [*earlier, *added.values()])
    for id, turn in added.items():
        hub.kept.keep(call.caller, [f"turns {id}"], [turn])


def _read_turns(hub: Hub, call: HubCall, body: Json) -> list[Json]:
    """As at OpenAI, the instructions of an earlier response are not among them."""
    items = body.get("input")
    items = [{"role": "user", "content": items}] if isinstance(items, str) else items
    if not isinstance(items, list):
        raise malformed("`input` must be a text, or a list of messages", "input")
    if previous := body.get("previous_response_id"):
        items = [{"id": previous}, *items]
    turns, size = [], 0
    for item in items:
        match item:
            case {"id": str(id)} if "role" not in item and item.get("type") in _REFERENCES:
                if (added := hub.kept.find(call.caller, f"turns {id}")) is None:
                    raise malformed(_GONE, "previous_response_id" if id == previous else "input")
            case _:
                added = [_read_item(item)]
        turns += added
        size += sum(map(_size_of, added))
        if size > BODY_BYTES_MAX:
            raise Invalid("question_too_large", "the conversation is too long", param="input")
    return turns


def _read_item(item: Any) -> Json:
    match item:
        case {"type": "reasoning"}:  # A summary, or what another server has encrypted, is left out.
            parts = item["content"] if isinstance(item.get("content"), list) else []
            texts = (part.get("text") for part in parts if isinstance(part, dict))
            return {THOUGHT: "".join(text for text in texts if isinstance(text, str))}
        case {"type": "function_call"}:
            calls = [{"id": item.get("call_id"), "function": item}]
            message = {"role": "assistant", "tool_calls": calls}
        case {"type": "function_call_output"}:
            result = {"tool_call_id": item.get("call_id"), "content": item.get("output")}
            message = {"role": "tool", **result}
        case _:
            message = usual_message(item)
    return read_message(message, "input")


def _size_of(turn: Json) -> int:
    called = [text for call in turn.get("tool_calls", ()) for text in call.values()]
    texts = [turn.get(name, "") for name in ("role", "content", "id", THOUGHT)]
    return sum(map(len, (*texts, *called)))


def _join_thoughts(turns: list[Json]) -> list[Json]:
    """A thought is an item of its own, which belongs to the answer after it."""
    joined: list[Json] = []
    thought: Json = {}
    for turn in turns:
        if "role" not in turn:
            thought = turn if turn[THOUGHT] else thought
        else:
            joined.append(thought | turn if turn["role"] == "assistant" else turn)
            thought = {}
    return joined


def _join_calls(turns: list[Json]) -> list[Json]:
    """The text and each call of one answer are items of their own, but one message of a chat."""
    joined: list[Json] = []
    for turn in turns:
        follows_answer = bool(joined) and joined[-1]["role"] == turn["role"] == "assistant"
        if follows_answer and ("tool_calls" in turn or "tool_calls" in joined[-1]):
            joined[-1]["content"] += turn["content"]
        else:
            joined.append({name: part for name, part in turn.items() if name != "tool_calls"})
        if "tool_calls" in turn:
            joined[-1].setdefault("tool_calls", []).extend(turn["tool_calls"])
    return joined


class _ResponseDraft:
    """A response: a thought, a message with one text, then the calls."""

    def __init__(self, call: HubCall, model: str, body: Json) -> None:
        self._call, self._item = call, f"msg_{call.id}"
        self._place = {"item_id": self._item, "output_index": 0, "content_index": 0}
        self._thought_place: Json | None = None
        self._thought, self._has_message = "", False
        echoed = {name: body.get(name, default) for name, default in _ECHOED.items()}
        if not isinstance(echoed["metadata"], dict):  # The response would fail its own check.
            echoed["metadata"] = {}
        canonical(echoed)  # refuses what is no JSON, such as 1e999
        self._begun = {
            **_FIXED,
            **echoed,
            "tools": _echo_functions(body),
            **dict.fromkeys(("completed_at", "incomplete_details", "usage")),
            "id": f"resp_{call.id}",
            "created_at": int(time.time()),
            "model": model,
            "status": "in_progress",
            "output": [],
        }

    def whole(self, said: ChatReply) -> Json:
        is_cut = said.output["finish_reason"] == "length"
        read, written = said.output["input_tokens"], said.output["output_tokens"]
        status = "incomplete" if is_cut else "completed"
        usage = {
            "input_tokens": read,
            "input_tokens_details": {"cached_tokens": 0, "cache_write_tokens": 0},
            "output_tokens": written,
            "output_tokens_details": {THOUGHT_TOKENS: said.output.get(THOUGHT_TOKENS, 0)},
            "total_tokens": read + written,
        }
        messages = (
            [] if has_only_calls(said.output) else [self._message(status, [_part(said.output)])]
        )
        id = self._begun["id"]
        return self._begun | {
            "status": status,
            "completed_at": None if is_cut else int(time.time()),
            "incomplete_details": {"reason": "max_output_tokens"} if is_cut else None,
            "output": [*thought_items(said.output, id), *messages, *call_items(said.output, id)],
            "usage": usage,
            **said.extras,
        }

    async def tell_thought(self, piece: str) -> None:
        await self._begin()
        if self._thought_place is None:
            (item,) = thought_items({THOUGHT: piece}, self._begun["id"])
            self._thought_place = place = self._place | {"item_id": item["id"]}
            self._place = self._place | {"output_index": 1}
            await self._emit("output_item.added", output_index=0, item=item | {"content": []})
            await self._emit("content_part.added", **place, part=item["content"][0] | {"text": ""})
        self._thought += piece
        await self._emit("reasoning_text.delta", **self._thought_place, delta=piece)

    async def tell(self, piece: str) -> None:
        if piece:
            await self._begin_message()
            await self._emit("output_text.delta", **self._place, delta=piece, logprobs=[])

    async def end(self, whole: Json) -> None:
        await self._begin()
        await self._end_thought()
        for index, item in enumerate(whole["output"]):
            if item["type"] == "message":
                await self._begin_message()
                await self._end_text(item["content"][0])
            elif item["type"] == "function_call":
                await self._tell_call(index, item)
            if item["type"] != "reasoning":
                await self._emit("output_item.done", output_index=index, item=item)
        await self._emit(whole["status"], response=whole)

    async def _begin(self) -> None:
        if not self._call.is_streaming:
            await self._emit("created", response=self._begun)
            await self._emit("in_progress", response=self._begun)

    async def _end_thought(self) -> None:
        if (place := self._thought_place) is not None:
            self._thought_place = None
            (item,) = thought_items({THOUGHT: self._thought}, self._begun["id"])
            await self._emit("reasoning_text.done", **place, text=self._thought)
            await self._emit("content_part.done", **place, part=item["content"][0])
            await self._emit("output_item.done", output_index=0, item=item)

    async def _begin_message(self) -> None:
        if not self._has_message:
            self._has_message = True
            await self._begin()
            await self._end_thought()
            index, item = self._place["output_index"], self._message("in_progress", [])
            await self._emit("output_item.added", output_index=index, item=item)
            await self._emit("content_part.added", **self._place, part=_part({"text": ""}))

    async def _end_text(self, part: Json) -> None:
        if logprobs := part["logprobs"]:
            await self._emit("output_text.delta", **self._place, delta="", logprobs=logprobs)
        await self._emit("output_text.done", **self._place, text=part["text"], logprobs=logprobs)
        await self._emit("content_part.done", **self._place, part=part)

    async def _tell_call(self, index: int, item: Json) -> None:
        begun = item | {"status": "in_progress", "arguments": ""}
        place = {"item_id": item["id"], "output_index": index}
        called = {"name": item["name"], "arguments": item["arguments"]}
        await self._emit("output_item.added", output_index=index, item=begun)
        await self._emit("function_call_arguments.delta", **place, delta=item["arguments"])
        await self._emit("function_call_arguments.done", **place, **called)

    async def _emit(self, kind: str, **fields: Any) -> None:
        event = _event(self._call, f"response.{kind}") | fields
        await self._call.emit(event, event["type"])

    def _message(self, status: str, content: list[Json]) -> Json:
        item = {"id": self._item, "type": "message", "role": "assistant"}
        return item | {"status": status, "content": content}


def _echo_functions(body: Json) -> list[Json]:
    functions = list(filter(is_function, body.get("tools", ())))
    try:
        json.dumps(functions, allow_nan=False)
    except ValueError, RecursionError:  # Tools that are dropped never fail a request.
        return []
    return functions


def _part(output: Json) -> Json:
    text, logprobs = output["text"], output.get("logprobs", [])
    return {"type": "output_text", "text": text, "annotations": [], "logprobs": logprobs}


def _event(call: HubCall, kind: str) -> Json:
    call.state["events"] = number = call.state.get("events", -1) + 1
    return {"type": kind, "sequence_number": number}


def _describe_error(call: HubCall, fault: HubFault) -> tuple[int, Json]:
    status, body = openai_error(call, fault)
    return status, body["error"] | body | _event(call, "error") if call.is_streaming else body
