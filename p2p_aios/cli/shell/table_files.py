"""For commands that read a table from a file, and write what they have made of it."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from p2p_aios.cli.shell.display import warn
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.tables.options import TableOptions

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument
    from p2p_aios.tables.reader import LoadedTable

UNKNOWN_SHARE_MAX: Final = 0.25
"""With more unknown values in a column of categories, the user is told."""
_NO_NUMBER: Final = "this is no plain number"


def read_noted(file: Path, options: TableOptions) -> "LoadedTable":
    """The table in a file. What the reader has assumed is told, but see `warn_of_text`.

    Raises Invalid with the codes of `load_table`.
    """
    from p2p_aios.tables.reader import load_table

    loaded = load_table(file, options)
    for note in loaded.notes:
        if _NO_NUMBER not in note:
            warn(note)
    return loaded


def warn_of_text(features: "FeaturesDocument", loaded: "LoadedTable") -> None:
    """Tell of columns that look like numbers and are read as text, if the model uses them."""
    used = {column_key(column.name) for column in (features.label, *features.features)}
    for name in loaded.table.column_names:
        for note in loaded.notes if column_key(name) in used else ():
            if f"column {quoted(name)}: {_NO_NUMBER}" in note:
                warn(note)


@contextmanager
def open_table(file: Path, options: TableOptions) -> Iterator["LoadedTable"]:
    """The table in a file. Inside, errors about its cells and columns get the file and the line.

    Raises Invalid with the codes of `load_table`.
    """
    loaded = read_noted(file, options)
    try:
        yield loaded
    except Invalid as fault:
        details = fault.details
        if "row" in details:
            place = loaded.where(details["row"] - 1, details["column"])
            raise Invalid(fault.code, f"{place}: {details['why']}", **details) from None
        if "columns" in details:
            raise Invalid(fault.code, f"{file}: {fault.message}", **details) from None
        raise


def warn_of_unknown(features: "FeaturesDocument", loaded: "LoadedTable") -> None:
    """A file that writes `F` for `Female` gives worse results, and no error."""
    from compute.features.transform import count_unknown

    warn_of_text(features, loaded)
    rows = loaded.table.num_rows
    for name, count in count_unknown(features, loaded.table).items():
        if count > UNKNOWN_SHARE_MAX * rows:
            warn(
                f"{loaded.path}: {count:,} of {rows:,} values of {quoted(name)} are none of the "
                "categories in the features; are they spelled in another way?"
            )


def refuse_overwriting(out: Path, *inputs: Path | None) -> None:
    """Raises Invalid(`output_is_input`) if `out` is one of these files, under whatever name, or
    would replace a file in one of these folders."""
    for source in inputs:
        with suppress(OSError):  # what does not exist cannot be lost
            if source is not None and (
                os.path.samefile(out, source) or os.path.samefile(out.resolve().parent, source)
            ):
                raise Invalid(
                    "output_is_input", f"this command reads {out}; choose another name for --out"
                )
