"""Who may read at this node now. When that ends for somebody, so do its running requests."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

import trio

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.membership.records import MEMBER_RECORDS
from p2p_aios.ledger.query import query
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.system.refusal_log import RefusalLog
from p2p_aios.units import Address

log = logging.getLogger(__name__)


class Readership:
    def __init__(self, backend: Backend, is_declared_private: bool) -> None:
        self._backend = backend
        self._is_declared_private = is_declared_private
        self._is_state_private = not backend.may_read(None)
        self._requests: dict[trio.CancelScope, Address | None] = {}
        self.refusals = RefusalLog(log)

    @property
    def is_private(self) -> bool:
        return self._is_declared_private or self._is_state_private

    def includes(self, account: Address | None) -> bool:
        """For a private network. A state from before that time lets nobody in."""
        return self._is_state_private and self._backend.may_read(account)

    async def require(self, account: Address, host: str) -> None:
        """Raises Invalid(`member_removed`), Unavailable(`sign_in_not_member`)."""
        if self.includes(account):
            return
        who = format_address(account)
        self.refusals.note(f"{who} at {host}", "sign-in")
        if self._is_state_private and await self._backend.read(_was_member, account):
            raise member_removed()
        raise Unavailable(
            "sign_in_not_member",
            f"{who} is not a member of this private network, or this node is behind; use a "
            "member's key, or ask a founder for an invitation",
            Trait.ELSEWHERE,
        )

    @contextmanager
    def watch(self, account: Address | None) -> Iterator[trio.CancelScope]:
        """The context is cancelled when `account` may not read any more."""
        with trio.CancelScope() as request:
            self._requests[request] = account
            try:
                yield request
            finally:
                del self._requests[request]

    async def run(self, feed: Feed) -> None:
        """Judge the running requests again after each block."""
        while True:
            self._is_state_private = not self._backend.may_read(None)
            if self.is_private:
                allowed = set(filter(self.includes, set(self._requests.values())))
                for request, account in self._requests.items():
                    if account not in allowed:
                        request.cancel()
            await feed.next_published().wait()


def member_removed() -> Invalid:
    why = "your key has been removed from this network by its validators"
    return Invalid("member_removed", why, is_removed=True)


@query("guest.was_member", Address, bool)
def _was_member(state: State, _: Params, account: Address) -> bool:
    return state.get(MEMBER_RECORDS, account) is not None
