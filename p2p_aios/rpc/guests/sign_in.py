"""`GET /sign-in` gives a challenge. `POST /sign-in` gives a token for its signature.

The node remembers neither. Each contains its end, and a code that only this process can make
(HMAC). So strangers cannot fill its memory, and all tokens end with the process.

In a private network, the challenge comes with the refusal that every stranger gets. The node looks
at an account only after it has checked the signature.
"""

import hmac
import secrets
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

import trio
from starlette.requests import Request
from starlette.responses import Response

from p2p_aios.codec import schema
from p2p_aios.codec.hosts import parse_host
from p2p_aios.codec.url import is_loopback
from p2p_aios.crypto.keys import address_of, format_address, is_signed
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.guests.readers import Readership
from p2p_aios.rpc.guests.standing import GuestAccount, Standings
from p2p_aios.rpc.http.bodies import JSON_TYPE, read_body
from p2p_aios.rpc.http.tls import ServerCertificate
from p2p_aios.rpc.jsonrpc.dispatch import parse_json, write_json
from p2p_aios.types.sign_in import (
    UNTOLD_CHAIN,
    SignInChallenge,
    SignInGrant,
    SignInRequest,
    full_url,
    members_only,
)
from p2p_aios.units import Address, Hash

CHALLENGE_S: Final = 60
TOKEN_S: Final = 600
MEMBER_TOKEN_S: Final = 3600
"""A child process that reads a dataset cannot renew its token. A removal ends it at once."""
TOKEN_PREFIX: Final = "aios-guest."
REQUEST_BYTES_MAX: Final = 4096
REQUEST_VALUES_MAX: Final = 16
REQUEST_S_MAX: Final = 10
_END_BYTES: Final = 8
_CODE_BYTES: Final = 32


class Stamps:
    """Bytes that this process recognizes as its own, for some time."""

    def __init__(self, lifetime_s: int) -> None:
        self._lifetime_s = lifetime_s
        self._secret = secrets.token_bytes(32)

    def make(self, content: bytes) -> bytes:
        stamped = int(trio.current_time() + self._lifetime_s).to_bytes(_END_BYTES) + content
        return stamped + hmac.digest(self._secret, stamped, "sha256")

    def read(self, stamp: bytes) -> bytes | None:
        """The content. None if the stamp is not ours, or too old."""
        stamped, code = stamp[:-_CODE_BYTES], stamp[-_CODE_BYTES:]
        is_own = hmac.compare_digest(code, hmac.digest(self._secret, stamped, "sha256"))
        is_fresh = trio.current_time() < int.from_bytes(stamped[:_END_BYTES])
        return stamped[_END_BYTES:] if is_own and is_fresh else None


