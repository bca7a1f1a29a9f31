"""OpenAI's models, chat completions, completions and embeddings. An agent is a model."""

import time
from base64 import b64encode
from functools import partial
from typing import Final

import numpy as np
from starlette.routing import Route

from compute.answers.api import (
    CHAT_PARAMETERS,
    SAMPLING,
    THOUGHT,
    chat_completion,
    completion_logprobs,
    read_chat,
    read_sampling,
    tools_remark,
    unsupported,
    usage_of,
    with_usual_messages,
)
from compute.answers.receipts import EMBEDDED_MAX
from compute.answers.skills import Json, malformed
from compute.hub.agents import HubAgent, HubAnswer
from compute.hub.hub import Hub
from compute.hub.protocols.http import HubCall, HubEndpoint, openai_error
from compute.hub.protocols.openai import ChatReply, read_request, reply, reply_to_chat
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill

PROMPTS_MAX: Final = 32
EMBEDDED_BYTES_MAX: Final = 4 << 20
PAID_TEXTS_MAX: Final = 256
"""One price buys the embeddings of so many texts."""
FULL_RECEIPTS_MAX: Final = 256
"""Up to so many texts, a receipt repeats its vector by default, as callers of 0.12 expect."""
_FOREIGN_TOKENS: Final = (
    "give texts: the tokens of another tokenizer mean nothing here. In LangChain, write "
    "OpenAIEmbeddings(check_embedding_ctx_length=False)"
)


def routes(hub: Hub) -> list[Route]:
    own = partial(HubEndpoint, hub, "openai", describe_error=openai_error)
    return [
        Route("/v1/chat/completions", own(_chat), methods=["POST"]),
        Route("/v1/completions", own(_complete), methods=["POST"]),
        Route("/v1/embeddings", own(_embed), methods=["POST"]),
        Route("/v1/models", own(_list_models), methods=["GET"]),
        Route("/v1/models/", own(_list_models), methods=["GET"]),
        Route("/v1/models/{name:path}", own(_show_model), methods=["GET"]),
    ]


async def _list_models(hub: Hub, _: HubCall) -> Json | None:
    return {"object": "list", "data": [_model_of(hub, agent) for agent in hub.agents.values()]}


async def _show_model(hub: Hub, call: HubCall) -> Json | None:
    return _model_of(hub, hub.agent(call.request.path_params["name"]))


def _model_of(hub: Hub, agent: HubAgent) -> Json:
    owner = format_address(agent.key.address)
    return {"id": agent.name, "object": "model", "created": hub.started_s, "owned_by": owner}


async def _chat(hub: Hub, call: HubCall) -> Json | None:
    agent, body = await read_request(hub, call, (*CHAT_PARAMETERS, "stream"))
    head = _head(f"chatcmpl-{call.id}", "chat.completion.chunk", body)

    async def tell(delta: Json, end: Json | None = None, **more: Json) -> None:
        first = {} if call.is_streaming else {"role": "assistant"}
        choice = {"index": 0, "delta": first | delta, "finish_reason": None} | (end or {})
        await call.emit(head | {"choices": [choice], **more})

    on_text = (lambda text: tell({"content": text})) if body.get("stream") else None
    call.payment.on_thought = (lambda text: tell({THOUGHT: text})) if on_text else None
    said = await reply_to_chat(
        hub, call, agent, body, read_chat(with_usual_messages(body)), on_text
    )
    whole = chat_completion(said.output, head["id"], agent.name, head["created"])
    if on_text is None:
        return whole | said.extras
    (choice,) = whole["choices"]
    for index, tool_call in enumerate(choice["message"].get("tool_calls", ())):
        # As at OpenAI, the name comes before the arguments: clients make an event of each.
        function = tool_call["function"]
        opening = tool_call | {"function": function | {"arguments": ""}}
        for part in (opening, {"function": {"arguments": function["arguments"]}}):
            await tell({"tool_calls": [{"index": index, **part}]})
    end = {name: choice[name] for name in ("finish_reason", "logprobs")}
    await tell({}, end, **said.extras)
    await _end_stream(call, head, whole["usage"])
    return None


