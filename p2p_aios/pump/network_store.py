"""Keeps chunks on the storage network, encrypted. The dataset's folder only says where they are.

The file `objects.jsonl` has a line `[CHUNK, OBJECT]` for each chunk, with the CIDs of its content
and of its object, or `null` once it is removed. The CID of an object tells nothing about its
content.
"""

import json
import os
import threading
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, Protocol

from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.errors import Invalid
from p2p_aios.pump.chunk_store import SUFFIX
from p2p_aios.pump.order import PumpOrder
from p2p_aios.tables.dataset import damaged
from p2p_aios.units import Cid

OBJECTS: Final = "objects.jsonl"


class ObjectPort(Protocol):
    """Stores files as objects. Several threads call it at the same time."""

    def send(self, file: Path) -> Cid:
        """Store a file. Returns the CID of its object."""

    def receive(self, cid: Cid, file: Path) -> None:
        """Write the content of an object to a new file."""

    def release(self, cid: Cid) -> None:
        """Stop keeping an object."""


def is_on_network(folder: Path, order: PumpOrder | None = None) -> bool:
    """Whether the chunks of a dataset are objects, or will be once `order` is read into it."""
    return (order is not None and order.is_remote) or (folder / OBJECTS).exists()


def read_objects(index: Path) -> dict[Cid, Cid]:
    """The object of each chunk. Raises Corrupt(`dataset_damaged`), OSError."""
    objects: dict[Cid, Cid] = {}
    whole, _, _ = index.read_bytes().rpartition(b"\n")
    try:
        for line in whole.splitlines():
            chunk, object = json.loads(line)
            objects.pop(parse_cid(chunk), None)
            if object is not None:
                objects[parse_cid(chunk)] = parse_cid(object)
    except ValueError, TypeError, Invalid:
        raise damaged(index, "a line makes no sense") from None
    return objects


class NetworkStore:
    """Objects as a `ChunkStore`."""

    def __init__(self, folder: Path, port: ObjectPort) -> None:
        """folder: of the dataset. Raises Corrupt(`dataset_damaged`), OSError."""
        self._folder, self._port = folder, port
        self._lock = threading.Lock()
        self._objects: dict[Cid, Cid] = {}
        self._fetched: Path | None = None
        if (folder / OBJECTS).exists():
            self._load(folder / OBJECTS)

    def _load(self, index: Path) -> None:
        # A line that a crash has cut off names a chunk that nobody has noted: forget it.
        whole, mark, _ = index.read_bytes().rpartition(b"\n")
        os.truncate(index, len(whole) + len(mark))
        self._objects = read_objects(index)

    def _note(self, chunk: Cid, object: Cid | None) -> None:
        line = json.dumps([format_cid(chunk), object and format_cid(object)])
        with (self._folder / OBJECTS).open("a") as file:
            file.write(line + "\n")
            file.flush()
            os.fsync(file.fileno())

    def has(self, cid: Cid) -> bool:
        return cid in self._objects

    def take(self, cid: Cid, draft: Path) -> None:
        object = self._port.send(draft)
        with self._lock:
            self._note(cid, object)
            self._objects[cid] = object
        draft.unlink()

    def fetch(self, cid: Cid) -> Path:
        """Fetches the file. It stays until the next one is fetched."""
        if cid not in self._objects:
            raise Invalid("chunk_missing", f"{self._folder / OBJECTS} does not name the chunk")
        if self._fetched is not None:
            self._fetched.unlink(missing_ok=True)
        self._fetched = self._folder / f".{format_cid(cid)}{SUFFIX}"
        self._fetched.unlink(missing_ok=True)
        self._port.receive(self._objects[cid], self._fetched)
        return self._fetched

    def held(self) -> Iterator[Cid]:
        yield from list(self._objects)

    def objects_of(self, chunks: Iterable[Cid]) -> list[Cid]:
        """The objects of those of these chunks that are still there."""
        return [self._objects[each] for each in chunks if each in self._objects]

    def drop(self, cid: Cid) -> None:
        with self._lock:
            self._port.release(self._objects.pop(cid))
            self._note(cid, None)

    def close(self) -> None:
        """Remove the file that was fetched last."""
        if self._fetched is not None:
            self._fetched.unlink(missing_ok=True)
