"""From texts and chats to tokens, and back.

The name of a special token in a message, such as `<|im_end|>`, stays text. So a message cannot
bring the tokens that begin one of another role. The prompt of a completion has no roles, and may
name special tokens. The text of an encoder may do so with `reads_names`. An earlier answer may keep
the marks of its thought, so that the template can find that and leave it out.
"""

import re
import threading
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property
from itertools import takewhile
from typing import Any, Final

from tokenizers import Regex, Tokenizer, models, pre_tokenizers

from compute.exact.transformer.architecture import ENCODER_VARIANTS
from compute.pretrained.call_dialects import find_dialect, render_tool_chat
from compute.pretrained.call_syntax import CallSyntax, find_call_syntax
from compute.pretrained.config import ModelFile, malformed, read_settings, read_text
from compute.pretrained.pairs import EncodedPair, join_pair
from compute.pretrained.sealing import BREAK
from compute.pretrained.special_tokens import any_name, find_control_tokens, find_end_tokens
from compute.pretrained.template import (
    ChatMessage,
    ChatTemplate,
    is_text,
    read_source,
    read_template,
)
from compute.pretrained.thoughts import (
    THOUGHT,
    THOUGHT_TAGS,
    Thinking,
    ThoughtMarks,
    describe_dropped,
    find_thought_marks,
    has_thought,
)
from compute.pretrained.tokenizer_settings import (
    FIRST_DECODERS,
    apply_settings,
    is_later_decoder,
    read_cut_side,
    with_added_tokens,
    with_trusted_class,
    without_surplus_tokens,
)
from compute.pretrained.turns import fit_turns
from compute.pretrained.wordpiece import VOCABULARY, read_wordpiece
from p2p_aios.errors import Invalid

ROLES: Final = ("system", "user", "assistant")
TOKENIZER: Final = "tokenizer.json"
ADDED_TOKENS: Final = "added_tokens.json"
TEMPLATE: Final = "chat_template.jinja"
TOOL_TEMPLATE: Final = "additional_chat_templates/tool_use.jinja"
TOKENIZER_BYTES_MAX: Final = 64 << 20
TEXT_CHARS_MAX: Final = 1 << 20
"""Of one text, or of one chat. It is far more than any context holds."""
_VISIBLE: Final = (*range(33, 127), *range(161, 173), *range(174, 256))
BYTE_OF: Final = {chr(byte): byte for byte in _VISIBLE} | {
    chr(256 + place): byte for place, byte in enumerate(sorted({*range(256)} - {*_VISIBLE}))
}
"""A byte-level vocabulary writes each byte as a visible character."""
_NAMES_NOTE: Final = (
    "some texts have the name of a special token of the model; it is read as plain text here, "
    "but transformers reads it as that token"
)
_THINKING_UNASKED: Final = ("llama", "qwen2")
"""Types of models whose switch keeps its default in plain chats, because receipts of AIOS 0.13
depend on it. That of all others is off, unless a chat turns it on."""


