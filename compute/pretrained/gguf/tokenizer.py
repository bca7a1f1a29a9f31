"""The tokenizer and the chat template of a GGUF file. They give the tokens that llama.cpp gives.

docs/reference/gguf.md lists the few differences.
"""

import re
import string
from collections.abc import Iterable, Sequence
from functools import cache
from typing import Final, NoReturn

from compute.exact.transformer.architecture import GGUF_CONTEXT_MAX, unsupported
from compute.pretrained.config import malformed
from compute.pretrained.gguf.token_list import (
    BYTE_NAME,
    PREFIX,
    Metadata,
    TokenList,
    TokenType,
    read_numbers,
    read_texts,
    read_tokens,
    read_value,
)
from compute.pretrained.gguf.token_merging import (
    PRE_TOKENIZERS,
    SPACE,
    BytePairs,
    CharacterPairs,
    PreTokenizer,
    SentencePieces,
)
from compute.pretrained.sealing import BREAK
from compute.pretrained.special_tokens import any_name
from compute.pretrained.template import ChatTemplate, is_text, read_source, read_token_names
from compute.pretrained.text import TextCoder, check_text, spell_byte_level
from compute.pretrained.tokenizer_settings import is_later_decoder
from p2p_aios.errors import Invalid

TEMPLATE_CHARS_MAX: Final = 1 << 18
LONG_WORD_CHARS: Final = 1 << 14
"""A longer word is merged only if it might fit the context: a million letters take seconds."""
_SHOWN_CHARS: Final = 40
_MODELS: Final = {"gpt2": "BPE", "llama": "SentencePiece", "gemma4": "BPE"}


def read_coder(metadata: Metadata, vocabulary: int, context: int = GGUF_CONTEXT_MAX) -> TextCoder:
    """Make the coder of a file from its unchecked metadata.

    Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`.
    """
    model, rule = read_value(metadata, PREFIX + "model", ""), None
    if model not in _MODELS:
        raise _unknown("tokenizer", model, (f"{name} ({kind})" for name, kind in _MODELS.items()))
    if model == "gpt2":
        name = read_value(metadata, PREFIX + "pre", "")
        if (rule := PRE_TOKENIZERS.get(name)) is None:
            raise _unknown("pre-tokenizer", name, sorted(PRE_TOKENIZERS))
    tokens = read_tokens(metadata, vocabulary, {"bos": 1, "eos": 2} if model == "llama" else {})
    return _GgufCoder(metadata, tokens, rule, context)