async def _complete(hub: Hub, call: HubCall) -> Json | None:
    agent, body = await read_request(hub, call, (*SAMPLING, "prompt", "echo", "logprobs", "stream"))
    inputs, head = _read_prompts(agent, body), _head(f"cmpl-{call.id}", "text_completion", body)
    head |= tools_remark(body, takes_functions=False)

    async def tell(text: str, index: int = 0) -> None:
        choice = {"index": index, "text": text, "logprobs": None, "finish_reason": None}
        await call.emit(head | {"choices": [choice]})

    on_text = tell if body.get("stream") and len(inputs) == 1 else None
    replies = await reply(hub, call, agent, inputs, on_text)
    choices = [_choice(*numbered) for numbered in enumerate(replies)]
    usage = usage_of([said.output for said in replies])
    if not body.get("stream"):
        receipts = {"receipts": [said.extras["receipt"] for said in replies]}
        extras = replies[0].extras if len(replies) == 1 else receipts
        return head | {"choices": choices, "usage": usage, **extras}
    for choice, said in zip(choices, replies, strict=True):
        if on_text is None:
            await tell(choice["text"], choice["index"])
        await call.emit(head | {"choices": [choice | {"text": ""}], "is_chunk": True} | said.extras)
    await _end_stream(call, head, usage)
    return None


def _read_prompts(agent: HubAgent, body: Json) -> list[Json]:
    match prompts := body.get("prompt"):
        case str() | [int(), *_]:
            prompts = [prompts]
    if not isinstance(prompts, list) or not 0 < len(prompts) <= PROMPTS_MAX:
        why = f"`prompt` must be a text, a list of tokens, or 1 to {PROMPTS_MAX} of these"
        raise malformed(why, "prompt")
    if agent.cashier is not None and len(prompts) > 1:
        raise unsupported("prompt", "a paid call takes one prompt")
    asked = [name for name in ("echo", "logprobs") if body.get(name, False) is not False]
    options = read_sampling(body) | {name: body[name] for name in asked}
    return [{"prompt": prompt, **options} for prompt in prompts]


def _choice(index: int, said: ChatReply) -> Json:
    told = {name: said.output[name] for name in ("text", "finish_reason")}
    return {"index": index, **told, "logprobs": completion_logprobs(said.output)}


def _head(id: str, kind: str, body: Json) -> Json:
    usage = {"usage": None} if body.get("stream_options", {}).get("include_usage") else {}
    return {"id": id, "created": int(time.time()), "model": body["model"], "object": kind, **usage}


async def _end_stream(call: HubCall, head: Json, usage: Json) -> None:
    if "usage" in head:
        await call.emit(head | {"choices": [], "usage": usage})
    await call.emit("[DONE]")


async def _embed(hub: Hub, call: HubCall) -> Json | None:
    call.body_bytes_max = EMBEDDED_BYTES_MAX
    own = ("input", "dimensions", "encoding_format", "truncate", "receipts")
    agent, body = await read_request(hub, call, own)
    texts = [body["input"]] if isinstance(body.get("input"), str) else body.get("input")
    match texts:
        case [int() | [int(), *_], *_]:
            raise unsupported("input", _FOREIGN_TOKENS)
    most = EMBEDDED_MAX if agent.cashier is None else PAID_TEXTS_MAX
    if not isinstance(texts, list) or not 0 < len(texts) <= most:
        raise malformed(f"`input` must be a text, or a list of 1 to {most:,}", "input")
    width = getattr(agent.skill(Skill.EMBED), "width", None)
    if body.get("dimensions", width) != width:
        raise unsupported("dimensions", f"the vectors of this agent have {width} dimensions")
    if body.setdefault("encoding_format", "float") not in ("float", "base64"):
        raise unsupported("encoding_format")
    usual = "full" if len(texts) <= FULL_RECEIPTS_MAX else "short"
    if body.setdefault("receipts", usual) not in ("full", "short", "none"):
        raise malformed('`receipts` must be "full", "short" or "none"', "receipts")
    cutting = {"truncate": body["truncate"]} if "truncate" in body else {}
    try:
        inputs = [{"text": text, **cutting} for text in texts]
        answers = await hub.ask(agent, Skill.EMBED, inputs, call.payment)
    except Invalid as fault:
        if fault.details.get("param", "text" if "index" in fault.details else None) == "text":
            fault.details["param"] = "input"
        raise
    data = [_embedding(index, answer, body) for index, answer in enumerate(answers)]
    tokens = sum(answer.output["input_tokens"] for answer in answers)
    usage = {"prompt_tokens": tokens, "total_tokens": tokens}
    head = {"id": f"embd-{call.id}", "object": "list", "model": agent.name}
    return head | {"data": data, "usage": usage} | tools_remark(body, takes_functions=False)


def _embedding(index: int, answer: HubAnswer, body: Json) -> Json:
    rest = dict(answer.output)
    vector = rest.pop("embedding")
    if body["encoding_format"] == "base64":
        vector = b64encode(np.array(vector, "<f4").tobytes()).decode()
    receipts = {"full": answer.receipt, "short": answer.receipt | {"output": rest}}
    extras = {"is_cut": rest.get("is_cut"), "receipt": receipts.get(body["receipts"])}
    item = {"object": "embedding", "index": index, "embedding": vector}
    return item | {name: value for name, value in extras.items() if value}
