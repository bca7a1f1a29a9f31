"""A stranger's tokenizer and template, made to give the same result in every process.

Otherwise a buyer could make an honest worker differ from its audit, and so lose its bond. Of two
tokens with one number, the library keeps either. A template can print a function or a method of
Python, and with it an address in memory.
"""

import re
import sys
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final
from unicodedata import ucd_3_2_0

from compute.exact.transformer.architecture import Architecture, unsupported
from compute.pretrained.config import MemoryFile, malformed
from compute.pretrained.template import ChatTemplate
from compute.pretrained.text import BREAK, TOKENIZER, TextCoder
from compute.pretrained.wordpiece import VOCABULARY
from p2p_aios.errors import Invalid

TOKEN_BYTES_MAX: Final = 255
"""Of a decoder. Grammars read its tokens outside the sandbox."""
_ESCAPE: Final = re.compile(r"\\(?:\\|u([0-9a-f]{4})|U([0-9a-f]{8}))")


class RepeatableCoder(TextCoder):
    def __init__(self, files: Mapping[str, MemoryFile], sizes: Architecture) -> None:
        """Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`."""
        if not files.keys() & {TOKENIZER, VOCABULARY}:
            raise malformed(f"{TOKENIZER} is missing")
        super().__init__(files, sizes.vocabulary)
        self._check_tokens()
        self.spellings = [self.token_bytes(n) for n in range(sizes.vocabulary) if sizes.is_decoder]
        if any(len(spelled) > TOKEN_BYTES_MAX for spelled in self.spellings):
            raise unsupported(f"one of its tokens has more than {TOKEN_BYTES_MAX} bytes")

    def _check_tokens(self) -> None:
        for with_added in (False, True):
            numbers = self._tokenizer.get_vocab(with_added).values()
            if len(set(numbers)) < len(numbers):
                raise unsupported("two of its tokens have the same number")
        if (normalizer := self._tokenizer.normalizer) is not None:
            added = self._tokenizer.get_added_tokens_decoder().values()
            names = [normalizer.normalize_str(own.content) for own in added if own.normalized]
            if len(set(names)) < len(names):
                raise unsupported("its normalizer makes two added tokens equal")

    def _prepare_chats(self, model_type: object, special: Collection[int]) -> None:
        own = self._template
        self._template = _SealedTemplate(own.source, own.names, tool_source=own.tool_source)
        super()._prepare_chats(model_type, special)


class _SealedTemplate(ChatTemplate):
    def _expose(self, value: Any) -> Any:
        return _seal(value)


class _Function:
    def __init__(self, call: Callable[..., Any]) -> None:
        self._call = call

    def __call__(self, *arguments: Any) -> Any:
        return _seal(self._call(*arguments))

    def __repr__(self) -> str:
        return "<function>"


class _Sealed:
    """Of its methods, only those that read a dict remain. MiniJinja hides names with a first _."""

    def __getattribute__(self, name: str) -> Any:
        if name.startswith("_"):
            return super().__getattribute__(name)
        if name not in ("get", "items", "keys", "values"):
            raise AttributeError(name)
        return _Function(super().__getattribute__(name))

    def __repr__(self) -> str:
        return _ESCAPE.sub(_unescape_new, super().__repr__())


class _Dict(_Sealed, dict[Any, Any]):
    pass


class _List(_Sealed, list[Any]):
    pass


class _Tuple(_Sealed, tuple[Any, ...]):
    pass


def _unescape_new(escape: re.Match[str]) -> str:
    """Python escapes the characters that its own version of Unicode lacks."""
    letter = chr(int(escape[1] or escape[2] or "0", 16))
    return letter if letter != BREAK and ucd_3_2_0.category(letter) == "Cn" else escape[0]


def _seal(value: Any) -> Any:
    if isinstance(value, int) and abs(value) > sys.float_info.max:  # It would keep its methods.
        raise Invalid("chat_malformed", "a number of this chat is too large")
    if value is None or isinstance(value, str | int | float | _Sealed | _Function):
        return value
    if isinstance(value, dict):
        return _Dict({_seal(key): _seal(own) for key, own in value.items()})
    if callable(value):
        return _Function(value)
    return (_Tuple if isinstance(value, tuple) else _List)(map(_seal, value))
