"""Calls to several nodes: if the current node fails, the call goes to the next one.

Every RPC method may be called twice: reads change nothing, and a transaction or blob that is
submitted again keeps its id. So a call without an answer is repeated. The number of attempts is
limited, and the pauses between them double. An Invalid is an answer, so the call is not repeated.

A node that answers, but says at `/ready` that it is stalled or behind, is left for one that is not.
"""

import random
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, BinaryIO, Final, TypeVar

import trio

from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.sdk.credentials import ClientAccess
from p2p_aios.sdk.transport import MethodCall, Transport

TRIES: Final = 3
"""Default number of attempts at each node."""
NODES_MAX: Final = 16
PAUSE_S_FIRST: Final = 0.1
PAUSE_S_MAX: Final = 5.0
HINT_MS_MAX: Final = 30_000
"""Longest pause that a node can ask for. The largest answer costs about 20 s."""

T = TypeVar("T")


class Nodes:
    """Transports to the nodes of one chain. The last one that answered is asked first."""

    def __init__(
        self,
        urls: Sequence[str],
        token: str | None,
        tries: int = TRIES,
        access: ClientAccess | None = None,
    ) -> None:
        if not 1 <= len(urls) <= NODES_MAX:
            raise Invalid("nodes_malformed", f"name one to {NODES_MAX} nodes, not {len(urls)}")
        self._transports = [Transport(url, token, access) for url in urls]
        for transport in self._transports if len(urls) > 1 else ():
            transport.has_ready_rival = partial(self.has_ready_rival, transport)
        self._urls = list(urls)
        self.tries = max(1, tries)
        """Number of attempts at each node."""
        self._current = 0

    @property
    def url(self) -> str:
        """URL of the node that is asked next."""
        return self._urls[self._current]

    @property
    def transport(self) -> Transport:
        """The node that is asked next."""
        return self._transports[self._current]

    async def has_ready_rival(self, own: Transport) -> bool:
        """Whether another node than `own` is ready. If none is, the whole chain may stand still,
        and a stalled node is as good as any."""

        async def probe(transport: Transport) -> None:
            if await transport.is_ready():
                probes.cancel_scope.cancel()

        async with trio.open_nursery() as probes:
            for transport in self._transports:
                if transport is not own:
                    probes.start_soon(probe, transport)
        return probes.cancel_scope.cancel_called

    @property
    def count(self) -> int:
        return len(self._urls)

    def leave(self) -> None:
        """Ask the next node from now on."""
        self._current = (self._current + 1) % len(self._transports)

    async def aclose(self) -> None:
        for transport in self._transports:
            await transport.aclose()

    async def call(self, method: str, params: dict[str, Any]) -> Any:
        """Same as `Transport.call`, with any of the nodes."""
        return await self.ask(lambda transport: transport.call(method, params))

    async def batch(
        self, calls: Sequence[MethodCall], *, is_whole: bool = False
    ) -> list[Any | AiosError]:
        """Same as `Transport.batch`, with any of the nodes.

        Errors of single calls are returned. With `is_whole`, the first of them is raised instead.
        """

        async def question(transport: Transport) -> list[Any | AiosError]:
            answers = await transport.batch(calls)
            refused = [answer for answer in answers if isinstance(answer, AiosError)]
            if is_whole and refused:
                raise refused[0]
            return answers

        return await self.ask(question)

    async def put_blob(self, data: Bytes | BinaryIO, cid: str | None = None) -> Any:
        return await self.ask(lambda transport: transport.put_blob(data, cid))

    async def blob_size(self, cid: str) -> int | None:
        return await self.ask(lambda transport: transport.blob_size(cid))

    async def copy_blob(self, cid: str, file: BinaryIO) -> None:
        """Same as `Transport.copy_blob`. If a node fails, the next one sends only the rest."""
        await self.ask(lambda transport: transport.copy_blob(cid, file))

    async def get_blob(self, cid: str, bytes_max: int) -> bytes:
        return await self.ask(lambda transport: transport.get_blob(cid, bytes_max))

    async def ask(self, question: Callable[[Transport], Awaitable[T]]) -> T:
        """Ask one node after the other until one answers. Raises the error of the last one."""
        left = self.tries * len(self._transports)
        pause_s, missed = PAUSE_S_FIRST, 0
        while True:
            at = self._current
            try:
                return await question(self._transports[at])
            except Unavailable as fault:
                left, missed = left - 1, missed + 1
                is_elsewhere = fault.has(Trait.ELSEWHERE) and missed < len(self._transports)
                if left == 0 or not (fault.has(Trait.AGAIN) or is_elsewhere):
                    raise
                hinted_s = hint_s(fault)
            if self._current == at:
                # Otherwise another task has already changed to another node.
                self.leave()
            if missed % len(self._transports) == 0:
                await trio.sleep(max(hinted_s, pause_s * random.uniform(0.5, 1)))
                pause_s = min(2 * pause_s, PAUSE_S_MAX)


def hint_s(fault: Unavailable) -> float:
    """The pause that the node asks for, within the limit."""
    hinted_ms = fault.details.get("retry_ms", 0)
    return min(max(0, hinted_ms), HINT_MS_MAX) / 1000 if isinstance(hinted_ms, int) else 0.0
