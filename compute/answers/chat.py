"""Chats with a decoder, and what completions share with them."""

from abc import ABC, abstractmethod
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
from compute.answers.writing import AnswerWriter, GrowingAnswer
from compute.exact.transformer.decoder import Decoder, shared_length
from compute.exact.transformer.sampling import TokenSampling
from compute.pretrained.api import ROLES
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import CHAT_TOKENS_MAX, LONG_CHAT_TOKENS_MAX, Skill

STOPS_MAX: Final = 64
STOP_CHARS_MAX: Final = 256
_MESSAGE: Final = record({"role": {"type": "string", "enum": list(ROLES)}, "content": TEXT})
_TOKEN: Final = {"token": TEXT, "bytes": array(COUNT), "logprob": {"type": ["number", "null"]}}
_OUTPUT: Final = {
    "text": TEXT,
    "finish_reason": {"type": "string", "enum": ["stop", "length"]},
    "input_tokens": COUNT,
    "output_tokens": COUNT,
}


def writing_options(tokens_min: int, tokens: int, alternatives_max: int) -> Json:
    stop = TEXT | {"minLength": 1, "maxLength": STOP_CHARS_MAX}
    return {
        "max_tokens": COUNT | {"minimum": tokens_min, "maximum": 1 << 31, "default": tokens},
        "temperature": {"type": "number", "minimum": 0, "maximum": 2, "default": 0},
        "top_p": {"type": "number", "minimum": 0, "maximum": 1, "default": 1},
        "seed": SEED,
        "stop": array(stop) | {"maxItems": STOPS_MAX},
        "logprobs": COUNT | {"maximum": alternatives_max},
    }


class WritingSkill(TransformerSkill, ABC):
    """A `ModelSkill` whose answers grow by a token in each step."""

    input_schema: Json
    output_schema = record(
        {**_OUTPUT, "logprobs": array(record({**_TOKEN, "top_logprobs": array(record(_TOKEN))}))},
        _OUTPUT,
    )

    def open_writer(self) -> AnswerWriter:
        decoder = self.pretrained.load(Decoder, self._arithmetic).adapted(self.factors())
        return AnswerWriter(decoder, self.pretrained.coder, self._opening())

    @abstractmethod
    def begin(self, asked: ReadQuestion) -> GrowingAnswer:
        """Raises as `Architecture.check_tokens` and `TextCoder`."""

    def _opening(self) -> list[int]:
        return [0]

    def _options(self, arguments: Json) -> Json:
        """Without the seed, which is a part of the question."""
        schemas, names = self.input_schema["properties"], ["max_tokens", "temperature", "top_p"]
        if arguments.get("logprobs") is not None:
            names.append("logprobs")
        options = {name: read_number(arguments, name, schemas[name]) for name in names}
        stops = [] if arguments.get("stop") is None else read_list(arguments, "stop")
        are_texts = all(isinstance(stop, str) and 0 < len(stop) <= STOP_CHARS_MAX for stop in stops)
        if len(stops) > STOPS_MAX or not are_texts:
            why = f"`stop` may have {STOPS_MAX} texts of 1 to {STOP_CHARS_MAX} characters"
            raise malformed(why, "stop")
        return options | ({"stop": stops} if stops else {})

    def _follow(self, prompt: list[int], asked: ReadQuestion, what: str) -> GrowingAnswer:
        arguments, sizes, start = asked.arguments, self.pretrained.architecture, len(prompt)
        most = CHAT_TOKENS_MAX if asked.question.version == 1 else LONG_CHAT_TOKENS_MAX
        context = min(sizes.context, most)
        if start + min(1, arguments["max_tokens"]) > context:
            why = f"the {what} has {start:,} tokens, but with its answer only {context:,} fit"
            raise Invalid("context_exceeded", why)
        sizes.check_tokens(prompt)
        sampling = TokenSampling(arguments["temperature"], arguments["top_p"], asked.question.seed)
        end, stops = min(context, start + arguments["max_tokens"]), arguments.get("stop", ())
        return GrowingAnswer(list(prompt), start, end, sampling, stops, arguments.get("logprobs"))


class ChatSkill(WritingSkill):
    skill = Skill.CHAT
    description = "Answers the last message of a chat."
    added = ("stop", "logprobs")
    input_schema = arguments_schema(
        {
            "messages": array(_MESSAGE) | {"minItems": 1},
            **writing_options(tokens_min=1, tokens=256, alternatives_max=20),
        },
        ["messages"],
    )

    def read(self, arguments: Json) -> Json:
        check_names(arguments, self.input_schema["properties"])
        if not (messages := read_list(arguments, "messages")):
            raise malformed("`messages` must be a list with at least one message", "messages")
        for message in messages:
            is_pair = isinstance(message, dict) and message.keys() == {"role", "content"}
            if not (is_pair and message["role"] in ROLES and isinstance(message["content"], str)):
                roles = ", ".join(ROLES)
                raise malformed(f"a message has a `role` ({roles}) and a `content`", "messages")
        return {"messages": messages, **self._options(arguments)}

    def from_text(self, text: str) -> Json:
        return {"messages": [{"role": "user", "content": text}]}

    def begin(self, asked: ReadQuestion) -> GrowingAnswer:
        prompt = self.pretrained.coder.encode_chat(asked.arguments["messages"])
        return self._follow(prompt, asked, "chat")

    def _opening(self) -> list[int]:
        """What the template puts before a first message."""
        chats = (self.from_text(text)["messages"] for text in "ab")
        prompts = list(map(self.pretrained.coder.encode_chat, chats))
        return prompts[0][: max(1, shared_length(prompts))]
