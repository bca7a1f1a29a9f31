"""How a client proves to a node that it has the key of an account: `GET` and `POST /sign-in`."""

from dataclasses import field
from typing import Annotated, Final
from urllib.parse import urlsplit

from p2p_aios.codec import schema
from p2p_aios.codec.hosts import parse_host
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.url import format_url, parse_url
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.units import ZERO_HASH, Hash, Height, PublicKey, Signature

ChallengeBytes = Annotated[bytes, Size(16, 128)]
UNTOLD_CHAIN: Final = ZERO_HASH
"""A private network does not tell its chain id before the sign-in. This is signed in its place."""


@dataclass(frozen=True, slots=True)
class SignInChallenge:
    chain_id: Hash
    challenge: ChallengeBytes | None
    """None if the node has no token, so that nobody needs to sign in."""


@dataclass(frozen=True, slots=True)
class SignInStatement:
    public_key: PublicKey
    url: Annotated[str, Size(1, 1024)]
    """Under which the client reaches the node, as `full_url` writes it. A node accepts
    only its own. So it cannot pass on the challenge of another node, and sign in there."""
    challenge: ChallengeBytes

    def digest(self, chain_id: Hash) -> Hash:
        """What the client signs. No transaction and no vote has this digest."""
        return signing_digest("sign-in", chain_id, schema.encode(self))


@dataclass(frozen=True, slots=True)
class SignInRequest:
    statement: SignInStatement
    signature: Signature


@dataclass(frozen=True, slots=True)
class SignInGrant:
    token: Annotated[str, Size(1, 256)] = field(repr=False)
    """A bearer token for this node."""
    lifetime_s: Annotated[int, Range(1, 86_400)]


@dataclass(frozen=True, slots=True)
class JoinProgress:
    """The answer of `POST /join`: all that the holder of a ticket learns."""

    is_member: bool = False
    nonce: int = 0
    expires: Height = Height(0)
    """Both are for the guest's next transaction."""


def members_only(**details: str) -> Invalid:
    """All that a private network says to a stranger."""
    return Invalid(
        "members_only",
        "only members read this network. To see it in a browser, run `aios explorer`. Commands "
        "sign in with a member's key: set AIOS_KEY, or join with `aios init --invite FILE`",
        **details,
    )


def full_url(url: str) -> str:
    """One spelling of a URL: with its port, and its host in lower case. Raises as `parse_url`."""
    parts = urlsplit(parse_url(url))
    host, is_secure = (parts.hostname or "").rstrip("."), parts.scheme == "https"
    port = parts.port or (443 if is_secure else 80)
    return format_url(str(parse_host(host) or host), port, is_secure=is_secure) + parts.path
