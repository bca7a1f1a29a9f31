"""The blobs that a node has sent to its gateway, for calls that name them."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Any, Final

from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.types.gateway import Answered, Done, SentBlob
from p2p_aios.units import Cid

BLOBS_BYTES_MAX: Final = 512 << 20
"""Most blob bytes kept for calls; the least used go first."""


class HeldBlobs:
    """Lives in one asyncio loop."""

    def __init__(self, carry: Callable[[bytes], Any]) -> None:
        """carry: makes of the bytes of a blob what calls are given. It may block."""
        self._carry = carry
        self._blobs: OrderedDict[Cid, tuple[Any, int]] = OrderedDict()

    async def store(self, blobs: Sequence[SentBlob]) -> Answered[Done]:
        """Raises Invalid(`blob_mismatch`)."""
        fresh = [blob for blob in blobs if blob.cid not in self._blobs]
        held = await asyncio.to_thread(lambda: [self._hold(blob) for blob in fresh])
        for blob, value in zip(fresh, held, strict=True):
            self._blobs[blob.cid] = (value, len(blob.data))
        kept = sum(size for _, size in self._blobs.values())
        while kept > BLOBS_BYTES_MAX and len(self._blobs) > 1:
            _, (_, size) = self._blobs.popitem(last=False)
            kept -= size
        return Answered(Done())

    def find(self, cids: Sequence[Cid]) -> list[Any]:
        """Raises Unavailable(`blob_missing`)."""
        missing = [cid for cid in cids if cid not in self._blobs]
        if missing:
            raise Unavailable(
                "blob_missing", f"store {format_cid(missing[0])} again, then ask", Trait.AGAIN
            )
        for cid in cids:
            self._blobs.move_to_end(cid)
        return [self._blobs[cid][0] for cid in cids]

    def _hold(self, blob: SentBlob) -> Any:
        if not matches(blob.cid, blob.data):
            raise Invalid("blob_mismatch", f"the bytes given for {format_cid(blob.cid)} are others")
        return self._carry(blob.data)
