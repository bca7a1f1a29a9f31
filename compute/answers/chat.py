"""Chats with a decoder."""

from collections.abc import Sequence
from copy import deepcopy
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from compute.answers.skills import (
    COUNT,
    SEED,
    TEXT,
    Json,
    ReadQuestion,
    arguments_schema,
    array,
    check_names,
    malformed,
    read_list,
    read_number,
    record,
)
from compute.answers.transformer import TransformerSkill
from compute.exact.transformer.decoder import Decoder, KeyValueCache, shared_length
from compute.exact.transformer.sampling import TokenSampling
from compute.pretrained.text import ROLES
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import CHAT_TOKENS_MAX, Skill

PROMPT_STEP: Final = 128
"""Tokens of prompts in one step. Between two steps, others go on and a caller can leave."""
_OPTIONS: Final[dict[str, Json]] = {
    "max_tokens": {"type": "integer", "minimum": 1, "maximum": 1 << 31, "default": 256},
    "temperature": {"type": "number", "minimum": 0, "maximum": 2, "default": 0},
    "top_p": {"type": "number", "minimum": 0, "maximum": 1, "default": 1},
}
_MESSAGE: Final = record({"role": {"type": "string", "enum": list(ROLES)}, "content": TEXT})


@dataclass(slots=True)
class RunningChat:
    tokens: list[int]
    """Of the prompt and the answer."""
    start: int
    end: int
    """Where the answer begins, and where it ends at the latest."""
    sampling: TokenSampling
    cache: KeyValueCache
    text: str = ""
    output: Json | None = None


class ChatSkill(TransformerSkill):
    """A `ModelSkill` whose answers grow by a token in each step."""

    skill = Skill.CHAT
    description = "Answers the last message of a chat."
    input_schema = arguments_schema(
        {"messages": array(_MESSAGE) | {"minItems": 1}, **_OPTIONS, "seed": SEED}, ["messages"]
    )
    output_schema = record(
        {
            "text": TEXT,
            "finish_reason": {"type": "string", "enum": ["stop", "length"]},
            "input_tokens": COUNT,
            "output_tokens": COUNT,
        }
    )

    @cached_property
    def decoder(self) -> Decoder:
        return self.pretrained.load(Decoder).adapted(self.factors())

    @cached_property
    def opening(self) -> KeyValueCache:
        """What the template puts before a first message. Nothing of a caller is kept, so the time
        of an answer tells nothing about other chats."""
        chats = (self.from_text(text)["messages"] for text in "ab")
        prompts, cache = list(map(self.pretrained.coder.encode_chat, chats)), KeyValueCache()
        self.decoder.next_logits(prompts[0][: max(1, shared_length(prompts))], cache)
        return cache

    def read(self, arguments: Json) -> Json:
        """Without the seed, which is a part of the question."""
        check_names(arguments, self.input_schema["properties"])
        if not (messages := read_list(arguments, "messages")):
            raise malformed("`messages` must be a list with at least one message", "messages")
        for message in messages:
            is_pair = isinstance(message, dict) and message.keys() == {"role", "content"}
            if not (is_pair and message["role"] in ROLES and isinstance(message["content"], str)):
                roles = ", ".join(ROLES)
                raise malformed(f"a message has a `role` ({roles}) and a `content`", "messages")
        options = {name: read_number(arguments, name, own) for name, own in _OPTIONS.items()}
        return {"messages": messages, **options}

    def from_text(self, text: str) -> Json:
        return {"messages": [{"role": "user", "content": text}]}

    def begin(self, asked: ReadQuestion) -> RunningChat:
        """Raises Invalid(`context_exceeded`), and as `encode_chat`."""
        arguments, sizes = asked.arguments, self.pretrained.architecture
        prompt = self.pretrained.coder.encode_chat(arguments["messages"])
        context = min(sizes.context, CHAT_TOKENS_MAX)
        if len(prompt) >= context:
            why = f"the chat has {len(prompt):,} tokens, but with its answer only {context:,} fit"
            raise Invalid("context_exceeded", why)
        sizes.check_tokens(prompt, before=1)
        sampling = TokenSampling(arguments["temperature"], arguments["top_p"], asked.question.seed)
        end = min(context, len(prompt) + arguments["max_tokens"])
        cache = deepcopy(self.opening)
        del cache.tokens[shared_length([[*cache.tokens, 0], prompt]) :]
        return RunningChat(prompt, len(prompt), end, sampling, cache)

    def advance(self, chats: Sequence[RunningChat]) -> None:
        """One pass for all: a token more for those that answer, a part of the others' prompts."""
        room, moving, pieces = PROMPT_STEP, [], []
        for chat in chats:
            rest = chat.tokens[len(chat.cache.tokens) :]
            if len(rest) == 1 or room:
                moving.append(chat)
                pieces.append(rest[: max(1, room)])
                room -= len(pieces[-1]) * (len(rest) > 1)
        logits = self.decoder.extend(pieces, [chat.cache for chat in moving])
        for chat, own in zip(moving, logits, strict=True):
            if len(chat.cache.tokens) == len(chat.tokens):
                self._append(chat, chat.sampling.choose(own, len(chat.tokens)))

    def _append(self, chat: RunningChat, token: int) -> None:
        coder = self.pretrained.coder
        chat.tokens.append(token)
        is_stop = token in coder.stops
        is_end = is_stop or len(chat.tokens) == chat.end
        said = chat.tokens[chat.start : len(chat.tokens) - is_stop]
        chat.text += coder.decode_more(said, len(chat.text), is_end)
        if is_end:
            chat.output = {
                "text": chat.text,
                "finish_reason": "stop" if is_stop else "length",
                "input_tokens": chat.start,
                "output_tokens": len(chat.tokens) - chat.start,
            }
