"""Configuration of the network."""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from p2p_aios.units import Hash

CONNECTIONS_MAX: Final = 128
"""Largest number of connections, inbound and outbound."""
KNOWN_CONNECTIONS_RESERVED: Final = 32
"""Connections that are reserved for configured peers and committee members."""
CHAIN_TAG_BYTES: Final = 8
"""Number of bytes of the chain id in the names of protocols and topics."""


@dataclass(frozen=True, slots=True)
class NetworkConfig:
    """Identity, addresses and limits of a node on the network."""

    secret: bytes = field(repr=False)
    """The secret key for the peer id (secp256k1, 32 bytes)."""
    chain_id: Hash
    """Nodes of different chains cannot talk to each other."""
    listen: tuple[str, ...] = ("/ip4/127.0.0.1/tcp/0",)
    """Multiaddresses to listen on. Port 0 means any free port."""
    peers: tuple[str, ...] = ()
    """Multiaddresses, with /p2p/, of the peers to stay connected to."""
    connections_max: int = CONNECTIONS_MAX
    known_reserved: int = KNOWN_CONNECTIONS_RESERVED
    announce: str | None = None
    """Multiaddress under which others reach the node, if this is not the first of `listen`."""
    discovers: bool = False
    """Whether the node exchanges addresses with its peers, and connects to nodes that it finds."""
    book: Path | None = None
    """File of the address book. Without one, the book ends with the process."""
    is_private: bool = False
    """Whether the network is known to be private, whatever an old state says."""
    admits: Callable[[bytes], bool] = lambda _: True
    """The gate: whether there may be a connection with this peer, in either direction."""

    @property
    def chain_tag(self) -> str:
        return self.chain_id[:CHAIN_TAG_BYTES].hex()

    def protocol(self, name: str) -> str:
        """`/aios/<chain tag>/<name>/1`, for streams and topics alike."""
        return f"/aios/{self.chain_tag}/{name}/1"