class TextCoder:
    """The tokenizer and the chat template of a model. All raise Invalid(`pretrained_malformed`)."""

    def __init__(
        self,
        files: Mapping[str, ModelFile],
        vocabulary: int,
        version: int = 2,
        is_of_graph: bool = False,
    ) -> None:
        """Read the files by this version of `tokenizer_settings`.

        is_of_graph: beside an ONNX graph, any type of model ran in AIOS 0.14, and keeps its tokens.
        """
        settings = read_settings(files.get("tokenizer_config.json"))
        if "added_tokens_decoder" not in settings:
            settings |= read_settings(files.get("special_tokens_map.json"))
        if TOKENIZER in files:
            definition = read_text(files[TOKENIZER], TOKENIZER_BYTES_MAX)
        else:
            definition = read_wordpiece(files[VOCABULARY], settings)
        config = read_settings(files.get("config.json"))
        model_type = config.get("model_type")
        self._is_later = is_later_decoder(model_type) and not is_of_graph
        is_decoder = self._is_later or model_type in FIRST_DECODERS
        if self._is_later:
            version, settings = 2, with_trusted_class(settings, model_type)
        self._template = first = read_template(files.get(TEMPLATE), settings)
        self._splits_names = settings.get("split_special_tokens") is True
        self._splits_prompts = False
        if version > 1:
            if isinstance(extra := settings.get("extra_special_tokens"), dict):
                settings |= extra
            self._template = _read_templates(files, settings)
            self._splits_prompts = self._splits_names and is_decoder
        with _tokenizing():
            self._tokenizer = Tokenizer.from_str(definition)
            if self._is_later:
                self._tokenizer = without_surplus_tokens(self._tokenizer, vocabulary)
            has_room = self._tokenizer.get_vocab_size() < vocabulary
            self.may_lack_tokens = has_room and "added_tokens_decoder" not in settings
            """Whether `ADDED_TOKENS` could have an effect."""
            can_cut = version > 1 and not is_decoder
            self._cut_side = read_cut_side(self._tokenizer, settings) if can_cut else "right"
            if added := read_settings(files.get(ADDED_TOKENS)):
                settings = with_added_tokens(self._tokenizer, settings, added)
            is_new = apply_settings(self._tokenizer, settings, config, vocabulary, version)
            is_new |= self._cut_side != "right"
            if model_type in ENCODER_VARIANTS:  # Others keep the tokens that AIOS 0.13 gave them.
                _split_special_names(self._tokenizer)
        if max(self._tokenizer.get_vocab().values(), default=vocabulary) >= vocabulary:
            raise malformed(f"{TOKENIZER} does not fit the model's {vocabulary} tokens")
        is_new |= self._splits_prompts or self._template != first
        self.is_as_first = self._is_later or not is_new
        """Whether version 1 gives the same tokens."""
        self._turn = threading.Lock()
        self.stops = self._stops(files)
        """The tokens that end an answer."""
        described = self._tokenizer.get_added_tokens_decoder()
        self._prepare_chats(model_type, {n for n, token in described.items() if token.special})

    def _prepare_chats(self, model_type: object, special: Collection[int]) -> None:
        """Choose the templates, and find what messages must not bring into them."""
        self._direct_template = replace(self._template, skips_thinking=True)
        is_switched_off = self._template.has_switch and model_type not in _THINKING_UNASKED
        if is_switched_off or model_type == "qwen3":  # Its fine-tunings depend on that.
            self._template = self._direct_template
        self.has_template = bool(self._template.source)
        if self._is_later:
            special = {*special, *self.stops, *find_control_tokens(self.added_tokens)}
        self.marks = self._marks(special)
        """The tokens that no message can bring, by their names."""
        names = any_name(self.marks)
        self._name = re.compile(f"({names})")
        self._first_of_name = re.compile(f"(?=({names})).", re.DOTALL)

    @property
    def added_tokens(self) -> dict[int, str]:
        added = self._tokenizer.get_added_tokens_decoder()
        return {number: token.content for number, token in added.items()}

    @property
    def rules(self) -> tuple[object, ...]:
        """All that it has made of its files, to compare two readings."""
        template = self._template
        options = self._splits_names, self._splits_prompts, self._cut_side, self.stops, self.marks
        return self._tokenizer.to_str(), template.source, template.tool_source, options

    def encode_texts(
        self, texts: Iterable[str], context: int, reads_names: bool = False, side: str = ""
    ) -> tuple[list[list[int]], int]:
        """The tokens of each text, and how many texts were cut to fit the context.

        side: where to cut, if not where the model does. Raises Invalid(`text_malformed`).
        """
        tokenizer = self._tokenizer
        sequences, cut = [], 0
        for text in texts:
            check_text(text)
            with self._turn, _tokenizing():
                tokenizer.encode_special_tokens = self._splits_names or not reads_names
                room = max(0, context - tokenizer.num_special_tokens_to_add(False))
                encoding = tokenizer.encode(text, add_special_tokens=False)
                cut += len(encoding) > room
                encoding.truncate(room, direction=side or self._cut_side)
                sequences.append(tokenizer.post_process(encoding).ids)
        return sequences, cut

    def encode_pair(
        self,
        first: str,
        second: str,
        context: int,
        second_max: int | None = None,
        reads_names: bool = False,
        side: str = "",
    ) -> EncodedPair:
        """Two texts as one sequence. side: as for `encode_texts`. Raises as that."""
        check_text(first)
        check_text(second)
        with self._turn, _tokenizing():
            self._tokenizer.encode_special_tokens = self._splits_names or not reads_names
            side = side or self._cut_side
            return join_pair(self._tokenizer, first, second, context, second_max, side)

    def has_names(self, text: str) -> bool:
        """Whether `reads_names` can change the tokens of this text."""
        if self._splits_names or not is_text(text):
            return False
        normalizer = self._tokenizer.normalizer
        if self._normalized_names:
            with _tokenizing():
                plain = normalizer.normalize_str(text)
            if any(name in plain for name in self._normalized_names):
                return True
        return self._name.search(text) is not None

    @cached_property
    def _normalized_names(self) -> list[str]:
        """Of the special tokens that are also found in another spelling, such as `[sep]`."""
        if (normalizer := self._tokenizer.normalizer) is None:
            return []
        added = self._tokenizer.get_added_tokens_decoder().values()
        return [normalizer.normalize_str(t.content) for t in added if t.special and t.normalized]

    def describe_names(self, texts: Iterable[str]) -> list[str]:
        """A note for texts that are read without `reads_names`, if that matters."""
        return [_NAMES_NOTE] if any(map(self.has_names, texts)) else []

    def describe_changes(self, messages: Sequence[ChatMessage]) -> list[str]:
        """Say what of a chat is not learned as it is written. Raises as `encode_chat`."""
        _check_chat(messages)
        kept = [self._protect(message, keeps_thoughts=True) for message in messages]
        is_broken = any(BREAK in text for message in kept for text in message.values())
        return [*describe_dropped(self._template, kept), *([_NAMES_NOTE] if is_broken else [])]

    def encode_prompt(self, text: str) -> list[int]:
        """The tokens that transformers gives. Raises Invalid(`text_malformed`)."""
        check_text(text)
        with self._turn, _tokenizing():
            self._tokenizer.encode_special_tokens = self._splits_prompts
            return list(self._tokenizer.encode(text).ids)

    def check_template(self) -> None:
        """Raises Invalid(`chat_template_missing`)."""
        self._template.check()

    def encode_chat(
        self, messages: Sequence[ChatMessage], thinking: Thinking | None = None
    ) -> list[int]:
        """The tokens after which the assistant answers.

        thinking: None reads earlier thoughts as plain text, as before version 5 of answers.
        Raises Invalid: `text_malformed`, `chat_malformed`, `chat_template_missing`.
        """
        _check_chat(messages)
        turns = self._with_thoughts(messages, list(map(self._protect, messages)), thinking)
        return self._encode_rendered(
            self._switch(self._template, thinking).render(self._fit(turns))
        )

    def encode_tool_chat(
        self,
        messages: list[dict[str, Any]],
        tools: list[dict[str, Any]],
        thinking: Thinking | None = None,
    ) -> list[int]:
        """The tokens after which the assistant answers, by default without thinking.

        messages, tools: as transformers takes them. Raises as `encode_chat`.
        """
        turns = self._with_thoughts(messages, self._break_names(messages), thinking)
        template = self._switch(self._direct_template, thinking)
        turns, tools = self._fit(turns), self._break_names(tools)
        text = render_tool_chat(template, self.call_syntax, turns, tools, self.marks)
        return self._encode_rendered(text)

    def _fit(self, turns: list[dict[str, Any]]) -> list[dict[str, Any]]:
        return fit_turns(turns, self._template) if self._is_later else turns

    def _switch(self, template: ChatTemplate, thinking: Thinking | None) -> ChatTemplate:
        return thinking.switch(template) if thinking and self.thought_marks else template

    def _with_thoughts(
        self, given: Sequence[ChatMessage], turns: list[dict[str, Any]], thinking: Thinking | None
    ) -> list[dict[str, Any]]:
        """turns: the given messages without any marks. Answers get their thoughts back."""
        for message, turn in zip(given, turns, strict=True):
            if thinking and (marks := self.thought_marks) and message["role"] == "assistant":
                turn["content"] = self._break_others(message["content"], marks.names)
                if thought := message.get(THOUGHT):
                    turn[THOUGHT] = self._break_names(thought)
        return turns

    @cached_property
    def thought_marks(self) -> ThoughtMarks | None:
        """None if the model does not think."""
        return find_thought_marks(self._template, self.added_tokens)

    @cached_property
    def call_syntax(self) -> CallSyntax | None:
        """None if the template knows no tools, or writes calls in a way that AIOS cannot follow."""
        ends = [name for name, token in self.marks.items() if token in self.stops]
        template, marks = self._direct_template, self.marks
        return find_call_syntax(template, marks, ends) or find_dialect(template, marks)

    def split_at_marks(self, text: str) -> list[str]:
        """The names of `marks` in a text, and the texts between them."""
        return [piece for piece in self._name.split(text) if piece]

    def encode_example(
        self,
        messages: Sequence[ChatMessage],
        length: int,
        unlearned: Collection[int] = (),
        keeps_thoughts: bool = False,
    ) -> tuple[list[int], list[int], bool]:
        """A chat to learn from: its first tokens, the places of those that the assistant has
        chosen, and whether some were cut off.

        unlearned: the places of messages that are only context. Raises as `encode_chat`.
        """
        _check_chat(messages)
        kept = [self._protect(message, keeps_thoughts) for message in messages]
        thinks = [keeps_thoughts and has_thought(message) for message in kept]

        def encode(count: int, is_open: bool) -> list[int]:
            template = self._template
            if is_open and thinks[count]:
                template = replace(template, skips_thinking=False)
            return self._encode_rendered(template.render(kept[:count], is_open))

        whole, answers = encode(len(kept), is_open=False), list[int]()
        turns = (n for n, message in enumerate(messages) if n and message["role"] == "assistant")
        for number in (turn for turn in turns if turn not in unlearned):
            start = _shared(whole, encode(number, is_open=True))
            if start >= length:
                return whole[:length], answers, True
            end = _shared(whole, encode(number + 1, is_open=False))
            if self._template.skips_thinking or (any(thinks) and self.stops & {*whole[start:]}):
                # Only the last answer may have a thought, so an earlier one reads differently.
                end = len(whole)
            last = next((at for at in range(start, end) if whole[at] in self.stops), end - 1)
            answers += range(max(1, start), min(last + 1, length))
            if last >= length:
                return whole[:length], answers, True
        # What follows the last answer changes no loss.
        return whole[: max(answers, default=0) + 1], answers, False

    def _protect(self, message: ChatMessage, keeps_thoughts: bool = False) -> dict[str, str]:
        """A message for the template. Of all marks, it can only keep the tags of its thought."""
        role, content = message["role"], message["content"]
        if not (keeps_thoughts and has_thought(message)):
            return {"role": role, "content": self._break_names(content)}
        content = self._break_others(content, THOUGHT_TAGS)
        thought = {THOUGHT: self._break_names(message[THOUGHT])} if message.get(THOUGHT) else {}
        return {"role": role, "content": content, **thought}

    def _break_others(self, text: str, kept: Collection[str]) -> str:
        return self._first_of_name.sub(lambda at: at[0] + ("" if at[1] in kept else BREAK), text)

    def _break_names(self, value: Any) -> Any:
        """A JSON value, with a break in each name of a mark that its texts and keys have."""
        if isinstance(value, dict):
            return {self._break_names(key): self._break_names(own) for key, own in value.items()}
        if isinstance(value, list):
            return list(map(self._break_names, value))
        if isinstance(value, str):
            check_text(value)
            return self._first_of_name.sub(rf"\g<0>{BREAK}", value)
        return value

    def _encode_rendered(self, text: str) -> list[int]:
        parts = text.split(BREAK)
        with self._turn, _tokenizing():
            self._tokenizer.encode_special_tokens = False
            encodings = [self._tokenizer.encode(part, add_special_tokens=False) for part in parts]
        return [token for encoding in encodings for token in encoding.ids]

    def decode_pieces(self, tokens: Iterable[int]) -> Iterator[str]:
        """The text as it grows."""
        seen: list[int] = []
        told = 0
        for token in tokens:
            seen.append(token)
            if piece := self.decode_more(seen, told, is_end=False):
                yield piece
                told += len(piece)
        if piece := self.decode_more(seen, told, is_end=True):
            yield piece

    def decode_more(self, tokens: Sequence[int], told: int, is_end: bool) -> str:
        """The text after so many characters. One of several tokens waits for the last of them."""
        with _tokenizing():
            text: str = self._tokenizer.decode(tokens)
        return (text if is_end else text.rstrip("\ufffd"))[told:]

    def token_bytes(self, token: int) -> bytes:
        """What it adds inside a text, perhaps a part of a character; of a special one, its name."""
        name: str = self._tokenizer.id_to_token(token) or ""
        if "ByteLevel" in self._decoding:
            return spell_byte_level(name)
        if "ByteFallback" in self._decoding and re.fullmatch("<0x[0-9A-Fa-f]{2}>", name):
            return bytes.fromhex(name[3:5])
        return name.replace("▁", " ").encode()

    @cached_property
    def _decoding(self) -> list[str]:
        """The kinds of steps from tokens to text. Only its JSON shows those inside a sequence."""
        decoder = self._tokenizer.decoder
        state = "" if decoder is None else decoder.__getstate__().decode()
        return re.findall(r'"type": ?"(\w+)"', state)

    def _marks(self, special: Collection[int]) -> dict[str, int]:
        """Some models do not mark the tokens of their template as special."""
        template = self._template
        sources = filter(None, [template.tool_source])
        used = " ".join([template.source, *template.names.values(), *sources])
        return {
            name: number
            for number, name in self.added_tokens.items()
            if number in special or (name.strip() and name in used)
        }

    def _stops(self, files: Mapping[str, ModelFile]) -> frozenset[int]:
        stops = [self._tokenizer.token_to_id(self._template.names.get("eos_token", ""))]
        for name in ("config.json", "generation_config.json"):
            given = read_settings(files.get(name)).get("eos_token_id")
            stops += given if isinstance(given, list) else [given]
        if self._is_later:
            stops += find_end_tokens(self._tokenizer.get_vocab())
        return frozenset(token for token in stops if type(token) is int)


