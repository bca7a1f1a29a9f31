"""What a node and the parties of a study say about the round store.

The store holds what sites send during rounds, only for as long as a round needs it. An *item* is
named by its CID, and lies in a *slot* of its study: that of a step, of the start or of the result.

A *masked chunk* is an item of TAGS little-endian uint64, and then 1 to CHUNK_VALUES little-endian
int32. Chunks are added lane by lane, with wrap-around, so a node needs no key for it.
"""

import re
from typing import Annotated, Final, Literal

from p2p_aios.codec.limits import Range, Size
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.units import Cid

Slot = int | Literal["start", "result"]
"""A number is that of a step."""
START_SLOT: Final = "start"
RESULT_SLOT: Final = "result"

CHUNK_VALUES: Final = 1 << 18
TAGS: Final = 2
TAGS_BYTES: Final = 8 * TAGS
MASKED_CHUNK_BYTES_MAX: Final = TAGS_BYTES + 4 * CHUNK_VALUES
ADDED_CHUNKS_MAX: Final = 64
"""The largest number of chunks in one sum."""
ITEM_BYTES_MAX: Final = 64 << 20
ITEM_BYTES_MIN: Final = 4096
"""A smaller item counts as so many bytes, because it takes a block of the disk."""
ASKED_ITEMS_MAX: Final = 1024
"""The largest number of CIDs in one question for what a node lacks."""
ROUND_QUOTA_BYTES: Final = 32 << 30
"""The default size of a node's round store."""

ItemCids = Annotated[tuple[Cid, ...], Size(0, ASKED_ITEMS_MAX)]


@dataclass(frozen=True, slots=True)
class RoundRoom:
    """The room in the round store of one node."""

    quota_bytes: Annotated[int, Range(0, 2**63 - 1)]
    free_bytes: Annotated[int, Range(0, 2**63 - 1)]
    """What new items may take, within the quota and the disk. Old results count as free."""


def counted_bytes(size: int) -> int:
    """Tell how much of `RoundTerms.upload_bytes`, and of a node's quota, an item takes."""
    return max(size, ITEM_BYTES_MIN)


def parse_slot(text: str) -> Slot:
    """Read a slot as `str` writes it. Raises Invalid(`request_malformed`)."""
    if text == START_SLOT:
        return START_SLOT
    if text == RESULT_SLOT:
        return RESULT_SLOT
    if not re.fullmatch("0|[1-9][0-9]{0,8}", text):
        raise Invalid("request_malformed", "a slot is the number of a step, start or result")
    return int(text)


def require_chunk_size(size: int) -> None:
    """Raises Invalid(`chunk_malformed`) unless a masked chunk can have so many bytes."""
    if not TAGS_BYTES < size <= MASKED_CHUNK_BYTES_MAX or size % 4:
        raise Invalid(
            "chunk_malformed",
            f"a masked chunk has {TAGS_BYTES} bytes of tags and 1 to {CHUNK_VALUES} values of 4 "
            f"bytes, so it cannot have {size} bytes",
        )


def add_chunk(total: bytearray, chunk: Bytes, *, subtracts: bool = False) -> None:
    """Add a masked chunk to `total`, in place. Raises Invalid(`chunk_malformed`)."""
    import numpy as np  # Every client loads this module, and few add chunks.

    size = memoryview(chunk).nbytes
    require_chunk_size(len(total))
    if size != len(total):
        raise Invalid("chunk_malformed", f"a chunk has {size} bytes, and its sum {len(total)}")
    combine = np.subtract if subtracts else np.add
    for lane, count, offset in (("<u8", TAGS, 0), ("<u4", -1, TAGS_BYTES)):
        lanes = np.frombuffer(total, lane, count, offset)
        combine(lanes, np.frombuffer(chunk, lane, count, offset), out=lanes)