class SignIn:
    def __init__(
        self,
        config: RpcConfig,
        chain_id: Hash,
        standings: Standings,
        certificate: ServerCertificate | None,
        readers: Readership,
    ) -> None:
        self.readers = readers
        self._config = config
        self._urls = [*map(full_url, config.urls)]
        self._chain_id = chain_id
        self._standings = standings
        self._certificate = certificate
        self._challenges = Stamps(CHALLENGE_S)
        self._tokens = Stamps(TOKEN_S)
        self._member_tokens = Stamps(MEMBER_TOKEN_S)

    async def find_guest(self, token: str) -> GuestAccount | None:
        """Whose token it is. None if it is no longer valid, or the account may not sign in."""
        address, tokens = None, self._member_tokens if self.readers.is_private else self._tokens
        with suppress(ValueError):
            address = tokens.read(bytes.fromhex(token.removeprefix(TOKEN_PREFIX)))
        if address is None:
            return None
        account = Address(address)
        if self.readers.is_private:
            return GuestAccount(account, True) if self.readers.includes(account) else None
        return await self._standings.find(account)

    async def answer(self, request: Request) -> Response:
        """Raises Unavailable: `sign_in_off`, `sign_in_stale`, `sign_in_url_wrong`; Invalid:
        `account_empty`, `signature_invalid`; and as `read_body`, `parse_json` and `from_json`."""
        is_private = self.readers.is_private
        caller = request.scope["caller"]
        is_needed = is_private or caller.has_token or not caller.is_operator
        if is_needed and not self._config.limits.sign_in:
            raise Unavailable(
                "sign_in_off",
                "this node lets nobody sign in with a key; use its token, or another node",
                Trait.ELSEWHERE,
            )
        answer: SignInChallenge | SignInGrant
        if request.method == "POST":
            answer = await (self._grant_member if is_private else self._grant)(request)
        else:
            challenge = self._challenges.make(secrets.token_bytes(16)) if is_needed else None
            if is_private and challenge:
                raise members_only(challenge=challenge.hex())
            answer = SignInChallenge(self._chain_id, challenge)
        text = write_json(schema.to_json(answer))
        return Response(text, headers={"cache-control": "no-store"}, media_type=JSON_TYPE)

    async def _read(self, request: Request) -> SignInRequest:
        body = await read_body(request, REQUEST_BYTES_MAX, REQUEST_S_MAX)
        asked = schema.from_json(SignInRequest, parse_json(body, REQUEST_VALUES_MAX))
        if self._challenges.read(asked.statement.challenge) is None:
            raise Unavailable(
                "sign_in_stale", "the challenge is too old, or of another node", Trait.AGAIN
            )
        return asked

    async def _grant_member(self, request: Request) -> SignInGrant:
        """Raises Invalid(`members_only`), and as `Readership.require`."""
        host = request.scope["caller"].host
        try:
            asked = await self._read(request)
            said, url = asked.statement, full_url(asked.statement.url)
            if not is_signed(said.public_key, said.digest(UNTOLD_CHAIN), asked.signature):
                raise members_only()
        except Invalid:
            self.readers.refusals.note(host, "POST /sign-in")
            raise members_only() from None
        self._require_own(url, request)
        address = address_of(said.public_key)
        await self.readers.require(address, host)
        return SignInGrant(TOKEN_PREFIX + self._member_tokens.make(address).hex(), MEMBER_TOKEN_S)

    async def _grant(self, request: Request) -> SignInGrant:
        asked = await self._read(request)
        said, address = asked.statement, address_of(asked.statement.public_key)
        self._require_own(full_url(said.url), request)
        if await self._standings.find(address) is None:
            raise Invalid(
                "account_empty",
                f"{format_address(address)} cannot sign in: it has no bond, and too few coins to "
                "pay a fee; send some to it first",
            )
        # Last, because it costs most.
        if not is_signed(said.public_key, said.digest(self._chain_id), asked.signature):
            raise Invalid(
                "signature_invalid", "the key has not signed this statement on this chain"
            )
        return SignInGrant(TOKEN_PREFIX + self._tokens.make(address).hex(), TOKEN_S)

    def _require_own(self, url: str, request: Request) -> None:
        if url in self._urls if self._urls else self._is_own(url, request):
            return
        is_told = self._urls and not self.readers.is_private
        known = f"use {', '.join(self._urls)}, or " if is_told else ""
        raise Unavailable(
            "sign_in_url_wrong",
            f"the node does not know {url} as its own URL, so it may be another node that passes "
            f"on your signature; {known}ask its operator to add the URL to rpc.urls",
            Trait.ELSEWHERE,
        )

    def _is_own(self, url: str, request: Request) -> bool:
        """Whether `url` leads here. The header `Host` says nothing: the caller chooses it."""
        parts, (local, port) = urlsplit(url), request.scope["server"]
        host, local = parts.hostname or "", str(parse_host(local))
        if parts.path or parts.scheme != request.scope["scheme"]:
            return False
        is_same = host in (local, self._config.host, self._config.announced) and parts.port == port
        if is_loopback(host) or host in ("0.0.0.0", "::"):
            # Every machine has these names, so they count only with their own port and interface.
            return is_loopback(local) and (is_same or (host, parts.port) == ("localhost", port))
        is_named = (
            parts.scheme == "https" and self._certificate and self._certificate.has_name(host)
        )
        return is_same or bool(is_named and parts.port == port)
