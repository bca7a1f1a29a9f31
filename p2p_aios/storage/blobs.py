"""Stores blobs as files named by their CIDs. A file is complete or absent, and checked when read.

    <root>/blobs/<last byte>/<cid>    the blobs, in folders by the last byte of their digest
    <root>/incoming/                  incomplete files; deleted when the store opens
    <root>/uploads/                   files for other processes: see `adopt` and `lend`
    <root>/quarantine/                damaged files
    <root>/transit/                   not part of this store: see `storage.transit`
    <root>/pins.sqlite                until which height each blob must be kept
    <root>/retention.sqlite           which blobs are models or belong to rounds

A blob stays until it is removed, or until its pin has expired and no kept object needs it.
`pins.KEEP` never expires. `put` writes the pin to disk before the file. So after a crash there is
no file without a pin that nobody would delete.

Models and the blobs of rounds stay after their pins have expired: they are then *archived*, until
their period is over. They never take the space of a new blob. If the store or the disk is full,
the oldest rounds give way first, and then the oldest models.

The methods block. Call them in worker threads. They are thread-safe.
"""

import logging
import os
import shutil
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Final

from p2p_aios.codec.cid import RAW, cid_of, format_cid, matches
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.blob_files import (
    DUTY_PREFIX,
    disk_errors,
    file_matches,
    flush,
    move_into_place,
    path_of,
    quarantine,
    scan_blobs,
    uploads_of,
)
from p2p_aios.storage.pins import KEEP, Pins
from p2p_aios.storage.retention import FOR_EVER, ArchivedTask, BlobArchive, RetentionPeriods
from p2p_aios.system.refusal import reason
from p2p_aios.types.request import BLOB_BYTES_MAX, CHUNK_BYTES_MAX
from p2p_aios.types.retention import BlobRetention, BlobRole
from p2p_aios.units import Cid, Height, Millis

QUOTA_BYTES: Final = 16 << 30
"""Default limit for the total size of all blobs."""
CHECKED_MAX: Final = 4096
"""Largest number of files that are remembered as undamaged."""
FREE_BYTES_MIN: Final = 512 << 20
"""With less free space on the disk, archived blobs give way: the chain needs it more."""
HEADROOM_PARTS: Final = 100
"""A full store frees 1/100 of its quota more than it must, so that this is seldom needed."""

_log = logging.getLogger(__name__)


