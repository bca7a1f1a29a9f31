"""The configuration of the RPC."""

from dataclasses import dataclass, field
from typing import Annotated

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import FIRST_SCHEMA
from p2p_aios.rpc.jsonrpc.dispatch import BATCH_MAX

DefaultSchema = Annotated[int, Range(0, FIRST_SCHEMA)]
"""The schema version for clients that name none. 0 serves programs for release a59466b. The client
of 023ca4c refuses its fields."""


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


@dataclass(frozen=True, slots=True)
class RpcConfig:
    host: Annotated[str, Size(1, 255)] = "127.0.0.1"
    port: Annotated[int, Range(0, 65535)] = 8645
    """0 selects a free port."""
    token: Annotated[str, Size(16, 256)] | None = field(default=None, repr=False)
    """Bearer token for methods that change the state. If it is None, everybody may call them."""
    limits: RpcLimits = field(default_factory=RpcLimits)
    default_schema: DefaultSchema = FIRST_SCHEMA