def spell_byte_level(name: str) -> bytes:
    """The bytes for which a token of a byte-level vocabulary stands."""
    if BYTE_OF.keys() >= set(name):
        return bytes(BYTE_OF[letter] for letter in name)
    return name.encode(errors="surrogateescape")


def _read_templates(files: Mapping[str, ModelFile], settings: Mapping[str, Any]) -> ChatTemplate:
    """The usual one with that for tools. A file replaces all templates of the settings."""
    tools = read_source(files.get(TOOL_TEMPLATE), {} if TEMPLATE in files else settings, "tool_use")
    return replace(read_template(files.get(TEMPLATE), settings), tool_source=tools)


def _shared(tokens: Sequence[int], others: Sequence[int]) -> int:
    """Number of the tokens with which both begin."""
    return len(list(takewhile(lambda pair: pair[0] == pair[1], zip(tokens, others, strict=False))))


def _split_special_names(tokenizer: Tokenizer) -> None:
    """A Unigram vocabulary has the special tokens among its pieces, and would find them in a text.

    So a word ends after the first character of such a name.
    """
    added = tokenizer.get_added_tokens_decoder().values()
    names = "|".join(re.escape(token.content) for token in added if token.special)
    if names and isinstance(tokenizer.model, models.Unigram):
        split = pre_tokenizers.Split(Regex(f"(?=(?:{names}))."), "merged_with_previous")
        earlier = [] if tokenizer.pre_tokenizer is None else [tokenizer.pre_tokenizer]
        tokenizer.pre_tokenizer = pre_tokenizers.Sequence([*earlier, split])


