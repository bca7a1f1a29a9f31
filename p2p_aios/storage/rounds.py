"""The files of the round store (`types.rounds`), and how much room they take.

An item is the file `<root>/<study>/<slot>/<cid>`. There is no index: a scan finds all again. The
items of steps are not synced, because sites upload again what a node lacks. So what a scan has
found is checked against its CID before it is used.

The RPC owns the store, and counts in memory. The node's own process only reads items for its peers.
"""

import secrets
import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from p2p_aios.codec.cid import is_cid
from p2p_aios.errors import Invalid
from p2p_aios.storage.blob_files import file_matches
from p2p_aios.types.rounds import Slot, counted_bytes, parse_slot
from p2p_aios.units import Cid, Hash

SPARED_BYTES: Final = 1 << 30
"""So much of the disk stays free for the chain, or an eighth of a small disk."""
FILES_MAX: Final = 1 << 20
"""The largest number of items and sums, since each takes some memory."""


def item_path(root: Path, study: Hash, slot: Slot, cid: Cid) -> Path:
    return root / study.hex() / str(slot) / cid.hex()


def drafts_of(root: Path) -> Path:
    """Name the folder for files that are being written or deleted."""
    return root / "incoming"


@dataclass(slots=True, eq=False)
class SlotFolder:
    """What a node holds of one slot."""

    path: Path
    items: dict[Cid, int] = field(default_factory=dict)
    """Their sizes."""
    sums: dict[str, int] = field(default_factory=dict)
    """The sizes of calculated sums, by the names of their files. The oldest comes first."""
    sent: Counter[bytes] = field(default_factory=Counter)
    """The counted bytes of each sender, since the scan."""
    counted_bytes: int = 0
    """Of all items and sums."""
    sum_bytes: int = 0
    """The counted bytes of the sums alone."""
    is_checked: bool = True
    """False until the items that a scan has found were compared with their CIDs."""

    def find_damaged(self) -> list[Cid]:
        """List the items whose files do not match. It blocks, and changes nothing."""
        return [cid for cid in list(self.items) if not _is_sound(self.path / cid.hex(), cid)]


class RoundStore:
    """Only `scan` blocks for long. It is not thread-safe, and its methods raise OSError."""

    def __init__(self, root: Path, quota_bytes: int) -> None:
        self.root = root
        self.quota_bytes = quota_bytes
        self.drafts = drafts_of(root)
        self.studies: dict[Hash, dict[Slot, SlotFolder]] = {}
        self.reserved_bytes = 0
        """For files that are being written."""
        self._held_bytes = 0
        self._files = 0

    def scan(self) -> None:
        """Find the items of an earlier run, and delete its drafts and sums."""
        shutil.rmtree(self.drafts, ignore_errors=True)
        self.drafts.mkdir(parents=True, exist_ok=True)
        for study, slot, path in _list_slots(self.root):
            folder = SlotFolder(path, is_checked=False)
            self.studies.setdefault(study, {})[slot] = folder
            for file in filter(Path.is_file, path.iterdir()):
                if is_cid(name := _read_hex(file.name)):
                    folder.items[Cid(name)] = size = file.stat().st_size
                    self._count(folder, size, 1)
                else:
                    file.unlink()

    def find(self, study: Hash, slot: Slot) -> SlotFolder | None:
        return self.studies.get(study, {}).get(slot)

    def free_bytes(self, yielding_bytes: int = 0) -> int:
        """Tell what fits into the quota and the disk, if so many held bytes are deleted."""
        if self._files >= FILES_MAX and not yielding_bytes:
            return 0
        disk = shutil.disk_usage(self.root)
        on_disk = disk.free - min(SPARED_BYTES, disk.total // 8)
        free = min(self.quota_bytes - self._held_bytes, on_disk)
        return max(0, free + yielding_bytes - self.reserved_bytes)

    def adopt(self, study: Hash, slot: Slot, cid: Cid, draft: Path, sender: bytes) -> Path:
        """Take over a draft that matches its CID, unless the slot has it. Returns its path."""
        folder = self.find(study, slot)
        if folder is None:
            folder = SlotFolder(item_path(self.root, study, slot, cid).parent)
            self.studies.setdefault(study, {})[slot] = folder
        if cid not in folder.items:
            size = draft.stat().st_size
            folder.path.mkdir(parents=True, exist_ok=True)
            draft.rename(folder.path / cid.hex())
            folder.items[cid] = size
            folder.sent[sender] += counted_bytes(size)
            self._count(folder, size, 1)
        return folder.path / cid.hex()

    def forget(self, folder: SlotFolder, cid: Cid) -> None:
        """Delete an item that is damaged or gone."""
        if cid in folder.items:
            self._count(folder, folder.items.pop(cid), -1)
            (folder.path / cid.hex()).unlink(missing_ok=True)

    def adopt_sum(self, folder: SlotFolder, name: str, draft: Path) -> None:
        size = draft.stat().st_size
        draft.rename(folder.path / name)
        folder.sums[name] = size
        folder.sum_bytes += counted_bytes(size)
        self._count(folder, size, 1)

    def forget_sum(self, folder: SlotFolder, name: str) -> None:
        if name in folder.sums:
            size = folder.sums.pop(name)
            folder.sum_bytes -= counted_bytes(size)
            self._count(folder, size, -1)
            (folder.path / name).unlink(missing_ok=True)

    def discard(self, study: Hash, slot: Slot) -> Path:
        """Drop a slot at once. Returns where its files are now, for the caller to delete."""
        folder = self.studies[study].pop(slot)
        self._held_bytes -= folder.counted_bytes
        self._files -= len(folder.items) + len(folder.sums)
        folder.items, folder.sums = {}, {}
        try:
            rubbish = folder.path.rename(self.name_draft())
        except OSError:
            rubbish = folder.path
        if not self.studies[study]:
            del self.studies[study]
            with suppress(OSError):
                folder.path.parent.rmdir()
        return rubbish

    def name_draft(self) -> Path:
        return self.drafts / secrets.token_hex(16)

    def _count(self, folder: SlotFolder, size: int, files: int) -> None:
        folder.counted_bytes += files * counted_bytes(size)
        self._held_bytes += files * counted_bytes(size)
        self._files += files


def _list_slots(root: Path) -> Iterator[tuple[Hash, Slot, Path]]:
    """Folders with other names are left alone."""
    for path in sorted(filter(Path.is_dir, root.glob("*/*"))):
        if len(study := _read_hex(path.parent.name)) == 32:
            with suppress(Invalid):
                yield Hash(study), parse_slot(path.name), path


def _read_hex(name: str) -> bytes:
    """Empty unless `bytes.hex` writes it so."""
    with suppress(ValueError):
        if (value := bytes.fromhex(name)).hex() == name:
            return value
    return b""


def _is_sound(path: Path, cid: Cid) -> bool:
    try:
        with path.open("rb", buffering=0) as file:
            return file_matches(cid, file.fileno())
    except OSError:
        return False
