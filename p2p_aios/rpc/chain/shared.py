"""Reads and decodes something only once if many clients ask for it at the same time."""

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Generic, TypeVar

import trio

K = TypeVar("K")
V = TypeVar("V")


@dataclass(slots=True)
class _Reading(Generic[V]):
    turn: trio.Lock = field(default_factory=trio.Lock)
    value: V | None = None


class SharedReads(Generic[K, V]):
    """Keeps the last results of `read`, for things that never change."""

    def __init__(self, read: Callable[[K], V | None], count_max: int) -> None:
        """`read` runs in a worker thread. If it finds nothing, the next call reads again."""
        self._read = read
        self._count_max = count_max
        self._readings: OrderedDict[K, _Reading[V]] = OrderedDict()

    async def get(self, key: K) -> V | None:
        reading = self._readings.setdefault(key, _Reading())
        self._readings.move_to_end(key)
        if len(self._readings) > self._count_max:
            self._readings.popitem(last=False)
        async with reading.turn:
            if reading.value is None:
                reading.value = await trio.to_thread.run_sync(self._read, key)
        return reading.value
