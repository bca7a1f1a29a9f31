"""The topics and messages of gossip, for their users. This module does not load libp2p."""

from dataclasses import dataclass
from enum import Enum, StrEnum
from typing import Final

MESSAGE_BYTES_TARGET: Final = 64 * 1024
"""Recommended size of a message."""


class Topic(StrEnum):
    """The gossip topics of a chain."""

    BLOCKS = "blocks"
    TRANSACTIONS = "transactions"
    BLOBS = "blobs"


@dataclass(frozen=True, slots=True)
class GossipMessage:
    """A received message. It has a valid signature and is new."""

    topic: Topic
    peer: bytes
    """The peer that sent the message to us."""
    origin: bytes
    """The peer that created and signed the message."""
    data: bytes
    envelope: bytes = b""
    """The whole message as its origin signed it. `Gossip.reconsider` passes this on."""


class ValidationResult(Enum):
    """Result of the check of a message."""

    ACCEPT = "accept"
    """Deliver the message and pass it on."""
    IGNORE = "ignore"
    """Drop it. No peer is to blame: it is known, too early or too late, or there is no space."""
    REJECT = "reject"
    """Drop it, and penalize the peer that sent it: the message was never valid."""
