"""The attention caches (KV caches) of ended turns, so that the next turn reads only what is new.

A cache changes no answer, only its time. That time would tell what others have asked, so a cache
serves nobody but the caller that has left it.
"""

from dataclasses import dataclass
from typing import Final

from compute.exact.transformer.decoder import KeyValueCache
from compute.exact.transformer.layers import Tokens

KEPT_BYTES_MAX: Final = 512 << 20
KEPT_CACHES_MAX: Final = 64


@dataclass(frozen=True, slots=True)
class _KeptCache:
    caller: bytes
    prompt: list[int]
    cache: KeyValueCache


class KeptCaches:
    """The oldest ones make room."""

    def __init__(self, opening: KeyValueCache, token_bytes: int) -> None:
        """opening: it holds nothing of a caller, and serves all."""
        self._opening, self._tokens_max = opening, KEPT_BYTES_MAX // token_bytes
        self._kept: list[_KeptCache] = []

    def resume(self, caller: bytes | None, prompt: Tokens, room: int) -> KeyValueCache:
        """A new cache with room for so many tokens, and as much of the prompt as is known."""
        caches = [self._opening, *(kept.cache for kept in self._kept if kept.caller == caller)]
        best = max(caches, key=lambda cache: cache.known(prompt))
        return best.fork(best.known(prompt), room)

    def keep(self, caller: bytes | None, prompt: list[int], cache: KeyValueCache) -> None:
        """It replaces the earlier turns of its chat. Of one too long, the beginning is kept."""
        if caller is None:
            return
        length = min(len(cache.tokens), self._tokens_max)
        self._kept = [
            kept
            for kept in self._kept
            if kept.caller != caller or kept.prompt != cache.tokens[: len(kept.prompt)]
        ][1 - KEPT_CACHES_MAX :]
        while length + sum(len(kept.cache.tokens) for kept in self._kept) > self._tokens_max:
            del self._kept[0]
        self._kept.append(_KeptCache(caller, prompt, cache.fork(length, length)))
