"""Decides which clients can make the node fetch blobs from its peers, and counts the bytes.

A call of a hundred bytes can cost the node 64 MiB and questions to a hundred peers. So clients
without the token get only what the node has, unless its operator allows them a number of bytes per
second (`RpcLimits.fetched_bytes_per_s`), or they sign in.
"""

from typing import Final

import trio

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.rpc.chain.running import PULLS_MAX
from p2p_aios.rpc.client_limits import ConnectionLimits, Rates
from p2p_aios.rpc.config import RpcLimits
from p2p_aios.rpc.http.caller import Caller

CLIENT_PULLS_MAX: Final = 4
"""Largest number of blobs that the node fetches from its peers at the same time for one client
address."""
CLIENT_SHARE: Final = 4
"""One address can use 1/4 of the allowed bytes."""
SEARCH_BYTES: Final = 1 << 18
"""A search counts as so many bytes, also if nobody has the blob."""
BURST_BYTES: Final = 64 << 20
"""So much can be fetched at once after a quiet time: one blob of the largest size."""
WAIT_S_MAX: Final = 10.0
"""A client that has to wait longer gets an error."""


class Fetches:
    """The blobs that the node fetches for clients."""

    def __init__(self, limits: RpcLimits | None = None) -> None:
        limits = limits or RpcLimits()
        self.slots = ConnectionLimits(PULLS_MAX, CLIENT_PULLS_MAX)
        self._strangers = FetchBudget(limits.fetched_bytes_per_s)
        self._accounts = FetchBudget(limits.account_fetched_bytes_per_s)
        self._workers = FetchBudget(limits.worker_fetched_bytes_per_s)
        self.parties = FetchBudget(CLIENT_SHARE * limits.worker_fetched_bytes_per_s)
        """For buyers and workers of confidential parts. Their blobs need no search."""
        self.is_for_guests = limits.sign_in and (
            self._accounts.is_allowed or self._workers.is_allowed
        )
        """Whether it can help to sign in."""

    def budget_of(self, caller: Caller) -> "FetchBudget":
        """One kind of client cannot use up the budget of another."""
        if caller.guest is None:
            return self._strangers
        return self._workers if caller.is_bonded else self._accounts


class FetchBudget:
    """The bytes for all clients of one kind."""

    def __init__(self, bytes_per_s: int) -> None:
        self.is_allowed = bytes_per_s > 0
        self._all = Rates(max(1, bytes_per_s), BURST_BYTES)
        self._each = Rates(max(1, bytes_per_s // CLIENT_SHARE), BURST_BYTES)

    async def begin(self, client: str) -> None:
        """Count a search, and wait if earlier ones cost too much.

        Raises Unavailable(`rate_limited`).
        """
        owed_s = self.charge(client, 0)
        if owed_s > WAIT_S_MAX:
            raise Unavailable(
                "rate_limited",
                "this node has fetched many bytes for clients without its token; wait "
                f"{owed_s:.0f} s, or use the token",
                Trait.AGAIN,
                retry_ms=int(1000 * owed_s) + 1,
            )
        self.charge(client, SEARCH_BYTES)
        await trio.sleep(owed_s)

    def charge(self, client: str, size: int) -> float:
        """Count the bytes of a blob that was fetched. Returns for how many seconds this client has
        to wait before the next one."""
        now_s = trio.current_time()
        return max(self._all.owe("", size, now_s), self._each.owe(client, size, now_s))
