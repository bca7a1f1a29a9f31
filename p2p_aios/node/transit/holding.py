"""Decides for how long this node holds an encrypted blob. Reading it changes nothing."""

import logging
from pathlib import Path
from typing import Final

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.node.transit.parts import NeededParts, TransitPart
from p2p_aios.storage.transit import TransitClaim, TransitPurpose, TransitStore
from p2p_aios.units import Address, Cid

GRACE_S: Final = 120.0
"""Time from an upload to the order that names it."""
MODEL_GRACE_S: Final = 30.0
"""Time from the end of a model's last part to the next order of its batch."""

log = logging.getLogger(__name__)


class HeldBlobs:
    """Makes and ends the claims of a store."""

    def __init__(self, store: TransitStore, parts: NeededParts) -> None:
        self._store, self._parts = store, parts
        self._changing = trio.Lock()
        """Held while a file comes or goes."""
        self._until_s: dict[TransitClaim, float] = {}
        self._buyers: dict[TransitClaim, set[Address]] = {}
        """Whose parts name each of the operator's uploads."""
        self._restarted = frozenset(store.marked)
        for cid in store.sizes:
            for part in parts.naming(cid):
                self._add(_restore(part, cid))
        for part in filter(None, map(parts.find, store.marked)):
            if part.output is not None and part.output in store.sizes:
                self._add(_restore(part, part.output))
        for cid in store.unclaimed():
            self._add(TransitClaim(cid, TransitPurpose.ORDER, None))

    async def offer(self, claim: TransitClaim, size: int, owned_max: int | None) -> bool:
        """Tell whether the bytes are needed. If not, the claim is made or renewed without them.

        Raises the `TransitStore.refusal`.
        """
        async with self._changing:
            is_held = claim.cid in self._store.sizes and self._store.path(claim.cid).exists()
            if is_held and (claim in self._store.claims or self._is_covered(claim)):
                if claim.job is None:
                    self._add(claim)
                return False
            self._make_room(claim, size, owned_max)
            return True

    async def keep(
        self, draft: Path, claim: TransitClaim, size: int, owned_max: int | None
    ) -> None:
        """Take over a checked file. Raises as `offer`, and Unavailable(`storage_failed`)."""
        async with self._changing:
            self._make_room(claim, size, owned_max)
            await trio.to_thread.run_sync(self._store.place, draft, claim.cid)
            if claim.purpose is TransitPurpose.RESULT:  # A part has only one.
                for other in [it for it in self._store.claims if it[1:] == claim[1:]]:
                    self._drop(other)
            self._add(claim)
            await self._delete_unclaimed()

    async def find(self, cid: Cid) -> Path | None:
        """Find the file of a blob. A damaged one is deleted, so that its owner sends it again."""
        if cid not in self._store.sizes:
            return None
        if await trio.to_thread.run_sync(self._store.check, cid):
            return self._store.path(cid)
        async with self._changing:
            if not await trio.to_thread.run_sync(self._store.check, cid):
                await trio.to_thread.run_sync(self._store.delete, cid)
        return None

    def parts(self) -> list[TransitPart]:
        """List the parts of which this node holds the rows or the output."""
        parts = {
            part.id: part
            for cid in list(self._store.sizes)
            for part in self._parts.naming(cid)
            if not part.is_model(cid)
        }
        parts |= {it.id: it for it in map(self._parts.find, self._store.marked) if it}
        return list(parts.values())

    def review(self) -> None:
        """End the claims that the chain no longer supports."""
        now_s = trio.current_time()
        for claim in list(self._store.claims):
            if not self._is_needed(claim, now_s):
                self._drop(claim)

    async def sweep(self) -> None:
        """Delete the files without a claim."""
        if self._store.sizes:
            async with self._changing:
                await self._delete_unclaimed()

    async def _delete_unclaimed(self) -> None:
        claims = self._store.claims
        results = {it.job for it in claims if it.job and it.purpose is TransitPurpose.RESULT}
        try:
            for cid in self._store.unclaimed():
                await trio.to_thread.run_sync(self._store.delete, cid)
            if results != self._store.marked:
                await trio.to_thread.run_sync(self._store.mark, results)
        except Unavailable as fault:
            log.warning("%s", fault)

    def _is_needed(self, claim: TransitClaim, now_s: float) -> bool:
        if claim.job is not None:
            part = self._parts.find(claim.job)
            return part is not None and (part.output is None or claim.cid in part.blobs)
        parts = [it for it in self._parts.naming(claim.cid) if claim.owner in (None, it.buyer)]
        if claim.owner is None and claim.cid in self._store.sizes:
            for part in parts:  # Its receipt has come after a restart.
                if part.output == claim.cid and part.id in self._restarted:
                    self._add(_restore(part, claim.cid))
        if claim.owner is None and self._is_left_to_others(claim, parts):
            return False
        if parts:
            is_model = any(part.is_model(claim.cid) for part in parts)
            self._until_s[claim] = now_s + (MODEL_GRACE_S if is_model else 0)
        return bool(parts) or now_s < self._until_s[claim]

    def _is_left_to_others(self, claim: TransitClaim, parts: list[TransitPart]) -> bool:
        """Anybody can name the operator's blob in a part, and the node cannot tell who is the true
        buyer. So when one is done with it, the others hold it only within their own quotas."""
        buyers = {part.buyer for part in parts}
        former, self._buyers[claim] = self._buyers.get(claim, buyers), buyers
        if not buyers or former <= buyers or (size := self._store.sizes.get(claim.cid)) is None:
            return False
        for part in parts:
            heir = _restore(part, claim.cid)
            if self._store.refusal(heir, size, part.held_max) is None:
                self._add(heir)
        return True

    def _is_covered(self, claim: TransitClaim) -> bool:
        """Whether a blob that a part names will stay to its end anyway."""
        part = None if claim.job is None else self._parts.find(claim.job)
        if part is None or claim.cid not in part.blobs:
            return False
        return _restore(part, claim.cid) in self._store.claims

    def _make_room(self, claim: TransitClaim, size: int, owned_max: int | None) -> None:
        """The outputs of closed parts give way, the oldest first."""
        spare = (
            other
            for other in list(self._store.claims)
            if other.purpose is claim.purpose and other.job is not None
            if (part := self._parts.find(other.job)) is None or part.kept_until is not None
        )
        while (refusal := self._store.refusal(claim, size, owned_max)) is not None:
            if (oldest := next(spare, None)) is None:
                raise refusal
            self._drop(oldest)

    def _add(self, claim: TransitClaim) -> None:
        self._store.add(claim)
        self._until_s[claim] = trio.current_time() + GRACE_S

    def _drop(self, claim: TransitClaim) -> None:
        self._store.drop(claim)
        del self._until_s[claim]
        self._buyers.pop(claim, None)


def _restore(part: TransitPart, cid: Cid) -> TransitClaim:
    """The claim of the party that has made a blob."""
    if cid == part.output:
        return TransitClaim(cid, TransitPurpose.RESULT, part.worker, part.id)
    return TransitClaim(cid, TransitPurpose.ORDER, part.buyer)
