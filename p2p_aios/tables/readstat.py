"""Reads the files of SPSS, Stata and SAS, with ReadStat, which R's haven also uses.

The library makes declared missing codes and tagged ones (`.a`) missing. `variables` gives the other
values their meaning.
"""

import codecs
import io
import json
import mmap
import re
import subprocess
from collections.abc import Sequence
from dataclasses import replace
from importlib.util import find_spec
from typing import Final

import numpy as np
import pyarrow as pa

from p2p_aios.errors import Invalid
from p2p_aios.system.children import bare_environment, python_command
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.tables.codebooks import Codebooks, ValueLabels
from p2p_aios.tables.faults import ambiguous, check_loaded, malformed
from p2p_aios.tables.formats import find_catalogue
from p2p_aios.tables.layout import name_columns
from p2p_aios.tables.names import listed
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.readstat_child import WRONG_ENCODING
from p2p_aios.tables.unpacking import PlainFile
from p2p_aios.tables.variables import StoredVariable, date_unit, read_variable

_FORMATS: Final = {
    "spss": ("an SPSS file", "read_sav", "File > Export > CSV Data"),
    "stata": ("a Stata file", "read_dta", "`export delimited`"),
    "sas": ("a SAS file", "read_sas7bdat", "PROC EXPORT"),
    "xpt": ("a SAS transport file (XPT)", "read_xport", "PROC EXPORT"),
    "catalogue": ("a SAS catalogue", "read_sas7bcat", "PROC EXPORT"),
}
"""The name for people, the library's function, and how the program itself writes CSV."""
_PLAIN_SAS: Final = re.compile(
    r"\$?(|BESTD?|[DEFZ]|CHAR|UPCASE|(COMMA|DOLLAR|EURO|NUM)X?|PERCENTN?|PVALUE"
    r"|TIME(AMPM)?|TOD|HHMM|MMSS|HOUR|(E|B|IS)8601TM)"
)
"""Formats that come with SAS, and so need no catalogue."""
_OLD_STATA: Final = re.compile(rb"[^<]|<stata_dta><header><release>117")
_XPT_RECORD_BYTES: Final = 80
_XPT_HEADER: Final = b"HEADER RECORD*******"


def read_labelled(
    file: PlainFile,
    form: str,
    options: TableOptions,
    notes: list[str],
    *,
    is_strict: bool,
    keeps_apart: bool,
) -> tuple[pa.Table, Codebooks]:
    """Read the table with its labels and dates. is_strict, keeps_apart: as for `load_cells`.

    Raises Invalid: `readstat_not_installed`, `data_file_malformed`, `data_file_ambiguous`,
    `data_file_too_large`, `table_option_wrong`.
    """
    if find_spec("pyreadstat") is None:
        title, _, export = _FORMATS[form]
        raise Invalid(
            "readstat_not_installed",
            f'{file.path} is {title}: install AIOS with the extra `readstat`, as ".[readstat]", '
            f"or save the table as CSV with {export}",
        )
    check_loaded(file.path, 0, 0, file.size)
    start = _find_xpt_rows(file) if form == "xpt" else 0
    variables, _ = _run_library(file, form, options.encoding)
    if not variables:
        raise _damaged(file, form)
    check_loaded(file.path, len(variables[0].values), len(variables))
    if form == "stata":
        _check_stata(file, variables, options)
    if form == "xpt":
        # The format does not count its rows, and the library drops half a row without a word.
        end = start + sum(variable.width * len(variable.values) for variable in variables)
        if file.size % _XPT_RECORD_BYTES or file.read(end, file.size).strip(b" \0"):
            raise _damaged(file, form)
    if form in ("sas", "xpt"):
        variables = _with_catalogue(file, variables, options, notes)
    names = name_columns(file.path, [variable.name for variable in variables], options.names)
    columns, codebooks = [], {}
    remarked: dict[str, list[str]] = {}
    for name, variable in zip(names, variables, strict=True):
        column, remarks, book = read_variable(
            replace(variable, name=name), options, is_strict=is_strict, keeps_apart=keeps_apart
        )
        columns.append(column)
        if book:
            codebooks[name] = book
        for remark in remarks:
            remarked.setdefault(remark, []).append(name)
    notes += [f"{file.path}: in {listed(own)}, {remark}" for remark, own in remarked.items()]
    return pa.table(columns, names), codebooks


