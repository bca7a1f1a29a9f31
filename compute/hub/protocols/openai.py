"""What OpenAI's two interfaces for chats share: their parameters, and their messages.

An agent that does not chat reads the last message, and its text is its output as canonical JSON.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final

from compute.answers.skills import Json, malformed
from compute.hub.agents import HubAgent, HubAnswer
from compute.hub.batching import OnPiece
from compute.hub.hub import Hub
from compute.hub.protocols.http import HubCall
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted
from p2p_aios.types.answers import Skill

NeutralValues = Mapping[str, Collection[Any]]
"""For each parameter that the hub does not have, the values that ask for nothing."""
NEUTRAL: Final[NeutralValues] = {
    "frequency_penalty": [0],
    "presence_penalty": [0],
    "parallel_tool_calls": [True, False],
    "service_tier": ["auto", "default"],
    "store": [False],
    "tool_choice": ["none", "auto"],
    "tools": [[]],
    "top_logprobs": [0],
}
HINTS: Final = ("user", "safety_identifier", "prompt_cache_key", "metadata")
"""They ask for no change of the answer. The hub keeps none of them."""
_TEXT_PARTS: Final = ("text", "input_text", "output_text")


@dataclass(frozen=True, slots=True)
class ChatReply:
    text: str
    is_cut: bool
    input_tokens: int
    output_tokens: int
    answer: HubAnswer


def unsupported(name: str, why: str = "") -> Invalid:
    message = why or f"this hub cannot honour the parameter {quoted(name)}; leave it out"
    return Invalid("unsupported_parameter", message, param=name[:64])


def check_parameters(body: Json, own: Collection[str], neutral: NeutralValues) -> Json:
    """The parameters that are not null. Raises Invalid(`unsupported_parameter`)."""
    given = {name: value for name, value in body.items() if value is not None}
    for name, value in given.items():
        if name not in own and name not in HINTS and value not in neutral.get(name, ()):
            raise unsupported(name)
    if not isinstance(given.get("model"), str):
        raise malformed("`model` must be the name of an agent", "model")
    if not isinstance(given.get("stream", False), bool):
        raise malformed("`stream` must be true or false", "stream")
    return given


def read_message(message: Any, param: str) -> Json:
    """As a chat takes it. Raises Invalid: `question_malformed`, `unsupported_parameter`."""
    if not isinstance(message, dict):
        raise malformed("a message must be an object with `role` and `content`", param)
    role, content = message.get("role"), message.get("content")
    is_call = role in ("tool", "function") or message.get("type", "message") != "message"
    if is_call or any(message.get(key) for key in ("tool_calls", "function_call", "audio", "name")):
        raise unsupported(param, "a message can have only a role and a text")
    if isinstance(content, list):
        if not all(isinstance(p, dict) and p.get("type") in _TEXT_PARTS for p in content):
            raise unsupported(param, "a message can have only text")
        texts = [part.get("text") for part in content]
        content = "\n".join(texts) if all(isinstance(text, str) for text in texts) else None
    if role not in ("system", "developer", "user", "assistant") or not isinstance(content, str):
        raise malformed("a message needs a `role` and a text as `content`", param)
    return {"role": "system" if role == "developer" else role, "content": content}


async def reply(
    hub: Hub,
    call: HubCall,
    agent: HubAgent,
    messages: list[Json],
    options: Json,
    on_text: OnPiece | None,
) -> ChatReply:
    """options: those of `ChatSkill`. on_text: gets all of the text, in pieces."""
    skill = agent.skill()
    if skill.skill is Skill.CHAT:
        arguments = {"messages": messages, **options}
        (answer,) = await hub.ask(agent, Skill.CHAT, [arguments], call.payment, on_text)
        output = answer.output
        tokens = output["input_tokens"], output["output_tokens"]
        return ChatReply(output["text"], output["finish_reason"] == "length", *tokens, answer)
    for name, neutral in (("temperature", 0), ("top_p", 1)):
        if options.get(name) not in (None, neutral):
            raise unsupported(name, f"this agent draws nothing, so `{name}` must be {neutral}")
    if not messages or messages[-1]["role"] != "user":
        raise malformed("the last message must be from the user", "messages")
    arguments = skill.from_text(messages[-1]["content"])
    (answer,) = await hub.ask(agent, skill.skill, [arguments], call.payment)
    text = answer.json_text
    if on_text is not None:
        await on_text(text)
    return ChatReply(text, False, answer.output.get("input_tokens", 0), 0, answer)


def formats_of(agent: HubAgent) -> list[Json]:
    """The formats of an answer that the agent keeps to."""
    return [{"type": "text"}] + [{"type": "json_object"}] * (agent.skill().skill is not Skill.CHAT)
