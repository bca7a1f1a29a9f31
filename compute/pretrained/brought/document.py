"""The first blob of a brought folder. The others are its tensors, one after the other, raw.

It has the length of its header, that header, and the files. These stand outside the CBOR, whose
items could otherwise take many times their size in memory.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Final

from compute.pretrained.config import MemoryFile, malformed
from compute.pretrained.text import TOKENIZER
from compute.pretrained.wordpiece import VOCABULARY
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size

BLOB_BYTES: Final = 63 << 20
"""Of each blob of weights but the last. It leaves room for encryption."""
SETTINGS_BYTES_MAX: Final = 4 << 20
"""Of each file but the list of tokens. Some are parsed outside the sandbox."""
_LENGTH_BYTES: Final = 4


@dataclass(frozen=True, slots=True)
class FolderDocument:
    files: Mapping[str, MemoryFile]
    """Their names are only keys, and never become paths."""
    types: tuple[str, ...]
    """Of each tensor, in the order of their names. Names and shapes follow from config.json."""
    has_head: bool
    output_name: str
    """What the answers of chats call the model, so that equal blobs mean equal outputs."""


@dataclass(frozen=True, slots=True)
class _Entry:
    name: Annotated[str, Size(1, 64)]
    size: Annotated[int, Range(0, BLOB_BYTES)]


@dataclass(frozen=True, slots=True)
class _Header:
    files: Annotated[tuple[_Entry, ...], Size(1, 16)]
    types: Annotated[tuple[Annotated[str, Size(3, 4)], ...], Size(1, 8192)]
    has_head: bool
    output_name: Annotated[str, Size(0, 32)]


def encode_document(document: FolderDocument) -> bytes:
    """Write the blob."""
    files = document.files.values()
    entries = tuple(_Entry(file.name, len(file.content)) for file in files)
    header = schema.encode(
        _Header(entries, document.types, document.has_head, document.output_name)
    )
    return b"".join([len(header).to_bytes(_LENGTH_BYTES), header, *(f.content for f in files)])


def decode_document(blob: bytes) -> FolderDocument:
    """Read a stranger's blob. Raises Invalid(`pretrained_malformed`), and as `schema.decode`."""
    start = _LENGTH_BYTES + int.from_bytes(blob[:_LENGTH_BYTES])
    header, files = schema.decode(_Header, blob[_LENGTH_BYTES:start]), {}
    for entry in header.files:
        if entry.size > SETTINGS_BYTES_MAX and entry.name not in (TOKENIZER, VOCABULARY):
            raise malformed(f"{entry.name!r} is larger than {SETTINGS_BYTES_MAX} bytes")
        files[entry.name] = MemoryFile(entry.name, blob[start : start + entry.size])
        start += entry.size
    if start != len(blob):
        raise malformed("they do not have the stated sizes")
    return FolderDocument(files, header.types, header.has_head, header.output_name)
