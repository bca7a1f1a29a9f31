"""AIOS as a contender."""

from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import numpy as np

from compute.exact.compiling import using_threads
from compute.exact.quantize import Float64s
from compute.exact.transformer.decoder import KeyValueCache
from compute.pretrained.api import load_shared, open_pretrained


class OurEngine:
    """An `Engine` that opens its model as a hub does: with its id, and the test of the kernels."""

    def __init__(self, path: Path, context: int) -> None:
        pretrained = open_pretrained(path)
        self._coder, self._decoder = pretrained.coder, load_shared(pretrained)
        self._context, self._caches = context, [KeyValueCache(context)]
        self._threads = ExitStack()

    def use_threads(self, count: int) -> None:
        self._threads.close()
        self._threads.enter_context(using_threads(count))

    def encode(self, text: str) -> list[int]:
        return self._coder.encode_prompt(text)

    def rewind(self, length: int, chats: int) -> None:
        del self._caches[0].tokens[length:], self._caches[1:]
        self._caches += [self._caches[0].fork(length, self._context) for _ in range(1, chats)]

    def extend(self, pieces: Sequence[Sequence[int]], wanted: int) -> Float64s:
        return np.stack(list(self._decoder.extend(pieces, self._caches, [wanted] * len(pieces))))
