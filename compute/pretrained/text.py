"""From texts and chats to tokens, and back.

The name of a special token in a text, such as `[SEP]` or `<|im_end|>`, stays text. So a message
cannot bring the tokens that begin one of another role. Only the prompt of a completion, which has
no roles, may name special tokens.
"""

import re
import threading
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property
from itertools import takewhile
from pathlib import Path
from typing import Any, Final

from tokenizers import Regex, Tokenizer, models, normalizers, pre_tokenizers

from compute.exact.transformer.architecture import ENCODER_VARIANTS
from compute.pretrained.call_syntax import CallSyntax, find_call_syntax
from compute.pretrained.config import malformed, read_settings, read_text
from compute.pretrained.pairs import EncodedPair, join_pair
from compute.pretrained.template import ChatMessage, is_text, read_template
from compute.pretrained.wordpiece import VOCABULARY, read_wordpiece
from p2p_aios.errors import Invalid

ROLES: Final = ("system", "user", "assistant")
TOKENIZER: Final = "tokenizer.json"
TOKENIZER_BYTES_MAX: Final = 64 << 20
TEXT_CHARS_MAX: Final = 1 << 20
"""Of one text, or of one chat. It is far more than any context holds."""
_BREAK: Final = "\ufdd0"
"""Unicode keeps this character for a program's own use. No token reaches across it."""
_VISIBLE: Final = (*range(33, 127), *range(161, 173), *range(174, 256))
_BYTE_OF: Final = {chr(byte): byte for byte in _VISIBLE} | {
    chr(256 + place): byte for place, byte in enumerate(sorted({*range(256)} - {*_VISIBLE}))
}
"""A byte-level vocabulary writes each byte as a visible character."""
_NEVER_THINKING: Final = ("qwen3",)
"""Types of models that answer at once in every chat. Others keep their default in plain chats,
because receipts of AIOS 0.13 depend on it."""
_BERT_SETTINGS: Final = {
    "do_lower_case": "lowercase",
    "strip_accents": "strip_accents",
    "tokenize_chinese_chars": "handle_chinese_chars",
}