class BlobStore:
    """The blobs in one folder. Only one process may use it."""

    def __init__(
        self,
        root: Path,
        quota_bytes: int = QUOTA_BYTES,
        blob_bytes_max: int = BLOB_BYTES_MAX,
        periods: RetentionPeriods = FOR_EVER,
    ) -> None:
        """Open or create the store. Raises as `Pins`."""
        self.root = root
        self._blobs, self._incoming = root / "blobs", root / "incoming"
        self._quarantine = root / "quarantine"
        self.uploads = uploads_of(root)
        for folder in (self._blobs, self._incoming, self._quarantine, self.uploads):
            folder.mkdir(parents=True, exist_ok=True)
        self._pins = Pins(root / "pins.sqlite")  # first: it knows the format of the folder
        for unfinished in (*self._incoming.iterdir(), *self.uploads.iterdir()):
            unfinished.unlink(missing_ok=True)
        self._archive = BlobArchive(root / "retention.sqlite", periods)
        self.periods = periods
        self.quota_bytes, self._blob_bytes_max = quota_bytes, blob_bytes_max
        self._lock = threading.Lock()
        self._sizes = dict(scan_blobs(self._blobs))
        self._bytes = sum(self._sizes.values())
        self._enter_archive([cid for cid in self._sizes if self._pins.until(cid) is None])
        self._checked: dict[Cid, tuple[int, int]] = {}
        self._writes = count()
        self.damaged_count = 0
        """Number of damaged files since the store was opened."""

    def close(self) -> None:
        self._pins.close()
        self._archive.close()

    @property
    def bytes_held(self) -> int:
        """Total size of all blobs, also of those that are being written."""
        return self._bytes

    @property
    def bytes_needed(self) -> int:
        """The same without archived blobs, which give way if the store is full."""
        return self._bytes - self._archive.bytes_held

    def __len__(self) -> int:
        return len(self._sizes)

    def __iter__(self) -> Iterator[Cid]:
        """CIDs at the start of the iteration, in ascending order."""
        with self._lock:
            return iter(sorted(self._sizes))

    def has(self, cid: Cid) -> bool:
        return cid in self._sizes

    def size(self, cid: Cid) -> int | None:
        """Size of a blob, or None if it is absent."""
        return self._sizes.get(cid)

    def put(
        self,
        data: bytes,
        *,
        codec: int = RAW,
        expected: Cid | None = None,
        until: Height | None = None,
        is_copy: bool = False,
    ) -> Cid:
        """Write `data` to disk. until: height up to which it must be kept.

        is_copy: whether others have the blob, too. Then this does not wait for the disk. If the
        machine crashes, the file may be damaged, and the blob must be fetched again.

        Raises Invalid: `blob_too_large`, `blob_mismatch` (its CID is not `expected`); Unavailable:
        `storage_full`, `storage_failed`.
        """
        self._require_size(len(data))
        if expected is not None and not matches(expected, data):
            raise Invalid("blob_mismatch", f"the bytes do not match the CID {format_cid(expected)}")
        cid = expected if expected is not None else cid_of(data, codec)
        if self._reserve(cid, len(data), until):
            self._write(cid, data, is_synced=not is_copy)
        return cid

    def adopt(
        self, draft: Path, cid: Cid, until: Height | None = None, is_own: bool = False
    ) -> None:
        """Make a file in `uploads` the blob `cid`. The file must already be synced to disk.

        Its content is checked when it is read, as for every blob. The draft is moved or deleted in
        any case. is_own: it comes from the operator, who may `withdraw` it. Raises as `put`.
        """
        try:
            with disk_errors("take over a blob"):
                size = draft.stat().st_size
            self._require_size(size)
            if self._reserve(cid, size, until, is_own):
                self._place(cid, draft, size)
        except FileNotFoundError as error:
            raise Unavailable(
                "storage_failed", f"the uploaded blob has disappeared: {error}"
            ) from None
        finally:
            with suppress(OSError):
                draft.unlink(missing_ok=True)

    def lend(self, cid: Cid) -> Path | None:
        """Path of a blob, after a check of its content. None as for `get`. Never change the file.

        Raises Unavailable(`storage_failed`).
        """
        return None if self.read(cid, 0, 0) is None else self._path(cid)

    def clear_uploads(self) -> None:
        """Delete all files that other processes have left in `uploads`. Duties go on."""
        for left in self.uploads.iterdir():
            if not left.name.startswith(DUTY_PREFIX):
                left.unlink(missing_ok=True)

    def _require_size(self, size: int) -> None:
        if size > self._blob_bytes_max:
            raise Invalid(
                "blob_too_large",
                f"{size} bytes are more than the limit of {self._blob_bytes_max}; split the blob",
            )

    def _reserve(self, cid: Cid, size: int, until: Height | None, is_own: bool = False) -> bool:
        """Reserve space for a new blob and pin it. Returns False if the store has it already."""
        with self._lock:
            is_new = cid not in self._sizes
            if is_new and self.bytes_needed + size > self.quota_bytes:
                raise Unavailable(
                    "storage_full",
                    f"{self._bytes} of {self.quota_bytes} bytes are used; delete blobs or raise "
                    "the quota",
                )
            if is_new and (lacking := self._bytes + size - self.quota_bytes) > 0:
                headroom = self.quota_bytes // HEADROOM_PARTS
                self._give_way(lacking + headroom, "store.blob_quota_bytes is used up")
            if not is_own or (is_new and self._pins.until(cid) is None):
                self._pins.mark([cid], is_own=is_own)
            if until is not None:
                self._pin([cid], until)
            self._bytes += size if is_new else 0
        return is_new

    def get(self, cid: Cid) -> bytes | None:
        """The content of a blob, or None if it is absent or damaged.

        Raises Unavailable(`storage_failed`).
        """
        try:
            with disk_errors("read a blob"):
                data = self._path(cid).read_bytes()
        except FileNotFoundError:
            self._note_absence(cid)
            return None
        if not matches(cid, data):
            self._set_aside(cid)
            return None
        return data

    def read(self, cid: Cid, offset: int, bytes_max: int = CHUNK_BYTES_MAX) -> bytes | None:
        """Bytes of a blob from `offset` on. Empty at the end. None as for `get`.

        The whole file is checked before its first bytes are returned.
        Raises Unavailable(`storage_failed`).
        """
        try:
            with disk_errors("read a blob"), self._path(cid).open("rb") as file:
                if self._is_whole(cid, file.fileno()):
                    file.seek(offset)
                    return file.read(bytes_max)
        except FileNotFoundError:
            self._note_absence(cid)
            return None
        self._set_aside(cid)
        return None

    def pin(self, cid: Cid, until: Height) -> None:
        """Keep a blob at least until this height. The blob may still be missing."""
        self.pin_all([cid], until)

    def pin_all(
        self,
        cids: Iterable[Cid],
        until: Height,
        needed_max: int | None = None,
        *,
        is_read: bool = False,
    ) -> None:
        """Pin several blobs in one step. After a crash, all are pinned or none.

        needed_max: archived blobs stay archived if they would raise `bytes_needed` above this.
        Otherwise, whoever names all of them could fill the store.
        is_read: a client has only read them, which does not prevent `withdraw`.
        """
        with self._lock:
            wanted = dict.fromkeys(cids)
            if not is_read:
                self._pins.mark(wanted, is_own=False)
            archived = [cid for cid in wanted if self._archive.holds(cid)]
            needed = self.bytes_needed + sum(self._sizes[cid] for cid in archived)
            if needed_max is not None and needed > needed_max:
                wanted = {cid: None for cid in wanted if not self._archive.holds(cid)}
            self._pin(list(wanted), until)

    def _pin(self, cids: Sequence[Cid], until: Height) -> None:
        """The caller holds the lock."""
        self._pins.extend(cids, until)
        for cid in cids:
            self._archive.leave(cid)

    def pinned_until(self, cid: Cid) -> Height | None:
        with self._lock:
            return self._pins.until(cid)

    def keep(self, owner: Cid, cids: Sequence[Cid]) -> list[Cid]:
        """Keep the blobs of an object until it is released. Returns those that are absent."""
        with self._lock:
            self._pin([cid for cid in cids if self._archive.holds(cid)], Height(0))
            self._pins.keep(owner, cids)
            return [cid for cid in cids if cid not in self._sizes]

    def release(self, owner: Cid, until: Height) -> bool:
        """Keep the blobs of an object only until this height, unless other objects need them.

        Returns whether the object was kept.
        """
        with self._lock:
            return self._pins.release(owner, until)

    def objects(self, after: Cid | None, limit: int) -> list[Cid]:
        """Objects that are kept, in order of CID."""
        with self._lock:
            return self._pins.objects(after, limit)

    def public_files(self, after: Cid | None, limit: int) -> list[Cid]:
        """As `objects`, but only those that are not encrypted: files that everybody may read."""
        found: list[Cid] = []
        while len(found) < limit and (page := self.objects(after, limit)):
            after = page[-1]
            with self._lock:
                found += [each for each in page if not self._pins.has_fragments(each)]
        return found[:limit]

    def is_published(self, cid: Cid) -> bool:
        """Whether the blob is a block of one of the `public_files`."""
        with self._lock:
            return not all(map(self._pins.has_fragments, self._pins.owners(cid)))

    def remove(self, cid: Cid) -> bool:
        """Delete a blob and its pin. Returns whether the blob existed. Raises as `collect`."""
        with self._lock:
            existed = bool(self._delete([cid]))
            self._pins.drop([cid])
        return existed

    def withdraw(self, cid: Cid) -> None:
        """Delete an upload of the operator, unless somebody else has stored or needed it."""
        with self._lock:
            if self._pins.is_own(cid) and self._archive.present(cid, ()).role is BlobRole.OTHER:
                self._delete([cid])
                self._pins.drop([cid])

    def collect(self, height: Height, now_ms: int = 0) -> tuple[Cid, ...]:
        """Delete all blobs whose pins expired before `height`, or archive them. Delete archived
        ones whose period ended before `now_ms`. Returns the deleted ones.

        Raises Unavailable(`storage_failed`). The next call deletes the rest.
        """
        # Hold the lock all the time: a blob that is stored again in between must stay.
        with self._lock:
            with disk_errors("see the free space"):
                lacking = FREE_BYTES_MIN - shutil.disk_usage(self.root).free
            deleted = self._give_way(lacking, "the disk is nearly full")
            unpinned = self._pins.run_out(height)
            self._enter_archive(unpinned)
            # Delete the files first. After a crash, the remaining pins cause no damage.
            deleted += self._delete([cid for cid in unpinned if not self._archive.holds(cid)])
            self._pins.drop(unpinned)
            # Their tasks may have gone on since they were archived.
            self._enter_archive(self._archive.expired(now_ms))
            if expired := self._delete(self._archive.expired(now_ms)):
                _log.info("deleted %d blobs of models and rounds: their time is over", len(expired))
                self._archive.note_deleted(expired, gave_way=False)
        return (*deleted, *expired)

    def archive(self, task: ArchivedTask, blobs: Mapping[BlobRole, set[Cid]]) -> None:
        """Keep these blobs of a task after their pins have expired. They may still be missing."""
        with self._lock:
            self._archive.record(task, blobs)
            self._enter_archive(filter(self._archive.holds, set().union(*blobs.values())))

    def archived_task(self, id: bytes) -> ArchivedTask | None:
        with self._lock:
            return self._archive.find_task(id)

    def retention(self, cid: Cid, time_of: Callable[[Height], Millis]) -> BlobRetention:
        """Until when a blob is kept. time_of: when the chain will reach a height."""
        with self._lock:
            if cid not in self._sizes:
                return self._archive.absent(cid)
            pin = self._pins.until(cid)
            ends = [] if pin is None else [None if pin == KEEP else time_of(pin)]
            return self._archive.present(cid, ends)

    def _enter_archive(self, cids: Iterable[Cid]) -> None:
        """The caller holds the lock, also for the next two methods."""
        self._archive.enter({cid: self._sizes[cid] for cid in cids if cid in self._sizes})

    def _give_way(self, size: int, why: str) -> list[Cid]:
        """Delete archived blobs of this total size, or all of them."""
        chosen = self._archive.oldest(size)
        if chosen:
            self._delete(list(chosen))
            _log.warning("%s: deleted the oldest %d blobs before their time", why, len(chosen))
            for cid in (cid for cid, role in chosen.items() if role is BlobRole.MODEL):
                _log.warning("%s: deleted a model before its time cid=%s", why, format_cid(cid))
            self._archive.note_deleted(chosen, gave_way=True)
        return list(chosen)

    def _delete(self, cids: Sequence[Cid]) -> list[Cid]:
        """Delete files, but not their pins. Returns those that existed."""
        here = [cid for cid in cids if cid in self._sizes]
        with disk_errors("remove a blob"):
            for cid in cids:
                self._path(cid).unlink(missing_ok=True)
                self._forget(cid)
        return here

    def _path(self, cid: Cid) -> Path:
        return path_of(self.root, cid)

    def _write(self, cid: Cid, data: bytes, *, is_synced: bool) -> None:
        draft = self._incoming / f"{next(self._writes)}-{cid.hex()}"
        try:
            with draft.open("xb") as file:
                file.write(data)
                if is_synced:
                    flush(file)
        except OSError as error:
            raise self._give_up(draft, len(data), error) from error
        self._place(cid, draft, len(data), is_synced=is_synced)

    def _place(self, cid: Cid, draft: Path, size: int, *, is_synced: bool = True) -> None:
        """Move a complete file to its final path."""
        try:
            move_into_place(draft, self._path(cid), is_synced=is_synced)
        except OSError as error:
            raise self._give_up(draft, size, error) from error
        with self._lock:
            # Another thread may have written and counted the same blob.
            self._bytes -= self._sizes.get(cid, 0)
            self._sizes[cid] = size

    def _give_up(self, draft: Path, size: int, error: OSError) -> Unavailable:
        with self._lock:
            self._bytes -= size
        with suppress(OSError):
            draft.unlink(missing_ok=True)
        return Unavailable("storage_failed", f"cannot store a blob: {reason(error)}")

    def _is_whole(self, cid: Cid, descriptor: int) -> bool:
        """Whether the content matches the CID. A file is read again only if it has changed."""
        status = os.fstat(descriptor)
        state = (status.st_mtime_ns, status.st_size)
        if self._checked.get(cid) == state:
            return True
        if not file_matches(cid, descriptor):
            return False
        with self._lock:
            while len(self._checked) >= CHECKED_MAX:
                del self._checked[next(iter(self._checked))]
            self._checked[cid] = state
        return True

    def _forget(self, cid: Cid) -> None:
        """The caller holds the lock."""
        self._archive.leave(cid)
        self._bytes -= self._sizes.pop(cid, 0)
        self._checked.pop(cid, None)

    def _note_absence(self, cid: Cid) -> None:
        """Forget a blob whose file was missing, unless it has been stored again."""
        with self._lock:
            if not self._path(cid).exists():
                self._forget(cid)

    def _set_aside(self, cid: Cid) -> None:
        """Move a damaged file to quarantine. The blob is then absent and can be fetched again."""
        _log.warning("blob is damaged, moved to quarantine cid=%s", format_cid(cid))
        with self._lock, disk_errors("set a damaged blob aside"):
            self._forget(cid)
            self.damaged_count += 1
            quarantine(self._path(cid), self._quarantine)
