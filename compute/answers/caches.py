"""The attention caches (KV caches) of ended turns, so that the next turn reads only what is new.

A cache changes no answer, only its time. That time would tell what others have asked, so a cache
serves nobody but the caller that has left it.
"""

from dataclasses import dataclass
from typing import Final

from compute.exact.transformer.decoder import KeyValueCache, cache_room
from compute.exact.transformer.layers import Tokens
from p2p_aios.system import memory

KEPT_ONE_OF: Final = 8
"""Kept caches take one part in so many of the memory that would be free without them."""
KEPT_CACHES_MAX: Final = 64


@dataclass(frozen=True, slots=True)
class _KeptCache:
    caller: bytes
    prompt: list[int]
    cache: KeyValueCache


class KeptCaches:
    """The oldest ones make room."""

    def __init__(self, opening: KeyValueCache, token_bytes: int, state_bytes: int = 0) -> None:
        """opening: it holds nothing of a caller, and serves all. The sizes are a `Decoder`'s."""
        self._opening, self._token_bytes = opening, token_bytes
        self._state_room = -(-state_bytes // token_bytes)
        """The states of recurrent layers take as much as so many tokens."""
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
        most = (memory.free_bytes() // self._token_bytes + self._count_room()) // KEPT_ONE_OF
        most = max(0, most - self._state_room)
        length = min(len(cache.tokens), most - most % cache_room(1))
        self._kept = [
            kept
            for kept in self._kept
            if kept.caller != caller or kept.prompt != cache.tokens[: len(kept.prompt)]
        ][1 - KEPT_CACHES_MAX :]
        while cache_room(length) + self._count_room() > most:
            del self._kept[0]
        if length:
            self._kept.append(_KeptCache(caller, prompt, cache.fork(length, length)))

    def give_way(self, size: int) -> None:
        """Forget all, if a cache of so many bytes fits only in their place."""
        free = memory.free_bytes()
        if free < memory.with_margin(size) <= free + self._count_room() * self._token_bytes:
            self._kept.clear()

    def _count_room(self) -> int:
        return sum(cache_room(len(kept.cache.tokens)) + self._state_room for kept in self._kept)
