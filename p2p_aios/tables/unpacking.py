"""Gives the bytes of a table in any order, also if its file is compressed.

A plain file is read where it is. Others are unpacked once, into a temporary file without a name,
which disappears with this process. Only Linux can open such a file again. Elsewhere it has a name,
and is removed when it is closed.
"""

import bz2
import gzip
import lzma
import os
import re
import tempfile
import zipfile
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePath
from typing import IO, Any, Final

import pyarrow as pa

from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.support import is_linux
from p2p_aios.tables.faults import ambiguous, malformed, too_large
from p2p_aios.tables.formats import READSTAT_FORMATS, format_of, unpacked_name, zip_format
from p2p_aios.tables.names import listed

_DESCRIPTION: Final = re.compile(
    r"read.?me|code.?book|licen[cs]e|dictionary|descr|document|variables|notes|manifest", re.I
)
BLOCK_BYTES: Final = 1 << 20
RATIO_MAX: Final = 500
"""How many times larger than its compressed bytes a table may be. Real ones reach about 100."""
RATIO_FREE_BYTES: Final = 128 << 20
"""Up to this size, any ratio is accepted."""
_DAMAGE: Final = (EOFError, OSError, zlib.error, lzma.LZMAError, zipfile.BadZipFile, RuntimeError)
_BZIP2_BLOCKS: Final = (b"1AY&SY", b"\x17rE8P\x90")


class PlainFile:
    """Bytes that several threads can read at once."""

    def __init__(self, path: Path, name: PurePath, copy: IO[bytes] | None = None) -> None:
        self.path = path
        """As the user wrote it, for messages."""
        self.name = name
        """Of the content: `table.csv` for `table.csv.gz`."""
        # Other processes may have another working folder.
        self._absolute = path.absolute()
        self._copy = copy
        self.size = os.fstat(copy.fileno()).st_size if copy else path.stat().st_size

    @property
    def is_copy(self) -> bool:
        """If so, other machines cannot read it."""
        return self._copy is not None

    @property
    def location(self) -> Path:
        """Opens the bytes, in this process."""
        if self._copy is None:
            return self._absolute
        return Path(f"/proc/self/fd/{self._copy.fileno()}" if is_linux() else self._copy.name)

    def read(self, start: int, end: int) -> bytes:
        with self.location.open("rb") as file:
            file.seek(start)
            return file.read(max(0, min(end, self.size) - start))

    def blocks(self, end: int | None = None) -> Iterator[bytes]:
        end = self.size if end is None else min(end, self.size)
        for start in range(0, end, BLOCK_BYTES):
            yield self.read(start, min(start + BLOCK_BYTES, end))

    def line_at(self, position: int) -> int:
        """Number of the line with this byte, from 1."""
        line, last = 1, b""
        for block in self.blocks(position):
            line += count_lines(block) - (last + block[:1] == b"\r\n")
            last = block[-1:]
        return line

    def rewritten(self, blocks: Iterable[bytes], name: PurePath | None = None) -> "PlainFile":
        """A temporary file with these bytes, in place of this one."""
        create: Any = tempfile.TemporaryFile if is_linux() else tempfile.NamedTemporaryFile
        copy = create(prefix="aios-table-")
        try:
            copy.writelines(blocks)
            copy.flush()
        except BaseException:
            copy.close()
            raise
        finally:
            self.close()
        return PlainFile(self.path, name or self.name, copy)

    def close(self) -> None:
        if self._copy is not None:
            self._copy.close()


def count_lines(data: bytes) -> int:
    """Line ends: LF, CR LF, or CR."""
    return data.count(b"\n") + data.count(b"\r") - data.count(b"\r\n")


def unpack(path: Path, member: str, bytes_max: int) -> PlainFile:
    """The content of a file. Its first bytes tell whether it is compressed.

    member: which file of a zip archive. Raises Invalid: `data_file_missing`, `data_file_malformed`,
    `data_file_ambiguous`, `data_file_too_large`; Unavailable(`data_unreadable`); OSError.
    """
    try:
        packed = open_regular(path)
    except FileMissing as fault:
        raise Invalid("data_file_missing", str(fault)) from None
    except FileUnreadable as fault:
        raise Unavailable("data_unreadable", str(fault)) from None
    with packed:
        plain = PlainFile(path, unpacked_name(path.name))
        try:
            stream, name = _open_stream(packed, plain, member)
        except _DAMAGE:
            raise _damaged(path) from None
        if stream is None:
            return plain
        with stream:
            return plain.rewritten(_unpacked(path, packed, stream, bytes_max), name)


def _open_stream(packed: IO[bytes], plain: PlainFile, member: str) -> tuple[Any, PurePath | None]:
    """The unpacked bytes, or None; and their name, if the archive has one."""
    start = plain.read(0, 10)
    if start.startswith(b"\x1f\x8b"):
        return gzip.GzipFile(fileobj=packed), None
    if start.startswith(b"BZh") and start[4:] in _BZIP2_BLOCKS:
        return bz2.BZ2File(packed), None
    if start.startswith(b"\xfd7zXZ\0"):
        return lzma.LZMAFile(packed), None
    if start.startswith(b"\x28\xb5\x2f\xfd"):
        return pa.CompressedInputStream(packed, "zstd"), None
    if start.startswith((b"PK\3\4", b"PK\5\6")):
        archive = zipfile.ZipFile(packed)
        if not zip_format(archive.namelist()):
            name = _choose_member(plain.path, archive, member)
            return archive.open(name), PurePath(PurePath(name).name)
    return None, None


def _choose_member(path: Path, archive: zipfile.ZipFile, member: str) -> str:
    files = [
        name
        for name in archive.namelist()
        if not name.endswith("/") and not PurePath(name).name.startswith(".")
    ]
    named = [name for name in files if member in (name, PurePath(name).name)]
    tables = [name for name in files if format_of(name)]
    # Archives often have the same table also for SPSS or Stata, which needs an extra.
    plain = [name for name in tables if format_of(name) not in READSTAT_FORMATS]
    labelled = [name for name in tables if format_of(name) in READSTAT_FORMATS]
    # Beside a plain table, a .txt file is a description. Beside the others, only its name tells.
    usual = [name for name in plain if not name.endswith(".txt")]
    texts = [name for name in plain if not (labelled and _DESCRIPTION.search(PurePath(name).name))]
    chosen = named or usual or texts or labelled or files
    if not chosen:
        raise malformed(path, "the archive is empty")
    if len(chosen) > 1 or (member and not named and format_of(chosen[0]) != "excel"):
        raise ambiguous(path, f"choose one of its files with --sheet: {listed(files)}")
    return chosen[0]


def _unpacked(path: Path, packed: IO[bytes], stream: IO[bytes], bytes_max: int) -> Iterator[bytes]:
    size = 0
    while True:
        try:
            block = stream.read(BLOCK_BYTES)
        except _DAMAGE:
            raise _damaged(path) from None
        if not block:
            return
        size += len(block)
        if size > bytes_max:
            limit = f"{bytes_max >> 30} GiB" if bytes_max >> 30 else f"{bytes_max >> 20} MiB"
            raise too_large(path, f"unpacked, it is larger than {limit}")
        if size > max(RATIO_FREE_BYTES, RATIO_MAX * packed.tell()):
            raise too_large(path, f"it grows more than {RATIO_MAX} times: unpack it yourself")
        yield block


def _damaged(path: Path) -> Invalid:
    return malformed(path, "it cannot be unpacked: it is damaged, incomplete or encrypted")