class _GgufCoder(TextCoder):
    """Keeps all that `TextCoder` does for chats, and replaces each use of its tokenizer.json."""

    may_lack_tokens = False
    is_as_first = True

    def __init__(
        self, metadata: Metadata, tokens: TokenList, rule: PreTokenizer | None, context: int
    ) -> None:
        """Read the rest of the metadata. rule: only for byte-level BPE."""
        model = metadata[PREFIX + "model"]
        self._tokens, self.stops, self._context = tokens, tokens.stops, context
        self._template = _read_template(metadata, tokens)
        architecture = read_value(metadata, "general.architecture", "")
        self._is_later = is_later_decoder(architecture)
        self._prepare_chats(architecture, tokens.controls)
        if model == "gemma4":  # Early files deny that they need a BOS. llama.cpp overrules them.
            metadata = {**metadata, PREFIX + "add_bos_token": True}
        self._first = _read_border(metadata, tokens, "bos", rule is None or rule.adds_bos)
        self._last = _read_border(metadata, tokens, "eos", False)
        has_space = model == "llama" and read_value(metadata, PREFIX + "add_space_prefix", True)
        self._space = " " if has_space else ""
        self._stripping = _read_stripping(metadata, tokens)
        defined = [name for token, name in tokens.added.items() if token not in tokens.controls]
        self._added_name = re.compile(f"({any_name(tokens.added.values())})")
        self._defined_name = re.compile(f"({any_name(defined)})")
        self._spelled: dict[int, bytes] = {}
        plain = tokens.numbers.copy()
        for name in self.marks:  # Or another spelling of its name could be merged into a mark.
            del plain[name]
        self._merging: BytePairs | CharacterPairs | SentencePieces
        if rule is not None:
            self._merging = BytePairs(plain, _read_merges(metadata, tokens), rule)
        elif model == "gemma4":
            self._merging = CharacterPairs(plain, _read_merges(metadata, tokens))
        else:
            scores = read_numbers(metadata, "scores", len(tokens.names), 0.0)
            self._merging = SentencePieces(plain, scores)

    @property
    def added_tokens(self) -> dict[int, str]:
        return self._tokens.added

    def encode_texts(
        self, texts: Iterable[str], context: int, reads_names: bool = False, side: str = ""
    ) -> tuple[list[list[int]], int]:
        room = max(0, context - len(self._first + self._last))
        sequences, cut = [], 0
        for text in texts:
            check_text(text)
            tokens = self._encode([text], reads_names)
            cut += len(tokens) > room
            start = max(0, len(tokens) - room) if side == "left" else 0
            sequences.append(self._first + tokens[start : start + room] + self._last)
        return sequences, cut

    def encode_pair(self, *_: object, **__: object) -> NoReturn:
        raise unsupported("a GGUF file does not say how to join two texts")

    def has_names(self, text: str) -> bool:
        return is_text(text) and self._name.search(text) is not None

    def encode_prompt(self, text: str) -> list[int]:
        check_text(text)
        return self._first + self._encode([text]) + self._last

    def _encode_rendered(self, text: str) -> list[int]:
        tokens = self._encode(text.split(BREAK))
        return tokens if tokens[:1] == self._first else self._first + tokens

    def _encode(self, parts: Iterable[str], reads_names: bool = True) -> list[int]:
        """The tokens of one text. None reaches from one of its parts into the next."""
        names = self._added_name if reads_names else self._defined_name
        encode_word, tokens = cache(self._encode_word), []
        space, stripped = self._space, ""
        for part in parts:
            for place, piece in enumerate(names.split(part)):
                if place % 2:
                    tokens.append(self._tokens.numbers[piece])
                    space = self._space
                    stripped = string.whitespace if piece in self._stripping else ""
                elif text := piece.lstrip(stripped):
                    for word in self._merging.split_words(space + text):
                        tokens += encode_word(word)
                    space = stripped = ""
        return tokens

    def _encode_word(self, word: str) -> list[int]:
        """Raises Invalid(`context_exceeded`)."""
        if len(word) > LONG_WORD_CHARS and self._merging.count_least(word) > self._context:
            why = f"a single word of the text has more than the {self._context:,} tokens that fit"
            raise Invalid("context_exceeded", why)
        return self._merging.encode_word(word)

    def decode_more(self, tokens: Sequence[int], told: int, is_end: bool) -> str:
        controls = self._tokens.controls
        spelled = b"".join([self.token_bytes(token) for token in tokens if token not in controls])
        text = spelled.decode(errors="replace").removeprefix(self._space)
        return (text if is_end else text.rstrip("\ufffd"))[told:]

    def token_bytes(self, token: int) -> bytes:
        if token not in self._spelled and 0 <= token < len(self._tokens.names):
            self._spelled[token] = self._spell(self._tokens.names[token], self._tokens.types[token])
        return self._spelled.get(token, b"")

    def _spell(self, name: str, kind: int) -> bytes:
        if kind == TokenType.NORMAL:
            if isinstance(self._merging, BytePairs):
                return spell_byte_level(name)
            name = name.replace(SPACE, " ")
        elif kind == TokenType.BYTE and (byte := BYTE_NAME.fullmatch(name)):
            return bytes.fromhex(byte[1])
        return b"" if kind == TokenType.UNUSED else name.encode(errors="surrogateescape")


def _read_template(metadata: Metadata, tokens: TokenList) -> ChatTemplate:
    sources = []
    for key in ("tokenizer.chat_template", "tokenizer.chat_template.tool_use"):
        source = read_value(metadata, key, "")
        if len(source) > TEMPLATE_CHARS_MAX or not is_text(source):
            raise malformed(f"its {key} is not UTF-8 of at most {TEMPLATE_CHARS_MAX} characters")
        sources.append(read_source(None, {"chat_template": source}, "default"))
    usual, for_tools = sources
    roles = [role for role in ("bos", "eos") if role in tokens.roles]
    names = read_token_names({f"{role}_token": tokens.names[tokens.roles[role]] for role in roles})
    return ChatTemplate(usual or for_tools, names, tool_source=for_tools)


def _read_border(metadata: Metadata, tokens: TokenList, role: str, is_usual: bool) -> list[int]:
    """The token that is put before or after each text, or none."""
    if not read_value(metadata, f"{PREFIX}add_{role}_token", is_usual):
        return []
    if role not in tokens.roles:
        raise malformed(f"it has no {PREFIX}{role}_token_id, but each text needs that token")
    return [tokens.roles[role]]


def _read_stripping(metadata: Metadata, tokens: TokenList) -> set[str]:
    """The tokens that swallow the white space after them. llama.cpp goes by the model's name."""
    if not re.search("[pP][hH][iI]-?3", read_value(metadata, "general.name", "")):
        return set()
    return set(tokens.added.values()) - {"<unk>", "<s>", "<|endoftext|>"}


def _read_merges(metadata: Metadata, tokens: TokenList) -> list[str]:
    merges, numbers = read_texts(metadata, "merges"), tokens.numbers
    for place, merge in enumerate(merges):
        if " " not in merge or merge.replace(" ", "", 1) not in numbers:
            raise malformed(f"entry {place} of its {PREFIX}merges joins no two pieces to a token")
    return merges


def _unknown(what: str, name: str, known: Iterable[str]) -> Exception:
    shown = ascii(name[:_SHOWN_CHARS]) if name else "not named"
    return unsupported(f"its {what} is {shown}; AIOS knows {', '.join(known)}")
