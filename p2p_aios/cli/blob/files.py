"""Blobs as users name them: by CID, or by a file."""

import os
import secrets
import shutil
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import TYPE_CHECKING, BinaryIO, Final

from p2p_aios.codec.cid import cid_of, parse_cid
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    open_regular,
    read_file,
)
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.files import read_umask
from p2p_aios.system.refusal import reason
from p2p_aios.system.steady import SteadyFile, changed
from p2p_aios.system.terminal import say
from p2p_aios.units import Cid

if TYPE_CHECKING:
    from p2p_aios.sdk import Client

BLOB_BYTES_MAX: Final = 64 << 20
_PIECE_BYTES: Final = 1 << 18


@dataclass(frozen=True, slots=True)
class NamedBlob:
    cid: Cid
    data: bytes | None
    """Content of the file, if a file was named. The node may not have it yet."""


def name_blob(text: str) -> NamedBlob:
    """The blob of a file or of a CID. A file with this name goes first.

    Raises Invalid: `unknown_blob`, also if the file's name is the CID of another blob, and as
    `read_blob_file`.
    """
    try:
        named = parse_cid(text)
    except Invalid:
        named = None
    if not os.path.lexists(text):
        if named is None:
            raise Invalid("unknown_blob", f"{text!r} is neither a file nor a CID")
        return NamedBlob(named, None)
    data = read_blob_file(Path(text))
    if named is not None and cid_of(data) != named:
        raise Invalid(
            "unknown_blob",
            f"{text} is a CID, but the file with this name has other content: rename it",
        )
    return NamedBlob(cid_of(data), data)


def read_blob_file(file: Path) -> bytes:
    """Raises Invalid: `blob_file_unreadable`, `blob_too_large`, `file_changed`."""
    try:
        data = read_file(file, BLOB_BYTES_MAX)
        if file.is_file() and read_file(file, BLOB_BYTES_MAX) != data:
            raise changed(file)
        return data
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("blob_file_unreadable", str(fault)) from None
    except FileMalformed:
        raise Invalid("blob_too_large", f"{file} is larger than 64 MiB") from None


def write_file(file: Path, data: bytes) -> None:
    """Write or replace a file that the user named. Raises Unavailable(`file_unwritable`)."""
    try:
        file.write_bytes(data)
    except OSError as error:
        raise Unavailable("file_unwritable", f"cannot write {file}: {reason(error)}") from None


@contextmanager
def open_output(out: Path | None, *, is_private: bool = False) -> Iterator[BinaryIO]:
    """A file for the result of a command, open for reading and writing. It can become large.

    When the context ends without an error, it becomes `out` or goes to the standard output. So
    nobody takes half a result for a whole one. Until then, only the user can read it. Then it has
    the mode of the file that it replaces, or the usual one.

    is_private: it stays private. Raises Unavailable(`file_unwritable`).
    """
    if out is None:
        with TemporaryFile() as spool:
            yield spool
            spool.seek(0)
            if sys.stdout.isatty():
                for line in spool:
                    say(line.rstrip(b"\r\n").decode(errors="backslashreplace"))
            else:
                shutil.copyfileobj(spool, sys.stdout.buffer)
        return
    try:
        # A rename would put a file in place of a pipe or a device, such as /dev/null.
        is_stream = out.exists() and not out.is_file() and not out.is_dir()
        with _spool_into(out) if is_stream else _replace_whole(out, is_private) as file:
            yield file
    except OSError as error:
        raise Unavailable("file_unwritable", f"cannot write {out}: {reason(error)}") from None


@contextmanager
def _spool_into(stream: Path) -> Iterator[BinaryIO]:
    with TemporaryFile() as spool:
        yield spool
        spool.seek(0)
        with stream.open("wb") as target:
            shutil.copyfileobj(spool, target)


@contextmanager
def _replace_whole(out: Path, is_private: bool) -> Iterator[BinaryIO]:
    draft = out.with_name(f".{out.name}.{secrets.token_hex(8)}")
    try:
        with open(draft, "x+b", opener=partial(os.open, mode=0o600)) as file:
            yield file
        if not is_private:
            mode = out.stat().st_mode & 0o777 if out.is_file() else 0o666 & ~read_umask()
            with suppress(OSError):  # a disk without modes
                draft.chmod(mode)
        draft.replace(out)
    finally:
        with suppress(OSError):
            draft.unlink(missing_ok=True)


@contextmanager
def open_spool() -> Iterator[BinaryIO]:
    """A temporary file without a name. Raises Unavailable(`file_unwritable`)."""
    try:
        with TemporaryFile() as spool:
            yield spool
    except OSError as error:
        raise Unavailable(
            "file_unwritable", f"cannot write a copy in {gettempdir()}: {reason(error)}"
        ) from None


@contextmanager
def open_blob_file(file: Path) -> Iterator[BinaryIO]:
    """A copy of a file, to upload it as one blob. The file may change after it was hashed.

    Raises as `read_blob_file` and `open_spool`.
    """
    try:
        with open_regular(file) as opened, open_spool() as copy:
            source = SteadyFile(opened, file)
            if source.status.st_size > BLOB_BYTES_MAX:
                raise Invalid("blob_too_large", f"{file} is larger than 64 MiB")
            copy.writelines(iter(lambda: source.read(_PIECE_BYTES), b""))
            yield copy
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("blob_file_unreadable", str(fault)) from None


async def upload(client: "Client", blobs: Iterable[bytes]) -> None:
    """Upload the blobs that the node does not have."""
    for data in blobs:
        if not await client.has_blob(cid_of(data)):
            await client.put_blob(data)
