"""The blobs that a node has sent to its gateway, for calls that name them."""

import asyncio
import time
from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Any, Final

from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.idle import idle_s
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.engines import brought_inputs_max
from p2p_aios.types.gateway import Answered, Done, SentBlob
from p2p_aios.units import Cid

BLOBS_BYTES_MAX: Final = 512 << 20
"""Most blob bytes kept for calls; the least used go first."""
AWAITED_BYTES_MAX: Final = brought_inputs_max() + PART_BYTES_MAX
"""Further room for the last call that has missed a blob, which may need more than all others."""


class HeldBlobs:
    """Lives in one asyncio loop."""

    def __init__(self, carry: Callable[[bytes], Any]) -> None:
        """carry: makes of the bytes of a blob what calls are given. It may block."""
        self._carry = carry
        self._blobs: OrderedDict[Cid, tuple[Any, int]] = OrderedDict()
        self._awaited: Sequence[Cid] = ()
        self._used_s: dict[Cid, float] = {}

    async def store(self, blobs: Sequence[SentBlob]) -> Answered[Done]:
        """Raises Invalid(`blob_mismatch`)."""
        fresh = [blob for blob in blobs if blob.cid not in self._blobs]
        held = await asyncio.to_thread(lambda: [self._hold(blob) for blob in fresh])
        for blob, value in zip(fresh, held, strict=True):
            self._blobs[blob.cid] = (value, len(blob.data))
            self._used_s[blob.cid] = time.monotonic()
        self._trim([cid for cid in self._blobs if cid in self._awaited], AWAITED_BYTES_MAX)
        self._trim([cid for cid in self._blobs if cid not in self._awaited], BLOBS_BYTES_MAX)
        return Answered(Done())

    def find(self, cids: Sequence[Cid]) -> list[Any]:
        """Raises Unavailable(`blob_missing`)."""
        missing = [cid for cid in cids if cid not in self._blobs]
        if missing:
            self._awaited = cids
            raise Unavailable(
                "blob_missing", f"store {format_cid(missing[0])} again, then ask", Trait.AGAIN
            )
        for cid in cids:
            self._blobs.move_to_end(cid)
            self._used_s[cid] = time.monotonic()
        return [self._blobs[cid][0] for cid in cids]

    def drop_idle(self) -> None:
        since_s = time.monotonic() - idle_s()
        for cid in [cid for cid, used_s in self._used_s.items() if used_s < since_s]:
            del self._used_s[cid]
            self._blobs.pop(cid, None)

    def _trim(self, cids: Sequence[Cid], bytes_max: int) -> None:
        kept = sum(self._blobs[cid][1] for cid in cids)
        for cid in cids[:-1]:
            if kept <= bytes_max:
                return
            kept -= self._blobs.pop(cid)[1]

    def _hold(self, blob: SentBlob) -> Any:
        if not matches(blob.cid, blob.data):
            raise Invalid("blob_mismatch", f"the bytes given for {format_cid(blob.cid)} are others")
        return self._carry(blob.data)