def _run_library(
    file: PlainFile, form: str, encoding: str
) -> tuple[list[StoredVariable], dict[str, ValueLabels]]:
    """Get the variables of a file, and its sets of labels by their names."""
    for_iconv = encoding and codecs.lookup(encoding).name.replace("_", "-").removesuffix("-sig")
    for_iconv = for_iconv.replace("mac-roman", "macintosh")
    with file.location.open("rb") as opened:
        done = subprocess.run(
            python_command("p2p_aios.tables.readstat_child", _FORMATS[form][1], for_iconv),
            stdin=opened,
            capture_output=True,
            env=bare_environment() | ONE_THREAD,
        )
    if done.returncode == WRONG_ENCODING:
        why = "name their encoding with --encoding, such as cp1252 or cp1251"
        raise ambiguous(file.path, f"it is {_FORMATS[form][0]} whose texts cannot be read: {why}")
    if done.returncode:
        raise _damaged(file, form)
    output = io.BytesIO(done.stdout)
    about = json.loads(output.readline())
    label_sets: dict[str, ValueLabels] = {
        name: dict(pairs) for name, pairs in about["labels"].items()
    }
    variables = []
    for facts in about["variables"]:
        rows, labels = facts.pop("rows"), label_sets.get(facts.pop("label_set"), {})
        if facts["storage"] == "string":
            values = pa.array(json.loads(output.readline()), pa.string())
        else:
            numbers = np.frombuffer(output.read(8 * rows))
            values = pa.array(numbers, mask=np.isnan(numbers))
        variables.append(StoredVariable(form=form, values=values, labels=labels, **facts))
    return variables, label_sets


def _check_stata(
    file: PlainFile, variables: Sequence[StoredVariable], options: TableOptions
) -> None:
    """Refuse a file that is cut off among its labels, or whose encoding would be a guess."""
    start, end = file.read(0, 32), file.read(max(0, file.size - 4096), file.size)
    if start.startswith(b"<") and b"</stata_dta>" not in end:
        raise _damaged(file, "stata")
    if _OLD_STATA.match(start) and not options.encoding and not all(v.is_ascii for v in variables):
        why = "name it with --encoding, such as cp1252 or cp1250"
        raise ambiguous(file.path, f"Stata 13 and earlier do not save their encoding: {why}")


def _find_xpt_rows(file: PlainFile) -> int:
    """Find where the rows begin. The library would read a second table as rows of the first."""
    with (
        file.location.open("rb") as opened,
        mmap.mmap(opened.fileno(), 0, access=mmap.ACCESS_READ) as data,
    ):
        start = data.find(_XPT_HEADER + b"OBS") + _XPT_RECORD_BYTES
        if start < _XPT_RECORD_BYTES:
            raise _damaged(file, "xpt")
        if data.find(_XPT_HEADER + b"MEMB", start) >= 0:
            raise malformed(file.path, "this XPT file has several tables: export each by itself")
    return start


def _with_catalogue(
    file: PlainFile, variables: list[StoredVariable], options: TableOptions, notes: list[str]
) -> list[StoredVariable]:
    """Add the value labels, which SAS keeps as formats in a file of their own."""
    formats = {
        variable.name: _format_name(variable.display)
        for variable in variables
        if not (_PLAIN_SAS.fullmatch(_format_name(variable.display)) or date_unit(variable))
    }
    known: dict[str, ValueLabels] = {}
    if formats and (catalogue := find_catalogue(file.path)):
        _, label_sets = _run_library(PlainFile(catalogue, catalogue), "catalogue", options.encoding)
        known = {_format_name(name): labels for name, labels in label_sets.items()}
    if lacking := [name for name, own in formats.items() if own not in known]:
        notes.append(
            f"{file.path}: in {listed(lacking)}, the SAS format is unknown, so the codes are read; "
            "for labels, put their catalogue beside the file, as formats.sas7bcat"
        )
    return [replace(v, labels=known.get(formats.get(v.name, ""), {})) for v in variables]


def _format_name(display: str) -> str:
    """Drop the width: `SEXF` for `sexf8.`."""
    return display.upper().rstrip("0123456789.")


def _damaged(file: PlainFile, form: str) -> Invalid:
    title, _, export = _FORMATS[form]
    return malformed(
        file.path,
        f"it is {title} that is damaged, incomplete, encrypted, or too large for memory: copy it "
        f"again, or save the table as CSV with {export}",
    )
