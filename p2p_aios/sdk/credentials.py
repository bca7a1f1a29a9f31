"""What a client shows to one node: the token of its operator, or one for which it has signed in."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from typing import Any, Final, TypeVar

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.url import check_token
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.types.sign_in import (
    UNTOLD_CHAIN,
    SignInChallenge,
    SignInGrant,
    SignInRequest,
    SignInStatement,
    full_url,
)
from p2p_aios.units import Hash

RENEWAL_SHARE: Final = 0.8
"""After this part of a token's life, the client signs in again."""
PAUSE_S: Final = 60
"""If it could not or need not sign in, it tries again after this time, or when the node demands
a token."""

T = TypeVar("T")
Signer = KeyPair | Callable[[], KeyPair | None]
"""A key, or a function that gives one if there is one. The function is called only when a node
needs the key, so it may ask for a passphrase."""


@dataclass(frozen=True, slots=True)
class ClientAccess:
    """How a client gets to its nodes, besides with a token."""

    signer: Signer | None = field(default=None, repr=False)
    chain_id: Hash | None = None
    """The only chain for which it signs in. None: any. A private network names no chain."""
    ca_file: Path | str | None = None
    """As for `read_authorities`."""


class Credentials:
    def __init__(
        self,
        url: str,
        token: str | None,
        access: ClientAccess,
        exchange: Callable[[Any], Awaitable[Any]],
    ) -> None:
        """exchange: posts JSON to `/sign-in`, or for None gets it. Returns the answer."""
        self._url = url
        self._signer, self._chain_id = access.signer, access.chain_id
        self._exchange = exchange
        self._lock = trio.Lock()
        self.token = token
        """The bearer token for the next request."""
        self.is_guest = False
        self._due_s = inf if token else -inf
        """When it signs in without being asked."""
        self._refusal: AiosError | None = None
        """Of the last attempt."""

    async def prepare(self, *, is_needed: bool = False) -> None:
        """Sign in before a request, if it is time. A worker then has limits of its own.

        is_needed: whether this is worth asking for a key. Raises only errors with the trait AGAIN.
        """
        if isinstance(self._signer, KeyPair) or (is_needed and self._signer is not None):
            async with self._lock:
                if trio.current_time() >= self._due_s:
                    await self._try()

    async def renew(self, refused: str | None, *, is_optional: bool = False) -> bool:
        """Sign in, because the node was not content with the token `refused`.

        Returns whether there is another token now. Raises why not, unless it `is_optional`.
        """
        if self._signer is None:
            return False
        async with self._lock:
            is_resting = self._refusal is not None and trio.current_time() < self._due_s
            if self.token == refused and not (is_optional and is_resting):
                await self._try()
            # Without its old token, a request that everybody may make still works.
            if not is_optional and self.token == refused:
                self.raise_refusal()
            return self.token != refused

    def raise_refusal(self) -> None:
        """Raise why the last sign-in failed, if it did."""
        if self._refusal is not None:
            raise self._refusal.again()

    def doubt(self) -> None:
        """The node may have started again, and then it no longer knows its guests."""
        if self.is_guest:
            self._due_s = -inf

    async def _try(self) -> None:
        try:
            grant, self._refusal = await self._sign_in(), None
        except (Invalid, Unavailable) as fault:
            if fault.has(Trait.AGAIN):
                raise
            grant, self._refusal = None, fault.again()
        if grant is not None:
            self.token, self.is_guest = grant.token, True
        elif self.is_guest:
            self.token, self.is_guest = None, False
        pause_s = PAUSE_S if grant is None else grant.lifetime_s * RENEWAL_SHARE
        self._due_s = trio.current_time() + pause_s

    async def _sign_in(self) -> SignInGrant | None:
        """None if the node needs no token, or there is no key."""
        offer = await self._ask_challenge()
        if offer.challenge is None:
            return None
        if self._chain_id is not None and offer.chain_id not in (self._chain_id, UNTOLD_CHAIN):
            raise Unavailable(
                "sign_in_chain_wrong", f"{self._url} is a node of another chain", Trait.ELSEWHERE
            )
        if callable(self._signer):
            self._signer = self._signer()
            # The user may have needed longer for the passphrase than a challenge lasts.
            return None if self._signer is None else await self._sign_in()
        if self._signer is None:
            return None
        said = SignInStatement(self._signer.public_key, full_url(self._url), offer.challenge)
        signature = self._signer.sign_digest(said.digest(offer.chain_id))
        grant = await self._ask(SignInGrant, schema.to_json(SignInRequest(said, signature)))
        return SignInGrant(check_token(grant.token, "the node's token"), grant.lifetime_s)

    async def _ask_challenge(self) -> SignInChallenge:
        try:
            return await self._ask(SignInChallenge, None)
        except Invalid as fault:
            if "challenge" not in fault.details:
                raise
            offer = {"chain_id": UNTOLD_CHAIN.hex(), "challenge": fault.details["challenge"]}
            return schema.from_json(SignInChallenge, offer)

    async def _ask(self, kind: type[T], request: Any) -> T:
        answer = await self._exchange(request)
        try:
            return schema.from_json(kind, answer)
        except Invalid as fault:
            why = f"{self._url} sent an invalid answer to signing in: {fault.message}"
            raise Unavailable("answer_malformed", why, Trait.ELSEWHERE, Trait.UNDECIDED) from None
