"""What OpenAI's three interfaces for text share: reading a request, and asking any agent.

An agent that writes no text reads the last message, and its text is its output as canonical JSON.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from compute.answers.api import (
    STEERING,
    WRITING,
    FieldSelection,
    check_parameters,
    schema_argument,
    tools_remark,
    unsupported,
)
from compute.answers.skills import Json, canonical, malformed
from compute.hub.agents import HubAgent, HubAnswer
from compute.hub.batching import OnPiece, naming_input
from compute.hub.hub import Hub
from compute.hub.protocols.http import HubCall
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill


@dataclass(frozen=True, slots=True)
class ChatReply:
    output: Json
    """In the form of a chat's, whatever the skill."""
    extras: Json
    """The fields that the hub adds to OpenAI's."""


async def read_request(hub: Hub, call: HubCall, own: Collection[str]) -> tuple[HubAgent, Json]:
    """The agent, and the parameters that are not null. Raises as `check_parameters`."""
    body = await call.read()
    if not isinstance(body.get("model"), str):
        raise malformed("`model` must be the name of an agent", "model")
    agent = hub.agent(body["model"])
    for name in ("messages", "input") if agent.served.image else ():
        match body.get(name):
            case [*_, {"content": list(parts)} as last]:
                body[name] = [last | {"content": only_images(parts) or parts}]
    idle = () if agent.skill().skill in WRITING else STEERING
    return agent, check_parameters(body | {"model": agent.name}, (*own, *idle))


def only_images(parts: list[Any]) -> list[Json]:
    """The image among the parts of a message, as its only text. Words beside it ask for nothing.

    Raises Invalid(`question_malformed`) for several.
    """
    images = []
    for part in parts:
        match part:
            case {"image_url": {"url": file} | str(file)} | {"raw": str(file)} | {"url": str(file)}:
                images.append({"type": "text", "text": file})
    if len(images) > 1:
        raise malformed("a question has one image")
    return images


async def reply_to_chat(
    hub: Hub, call: HubCall, agent: HubAgent, body: Json, chat: Json, on_text: OnPiece | None
) -> ChatReply:
    """In the format that the body asks for. chat: the other arguments."""
    if "text" in body:
        param, form = "text", body["text"].get("format")
    else:
        param, form = "response_format", body.get("response_format")
    is_writer = agent.skill().skill in WRITING
    schema = schema_argument(form, param) if is_writer else {}
    selection = None if is_writer else _read_selection(agent, form, param)
    try:
        (said,) = await reply(hub, call, agent, [chat | schema], on_text, selection)
    except Invalid as fault:
        if fault.details.get("param") == "schema":
            fault.details["param"] = param
        raise
    return ChatReply(said.output, tools_remark(body, takes_functions=is_writer) | said.extras)


def _read_selection(agent: HubAgent, form: object, param: str) -> FieldSelection | None:
    """Raises Invalid(`unsupported_parameter`) for a format that the agent cannot keep to."""
    match form:
        case None | {"type": "text" | "json_object"}:
            return None
        case {"json_schema": {"schema": schema}} | {"type": "json_schema", "schema": schema}:
            fields = [*agent.skill().output_schema["properties"], "odd_values"]
            return FieldSelection(schema, fields, param, agent.cashier is not None)
    raise unsupported(param)


async def reply(
    hub: Hub,
    call: HubCall,
    agent: HubAgent,
    inputs: list[Json],
    on_text: OnPiece | None,
    selection: FieldSelection | None = None,
) -> list[ChatReply]:
    """inputs: those of chats, or of completions. on_text: gets all text of a single one."""
    skill = agent.skill()
    if skill.skill in WRITING:
        asked = Skill.CHAT if "messages" in inputs[0] else Skill.COMPLETE
        answers = await hub.ask(agent, asked, inputs, call.payment, on_text)
        return [ChatReply(answer.output, answer.extras) for answer in answers]
    questions = []
    for index, arguments in enumerate(inputs):
        with naming_input(index, len(inputs)):
            questions.append(skill.from_text(_plain_message(arguments)))
    if selection is not None:
        call.payment.check_answer = lambda answer: _as_text(answer, selection)
    answers = await hub.ask(agent, skill.skill, questions, call.payment)
    replies = [_as_text(answer, selection) for answer in answers]
    if on_text is not None:
        await on_text(replies[0].output["text"])
    return replies


def _plain_message(arguments: Json) -> str:
    for name in filter(arguments.__contains__, ("logprobs", "echo")):
        raise unsupported(name, f"this agent writes no tokens, so it has no `{name}`")
    if arguments.get("tool_choice", "auto") not in ("auto", "none"):
        raise unsupported("tool_choice", 'this model calls no tools; let `tool_choice` be "auto"')
    match arguments:
        case {"prompt": str(text)} | {"messages": [*_, {"role": "user", "content": str(text)}]}:
            return text
        case {"prompt": _}:
            raise unsupported("prompt", "a prompt for this agent must be a text")
    raise malformed("the last message must be from the user", "messages")


def _as_text(answer: HubAnswer, selection: FieldSelection | None) -> ChatReply:
    text, extras = answer.json_text, answer.extras
    if selection is not None:
        fields = selection.select(answer.output | {"odd_values": list(answer.odd_values)})
        text, extras = canonical(fields).decode(), extras | {"selected": sorted(fields)}
    tokens = {"input_tokens": answer.output.get("input_tokens", 0), "output_tokens": 0}
    return ChatReply({"text": text, "finish_reason": "stop", **tokens}, extras)
