"""Packs finished epochs of a chain store into a folder. A node may run on the store meanwhile."""

import gzip
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable
from p2p_aios.node.archive.index import (
    ArchiveIndex,
    ArchivePart,
    archive_damaged,
    load_index,
    save_index,
)
from p2p_aios.node.archive.parts import digest_of_file, encode_entry, open_part
from p2p_aios.storage.retention import DAY_MS
from p2p_aios.store.snapshot import Snapshot, decode_stored
from p2p_aios.system.files import flush_path, try_lock
from p2p_aios.system.refusal import attempting
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block, Header, block_hash
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.units import Height

PART_BYTES: Final = 64 << 20
"""A part ends with the epoch in which it has reached this size: about a day of an idle chain."""
LOCK_FILE: Final = ".lock"
DRAFT_FILE: Final = ".next-part"


class ArchiveFolder:
    """A folder with an index, and with the parts that are not on the storage network."""

    def __init__(self, path: Path, genesis: Genesis, open_snapshot: Callable[[], Snapshot]) -> None:
        """Use `open_archive_folder` instead."""
        self.path = path
        self._open_snapshot = open_snapshot
        self.epoch_blocks = genesis.params.epoch_blocks
        id = chain_id(genesis)
        self.index = load_index(path, id) or ArchiveIndex(id)
        with open_snapshot() as snapshot:
            tip = snapshot.tip()
            if tip is None:
                raise Invalid("chain_missing", "the store has no blocks; run the node first")
            if snapshot.find_block(id) != 0:
                raise Corrupt("store_other_chain", "the stored chain has another genesis")
        self.goal = Height(tip.height - tip.height % self.epoch_blocks)
        """Last block of the last epoch that was finished when the folder was opened."""

    def note(self, index: ArchiveIndex) -> None:
        """Raises as `save_index`."""
        save_index(self.path, index)
        self.index = index

    def fill(self, progress: Callable[[float], None]) -> None:
        """Check the sizes of the parts, and add all new ones. Raises as `open_part` and `pack`."""
        for part in (each for each in self.index.parts if each.object is None):
            with open_part(self.path, part) as file:
                if (size := file.seek(0, os.SEEK_END)) != part.bytes:
                    raise archive_damaged(f"{part.name} has {size} bytes, not {part.bytes}")
        first = self.index.height
        while self.pack():
            progress((self.index.height - first) / (self.goal - first))

    def pack(self, progress: Callable[[float], None] = lambda _: None) -> bool:
        """Add the next part. Returns False if the archive has all finished epochs.

        Raises Unavailable: `archive_gap`, `folder_unwritable`; Corrupt(`archive_damaged`).
        """
        first = last = self.index.height
        if first >= self.goal:
            return False
        self._require_continuation()
        draft = self.path / DRAFT_FILE
        with attempting("folder_unwritable", f"write {self.path}"), draft.open("w+b") as file:
            with gzip.GzipFile("", "wb", 6, file, mtime=0) as entries:
                while last < self.goal and (last == first or file.tell() < PART_BYTES):
                    for height in range(last + 1, last + self.epoch_blocks + 1):
                        block, certificate = self._read(height)
                        entries.write(encode_entry(block, certificate))
                    last = Height(last + self.epoch_blocks)
                    progress(max(file.tell() / PART_BYTES, (last - first) / (self.goal - first)))
            size, name = file.tell(), block_hash(_header(block))
            part = ArchivePart(Height(first + 1), last, name, size, digest_of_file(file))
        with attempting("folder_unwritable", f"write {self.path}"):
            flush_path(draft)
            draft.replace(self.path / part.name)
            flush_path(self.path)
        self.note(replace(self.index, parts=(*self.index.parts, part)))
        return True

    def days_behind(self) -> float:
        """By how much the tip is younger than the first block that the archive lacks."""
        with self._open_snapshot() as snapshot:
            tip = snapshot.tip()
            heights = (self.index.height + 1, 0 if tip is None else tip.height)
            oldest, newest = (snapshot.read_block(height) for height in heights)
        if oldest is None or newest is None:
            return 0
        return (_header(newest).timestamp_ms - _header(oldest).timestamp_ms) / DAY_MS

    def _require_continuation(self) -> None:
        height = self.index.height
        if _header(self._read(height + 1)[0]).parent != self.index.last_hash:
            raise Corrupt(
                "archive_damaged",
                f"block {height} of the archive in {self.path} is not the one of this node; run "
                "`aios db check`, and begin a new archive if that finds no damage",
            )

    def _read(self, height: int) -> tuple[bytes, bytes | None]:
        # A snapshot for each block: a long one would make the file of a running node grow.
        with self._open_snapshot() as snapshot:
            if (block := snapshot.read_block(height)) is not None:
                return block, snapshot.read_certificate(height)
            if not snapshot.has_gap() or height >= snapshot.first_height():
                raise Corrupt("store_damaged", f"block {height} is missing")
            raise archive_gap(self.index.height, snapshot.first_height())


@contextmanager
def open_archive_folder(
    path: Path, genesis: Genesis, open_snapshot: Callable[[], Snapshot]
) -> Iterator[ArchiveFolder]:
    """Open or create the folder.

    Raises Unavailable: `archive_locked`, `folder_unwritable`; Invalid(`chain_missing`),
    Corrupt(`store_other_chain`), and as `load_index`.
    """
    with ExitStack() as stack:
        with attempting("folder_unwritable", f"write {path}"):
            path.mkdir(parents=True, exist_ok=True)
            lock = os.open(path / LOCK_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        stack.callback(os.close, lock)
        if not try_lock(lock, path):
            raise Unavailable("archive_locked", f"another `aios db archive` writes into {path}")
        yield ArchiveFolder(path, genesis, open_snapshot)


def archive_gap(archived: int, first: int) -> Unavailable:
    """archived: the last height in the archive. first: the oldest block of the node."""
    has = (
        f"the archive ends with block {archived}" if archived else "an archive begins with block 1"
    )
    return Unavailable(
        "archive_gap",
        f"{has}, but this node has only the blocks from {first} on; use a node that has the blocks "
        f"{archived + 1} to {first - 1}, or an archive that has them",
        Trait.GONE,
        archived_height=archived,
        first_height=first,
    )


def _header(block: bytes) -> Header:
    return decode_stored(Block, block, BLOCK_BYTES_MAX).header
