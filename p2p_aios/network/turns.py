"""Ways to wait that save turns of the event loop, which are much of what an idle node does.

Trio's locks and channels let other tasks run even if they need not wait. The eager ones here do
not. So a loop that uses them must let others run in another way, for example by using a socket.
"""

import trio
from trio.lowlevel import ParkingLot, checkpoint_if_cancelled


class EagerLock:
    """For `async with`. Tasks get it in the order in which they came, unless they are cancelled."""

    def __init__(self) -> None:
        self._is_held = False
        self._waiting = ParkingLot()

    async def __aenter__(self) -> None:
        await checkpoint_if_cancelled()
        if self._is_held:
            await self._waiting.park()
        self._is_held = True

    async def __aexit__(self, *_: object) -> None:
        if self._waiting:
            self._waiting.unpark()  # It stays held, so that no newcomer takes it first.
        else:
            self._is_held = False


async def send_eagerly[T](channel: trio.MemorySendChannel[T], value: T) -> None:
    """As `channel.send`, but this waits, and can be cancelled, only if the channel is full."""
    try:
        channel.send_nowait(value)
    except trio.WouldBlock:
        await channel.send(value)


async def sleep_in_step(period_s: float) -> None:
    """Sleep for about one period, until a multiple of it. So all regular checks wake together."""
    await trio.sleep_until((round(trio.current_time() / period_s) + 1) * period_s)
