"""OpenAI's `/v1/responses`. The hub stores none, so a request brings its whole conversation."""

import secrets
import time
from typing import Any, Final

from starlette.routing import Route

from compute.answers.skills import Json, canonical, malformed
from compute.hub.hub import Hub
from compute.hub.protocols.http import HubCall, HubEndpoint, HubFault, openai_error
from compute.hub.protocols.openai import (
    NEUTRAL,
    ChatReply,
    NeutralValues,
    check_parameters,
    formats_of,
    read_message,
    reply,
    unsupported,
)

_OWN: Final = ("model", "input", "instructions", "stream", "text", "seed")
_ECHOED: Final[Json] = {
    "instructions": None,
    "max_output_tokens": None,
    "metadata": {},
    "parallel_tool_calls": True,
    "prompt_cache_key": None,
    "safety_identifier": None,
    "temperature": 0,
    "text": {"format": {"type": "text"}},
    "tool_choice": "auto",
    "top_p": 1,
}
"""With their defaults."""
_FIXED: Final[Json] = {
    **dict.fromkeys(("error", "max_tool_calls", "previous_response_id", "reasoning")),
    **dict.fromkeys(("frequency_penalty", "presence_penalty", "top_logprobs"), 0),
    **dict.fromkeys(("background", "store"), False),
    "object": "response",
    "service_tier": "default",
    "tools": [],
    "truncation": "disabled",
}
_NEUTRAL: Final[NeutralValues] = {
    **NEUTRAL,
    "background": [False],
    "include": [[]],
    "stream_options": [{}, {"include_obfuscation": False}],
    "truncation": ["disabled"],
}


def routes(hub: Hub) -> list[Route]:
    endpoint = HubEndpoint(hub, "openai", _respond, _describe_error)
    return [Route("/v1/responses", endpoint, methods=["POST"])]


async def _respond(hub: Hub, call: HubCall) -> Json | None:
    own = (*_OWN, "temperature", "top_p", "max_output_tokens")
    body = check_parameters(await call.read(), own, _NEUTRAL)
    agent = hub.agent(body["model"])
    if body.get("text", {}) not in [{}, *({"format": form} for form in formats_of(agent))]:
        raise unsupported("text")
    options = {name: body.get(name) for name in ("temperature", "top_p", "seed")}
    options["max_tokens"] = body.get("max_output_tokens")
    draft = _ResponseDraft(call, agent.name, body)
    on_text = draft.tell if body.get("stream") else None
    said = await reply(hub, call, agent, _messages_of(body), options, on_text)
    if on_text is None:
        return draft.whole(said)
    await draft.end(said)
    return None


def _messages_of(body: Json) -> list[Json]:
    items = body.get("input")
    items = [{"role": "user", "content": items}] if isinstance(items, str) else items
    if not isinstance(items, list):
        raise malformed("`input` must be a text, or a list of messages", "input")
    if not isinstance(instructions := body.get("instructions", ""), str):
        raise malformed("`instructions` must be a text", "instructions")
    first = [{"role": "system", "content": instructions}] if instructions else []
    return first + [read_message(item, "input") for item in items]


class _ResponseDraft:
    """A response with one message, which has one text."""

    def __init__(self, call: HubCall, model: str, body: Json) -> None:
        self._call, self._item = call, f"msg_{secrets.token_hex(12)}"
        self._place = {"item_id": self._item, "output_index": 0, "content_index": 0}
        echoed = {name: body.get(name, default) for name, default in _ECHOED.items()}
        canonical(echoed)  # refuses what is no JSON, such as 1e999
        self._begun = {
            **_FIXED,
            **echoed,
            **dict.fromkeys(("completed_at", "incomplete_details", "usage")),
            "id": f"resp_{secrets.token_hex(12)}",
            "created_at": int(time.time()),
            "model": model,
            "status": "in_progress",
            "output": [],
        }

    def whole(self, said: ChatReply) -> Json:
        status = "incomplete" if said.is_cut else "completed"
        usage = {
            "input_tokens": said.input_tokens,
            "input_tokens_details": {"cached_tokens": 0, "cache_write_tokens": 0},
            "output_tokens": said.output_tokens,
            "output_tokens_details": {"reasoning_tokens": 0},
            "total_tokens": said.input_tokens + said.output_tokens,
        }
        return self._begun | {
            "status": status,
            "completed_at": None if said.is_cut else int(time.time()),
            "incomplete_details": {"reason": "max_output_tokens"} if said.is_cut else None,
            "output": [self._message(status, [_part(said.text)])],
            "usage": usage,
            **said.answer.extras,
        }

    async def tell(self, piece: str) -> None:
        await self._begin()
        await self._emit("output_text.delta", **self._place, delta=piece, logprobs=[])

    async def end(self, said: ChatReply) -> None:
        await self._begin()
        whole = self.whole(said)
        await self._emit("output_text.done", **self._place, text=said.text, logprobs=[])
        await self._emit("content_part.done", **self._place, part=_part(said.text))
        await self._emit("output_item.done", output_index=0, item=whole["output"][0])
        await self._emit(whole["status"], response=whole)

    async def _begin(self) -> None:
        if not self._call.is_streaming:
            await self._emit("created", response=self._begun)
            await self._emit("in_progress", response=self._begun)
            item = self._message("in_progress", [])
            await self._emit("output_item.added", output_index=0, item=item)
            await self._emit("content_part.added", **self._place, part=_part(""))

    async def _emit(self, name: str, **fields: Any) -> None:
        event = _event(self._call, f"response.{name}") | fields
        await self._call.emit(event, event["type"])

    def _message(self, status: str, content: list[Json]) -> Json:
        item = {"id": self._item, "type": "message", "role": "assistant"}
        return item | {"status": status, "content": content}


def _part(text: str) -> Json:
    return {"type": "output_text", "text": text, "annotations": [], "logprobs": []}


def _event(call: HubCall, kind: str) -> Json:
    call.state["events"] = number = call.state.get("events", -1) + 1
    return {"type": kind, "sequence_number": number}


def _describe_error(call: HubCall, fault: HubFault) -> tuple[int, Json]:
    status, body = openai_error(call, fault)
    return status, body["error"] | body | _event(call, "error") if call.is_streaming else body
