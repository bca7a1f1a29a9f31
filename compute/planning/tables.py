"""Reads the tables of a user, notes what is doubtful in them, and lets no result replace them.

Numpy and Arrow are imported where they are used: a task of blobs needs neither.
"""

import logging
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.tables.options import TableOptions

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument
    from p2p_aios.tables.reader import LoadedTable, TablePurpose

OnWarning = Callable[[str], None]
"""Gets sentences for people about what is allowed, but may not be meant."""
log = logging.getLogger("compute.sdk")
UNKNOWN_SHARE_MAX: Final = 0.25
"""With more unknown values in a column of categories, the user is told."""
_NO_NUMBER: Final = "this is no plain number"


def load_rows(
    rows: Any,
    options: TableOptions,
    name: str = "the table",
    features: "FeaturesDocument | None" = None,
    purpose: "TablePurpose | None" = None,
    kept: Sequence[str] = (),
    *,
    keeps_rows: bool = False,
) -> "LoadedTable":
    """rows: a path, or what `as_table` takes. That is read like a Parquet file with this name.

    features: of the model that is to predict these rows. purpose: for rows without a model.
    kept: columns that are copied to an output. keeps_rows: as in `TablePurpose`.
    """
    from compute.features.api import inputs_of
    from p2p_aios.tables.loading import TableCells
    from p2p_aios.tables.reader import ANY_PURPOSE, load_table, type_cells

    purpose = inputs_of(features).purpose if features else purpose or ANY_PURPOSE
    if kept or keeps_rows:
        purpose = replace(purpose, kept=frozenset(map(column_key, kept)), keeps_rows=keeps_rows)
    if isinstance(rows, str | os.PathLike):
        return load_table(Path(rows), options, purpose)
    from compute.export.api import as_table

    return type_cells(Path(name), TableCells(as_table(rows)), options, [], purpose)


def read_noted(
    rows: Any,
    options: TableOptions,
    on_warning: OnWarning,
    features: "FeaturesDocument | None" = None,
    kept: Sequence[str] = (),
    *,
    keeps_rows: bool = False,
) -> "LoadedTable":
    """As `load_rows`. What the reader has assumed is noted."""
    loaded = load_rows(rows, options, features=features, kept=kept, keeps_rows=keeps_rows)
    warn_of_reading(loaded, on_warning)
    return loaded


def warn_of_reading(loaded: "LoadedTable", on_warning: OnWarning) -> None:
    """Tell what the reader has assumed, apart from what `warn_of_text` tells."""
    for note in loaded.notes:
        if _NO_NUMBER not in note:
            on_warning(note)


def warn_of_text(
    features: "FeaturesDocument", loaded: "LoadedTable", on_warning: OnWarning
) -> None:
    """Tell of columns that look like numbers and are read as text, if the model uses them."""
    from compute.features.api import inputs_of

    used = {column_key(column.name) for column in (features.label, *features.features)}
    used -= inputs_of(features).purpose.settled
    for name in loaded.table.column_names:
        for note in loaded.notes if column_key(name) in used else ():
            if f"column {quoted(name)}: {_NO_NUMBER}" in note:
                on_warning(note)


@contextmanager
def open_table(
    file: Path,
    options: TableOptions,
    on_warning: OnWarning,
    features: "FeaturesDocument | None" = None,
    kept: Sequence[str] = (),
    *,
    keeps_rows: bool = False,
) -> Iterator["LoadedTable"]:
    """The table in a file. Inside, errors about its cells and columns get the file and the line.

    Raises Invalid with the codes of `load_table`.
    """
    loaded = read_noted(file, options, on_warning, features, kept, keeps_rows=keeps_rows)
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


def warn_of_unknown(
    features: "FeaturesDocument", loaded: "LoadedTable", on_warning: OnWarning
) -> None:
    """A file that writes `F` for `Female` gives worse results, and no error."""
    from compute.export.api import explain_unknown
    from compute.features.api import count_unknown
    from compute.features.document import CategoryFeature

    warn_of_text(features, loaded, on_warning)
    rows = loaded.table.num_rows
    causes = {
        f.name: explain_unknown(f) for f in features.features if isinstance(f, CategoryFeature)
    }
    for name, count in count_unknown(features, loaded.table).items():
        if count > UNKNOWN_SHARE_MAX * rows:
            on_warning(
                f"{loaded.path}: {count:,} of {rows:,} values of {quoted(name)} are none of the "
                f"categories in the features; {causes[name]}"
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


def refuse_replacing(file: Path, content: bytes) -> None:
    """Raises Invalid(`file_exists`) if the file exists with other content."""
    with suppress(OSError):  # Writing it tells what is wrong.
        if file.is_file() and (file.stat().st_size != len(content) or file.read_bytes() != content):
            raise Invalid(
                "file_exists",
                f"{file} has other content, on which a task or its rows may depend; choose "
                "another folder with --out, or replace it with --force",
            )
