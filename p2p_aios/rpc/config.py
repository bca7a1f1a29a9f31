"""The configuration of the RPC."""

from dataclasses import dataclass, field
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size

BATCH_MAX: Final = 100
"""Largest number of calls in one message."""
URLS_MAX: Final = 16


@dataclass(frozen=True, slots=True)
class RpcLimits:
    """`[rpc.limits]` of a node's configuration."""

    body_bytes_max: Annotated[int, Range(1024, 1 << 30)] = 1 << 20
    """Largest JSON-RPC message."""
    blob_bytes_max: Annotated[int, Range(1024, 1 << 30)] = 64 << 20
    """Largest blob that a client can upload."""
    batch_max: Annotated[int, Range(1, 10_000)] = BATCH_MAX
    """Largest number of calls in one message."""
    connections_max: Annotated[int, Range(1, 1 << 16)] = 256
    """Largest number of open connections of all clients together."""
    client_connections_max: Annotated[int, Range(1, 1 << 16)] = 64
    """The same for one client address, so that nobody takes all of them."""
    calls_per_s: Annotated[int, Range(1, 10**6)] = 200
    """Average number of calls per second of one client address without the token."""
    calls_burst: Annotated[int, Range(1, 10**6)] = 1000
    """Number of calls that it may make at once."""
    fetched_bytes_per_s: Annotated[int, Range(0, 1 << 40)] = 0
    """Average number of bytes per second that the node fetches from its peers for all clients
    without the token. 0: they get only blobs that the node has."""
    limits_loopback: bool = False
    """Whether the limits for a client address also apply to programs on this machine."""
    sign_in: bool = True
    """Whether accounts may sign in with their key: see `rpc.guests`."""
    account_bytes_per_hour: Annotated[int, Range(0, 1 << 50)] = 256 << 20
    """What an account that has signed in may upload. It may use all of it at once."""
    worker_bytes_per_hour: Annotated[int, Range(0, 1 << 50)] = 1 << 30
    """The same for a worker or examiner with a bond, besides one blob for each seat in a round."""
    account_fetched_bytes_per_s: Annotated[int, Range(0, 1 << 40)] = 8 << 20
    """As `fetched_bytes_per_s`, for all accounts without a bond that have signed in."""
    worker_fetched_bytes_per_s: Annotated[int, Range(0, 1 << 40)] = 32 << 20
    """The same for all workers and examiners."""


@dataclass(frozen=True, slots=True)
class RpcConfig:
    host: Annotated[str, Size(1, 255)] = "127.0.0.1"
    port: Annotated[int, Range(0, 65535)] = 8645
    """0 selects a free port."""
    token: Annotated[str, Size(16, 256)] | None = field(default=None, repr=False)
    """Bearer token for methods that change the state. If it is None, everybody may call them."""
    limits: RpcLimits = field(default_factory=RpcLimits)
    tls_certificate: Annotated[str, Size(1, 4096)] | None = None
    """Path of a PEM file. With it, other machines must speak TLS."""
    tls_key: Annotated[str, Size(1, 4096)] | None = None
    urls: Annotated[tuple[Annotated[str, Size(1, 1024)], ...], Size(0, URLS_MAX)] = ()
    """All URLs under which clients sign in. Empty: those that the node can tell by itself."""
    announced: Annotated[str, Size(1, 255)] | None = None
    """Name or IP address under which other nodes reach this machine."""
    is_private: bool = False
    """Whether the network is private, even if the state of this node is older than that."""
    trusts_loopback: bool = False
    """Whether programs on this machine need the token only to spend the node's wallet."""
