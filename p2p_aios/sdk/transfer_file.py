"""A file with many transfers: a table with the columns `to` and `amount`, in any format.

    to,amount                       {"to": "bob", "amount": "12.5"}
    aios1…,12.5                     {"to": "aios1…", "amount": "0.001"}
    bob,0.001

The whole file is read and checked before the first transfer is sent. No amount passes through a
float, unless the file itself holds floats.
"""

import re
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import pyarrow as pa

from p2p_aios.crypto.keys import parse_address
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.tables.grammar import LIKE_THOUSANDS
from p2p_aios.tables.loading import TableCells, load_cells
from p2p_aios.tables.names import column_key, listed
from p2p_aios.tables.notations import grouped_number
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.tables.rows import only_values
from p2p_aios.tables.texts import cell_texts
from p2p_aios.types.money import Transfer
from p2p_aios.units import Address, Amount, parse_amount

FILE_BYTES_MAX: Final = 16 << 20
TRANSFERS_MAX: Final = 100_000
COLUMNS: Final = ("to", "amount")
_PLACE: Final = re.compile(r", (?:line|row) (\d+)[:,] ")


def read_transfers(
    file: Path,
    options: TableOptions = DEFAULT_OPTIONS,
    tell: Callable[[str], None] = lambda _note: None,
    find_recipient: Callable[[str], Address] = parse_address,
) -> list[tuple[int, Transfer]]:
    """The transfers, each with the number of its line. tell: gets what the reader has assumed.

    Raises Invalid: `transfer_file_unreadable`, `transfer_malformed` with the line's number.
    """
    cells = _read_cells(file, options, tell)
    rows = _texts(cells)
    if not 0 < len(rows) <= TRANSFERS_MAX:
        raise _count_wrong(len(rows))
    address_of = cache(find_recipient)
    mark = options.decimal if cells.is_written else ""
    transfers = []
    for line, recipient, amount in rows:
        if not recipient or not amount:
            raise _malformed(line, f"it needs both {' and '.join(COLUMNS)}")
        try:
            units = _amount(amount, mark, cells.separator)
            transfers.append((line, Transfer(address_of(recipient), units)))
        except AiosError as fault:
            raise _malformed(line, fault.message) from None
    return transfers


def _read_cells(file: Path, options: TableOptions, tell: Callable[[str], None]) -> TableCells:
    try:
        data = read_file(file, FILE_BYTES_MAX)
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("transfer_file_unreadable", str(fault)) from None
    except FileMalformed as fault:
        raise Invalid("transfer_file_unreadable", f"{file}: {fault}") from None
    start = data.lstrip(b"\xef\xbb\xbf \t\r\n")[:1]
    if not start:
        raise _count_wrong(0)
    has_header = True if options.header is None and not options.names else options.header
    options = replace(options, exact=True, header=has_header, text=COLUMNS)
    notes: list[str] = []
    # A copy, because the file may be a pipe. Its content alone decides the format.
    with TemporaryDirectory() as folder:
        copy = Path(folder, "transfers.jsonl" if start in b"{[" else "transfers")
        copy.write_bytes(data)
        try:
            plain, form = open_file(copy, options, FILE_BYTES_MAX)
        except Invalid as fault:
            why = fault.message.replace(str(copy), str(file))
            raise Invalid("transfer_file_unreadable", why) from None
        try:
            with closing(plain):
                cells = load_cells(plain, form, options, notes)
        except Invalid as fault:
            if place := _PLACE.match(why := fault.message.removeprefix(str(copy))):
                raise _malformed(int(place[1]), why[place.end() :]) from None
            raise Invalid("transfer_malformed", f"{file}{why}") from None
    for note in notes:
        tell(note.replace(str(copy), str(file)))
    return cells


def _texts(cells: TableCells) -> list[tuple[int, str, str]]:
    """Line, recipient and amount of the rows that are not empty."""
    if cells.table.num_rows > 2 * TRANSFERS_MAX:
        raise _count_wrong(cells.table.num_rows)
    texts = [cell_texts(column).cast(pa.string()) for column in cells.table.columns]
    table, is_filled = only_values(pa.table(texts, cells.table.column_names))
    keys = [column_key(name) for name in table.column_names]
    if sorted(keys) != sorted(COLUMNS):
        why = f"the columns must be {' and '.join(COLUMNS)}, but are {listed(table.column_names)}"
        raise _malformed(1, why)
    lines = range(1, table.num_rows + 1) if cells.lines is None else cells.lines.tolist()
    recipients, amounts = (table.column(keys.index(name)).to_pylist() for name in COLUMNS)
    return [
        (line, (recipient or "").strip(), (amount or "").strip())
        for line, recipient, amount, is_row in zip(
            lines, recipients, amounts, is_filled, strict=True
        )
        if is_row or not cells.is_written
    ]


def _amount(text: str, mark: str, separator: str) -> Amount:
    """A mark that may stand between thousands is never guessed. Raises Invalid."""
    if mark and grouped_number(mark).allows(text):
        bare = re.sub(r"[\s'\u2019]", "", text.replace("." if mark == "," else ",", ""))
        return parse_amount(bare.replace(mark, "."))
    if mark == "," and "." in text:
        raise Invalid("amount_malformed", "the amount has a point, but --decimal names a comma")
    if not mark and ("," in text or (separator == ";" and re.match(LIKE_THOUSANDS, text))):
        raise Invalid(
            "amount_malformed",
            "the mark in the amount may stand before decimals or between thousands: say "
            "--decimal . or --decimal ,",
        )
    return parse_amount(text)


def _count_wrong(count: int) -> Invalid:
    return Invalid(
        "transfer_malformed", f"the file has {count} transfers, but must have 1 to {TRANSFERS_MAX}"
    )


def _malformed(number: int, why: str) -> Invalid:
    return Invalid("transfer_malformed", f"line {number}: {why}", line=number)
