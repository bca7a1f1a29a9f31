"""Opens a file of any format: unpacks it, finds its format, and turns text into UTF-8."""

import codecs
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from p2p_aios.tables.faults import NOT_UTF8, malformed, place
from p2p_aios.tables.formats import READSTAT_FORMATS, format_of, zip_format
from p2p_aios.tables.json_array import unwrap_array
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.unpacking import PlainFile, unpack

_SAS: Final = bytes(12) + b"\xc2\xea\x81"
_SIGNS: Final = {
    b"PAR1\x15": "parquet",
    b"\xd0\xcf\x11\xe0": "excel",
    b"\x93NUMPY": "npz",
    **dict.fromkeys((b"$FL2", b"$FL3"), "spss"),
    b"<stata_dta>": "stata",
    **{bytes((release, order, 1)): "stata" for release in range(104, 116) for order in (1, 2)},
    _SAS + b"\x60": "sas",
    b"HEADER RECORD*******LIB": "xpt",
}
_OTHERS: Final = {
    b"SQLite format 3\0": "it is a database: make a dataset of it with `aios pump in`",
    b"%PDF-": "it is a PDF document, not a table",
    b"<!DOCTYPE ": "it is a web page, not a table",
    b"<!doctype ": "it is a web page, not a table",
    b"<html": "it is a web page, not a table",
    b"<?xml ": "it is XML: save the table as CSV or .xlsx",
    _SAS + b"\x63": "it is a SAS catalogue of labels: name the .sas7bdat file beside it",
    b"**COMPRESSED**": "it is a file of SAS's PROC CPORT: export the table as XPT or CSV",
    "ASCII SPSS PORT".encode("cp500"): "it is a portable file of SPSS: save it as .sav or CSV",
}


def open_file(path: Path, options: TableOptions, bytes_max: int) -> tuple[PlainFile, str]:
    """The plain bytes, which the caller closes, and their format. Raises as `unpack`."""
    file = unpack(path, options.sheet, bytes_max)
    try:
        if binary := _binary_format(file):
            return file, binary
        file = _as_utf8(file, options.encoding)
        if file.name.suffix.lower() == ".json":
            return file if options.skip_rows else unwrap_array(file, bytes_max), "jsonl"
    except BaseException:
        file.close()
        raise
    named = format_of(str(file.name))
    is_json = file.read(0, 1024).lstrip(b"\xef\xbb\xbf \t\r\n").startswith((b'{"', b"{ ", b"{\n"))
    return file, "jsonl" if named == "jsonl" or (is_json and named != "csv") else "csv"


def _as_utf8(file: PlainFile, encoding: str) -> PlainFile:
    """Text that should be UTF-8 already is checked later, by `LineFile.read`."""
    # UTF-16 without a mark can be valid UTF-8. A zero byte in a later cell is only a character.
    start = file.read(0, 1024)
    if not encoding and (b"\0" in start.partition(b"\n")[0] or b"\n\0" in start):
        raise malformed(file.path, NOT_UTF8)
    if codecs.lookup(encoding or "utf-8").name in ("utf-8", "utf-8-sig"):
        return file
    return file.rewritten(_transcode(file, encoding))


def _transcode(file: PlainFile, encoding: str) -> Iterator[bytes]:
    line = 1
    try:
        for text in codecs.iterdecode(file.blocks(), encoding):
            yield text.encode()
            line += text.count("\n")
    except UnicodeError as error:
        if isinstance(error, UnicodeDecodeError):
            line += error.object[: error.start].count(b"\n")
        why = f"it is not {encoding}: name its encoding with --encoding"
        raise malformed(place(file.path, line), why) from None


def _binary_format(file: PlainFile) -> str:
    """The first bytes go before the name: many an .xls file is CSV."""
    start = file.read(0, 32)
    for sign, why in _OTHERS.items():
        if start.startswith(sign):
            raise malformed(file.path, why)
    if start.startswith(b"PK\3\4"):
        try:
            with zipfile.ZipFile(file.location) as archive:
                inner = zip_format(archive.namelist())
        except zipfile.BadZipFile, RuntimeError:
            inner = ""
        if not inner:
            raise malformed(file.path, "it holds another archive: unpack it yourself")
        return inner
    named = format_of(str(file.name))
    signed = (name for sign, name in _SIGNS.items() if start.startswith(sign))
    # Text may have such an ending, too. Even in UTF-32, it has no six zero bytes in a row.
    is_damaged = named in READSTAT_FORMATS and bytes(6) in file.read(0, 1024)
    return next(signed, named if is_damaged or named in ("parquet", "npz") else "")