class TextCoder:
    """The tokenizer and the chat template of a model. All raise Invalid(`pretrained_malformed`)."""

    def __init__(self, files: Mapping[str, Path], vocabulary: int) -> None:
        settings = read_settings(files.get("tokenizer_config.json"))
        if "added_tokens_decoder" not in settings:
            settings |= read_settings(files.get("special_tokens_map.json"))
        if TOKENIZER in files:
            definition = read_text(files[TOKENIZER], TOKENIZER_BYTES_MAX)
        else:
            definition = read_wordpiece(files[VOCABULARY], settings)
        model_type = read_settings(files.get("config.json")).get("model_type")
        with _tokenizing():
            self._tokenizer = Tokenizer.from_str(definition)
            _configure(self._tokenizer, settings)
            if model_type in ENCODER_VARIANTS:  # Others keep the tokens that AIOS 0.13 gave them.
                _split_special_names(self._tokenizer)
        if max(self._tokenizer.get_vocab().values(), default=vocabulary) >= vocabulary:
            raise malformed(f"{TOKENIZER} does not fit the model's {vocabulary} tokens")
        self._template = read_template(files.get("chat_template.jinja"), settings)
        self._direct_template = replace(self._template, skips_thinking=True)
        if model_type in _NEVER_THINKING:
            self._template = self._direct_template
        self.has_template = bool(self._template.source)
        self.marks = self._marks()
        """The tokens that no message can bring, by their names."""
        names = "|".join(map(re.escape, sorted(self.marks, key=len, reverse=True))) or "(?!)"
        self._name = re.compile(f"({names})")
        self._first_of_name = re.compile(f"(?=(?:{names})).", re.DOTALL)
        self._turn = threading.Lock()
        self.stops = self._stops(files)
        """The tokens that end an answer."""

    def encode_texts(self, texts: Iterable[str], context: int) -> tuple[list[list[int]], int]:
        """The tokens of each text, and how many texts were cut to fit the context.

        Raises Invalid(`text_malformed`).
        """
        tokenizer = self._tokenizer
        sequences, cut = [], 0
        for text in texts:
            _check_text(text)
            with self._turn, _tokenizing():
                tokenizer.encode_special_tokens = True
                room = max(0, context - tokenizer.num_special_tokens_to_add(False))
                encoding = tokenizer.encode(text, add_special_tokens=False)
                cut += len(encoding) > room
                encoding.truncate(room)
                sequences.append(tokenizer.post_process(encoding).ids)
        return sequences, cut

    def encode_pair(self, first: str, second: str, context: int) -> EncodedPair:
        """Two texts as one sequence. Raises Invalid(`text_malformed`)."""
        _check_text(first)
        _check_text(second)
        with self._turn, _tokenizing():
            self._tokenizer.encode_special_tokens = True
            return join_pair(self._tokenizer, first, second, context)

    def encode_prompt(self, text: str) -> list[int]:
        """The tokens that transformers gives. Raises Invalid(`text_malformed`)."""
        _check_text(text)
        with self._turn, _tokenizing():
            self._tokenizer.encode_special_tokens = False
            return list(self._tokenizer.encode(text).ids)

    def check_template(self) -> None:
        """Raises Invalid(`chat_template_missing`)."""
        self._template.check()

    def encode_chat(self, messages: Sequence[ChatMessage]) -> list[int]:
        """The tokens after which the assistant answers.

        Raises Invalid: `text_malformed`, `chat_malformed`, `chat_template_missing`.
        """
        _check_chat(messages)
        return self._encode_chat(messages, is_open=True)

    def encode_tool_chat(
        self, messages: list[dict[str, Any]], tools: list[dict[str, Any]]
    ) -> list[int]:
        """The tokens after which the assistant answers at once, without thinking.

        messages, tools: as transformers takes them. Raises as `encode_chat`.
        """
        broken = self._break_names(messages)
        return self._encode_rendered(
            self._direct_template.render(broken, tools=self._break_names(tools))
        )

    @cached_property
    def call_syntax(self) -> CallSyntax | None:
        """None if the template knows no tools, or writes calls in a way that AIOS cannot follow."""
        ends = [name for name, token in self.marks.items() if token in self.stops]
        return find_call_syntax(self._direct_template, self.marks, ends)

    def split_at_marks(self, text: str) -> list[str]:
        """The names of `marks` in a text, and the texts between them."""
        return [piece for piece in self._name.split(text) if piece]

    def encode_example(
        self, messages: Sequence[ChatMessage], length: int, unlearned: Collection[int] = ()
    ) -> tuple[list[int], list[int], bool]:
        """A chat to learn from: its first tokens, the places of those that the assistant has
        chosen, and whether some were cut off.

        unlearned: the places of messages that are only context. Raises as `encode_chat`.
        """
        _check_chat(messages)
        whole, answers = self._encode_chat(messages, is_open=False), list[int]()
        turns = (n for n, message in enumerate(messages) if n and message["role"] == "assistant")
        for number in (turn for turn in turns if turn not in unlearned):
            start = _shared(whole, self._encode_chat(messages[:number], is_open=True))
            if start >= length:
                return whole[:length], answers, True
            end = _shared(whole, self._encode_chat(messages[: number + 1], is_open=False))
            if self._template.skips_thinking:
                # Only the last answer has an empty thought, so an earlier one reads differently.
                end = len(whole)
            last = next((at for at in range(start, end) if whole[at] in self.stops), end - 1)
            answers += range(max(1, start), min(last + 1, length))
            if last >= length:
                return whole[:length], answers, True
        # What follows the last answer changes no loss.
        return whole[: max(answers, default=0) + 1], answers, False

    def _encode_chat(self, messages: Sequence[ChatMessage], is_open: bool) -> list[int]:
        broken = [
            {"role": message["role"], "content": self._break_names(message["content"])}
            for message in messages
        ]
        return self._encode_rendered(self._template.render(broken, is_open))

    def _break_names(self, value: Any) -> Any:
        """A JSON value, with a break in each name of a mark that its texts and keys have."""
        if isinstance(value, dict):
            return {self._break_names(key): self._break_names(own) for key, own in value.items()}
        if isinstance(value, list):
            return list(map(self._break_names, value))
        if isinstance(value, str):
            _check_text(value)
            return self._first_of_name.sub(rf"\g<0>{_BREAK}", value)
        return value

    def _encode_rendered(self, text: str) -> list[int]:
        parts = text.split(_BREAK)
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
            is_spelled = _BYTE_OF.keys() >= set(name)
            return bytes(_BYTE_OF[letter] for letter in name) if is_spelled else name.encode()
        if "ByteFallback" in self._decoding and re.fullmatch("<0x[0-9A-Fa-f]{2}>", name):
            return bytes.fromhex(name[3:5])
        return name.replace("▁", " ").encode()

    @cached_property
    def _decoding(self) -> list[str]:
        """The kinds of steps from tokens to text. Only its JSON shows those inside a sequence."""
        decoder = self._tokenizer.decoder
        state = "" if decoder is None else decoder.__getstate__().decode()
        return re.findall(r'"type": ?"(\w+)"', state)

    def _marks(self) -> dict[str, int]:
        """Some models do not mark the tokens of their template as special."""
        used = " ".join([self._template.source, *self._template.names.values()])
        return {
            token.content: number
            for number, token in self._tokenizer.get_added_tokens_decoder().items()
            if token.special or (token.content.strip() and token.content in used)
        }

    def _stops(self, files: Mapping[str, Path]) -> frozenset[int]:
        stops = [self._tokenizer.token_to_id(self._template.names.get("eos_token", ""))]
        for name in ("config.json", "generation_config.json"):
            given = read_settings(files.get(name)).get("eos_token_id")
            stops += given if isinstance(given, list) else [given]
        return frozenset(token for token in stops if type(token) is int)


