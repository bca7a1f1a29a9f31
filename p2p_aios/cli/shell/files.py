"""Files that users name: as the place for a result, or instead of the CID of a blob."""

import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryFile
from typing import Annotated, BinaryIO, Final

import typer

from p2p_aios.codec.cid import cid_of, parse_cid
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_result
from p2p_aios.system.files import write_file as write_file
from p2p_aios.system.terminal import say
from p2p_aios.units import Cid

PICTURE_FORMATS: Final = ("png", "svg", "pdf")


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
    from p2p_aios.sdk.blobs import read_blob_file  # help needs no client

    data = read_blob_file(Path(text))
    if named is not None and cid_of(data) != named:
        raise Invalid(
            "unknown_blob",
            f"{text} is a CID, but the file with this name has other content: rename it",
        )
    return NamedBlob(cid_of(data), data)


@contextmanager
def open_output(out: Path | None) -> Iterator[BinaryIO]:
    """As `open_result`. Without `out`, the result goes to the standard output when it is whole."""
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
    with open_result(out) as file:
        yield file


def picture_format(file: Path) -> str:
    """The format that the name of a file asks for: one of PICTURE_FORMATS. Raises BadParameter."""
    file_format = file.suffix.removeprefix(".").lower() or PICTURE_FORMATS[0]
    if file_format not in PICTURE_FORMATS:
        raise typer.BadParameter(f"the file must end in .png, .svg or .pdf, not {file.suffix}")
    return file_format


def check_picture(file: Path | None) -> Path | None:
    if file is not None:
        picture_format(file)
    return file


TablesOption = Annotated[
    Path | None,
    typer.Option(
        "--output", "-o", callback=check_picture, help="Also draw the tables: .png, .svg or .pdf."
    ),
]
