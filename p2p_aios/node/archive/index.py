"""The index of an archive: a JSON document that lists its parts.

    {"chain_id": HEX, "format": 1, "parts": [
        {"first": 1, "last": 1200, "last_hash": HEX, "bytes": 412345, "sha256": HEX, "object": CID}
    ]}

In a folder, it is `index.json`, and a part without an object is `blocks-FIRST-LAST.gz` beside it.
"""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    parse_json,
    read_file,
)
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.store.formats import check_format
from p2p_aios.system.files import read_umask, replace_file
from p2p_aios.system.refusal import attempting
from p2p_aios.units import Cid, Hash, Height

INDEX_FILE: Final = "index.json"
INDEX_BYTES_MAX: Final = 64 << 20
VERSION: Final = 1
PARTS_MAX: Final = 100_000
PART_BYTES_MAX: Final = 1 << 34


@dataclass(frozen=True, slots=True)
class ArchivePart:
    """The blocks of some whole epochs."""

    first: Height
    last: Height
    last_hash: Hash
    bytes: Annotated[int, Range(1, PART_BYTES_MAX)]
    sha256: Hash
    """Of its file."""
    object: Cid | None = None
    """Its name on the storage network. None if it is only in a folder."""

    @property
    def name(self) -> str:
        return f"blocks-{self.first}-{self.last}.gz"


@dataclass(frozen=True, slots=True)
class ArchiveIndex:
    chain_id: Hash
    parts: Annotated[tuple[ArchivePart, ...], Size(0, PARTS_MAX)] = ()
    """From block 1 on, without a gap."""
    format: Annotated[int, Range(1, 1 << 16)] = VERSION

    @property
    def height(self) -> Height:
        """Of its last block."""
        return self.parts[-1].last if self.parts else Height(0)

    @property
    def last_hash(self) -> Hash:
        return self.parts[-1].last_hash if self.parts else self.chain_id


def decode_index(data: bytes, chain_id: Hash, place: object) -> ArchiveIndex:
    """Raises Corrupt(`archive_damaged`), Invalid(`archive_other_chain`), and as `check_format`."""
    try:
        document = parse_json(decode_text(data))
        if isinstance(document, dict) and isinstance(stored := document.get("format"), int):
            check_format(Path(str(place)), stored, VERSION)
        index = schema.from_json(ArchiveIndex, document)
    except (FileMalformed, Invalid) as fault:
        why = fault.message if isinstance(fault, Invalid) else fault
        raise archive_damaged(f"{place} is no index of an archive: {why}") from None
    if index.chain_id != chain_id:
        raise Invalid(
            "archive_other_chain",
            f"{place} is an archive of chain {index.chain_id.hex()[:16]}, but this node has chain "
            f"{chain_id.hex()[:16]}; name another archive, or another node",
        )
    height = 0
    for part in index.parts:
        if not height + 1 == part.first <= part.last:
            raise archive_damaged(f"{place} has no part that begins with block {height + 1}")
        height = part.last
    return index


def load_index(folder: Path, chain_id: Hash) -> ArchiveIndex | None:
    """None if the folder has none. Raises Unavailable(`file_unreadable`), and as `decode_index`."""
    file = folder / INDEX_FILE
    try:
        return decode_index(read_file(file, INDEX_BYTES_MAX), chain_id, file)
    except FileMissing:
        return None
    except FileMalformed as fault:
        raise archive_damaged(f"{file} is no index of an archive: {fault}") from None
    except FileUnreadable as fault:
        raise Unavailable("file_unreadable", str(fault)) from None


def save_index(folder: Path, index: ArchiveIndex) -> None:
    """Raises Unavailable(`file_unwritable`)."""
    file, text = folder / INDEX_FILE, json.dumps(schema.to_json(index), indent=1)
    with attempting("file_unwritable", f"write {file}"):
        replace_file(file, f"{text}\n".encode(), 0o666 & ~read_umask())


def archive_damaged(what: str) -> Corrupt:
    return Corrupt("archive_damaged", f"{what}; use another copy of the archive")
