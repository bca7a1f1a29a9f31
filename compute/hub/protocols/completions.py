"""OpenAI's `/v1/models`, `/v1/chat/completions` and `/v1/embeddings`. An agent is a model."""

import secrets
import time
from base64 import b64encode
from functools import partial
from typing import Final

import numpy as np
from starlette.routing import Route

from compute.answers.receipts import EMBEDDED_MAX
from compute.answers.skills import Json, malformed
from compute.hub.agents import HubAgent
from compute.hub.hub import Hub
from compute.hub.protocols.http import HubCall, HubEndpoint, openai_error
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
from p2p_aios.crypto.keys import format_address
from p2p_aios.types.answers import Skill

_SAMPLING: Final = ("temperature", "top_p", "seed", "max_tokens")
_OWN: Final = ("model", "messages", "stream", "max_completion_tokens", *_SAMPLING)
_NEUTRAL: Final[NeutralValues] = {
    **NEUTRAL,
    "logit_bias": [{}],
    "logprobs": [False],
    "modalities": [["text"]],
    "n": [1],
    "stop": [[]],
    "stream_options": [
        usage | padding
        for usage in ({}, {"include_usage": True}, {"include_usage": False})
        for padding in ({}, {"include_obfuscation": False})
    ],
}


def routes(hub: Hub) -> list[Route]:
    own = partial(HubEndpoint, hub, "openai", describe_error=openai_error)
    return [
        Route("/v1/chat/completions", own(_complete), methods=["POST"]),
        Route("/v1/embeddings", own(_embed), methods=["POST"]),
        Route("/v1/models", own(_list_models), methods=["GET"]),
        Route("/v1/models/{name}", own(_show_model), methods=["GET"]),
    ]


async def _list_models(hub: Hub, _: HubCall) -> Json | None:
    return {"object": "list", "data": [_model_of(hub, agent) for agent in hub.agents.values()]}


async def _show_model(hub: Hub, call: HubCall) -> Json | None:
    return _model_of(hub, hub.agent(call.request.path_params["name"]))


def _model_of(hub: Hub, agent: HubAgent) -> Json:
    owner = format_address(agent.key.address)
    return {"id": agent.name, "object": "model", "created": hub.started_s, "owned_by": owner}


async def _complete(hub: Hub, call: HubCall) -> Json | None:
    body = check_parameters(await call.read(), (*_OWN, "response_format"), _NEUTRAL)
    agent = hub.agent(body["model"])
    if body.get("response_format", {"type": "text"}) not in formats_of(agent):
        raise unsupported("response_format")
    if not isinstance(body.get("messages"), list):
        raise malformed("`messages` must be a list", "messages")
    messages = [read_message(message, "messages") for message in body["messages"]]
    options = {name: body.get(name) for name in _SAMPLING}
    options["max_tokens"] = body.get("max_completion_tokens", options["max_tokens"])
    head = {"id": f"chatcmpl-{secrets.token_hex(12)}", "created": int(time.time())}
    head |= {"model": agent.name, "object": "chat.completion"}
    if body.get("stream"):
        has_usage = body.get("stream_options", {}).get("include_usage", False)
        head |= {"object": "chat.completion.chunk"} | ({"usage": None} if has_usage else {})

        async def tell(delta: Json, end: str | None = None, **more: Json) -> None:
            first = {} if call.is_streaming else {"role": "assistant"}
            choice = {"index": 0, "delta": first | delta, "finish_reason": end}
            await call.emit(head | {"choices": [choice], **more})

        said = await reply(hub, call, agent, messages, options, lambda t: tell({"content": t}))
        await tell({}, _ending(said), **said.answer.extras)
        if has_usage:
            await call.emit(head | {"choices": [], "usage": _usage(said)})
        await call.emit("[DONE]")
        return None
    said = await reply(hub, call, agent, messages, options, None)
    message = {"role": "assistant", "content": said.text, "refusal": None}
    choice = {"index": 0, "message": message, "logprobs": None, "finish_reason": _ending(said)}
    return head | {"choices": [choice], "usage": _usage(said), **said.answer.extras}


def _ending(said: ChatReply) -> str:
    return "length" if said.is_cut else "stop"


def _usage(said: ChatReply) -> Json:
    read, written = said.input_tokens, said.output_tokens
    return {"prompt_tokens": read, "completion_tokens": written, "total_tokens": read + written}


async def _embed(hub: Hub, call: HubCall) -> Json | None:
    neutral = {"encoding_format": ["float", "base64"]}
    body = check_parameters(await call.read(), ("model", "input", "dimensions"), neutral)
    agent, texts = hub.agent(body["model"]), body.get("input")
    texts = [texts] if isinstance(texts, str) else texts
    if not isinstance(texts, list) or not 0 < len(texts) <= EMBEDDED_MAX:
        raise malformed(f"`input` must be a text, or a list of 1 to {EMBEDDED_MAX}", "input")
    if not all(isinstance(text, str) for text in texts):
        raise unsupported("input", "give texts: the tokens of another tokenizer mean nothing here")
    width = getattr(agent.skill(Skill.EMBED), "width", None) if "dimensions" in body else None
    if body.get("dimensions") != width:
        raise unsupported("dimensions", f"the vectors of this agent have {width} dimensions")
    answers = await hub.ask(agent, Skill.EMBED, [{"text": text} for text in texts], call.payment)
    data = []
    for index, answer in enumerate(answers):
        vector = answer.output["embedding"]
        if body.get("encoding_format") == "base64":
            vector = b64encode(np.array(vector, "<f4").tobytes()).decode()
        item = {"object": "embedding", "index": index, "embedding": vector}
        data.append(item | {"receipt": answer.receipt})
    tokens = sum(answer.output["input_tokens"] for answer in answers)
    usage = {"prompt_tokens": tokens, "total_tokens": tokens}
    return {"object": "list", "data": data, "model": agent.name, "usage": usage}
