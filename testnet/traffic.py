"""Send transfers at a constant rate, and measure how long each takes to become final.

Every wallet sends to one node only, so that its nonces arrive in order. The client measures the
time: from before it signs the transaction until the event of the finalized block arrives.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import trio

from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import AiosError
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.units import Address, Amount, Hash

AMOUNT: Final = Amount(1_000)
"""Amount of one transfer: 0.00001 AIOS."""
IN_FLIGHT_MAX: Final = 2_000
"""Transfers that may be sent and not yet final. At this limit senders wait."""
LATE_S_MAX: Final = 1.0
"""A sender that is late catches up at most this much of its schedule."""
RETRY_S: Final = 0.5
"""Pause after a node refused a transfer, because it restarts or its mempool is full."""


@dataclass(frozen=True, slots=True)
class Wallet:
    """A sender, and the node that it sends to."""

    key: KeyPair
    url: str
    recipient: Address
    ca_file: Path | None = None

    def open_client(self) -> Client:
        return Client(self.url, signer=self.key, ca_file=self.ca_file)


@dataclass(slots=True)
class Traffic:
    """Transfers that were sent, and transfers that became final."""

    on_final: Callable[[float], None]
    """Called with the seconds that a transfer took to become final."""
    refused: int = 0
    """Transfers that a node refused."""
    in_flight: dict[Hash, float] = field(default_factory=dict)
    """When each transaction that is not final yet was sent, in monotonic seconds."""

    async def run(self, wallets: Sequence[Wallet], per_s: float) -> None:
        """Send `per_s` transfers a second, divided among the wallets, until cancelled."""
        async with trio.open_nursery() as nursery:
            for number, wallet in enumerate(wallets):
                # Spread over the second, so that wallets do not send at the same instant.
                offset_s = number / per_s
                nursery.start_soon(self._send, wallet, len(wallets) / per_s, offset_s)

    async def drain(self, limit_s: float) -> None:
        """Wait until all sent transfers are final, at most `limit_s`."""
        with trio.move_on_after(limit_s):
            while self.in_flight:
                await trio.sleep(0.05)

    async def _send(self, wallet: Wallet, gap_s: float, offset_s: float) -> None:
        async with wallet.open_client() as client, trio.open_nursery() as nursery:
            is_following = trio.Event()
            nursery.start_soon(self._follow, wallet, is_following)
            await is_following.wait()
            due_s = trio.current_time() + offset_s
            while True:
                await trio.sleep_until(due_s)
                # Catch up after a short delay, to keep the rate, but not after a long one.
                due_s = max(due_s + gap_s, trio.current_time() - LATE_S_MAX)
                if len(self.in_flight) < IN_FLIGHT_MAX and not await self._send_one(client, wallet):
                    await trio.sleep(RETRY_S)

    async def _send_one(self, client: Client, wallet: Wallet) -> bool:
        begun_s = trio.current_time()
        try:
            id = await client.send(wallet.key, Transfer(wallet.recipient, AMOUNT))
        except AiosError:
            self.refused += 1
            return False
        self.in_flight.setdefault(id, begun_s)
        return True

    async def _follow(self, wallet: Wallet, is_following: trio.Event) -> None:
        """Record the wallet's final transfers. Sets `is_following` when the subscription works."""
        async with wallet.open_client() as client:
            while True:
                try:
                    async with client.subscribe_events(
                        ["Transferred"], format_address(wallet.key.address)
                    ) as notices:
                        is_following.set()
                        async for notice in notices:
                            self._on_final(notice.transaction)
                except AiosError:
                    await trio.sleep(RETRY_S)

    def _on_final(self, id: Hash | None) -> None:
        begun_s = self.in_flight.pop(id, None) if id is not None else None
        if begun_s is not None:
            self.on_final(trio.current_time() - begun_s)
