"""What a node and its clients say about the encrypted blobs of confidential parts."""

from collections.abc import Sequence
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.units import Address, Cid, Hash

HELD_BYTES_MAX: Final = 256 << 20
"""Rows and models that a node holds for one buyer at the same time, beside a brought model."""
PULL_S_MAX: Final = 120
"""Time for a node to get one blob from another."""


@dataclass(frozen=True, slots=True)
class TransitUpload:
    cid: Cid
    size: Annotated[int, Range(0, 1 << 30)]
    job: Hash | None = None
    """The part whose output it is, or for whose dispute it is shown. None before an order."""


@dataclass(frozen=True, slots=True)
class TransitSender:
    """Who uploads, as the RPC has found out."""

    account: Address | None = None
    """None for the operator."""
    bytes_max: int = HELD_BYTES_MAX
    """Its quota as a buyer."""


def largest_blob(cid: Cid, inputs: Sequence[Cid], *, is_training: bool) -> int:
    """Bound the bytes of an input or the output of a part. A larger blob counts as absent.

    inputs: the rows, and then the model.
    """
    is_state = is_training and cid not in inputs
    return BLOB_BYTES_MAX if is_state or cid in inputs[1:] else PART_BYTES_MAX