def _shared(tokens: Sequence[int], others: Sequence[int]) -> int:
    """Number of the tokens with which both begin."""
    return len(list(takewhile(lambda pair: pair[0] == pair[1], zip(tokens, others, strict=False))))


def _configure(tokenizer: Tokenizer, settings: Mapping[str, Any]) -> None:
    """Take away chance, and apply the settings that transformers puts over tokenizer.json."""
    tokenizer.no_padding()
    tokenizer.no_truncation()
    if isinstance(tokenizer.model, models.BPE):
        tokenizer.model.dropout = None
    elif isinstance(tokenizer.model, models.Unigram):
        tokenizer.model.alpha = None
    if isinstance(tokenizer.normalizer, normalizers.BertNormalizer):
        for key, name in _BERT_SETTINGS.items():
            if key in settings:
                setattr(tokenizer.normalizer, name, settings[key])
    is_llama = settings.get("tokenizer_class") in ("LlamaTokenizer", "LlamaTokenizerFast")
    if is_llama and getattr(tokenizer.model, "byte_fallback", False):
        where = "always" if settings.get("legacy") else "first"
        scheme = "never" if settings.get("add_prefix_space") is False else where
        tokenizer.normalizer = None
        tokenizer.pre_tokenizer = pre_tokenizers.Metaspace(prepend_scheme=scheme, split=False)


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
        _check_text(message.get("content"))
    _check_text("".join(message["content"] for message in messages))


def _check_text(text: object) -> None:
    if not isinstance(text, str):
        raise Invalid("text_malformed", f"a text is needed, not {type(text).__name__}")
    if len(text) > TEXT_CHARS_MAX:
        raise Invalid("text_malformed", f"a text may have at most {TEXT_CHARS_MAX} characters")
    if not is_text(text):
        raise Invalid("text_malformed", "the text is not UTF-8")
