"""Holds the encrypted blobs of confidential parts, and counts for whom.

They lie beside the blob store, so nothing that archives, announces or serves its blobs sees them.
A file stays while there is a claim on it. Claims are only in memory: after a restart, they follow
from the chain. It cannot list closed parts, so an empty file names the part of each result.

Each purpose has room of its own. So orders that wait for room never keep out the results and the
disputes that would free it.
"""

import os
import shutil
from collections import Counter
from enum import Enum, auto
from pathlib import Path
from typing import Final, NamedTuple

from p2p_aios.errors import Unavailable
from p2p_aios.storage.blob_files import (
    file_matches,
    move_into_place,
    path_of,
    scan_blobs,
    transit_of,
)
from p2p_aios.storage.blobs import FREE_BYTES_MIN, BlobStore
from p2p_aios.system.refusal import attempting
from p2p_aios.types.retention import UPLOAD_BYTES_MIN
from p2p_aios.units import Address, Cid, Hash

ROOM_PARTS: Final = 8
"""The room of each purpose is 1/8 of the quota of the blob store, and comes on top of it."""
MODEST_PARTS: Final = 32
"""Accounts fill half of a room. Those that hold at most 1/32 of it get a further quarter, so that
a few greedy ones cannot keep out all others. The last quarter is the operator's."""


class TransitPurpose(Enum):
    ORDER = auto()
    """Rows and models."""
    RESULT = auto()
    EVIDENCE = auto()
    """What a buyer shows in a dispute."""
    AUDIT = auto()
    """A validator's copies in a dispute."""


class TransitClaim(NamedTuple):
    """Why a blob is held."""

    cid: Cid
    purpose: TransitPurpose
    owner: Address | None
    """None for the operator."""
    job: Hash | None = None
    """The part with which it ends. None if any part of the owner may name the blob."""


def largest_share(quota_bytes: int, *, is_operator: bool) -> int:
    """Calculate what one owner can hold of a room that is otherwise empty."""
    return quota_bytes // ROOM_PARTS // (1 if is_operator else 2)


class TransitStore:
    """The files and their claims. Methods that use the disk may run in a thread."""

    def __init__(self, beside: BlobStore) -> None:
        self._beside, self._root = beside, transit_of(beside.root)
        self.drafts = beside.uploads
        (self._root / "blobs").mkdir(parents=True, exist_ok=True)
        self._marks = self._root / "results"
        self._marks.mkdir(exist_ok=True)
        self.marked = {Hash(bytes.fromhex(it.name)) for it in self._marks.glob("[0-9a-f]" * 64)}
        """The parts whose results are here."""
        self.sizes = dict(scan_blobs(self._root / "blobs"))
        self._checked: dict[Cid, int] = {}
        """The time of the last change of each file that was found undamaged."""
        self.claims: dict[TransitClaim, int] = {}
        """With the bytes that each counts for."""
        self._used: Counter[TransitPurpose] = Counter()
        self._owned: Counter[tuple[TransitPurpose, Address | None]] = Counter()

    def refusal(self, claim: TransitClaim, size: int, owned_max: int | None) -> Unavailable | None:
        """Say why there is no room for a claim: `upload_quota_used` or `storage_full`."""
        if claim in self.claims:
            return None
        size, room = max(size, UPLOAD_BYTES_MIN), self._beside.quota_bytes // ROOM_PARTS
        owned = self._owned[claim.purpose, claim.owner] + size
        if claim.owner is not None and owned_max is not None and owned > owned_max:
            return Unavailable(
                "upload_quota_used",
                f"this node holds at most {owned_max} encrypted bytes for your account at a time, "
                f"and has no {size} left; there is room again when parts are paid or refunded",
            )
        quarters = 4 if claim.owner is None else 3 if owned <= room // MODEST_PARTS else 2
        if self._used[claim.purpose] + size > room * quarters // 4 or self._lacks_disk(claim, size):
            return Unavailable(
                "storage_full",
                "this node has no room left for encrypted blobs; try later or at another node, or "
                "ask its operator to free the disk or to raise store.blob_quota_bytes",
            )
        return None

    def add(self, claim: TransitClaim) -> None:
        """Claim a file that is there."""
        if claim not in self.claims:
            self.claims[claim] = max(self.sizes[claim.cid], UPLOAD_BYTES_MIN)
            self._count(claim, self.claims[claim])

    def drop(self, claim: TransitClaim) -> None:
        self._count(claim, -self.claims.pop(claim))

    def unclaimed(self) -> set[Cid]:
        return self.sizes.keys() - {claim.cid for claim in self.claims}

    def path(self, cid: Cid) -> Path:
        return path_of(self._root, cid)

    def place(self, draft: Path, cid: Cid) -> None:
        """Take over a checked file. Raises Unavailable(`storage_failed`)."""
        with attempting("storage_failed", "store a blob"):
            size = draft.stat().st_size
            move_into_place(draft, self.path(cid), is_synced=True)
        self.sizes[cid] = size

    def check(self, cid: Cid) -> bool:
        """Tell whether a file is there and undamaged."""
        try:
            with self.path(cid).open("rb") as file:
                changed_ns = os.fstat(file.fileno()).st_mtime_ns
                if self._checked.get(cid) != changed_ns and not file_matches(cid, file.fileno()):
                    return False
        except OSError:
            return False
        self._checked[cid] = changed_ns
        return True

    def delete(self, cid: Cid) -> None:
        """Remove a file. Raises Unavailable(`storage_failed`)."""
        with attempting("storage_failed", "remove a blob"):
            self.path(cid).unlink(missing_ok=True)
        self.sizes.pop(cid, None)
        self._checked.pop(cid, None)

    def mark(self, jobs: set[Hash]) -> None:
        """Replace `marked`. Raises Unavailable(`storage_failed`)."""
        with attempting("storage_failed", "note a result"):
            for job in jobs - self.marked:
                (self._marks / job.hex()).touch()
            for job in self.marked - jobs:
                (self._marks / job.hex()).unlink(missing_ok=True)
        self.marked = jobs

    def _count(self, claim: TransitClaim, size: int) -> None:
        self._used[claim.purpose] += size
        self._owned[claim.purpose, claim.owner] += size
        if not self._owned[claim.purpose, claim.owner]:
            del self._owned[claim.purpose, claim.owner]

    def _lacks_disk(self, claim: TransitClaim, size: int) -> bool:
        """The chain needs the rest of the disk more. New orders are the first to be refused."""
        disk = shutil.disk_usage(self._root)
        spared = min(FREE_BYTES_MIN, disk.total // 16)
        return disk.free - size < (2 * spared if claim.purpose is TransitPurpose.ORDER else spared)
