"""Finds the encoding of a text, and turns the text into UTF-8.

A byte order mark, zero bytes and valid UTF-8 are proof. Nothing proves a Windows code page, so only
Windows-1252 is assumed, with a note, and only for text that looks Western European in it.
"""

import codecs
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from p2p_aios.tables.faults import RECORD_BYTES_MAX, ambiguous, malformed, place
from p2p_aios.tables.unpacking import BLOCK_BYTES, PlainFile

NOT_UTF8: Final = "it is not UTF-8: name its encoding with --encoding, such as cp1250 or cp1251"
_MARKS: Final = {
    **dict.fromkeys((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE), "utf-32"),
    **dict.fromkeys((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE), "utf-16"),
    codecs.BOM_UTF8: "utf-8",
}
_NOT_WESTERN: Final = re.compile(
    rb"[\x81\x8d\x8f\x90\x9d]"  # Windows-1252 has no such characters.
    rb"|[\x80-\xff]{4}"  # Words of other alphabets.
    rb"|[A-Za-z][\xa3\xa5\xaf\xb3\xb9\xbc\xbe\xbf\xf7][a-z]"  # Polish letters become signs.
    rb"|[a-z][\x82-\x84\x86-\x89][a-z]"  # So do the letters of DOS and of old Macs.
    rb"|[\xc2\xc3][\x80-\xbf]"  # A part of the file is UTF-8.
)


def as_utf8(file: PlainFile, encoding: str, checked_bytes: int, notes: list[str]) -> PlainFile:
    """The same text in UTF-8. checked_bytes: how much of the file decides its encoding.

    Raises Invalid: `data_file_malformed`, `data_file_ambiguous`.
    """
    encoding = encoding or _find_encoding(file, checked_bytes, notes)
    if codecs.lookup(encoding).name in ("utf-8", "utf-8-sig"):
        return file
    return file.rewritten(text.encode() for text in _decoded(file.path, file.blocks(), encoding))


def _find_encoding(file: PlainFile, checked_bytes: int, notes: list[str]) -> str:
    start = file.read(0, 1024)
    for mark, encoding in _MARKS.items():
        if start.startswith(mark):
            return encoding
    even, odd = start[0::2].count(0), start[1::2].count(0)
    if max(even, odd) > max(len(start) // 8, 4 * min(even, odd)):
        return "utf-16-be" if even > odd else "utf-16-le"
    if b"\0" in start[:4] or even + odd > len(start) // 4:
        raise malformed(file.path, "it is no text, and no table in another known format")
    wrong = _first_non_utf8(file, checked_bytes)
    if wrong is None:
        return "utf-8"
    for number, block in enumerate(file.blocks()):
        if not block.isascii() and (foreign := _NOT_WESTERN.search(block)):
            position = max(wrong, number * BLOCK_BYTES + foreign.start())
            raise ambiguous(place(file.path, file.line_at(position)), NOT_UTF8)
    notes.append(f"{file.path} is read as Windows-1252: if letters are wrong, use --encoding")
    return "cp1252"


def _first_non_utf8(file: PlainFile, end: int) -> int | None:
    decoder = codecs.getincrementaldecoder("utf-8")()
    done = line_start = 0
    for block in file.blocks(end):
        if b"\n" in block or b"\r" in block:
            line_start = done
        elif done - line_start > RECORD_BYTES_MAX + BLOCK_BYTES:
            break  # This line will be refused anyway.
        try:
            decoder.decode(block, final=done + len(block) == file.size)
        except UnicodeDecodeError as error:
            return done + len(block) - len(error.object) + error.start
        done += len(block)
    return None


def _decoded(path: Path, blocks: Iterable[bytes], encoding: str) -> Iterator[str]:
    decoder = codecs.getincrementaldecoder(encoding)()
    line = 1
    try:
        for block in blocks:
            text = decoder.decode(block)
            text.encode()  # Some codecs let half a surrogate pair pass.
            line += text.count("\n")
            yield text
        yield decoder.decode(b"", final=True)
    except UnicodeError as error:
        if isinstance(error, UnicodeDecodeError):
            line += error.object[: error.start].count(b"\n")
        why = f"it is not {encoding}: name its encoding with --encoding"
        raise malformed(place(path, line), why) from None
