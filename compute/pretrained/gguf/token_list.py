"""The tokens of a GGUF file, with their types and roles. All that is read is checked here."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final

import numpy as np

from compute.pretrained.config import malformed
from compute.pretrained.special_tokens import FIM_END_ROLES, FIM_NAMES, list_end_names

Metadata = Mapping[str, Any]
PREFIX: Final = "tokenizer.ggml."
TOKEN_CHARS_MAX: Final = 4096
NAMES_CHARS_MAX: Final = 1 << 18
"""Of all control and user-defined tokens together. Each text is searched for them."""
BYTE_NAME: Final = re.compile("<0x([0-9A-Fa-f]{2})>")
_KINDS: Final = {str: "a text", int: "an integer", bool: "true or false"}
_END_ROLES: Final = ("eos", "eot", "eom", *FIM_END_ROLES)


class TokenType(IntEnum):
    """The values of `tokenizer.ggml.token_type`."""

    NORMAL = 1
    UNKNOWN = 2
    CONTROL = 3
    USER_DEFINED = 4
    UNUSED = 5
    BYTE = 6


@dataclass(frozen=True, slots=True)
class TokenList:
    names: list[str]
    numbers: dict[str, int]
    types: list[int]
    roles: dict[str, int]
    """Such as `bos` and `eos`."""
    added: dict[int, str]
    """Those that are found by their names, before a text is split into words."""
    controls: frozenset[int]
    """Those of `added` that stand for no text."""
    stops: frozenset[int]
    """Those that end an answer."""


def read_tokens(metadata: Metadata, vocabulary: int, usual_roles: Mapping[str, int]) -> TokenList:
    """Read the tokens as llama.cpp sees them. Raises Invalid(`pretrained_malformed`)."""
    names = _read_names(metadata, vocabulary)
    numbers = dict(zip(names, range(vocabulary), strict=True))
    if len(numbers) < vocabulary:
        first = next(token for token, name in enumerate(names) if numbers[name] != token)
        raise malformed(f"its tokens {first} and {numbers[names[first]]} are the same")
    types = read_numbers(metadata, "token_type", vocabulary, TokenType.NORMAL.value)
    if unknown := set(types) - set(TokenType):
        raise malformed(f"its {PREFIX}token_type has the unknown type {min(unknown)}")
    roles = _read_roles(metadata, vocabulary, usual_roles)
    guessed = {
        role: numbers[name]
        for role, usual in FIM_NAMES.items()
        for name in usual
        if name in numbers and role not in roles
    }
    roles |= guessed
    is_gemma4 = metadata.get(PREFIX + "model") == "gemma4"
    ends = frozenset(numbers[name] for name in list_end_names(numbers, is_gemma4))
    for token in (*ends, *guessed.values()):
        types[token] = TokenType.CONTROL
    named = {TokenType.UNKNOWN, TokenType.CONTROL, TokenType.USER_DEFINED}
    added = {token: names[token] for token, kind in enumerate(types) if kind in named}
    if sum(map(len, added.values())) > NAMES_CHARS_MAX:
        raise malformed(f"its special tokens have over {NAMES_CHARS_MAX} characters together")
    controls = frozenset(token for token in added if types[token] != TokenType.USER_DEFINED)
    stops = ends | {roles[role] for role in _END_ROLES if role in roles}
    return TokenList(names, numbers, types, roles, added, controls, stops)


def read_value[T: (str, int, bool)](metadata: Metadata, key: str, default: T) -> T:
    """A value of the default's type."""
    value: T = metadata.get(key, default)
    if type(value) is not type(default):
        raise malformed(f"its {key} is not {_KINDS[type(default)]}")
    return value


def read_texts(metadata: Metadata, name: str) -> list[str]:
    """A list of the tokenizer that the file must have."""
    if (texts := metadata.get(PREFIX + name)) is None:
        raise malformed(f"it has no {PREFIX}{name}")
    if not isinstance(texts, list) or set(map(type, texts)) - {str}:
        raise malformed(f"its {PREFIX}{name} is not a list of texts")
    return texts


def read_numbers(metadata: Metadata, name: str, count: int, default: float) -> list[Any]:
    """One number for each token."""
    if (values := metadata.get(PREFIX + name)) is None:
        return [default] * count
    is_listed = isinstance(values, np.ndarray) and values.dtype.kind in "iuf"
    if not (is_listed and values.shape == (count,) and np.isfinite(values).all()):
        raise malformed(f"its {PREFIX}{name} is not a list of {count} finite numbers")
    return list(values.tolist())


def _read_names(metadata: Metadata, vocabulary: int) -> list[str]:
    names = read_texts(metadata, "tokens")
    if len(names) != vocabulary:
        raise malformed(f"its tokenizer has {len(names)} tokens, but the model has {vocabulary}")
    if max(map(len, names), default=0) > TOKEN_CHARS_MAX:
        raise malformed(f"one of its tokens has over {TOKEN_CHARS_MAX} characters")
    return [name or f"[EMPTY_{token}]" for token, name in enumerate(names)]


def _read_roles(metadata: Metadata, vocabulary: int, usual: Mapping[str, int]) -> dict[str, int]:
    roles = {}
    for role in ("bos", "eos", "eot", "eom", *FIM_NAMES):
        if (key := f"{PREFIX}{role}_token_id") in metadata or role in usual:
            roles[role] = token = read_value(metadata, key, usual.get(role, 0))
            if not 0 <= token < vocabulary:
                raise malformed(f"its {key} is {token}, but it has only {vocabulary} tokens")
    return roles