@contextmanager
def _tokenizing() -> Iterator[None]:
    """The library raises plain Exceptions, and its panics are not even that."""
    try:
        yield
    except BaseException as fault:
        if type(fault).__name__ not in ("Exception", "PanicException", "TypeError"):
            raise
        if "memory allocation" in str(fault):  # Oniguruma's. Another machine may have a result.
            raise MemoryError from None
        raise malformed(f"{TOKENIZER} and its settings give no tokenizer that works") from None


def _check_chat(messages: Sequence[ChatMessage]) -> None:
    if not messages:
        raise Invalid("chat_malformed", "a chat needs a message")
    for number, message in enumerate(messages, 1):
        if not isinstance(message, Mapping) or message.get("role") not in ROLES:
            raise Invalid(
                "chat_malformed",
                f"message {number} needs a role under the key `role`, one of {', '.join(ROLES)}",
            )
        check_text(message.get("content"))
    check_text("".join(message["content"] for message in messages))


def check_text(text: object) -> None:
    """Raises Invalid(`text_malformed`)."""
    if not isinstance(text, str):
        raise Invalid("text_malformed", f"a text is needed, not {type(text).__name__}")
    if len(text) > TEXT_CHARS_MAX:
        raise Invalid("text_malformed", f"a text may have at most {TEXT_CHARS_MAX} characters")
    if not is_text(text):
        raise Invalid("text_malformed", "the text is not UTF-8")
