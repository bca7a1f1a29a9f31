"""Turns a file that is one JSON array into JSON Lines, record by record.

It only finds where records end. They are parsed later, within the limits of `json_shape`.
"""

import codecs
import re
from collections.abc import Iterator
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.tables.faults import RECORD_BYTES_MAX, malformed, place, too_large
from p2p_aios.tables.unpacking import BLOCK_BYTES, PlainFile, count_lines

_BRACE: Final = re.compile(rb'(?:[^"{}]++|"(?:[^"\\\r\n]++|\\[^\r\n])*+")*+([{}])')
"""All up to the next brace that is in no text."""
_BLANKS: Final = b" \t\r\n"
_ONE_LINE: Final = bytes.maketrans(b"\r\n", b"  ")


def unwrap_array(file: PlainFile, bytes_max: int) -> PlainFile:
    """The file itself, unless it is an array.

    A record stays in the line in which it begins, or else takes the next free one.
    Raises Invalid: `data_file_malformed`, `data_file_too_large`.
    """
    if not file.read(0, 1024).removeprefix(codecs.BOM_UTF8).lstrip().startswith(b"["):
        return file
    if file.size > bytes_max:
        raise too_large(file.path, f"it is larger than {bytes_max >> 20:,} MiB: divide it")
    return file.rewritten(_lines_of(file))


def _lines_of(file: PlainFile) -> Iterator[bytes]:
    offset = len(codecs.BOM_UTF8) if file.read(0, 3) == codecs.BOM_UTF8 else 0
    length, mark, line, free_line = BLOCK_BYTES, b"[", 1, 1
    while True:
        window, done = file.read(offset, offset + length), 0
        for start, end in _find_records(window):
            line += count_lines(gap := window[done:start])
            if gap.strip(_BLANKS) != mark:
                raise _no_array(file, line)
            record = window[start:end]
            yield b"\n" * (line - free_line) + record.translate(_ONE_LINE) + b"\n"
            free_line = max(line, free_line) + 1
            line, done, mark = line + count_lines(record), end, b","
        if offset + length >= file.size:
            if window[done:].translate(None, _BLANKS) != (b"[]" if mark == b"[" else b"]"):
                raise _no_array(file, line)
            return
        if not done and length >= RECORD_BYTES_MAX:
            why = f"the next record is longer than {RECORD_BYTES_MAX >> 20} MiB, or is not closed"
            raise too_large(place(file.path, line), why)
        offset, length = offset + done, BLOCK_BYTES if done else 2 * length


def _find_records(data: bytes) -> Iterator[tuple[int, int]]:
    """Start and end of each whole object."""
    start = end = depth = 0
    while depth >= 0 and (brace := _BRACE.match(data, end)):
        end = brace.end()
        start = start if depth else end - 1
        depth += 1 if brace[1] == b"{" else -1
        if not depth:
            yield start, end


def _no_array(file: PlainFile, line: int) -> Invalid:
    why = "the file must be one whole array of objects, or each line must be one JSON object"
    return malformed(place(file.path, line), why)
