"""Finds Excel's date serials: dates that have lost their format, such as 43831 for 2020-01-01.

Excel counts days from 1900 or from 1904, which gives dates four years apart. Only a workbook says
which. So serials are converted only there, and only beside real dates. Others get a note.
"""

import re
import zipfile
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from p2p_aios.tables import grammar
from p2p_aios.tables.notations import matches
from p2p_aios.tables.unpacking import PlainFile

DISTANCE_MAX: Final = timedelta(days=3653)
"""A number that lies further from all real dates of its column may be something else."""
SERIAL_NOTE: Final = (
    "this looks like a date serial, which counts days, but it is not read as a date: in the "
    "spreadsheet, format the column as dates, and save it again"
)
_HEAD_BYTES: Final = 1 << 16
_SERIAL: Final = r"^[1-6]\d{4}([.,]\d+)?$"
"""From 1927 to 2091. That leaves out years, and codes such as 9999 and 99999."""
_ISO_DATE: Final = r"^\d{4}-\d\d-\d\d(T[\d:.]+)?$"
_ANY_DATE: Final = (
    rf"^({grammar.YEAR_FIRST_DATE}|{grammar.NAMED_DATE}|\d\d?[-/.](\d\d?|[A-Za-z]{{3}})[-/.]\d\d)"
)
_DATE_NAME: Final = re.compile(
    r"(?<![a-z])(?<!to[ _])((birth|death|start|end|visit)?date|dob|dt|born|birthday|fecha"
    r"|diagnosed|admitted|discharged|last.(contact|seen|visit))(?![a-z])|datum"
)
_XLS_MODE: Final = re.compile(
    rb"\x09\x08\x10\0\0\x06\x05\0.{12,4096}?\x22\0\x02\0([\0\x01])\0", re.DOTALL
)
"""The records BOF of the workbook, and Date1904."""


def find_epoch(workbook: PlainFile) -> datetime | None:
    """Find the day with the serial 0. None unless it is .xlsx, .xlsm or .xls."""
    if workbook.read(0, 2) == b"PK":
        with zipfile.ZipFile(workbook.location) as archive:
            if "xl/workbook.xml" not in archive.namelist():
                return None
            with archive.open("xl/workbook.xml") as member:
                head = member.read(_HEAD_BYTES)
        is_1904 = bool(re.search(rb"""\sdate1904\s*=\s*["'](1|true)""", head))
    elif mode := _XLS_MODE.search(workbook.read(0, _HEAD_BYTES)):
        is_1904 = mode[1] == b"\1"
    else:
        return None
    return datetime(1904, 1, 1) if is_1904 else datetime(1899, 12, 30)


def convert_serials(
    name: str, cells: pa.ChunkedArray, epoch: datetime, missing: Sequence[str]
) -> pa.ChunkedArray | None:
    """Spell the serials among a column's dates as dates. None if there are none, or in doubt."""
    known = cells.filter(pc.invert(pc.is_in(cells, pa.array(missing, pa.string()))))
    dates = known.filter(matches(known, _ISO_DATE))
    if not len(dates) or not len(serials := known.filter(matches(known, _SERIAL))):
        return None
    if len(dates) < len(serials) and not _names_date(name):
        return None  # These may be amounts, a few of which have the wrong format.
    distinct = pc.unique(serials)
    days = (float(text.replace(",", ".")) for text in distinct.to_pylist())
    moments = [epoch + timedelta(seconds=round(count * 86_400)) for count in days]
    is_early = (min(moments) + DISTANCE_MAX).isoformat() < pc.min(dates).as_py()
    if is_early or (max(moments) - DISTANCE_MAX).isoformat() > pc.max(dates).as_py():
        return None
    spelled = pa.array([moment.isoformat().removesuffix("T00:00:00") for moment in moments])
    return pc.coalesce(pc.take(spelled, pc.index_in(cells, distinct)), cells)


def find_serial(name: str, texts: pa.ChunkedArray, *, is_text: bool) -> int | None:
    """Find the first row with a serial, if the column's name or other cells speak of dates."""
    is_named = _names_date(name)
    if not (is_named or is_text) or not pc.any(is_serial := matches(texts, _SERIAL)).as_py():
        return None
    is_date = matches(texts, _ANY_DATE)
    if pc.mean(pc.or_(is_serial, is_date)).as_py() > 0.5 and (is_named or pc.any(is_date).as_py()):
        return int(pc.index(is_serial, True).as_py())
    return None


def _names_date(name: str) -> bool:
    return _DATE_NAME.search(re.sub("(?<=[a-z])(?=[A-Z])", " ", name).lower()) is not None
