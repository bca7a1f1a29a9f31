"""OpenAI's `/v1/responses`. A request can refer to the turns that `compute.hub.kept` has."""

import time
from typing import Any, Final

from starlette.routing import Route

from compute.answers.api import read_chat, read_message
from compute.answers.skills import Json, canonical, malformed
from compute.hub.hub import Hub
from compute.hub.protocols.http import BODY_BYTES_MAX, HubCall, HubEndpoint, HubFault, openai_error
from compute.hub.protocols.openai import ChatReply, read_format, read_request, reply
from p2p_aios.errors import Invalid

_OWN: Final = (
    *("input", "instructions", "previous_response_id", "stream", "text", "include"),
    *("temperature", "top_p", "seed", "stop", "max_output_tokens", "top_logprobs"),
)
_ECHOED: Final[Json] = {
    "instructions": None,
    "max_output_tokens": None,
    "metadata": {},
    "parallel_tool_calls": True,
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
    **dict.fromkeys(("frequency_penalty", "presence_penalty"), 0),
    "background": False,
    "object": "response",
    "service_tier": "default",
    "tools": [],
    "truncation": "disabled",
}
_REFERENCES: Final = ("item_reference", None)
_GONE: Final = (
    "nothing is stored under this id, or no longer; send the whole conversation, as clients do "
    "with `store: false`"
)


def routes(hub: Hub) -> list[Route]:
    endpoint = HubEndpoint(hub, "openai", _respond, _describe_error)
    return [Route("/v1/responses", endpoint, methods=["POST"])]


async def _respond(hub: Hub, call: HubCall) -> Json | None:
    agent, body = await read_request(hub, call, _OWN)
    selection = read_format(agent, body.get("text", {}).get("format"), "text")
    turns, instructions = _read_turns(hub, call, body), body.get("instructions")
    chat = {
        "messages": ([{"role": "system", "content": instructions}] if instructions else []) + turns,
        "max_tokens": body.get("max_output_tokens"),
        "logprobs": "message.output_text.logprobs" in body.get("include", ()),
    }
    draft = _ResponseDraft(call, agent.name, body)
    on_text = draft.tell if body.get("stream") else None
    (said,) = await reply(hub, call, agent, [read_chat(body | chat)], on_text, selection)
    turns.append({"role": "assistant", "content": said.output["text"]})
    if body.get("store", True):
        hub.kept.keep(call.caller, [f"turns resp_{call.id}"], turns)
        hub.kept.keep(call.caller, [f"turns msg_{call.id}"], turns[-1:])
    if on_text is None:
        return draft.whole(said)
    await draft.end(said)
    return None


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
                added = [read_message(item, "input")]
        turns += added
        size += sum(len(turn["role"]) + len(turn["content"]) for turn in added)
        if size > BODY_BYTES_MAX:
            raise Invalid("question_too_large", "the conversation is too long", param="input")
    return turns


class _ResponseDraft:
    """A response with one message, which has one text."""

    def __init__(self, call: HubCall, model: str, body: Json) -> None:
        self._call, self._item = call, f"msg_{call.id}"
        self._place = {"item_id": self._item, "output_index": 0, "content_index": 0}
        echoed = {name: body.get(name, default) for name, default in _ECHOED.items()}
        if not isinstance(echoed["metadata"], dict):  # The response would fail its own check.
            echoed["metadata"] = {}
        canonical(echoed)  # refuses what is no JSON, such as 1e999
        self._begun = {
            **_FIXED,
            **echoed,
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
            "output_tokens_details": {"reasoning_tokens": 0},
            "total_tokens": read + written,
        }
        return self._begun | {
            "status": status,
            "completed_at": None if is_cut else int(time.time()),
            "incomplete_details": {"reason": "max_output_tokens"} if is_cut else None,
            "output": [self._message(status, [_part(said.output)])],
            "usage": usage,
            **said.extras,
        }

    async def tell(self, piece: str) -> None:
        await self._begin()
        await self._emit("output_text.delta", **self._place, delta=piece, logprobs=[])

    async def end(self, said: ChatReply) -> None:
        await self._begin()
        whole = self.whole(said)
        text, logprobs = said.output["text"], said.output.get("logprobs", [])
        if logprobs:
            await self._emit("output_text.delta", **self._place, delta="", logprobs=logprobs)
        await self._emit("output_text.done", **self._place, text=text, logprobs=logprobs)
        await self._emit("content_part.done", **self._place, part=_part(said.output))
        await self._emit("output_item.done", output_index=0, item=whole["output"][0])
        await self._emit(whole["status"], response=whole)

    async def _begin(self) -> None:
        if not self._call.is_streaming:
            await self._emit("created", response=self._begun)
            await self._emit("in_progress", response=self._begun)
            item = self._message("in_progress", [])
            await self._emit("output_item.added", output_index=0, item=item)
            await self._emit("content_part.added", **self._place, part=_part({"text": ""}))

    async def _emit(self, name: str, **fields: Any) -> None:
        event = _event(self._call, f"response.{name}") | fields
        await self._call.emit(event, event["type"])

    def _message(self, status: str, content: list[Json]) -> Json:
        item = {"id": self._item, "type": "message", "role": "assistant"}
        return item | {"status": status, "content": content}


def _part(output: Json) -> Json:
    text, logprobs = output["text"], output.get("logprobs", [])
    return {"type": "output_text", "text": text, "annotations": [], "logprobs": logprobs}


def _event(call: HubCall, kind: str) -> Json:
    call.state["events"] = number = call.state.get("events", -1) + 1
    return {"type": kind, "sequence_number": number}


def _describe_error(call: HubCall, fault: HubFault) -> tuple[int, Json]:
    status, body = openai_error(call, fault)
    return status, body["error"] | body | _event(call, "error") if call.is_streaming else body
