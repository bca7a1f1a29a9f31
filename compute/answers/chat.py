"""Chats with a decoder, and what completions share with them."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from copy import copy
from typing import Any, Final, Self

from compute.answers import tools
from compute.answers.drafts.choosing import open_drafters
from compute.answers.drafts.drafter import Drafter
from compute.answers.grammar import TokenGrammar, check_grammar, json_rule, list_narrowings
from compute.answers.json_schemas import read_schema
from compute.answers.narrowings import Narrowing
from compute.answers.samplers import SAMPLERS, open_sampling, read_samplers
from compute.answers.skills import (
    COUNT,
    GGUF_INPUT_BYTES_MAX,
    NUMBER_MAX,
    SEED,
    TEXT,
    Json,
    ReadQuestion,
    arguments_schema,
    array,
    check_names,
    encode_input,
    malformed,
    read_list,
    read_number,
    record,
)
from compute.answers.thinking import (
    BUDGET,
    SWITCH,
    THINKING,
    THOUGHT,
    THOUGHT_TOKENS,
    begin_thought,
    read_thinking,
    split_thought,
    without_thinking,
)
from compute.answers.tool_calls import CallingForm
from compute.answers.tool_prompts import encode_question, syntax_of
from compute.answers.transformer import TransformerSkill
from compute.answers.writing import AnswerWriter, GrowingAnswer
from compute.exact.transformer import GGUF_VERSIONS
from compute.exact.transformer.decoder import shared_length
from compute.pretrained.api import (
    ROLES,
    Pretrained,
    Thinking,
    is_in_memory,
    load_shared,
)
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import (
    CHAT_TOKENS_MAX,
    LONG_CHAT_TOKENS_MAX,
    LONG_INPUT_BYTES_MAX,
    Skill,
)

STOPS_MAX: Final = 64
STOP_CHARS_MAX: Final = 256
CALL_ROOM_MIN: Final = 64
"""Tokens of the context that optional tools must leave for the answer."""
_MESSAGE: Final = record({"role": {"type": "string", "enum": list(ROLES)}, "content": TEXT})
_TOOL_MESSAGE: Final = record(
    {
        "role": {"type": "string", "enum": [*ROLES, "tool"]},
        "content": TEXT,
        "tool_calls": tools.CALLS,
        "name": TEXT,
    },
    ["role", "content"],
)
_THINKING_MESSAGE: Final = record(
    _TOOL_MESSAGE["properties"] | {THOUGHT: TEXT}, ["role", "content"]
)
_TOKEN: Final = {"token": TEXT, "bytes": array(COUNT), "logprob": {"type": ["number", "null"]}}
_OUTPUT: Final = {
    "text": TEXT,
    "finish_reason": {"type": "string", "enum": ["stop", "length"]},
    "input_tokens": COUNT,
    "output_tokens": COUNT,
}
_LOGPROBS: Final = array(record({**_TOKEN, "top_logprobs": array(record(_TOKEN))}))
_CALLING_OUTPUT: Final = {
    **_OUTPUT,
    "logprobs": _LOGPROBS,
    "finish_reason": {"type": "string", "enum": ["stop", "length", "tool_calls"]},
    "tool_calls": tools.CALLS,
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


def _chat_schema(message: Json, added: Json) -> Json:
    options = writing_options(tokens_min=1, tokens=256, alternatives_max=20)
    messages = array(message) | {"minItems": 1}
    return arguments_schema({"messages": messages, **options, **added}, ["messages"])


class WritingSkill(TransformerSkill, ABC):
    """A `ModelSkill` whose answers grow in steps."""

    input_schema: Json
    output_schema = record(_OUTPUT | {"logprobs": _LOGPROBS}, _OUTPUT)

    @property
    def context(self) -> int:
        """The most tokens of a prompt with its answer. It is the same on every machine."""
        sizes = self.pretrained.architecture
        return sizes.context if sizes.is_gguf else min(sizes.context, LONG_CHAT_TOKENS_MAX)

    @property
    def input_bytes_max(self) -> int:
        """Of a question, as canonical JSON."""
        return GGUF_INPUT_BYTES_MAX if self._arithmetic in GGUF_VERSIONS else LONG_INPUT_BYTES_MAX

    @property
    def is_in_memory(self) -> bool:
        """Whether a writer would share its weights with one that is open on this machine."""
        return is_in_memory(self.pretrained, self._arithmetic)

    def in_version_4(self) -> Self:
        """A copy that refuses the samplers."""
        older, known = copy(self), self.input_schema["properties"]
        kept = {name: own for name, own in known.items() if name not in SAMPLERS}
        older.input_schema = self.input_schema | {"properties": kept}
        return older

    def open_drafters(self, draft: Pretrained | None = None) -> list[Drafter]:
        """The default ones, and this draft model. Raises as `open_drafters`."""
        return open_drafters(self.pretrained, draft)

    def open_writer(self, drafters: Sequence[Drafter] | None = None) -> AnswerWriter:
        """drafters: by default, those of `open_drafters`."""
        drafters = self.open_drafters() if drafters is None else drafters
        decoder = load_shared(self.pretrained, self._arithmetic).adapted(self.factors())
        return AnswerWriter(decoder, self.pretrained.coder, self._opening(), drafters)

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
        return options | read_samplers(arguments) | ({"stop": stops} if stops else {})

    def _follow(self, prompt: list[int], asked: ReadQuestion, what: str) -> GrowingAnswer:
        arguments, sizes, start = asked.arguments, self.pretrained.architecture, len(prompt)
        is_first = asked.question.version == 1
        context = min(self.context, CHAT_TOKENS_MAX) if is_first else self.context
        if start + min(1, arguments["max_tokens"]) > context:
            why = f"the {what} has {start:,} tokens, but with its answer only {context:,} fit"
            raise Invalid("context_exceeded", why)
        sizes.check_tokens(prompt)
        sampling = open_sampling(arguments, asked.question.seed, self.coder, sizes.vocabulary)
        sampling = sampling.banning(self.pretrained.suppressed_tokens)
        end, stops = min(context, start + arguments["max_tokens"]), arguments.get("stop", ())
        return GrowingAnswer(list(prompt), start, end, sampling, stops, arguments.get("logprobs"))


class ChatSkill(WritingSkill):
    skill = Skill.CHAT
    description = "Answers the last message of a chat."
    added = ("stop", "logprobs")
    input_schema = _chat_schema(_THINKING_MESSAGE, tools.ADDED_ARGUMENTS | SAMPLERS | THINKING)
    output_schema = record(_CALLING_OUTPUT | {THOUGHT: TEXT, THOUGHT_TOKENS: COUNT}, _OUTPUT)

    def in_version_4(self) -> Self:
        """A copy that refuses the samplers, and all about thoughts."""
        older = copy(self)
        older.input_schema = _chat_schema(_TOOL_MESSAGE, tools.ADDED_ARGUMENTS)
        older.output_schema = record(_CALLING_OUTPUT, _OUTPUT)
        return older

    def in_version_2(self) -> "ChatSkill":
        """A copy that refuses a schema, tools, calls and results."""
        older = copy(self)
        older.input_schema = _chat_schema(_MESSAGE, {})
        older.output_schema = WritingSkill.output_schema
        return older

    @property
    def knows_tools(self) -> bool:
        """Whether the model can decide by itself to call a tool."""
        return syntax_of(self.coder, self.version) is not None

    @property
    def can_think(self) -> bool:
        return self.version >= 5 and self.coder.thought_marks is not None

    def read(self, arguments: Json) -> Json:
        """With a schema or tools, it is too slow for an event loop, and raises as `read_schema`."""
        check_names(arguments, self.input_schema["properties"])
        if not (given := read_list(arguments, "messages")):
            raise malformed("`messages` must be a list with at least one message", "messages")
        read = {"messages": list(map(self._read_message, given)), **self._options(arguments)}
        read |= read_thinking(arguments)
        if read != (plain := without_thinking(read)) and not self.can_think:
            read = plain
        tools.check_results(read["messages"])
        if arguments.get("schema") is not None:
            if "stop" in read:
                raise malformed("`stop` could cut JSON to a schema short; leave it out", "stop")
            read["schema"] = read_schema(arguments["schema"], "schema")
        choice = tools.read_choice(arguments)
        if choice not in ("auto", "none"):
            return read | tools.read_offer(arguments)
        if choice == "auto" and arguments.get("tools") and self.knows_tools:
            return self._with_usable_tools(read, arguments)
        return read

    def from_text(self, text: str) -> Json:
        return {"messages": [{"role": "user", "content": text}]}

    def begin(self, asked: ReadQuestion) -> GrowingAnswer:
        coder, read = self.coder, asked.arguments
        vocabulary = self.pretrained.architecture.vocabulary
        answer = self._follow(self._encode(read), asked, "chat")
        if self._may_think(read):
            answer.thought = begin_thought(coder, answer.tokens, self._thinking(read))
        if "tools" in read:
            form = CallingForm(coder, read, self.version)
            answer.grammar = TokenGrammar(coder, vocabulary, form.lark())
            answer.part = form.part
        elif "schema" in read:
            rule = json_rule(read["schema"], self.version)
            answer.grammar = TokenGrammar(coder, vocabulary, f"start: {rule}")
        return answer

    def count_tokens(self, read: Json) -> int:
        """Count the tokens of the prompt, for what `read` has given."""
        return len(self._encode(read))

    def list_narrowings(self, version: int, *chats: Json) -> frozenset[Narrowing]:
        """Those of the grammars for what `read` has given. It is as slow as that."""
        texts = [tool["parameters"] for read in chats for tool in tools.callable_tools(read)]
        texts += [read["schema"] for read in chats if "schema" in read]
        return frozenset(own for text in texts for own in list_narrowings(text, version))

    def _thinking(self, read: Json) -> Thinking | None:
        return Thinking(read.get(SWITCH), read.get(BUDGET)) if self.can_think else None

    def _may_think(self, read: Json) -> bool:
        """With a schema, tools or results, a model that has a switch thinks only if it is asked."""
        if not ((thinking := self._thinking(read)) and (marks := self.coder.thought_marks)):
            return False
        is_off = marks.has_switch and not thinking.is_asked
        return not (is_off and tools.find_addition(read))

    def _encode(self, read: Json) -> list[int]:
        return encode_question(self.coder, read, self.version, self._thinking(read))

    def _read_message(self, given: Any) -> Json:
        message, thought = split_thought(given) if self.version >= 5 else (given, None)
        if not isinstance(thought, str | None):
            raise malformed(f"`{THOUGHT}` must be a text", "messages")
        return self._read_turn(message) | ({THOUGHT: thought} if thought else {})

    def _read_turn(self, message: Any) -> Json:
        if "tools" in self.input_schema["properties"] and tools.is_about_tools(message):
            return tools.read_tool_message(message)
        is_pair = isinstance(message, dict) and message.keys() == {"role", "content"}
        if not (is_pair and message["role"] in ROLES and isinstance(message["content"], str)):
            roles = ", ".join(ROLES)
            raise malformed(f"a message has a `role` ({roles}) and a `content`", "messages")
        return {"role": message["role"], "content": message["content"]}

    def _with_usable_tools(self, read: Json, arguments: Json) -> Json:
        """Tools that the model need not call never cause a refusal: they are left out instead."""
        coder = self.coder
        try:
            offered = read | tools.read_offer(arguments)
            # A row of a batch also holds its seed.
            encode_input(offered | {"seed": NUMBER_MAX}, self.input_bytes_max)
            room = self.context - self.count_tokens(offered)
            check_grammar(CallingForm(coder, offered, self.version).lark())
        except Invalid:
            return read
        return offered if room >= min(read["max_tokens"], CALL_ROOM_MIN) else read

    def _opening(self) -> list[int]:
        """What the template puts before a first message."""
        chats = (self.from_text(text)["messages"] for text in "ab")
        prompts = list(map(self.coder.encode_chat, chats))
        return prompts[0][: max(1, shared_length(prompts))]
