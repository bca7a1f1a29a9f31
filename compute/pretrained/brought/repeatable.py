"""A stranger's tokenizer and template, made to give the same result in every process.

Otherwise a buyer could make an honest worker differ from its audit, and so lose its bond. Of two
tokens with one number, or with one pattern, the library keeps either, by the order of a hash table.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final

from compute.exact.transformer.architecture import Architecture, unsupported
from compute.pretrained.config import MemoryFile, malformed
from compute.pretrained.sealing import find_unrepeatable
from compute.pretrained.text import TOKENIZER, TextCoder
from compute.pretrained.wordpiece import VOCABULARY

TOKEN_BYTES_MAX: Final = 255
"""Of a decoder. Grammars read its tokens outside the sandbox."""


class RepeatableCoder(TextCoder):
    def __init__(self, files: Mapping[str, MemoryFile], sizes: Architecture) -> None:
        """Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`."""
        if not files.keys() & {TOKENIZER, VOCABULARY}:
            raise malformed(f"{TOKENIZER} is missing")
        super().__init__(files, sizes.vocabulary)
        self._check_tokens()
        for source in (self._template.source, self._template.tool_source):
            if sizes.is_decoder and (fault := find_unrepeatable(source)):
                raise unsupported(f"its chat template has {fault}, so its text can vary")
        self.spellings = [self.token_bytes(n) for n in range(sizes.vocabulary) if sizes.is_decoder]
        if any(len(spelled) > TOKEN_BYTES_MAX for spelled in self.spellings):
            raise unsupported(f"one of its tokens has more than {TOKEN_BYTES_MAX} bytes")

    def _check_tokens(self) -> None:
        for with_added in (False, True):
            numbers = self._tokenizer.get_vocab(with_added).values()
            if len(set(numbers)) < len(numbers):
                raise unsupported("two of its tokens have the same number")
        # The library looks for the form that a token had when it was added, which `id_to_token`
        # gives. The settings may have changed the normalizer since then.
        added = self._tokenizer.get_added_tokens_decoder().items()
        patterns = [self._tokenizer.id_to_token(id) for id, token in added if token.normalized]
        if len(set(patterns)) < len(patterns):
            raise unsupported("its normalizer makes two added tokens equal")
        if "" in patterns:  # The library would find it again and again, until no memory is left.
            raise unsupported("its normalizer leaves nothing of an added token")

    def _prepare_chats(self, model_type: object, special: Collection[int]) -> None:
        self._template = replace(self._template, is_sealed=True)
        super()._prepare_chats(model_type, special)
