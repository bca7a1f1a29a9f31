"""Combines the questions of many clients into a few questions to the node.

While one question is in progress, the questions of clients are collected. Then they are sent
together, and equal ones only once. So the number of clients hardly changes the load on the node.
"""

from collections.abc import Awaitable, Callable, Sequence
from itertools import islice
from typing import Final

import trio

from p2p_aios.errors import AiosError, Trait, Unavailable

WAITING_MAX: Final = 8192
"""Largest number of waiting questions."""


class _Wanted[R]:
    """A question for which at least one client waits."""

    def __init__(self) -> None:
        self.event = trio.Event()
        self.result: R | AiosError


class SharedQuestion[K, R]:
    """Questions of one kind. The key says what is asked for."""

    def __init__(
        self,
        ask: Callable[[Sequence[K]], Awaitable[Sequence[R | AiosError]]],
        count_max: int = 1,
        weigh: Callable[[K], int] = lambda _: 0,
        weight_max: int = 0,
    ) -> None:
        """ask: answers several keys together: at most `count_max`, with a total weight of at most
        `weight_max`. A single key may weigh more."""
        self._ask = ask
        self._count_max = count_max
        self._weigh = weigh
        self._weight_max = weight_max
        self._next: dict[K, _Wanted[R]] = {}
        self._wake = trio.Event()

    async def get(self, key: K) -> R:
        """Ask the node. Raises Unavailable(`overloaded`), and the error in the node's answer."""
        (result,) = await self.get_all([key])
        if isinstance(result, AiosError):
            raise result
        return result

    async def get_all(self, keys: Sequence[K]) -> list[R | AiosError]:
        """The answer or error for each key, in this order. Raises Unavailable(`overloaded`)."""
        if len(self._next) + len(keys) > WAITING_MAX:
            raise Unavailable(
                "overloaded", "too many questions wait for the node; try again", Trait.AGAIN
            )
        wanted = [self._next.setdefault(key, _Wanted()) for key in keys]
        if wanted:
            self._wake.set()
        for each in wanted:
            if not each.event.is_set():  # Most of them are answered together.
                await each.event.wait()
        results = [each.result for each in wanted]
        return [each.again() if isinstance(each, AiosError) else each for each in results]

    async def run(self) -> None:
        """Send the questions, one after the other, until cancelled."""
        while True:
            await self._wake.wait()
            batch = self._take()
            results: Sequence[R | AiosError]
            try:
                results = await self._ask(list(batch))
            except AiosError as error:
                results = [error] * len(batch)
            for wanted, result in zip(batch.values(), results, strict=True):
                wanted.result = result
                wanted.event.set()

    def _take(self) -> dict[K, _Wanted[R]]:
        batch: dict[K, _Wanted[R]] = {}
        weight = 0
        for key in list(islice(self._next, self._count_max)):
            weight += self._weigh(key)
            if batch and weight > self._weight_max:
                break
            batch[key] = self._next.pop(key)
        if not self._next:
            self._wake = trio.Event()
        return batch
