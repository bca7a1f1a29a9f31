"""Peer ids and addresses, which follow from secp256k1 keys.

This module needs no running host, so a genesis can name peers that do not run yet. Only parsing
imports libp2p, which takes a second.
Source: libp2p specs, "Peer Ids and Keys".
"""

from dataclasses import dataclass
from typing import Final

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.network.scopes import Scope, is_wildcard, may_tell, split_address

PEER_PREFIX: Final = bytes.fromhex("0025 0802 1221")
"""An identity multihash of 37 bytes, then protobuf: key type secp256k1, and a key of 33 bytes."""
ADDRESS_CHARS_MAX: Final = 160
"""Longest address, with its peer id, that nodes can tell each other."""
BASE58: Final = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"


@dataclass(frozen=True, slots=True)
class PeerAddress:
    """Address of a peer."""

    peer: bytes
    """Binary peer id."""
    address: str
    """Multiaddress with its /p2p/ part."""
    scope: Scope = Scope.MACHINE
    """A host name in it counts only for IP addresses that reach at least so far."""


def peer_id_of(secret: bytes) -> bytes:
    """Binary peer id (39 bytes) of a node with this secret key.

    Raises Invalid(`key_malformed`).
    """
    return PEER_PREFIX + KeyPair.from_secret(secret).public_key


def format_peer(peer: bytes) -> str:
    """Peer id as text: `16Uiu2…`."""
    number, digits = int.from_bytes(peer), ""
    while number:
        number, digit = divmod(number, 58)
        digits = BASE58[digit] + digits
    return "1" * (len(peer) - len(peer.lstrip(b"\0"))) + digits


def parse_peer(text: str) -> bytes:
    """Binary peer id from base58. Raises Invalid(`peer_id_malformed`)."""
    from libp2p.peer.id import ID

    try:
        peer = bytes(ID.from_base58(text).to_bytes())
    except ValueError:
        raise Invalid("peer_id_malformed", f"{text!r} is not a base58 peer id") from None
    if not 2 < len(peer) <= 64:
        raise Invalid("peer_id_malformed", f"{text!r} is not a peer id")
    return peer


def address_of(listen: str, peer: bytes) -> str:
    """The multiaddress for others: the one to listen on, with the peer id at the end."""
    return f"{listen}/p2p/{format_peer(peer)}"


def announced_address(announce: str, peer: bytes) -> str:
    """The setting `network.announce`, with the peer id. Raises Invalid(`address_malformed`)."""
    parts = split_address(announce)
    if parts is None or parts.port == 0 or is_wildcard(announce):
        why = "write the address and port at which others reach this node, e.g. /dns4/NAME/tcp/9645"
    elif parts.peer not in (None, format_peer(peer)):
        why = f"this node has peer id {format_peer(peer)}; leave out the /p2p/ part"
    elif len(whole := address_of(announce.partition("/p2p/")[0], peer)) > ADDRESS_CHARS_MAX:
        why = f"with the peer id, it can have at most {ADDRESS_CHARS_MAX} characters"
    else:
        return whole
    raise Invalid("address_malformed", f"network.announce is {announce!r}; {why}")


def read_told(text: str, scope: Scope) -> PeerAddress | None:
    """An address that a peer of this scope has named. None if it does not count (`scopes`)."""
    parts = split_address(text) if len(text) <= ADDRESS_CHARS_MAX else None
    if parts is None or parts.peer is None or not may_tell(scope, text):
        return None
    try:
        return PeerAddress(parse_peer(parts.peer), text, scope)
    except Invalid:
        return None


def parse_address(text: str) -> PeerAddress:
    """Parse a TCP multiaddress with a peer id.

    Raises Invalid(`address_malformed`).
    """
    from multiaddr import Multiaddr

    hint = f"{text!r} is no peer address; write e.g. /ip4/127.0.0.1/tcp/4001/p2p/16Uiu2…"
    try:
        parts = dict(Multiaddr(text).items())
        names = {protocol.name: value for protocol, value in parts.items()}
    except Exception:  # noqa: BLE001 - multiaddr raises many unrelated types
        raise Invalid("address_malformed", hint) from None
    if "tcp" not in names or not names.get("p2p"):
        raise Invalid("address_malformed", hint)
    return PeerAddress(parse_peer(names["p2p"]), text)
