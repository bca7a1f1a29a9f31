"""Which format a file has, by its name."""

from collections.abc import Collection
from pathlib import Path, PurePath
from typing import Final

TABLE_ENDINGS: Final = {
    **dict.fromkeys((".csv", ".tsv", ".tab", ".txt", ".data"), "csv"),
    **dict.fromkeys((".jsonl", ".ndjson"), "jsonl"),
    ".parquet": "parquet",
    **dict.fromkeys((".xlsx", ".xlsm", ".xlsb", ".xls", ".ods"), "excel"),
    ".npz": "npz",
    **dict.fromkeys((".sav", ".zsav"), "spss"),
    ".dta": "stata",
    ".sas7bdat": "sas",
    ".xpt": "xpt",
}
READSTAT_FORMATS: Final = ("spss", "stata", "sas", "xpt")
PACKED_ENDINGS: Final = (".gz", ".bz2", ".xz", ".zst", ".zip")
FILE_NUMBER: Final = "number in a file"
"""Origin of a dataset's column such as `12.50`, which is a decimal only to keep its last zeros.
A float holds its values. So it stays a number where decimals are texts, and is a float in training.
"""
NUMBER_TEXT: Final = "numbers or codes in a file"
"""Origin of a column of text such as `1.9` and `1.10`, which training may take for numbers."""


def unpacked_name(name: str) -> PurePath:
    """`table.csv` for `table.csv.gz`."""
    path = PurePath(name)
    return path.with_suffix("") if path.suffix.lower() in PACKED_ENDINGS else path


def format_of(name: str) -> str:
    """The format that the ending names, also before that of a compression. Empty if none."""
    return TABLE_ENDINGS.get(unpacked_name(name).suffix.lower(), "")


def find_catalogue(table: Path) -> Path | None:
    """Find the value labels of a SAS file: beside it, under its own name or SAS's usual one."""
    if format_of(table.name) not in ("sas", "xpt"):
        return None
    names = (f"{unpacked_name(table.name).stem}.sas7bcat", "formats.sas7bcat")
    paths = (table.with_name(spelled) for name in names for spelled in (name, name.upper()))
    return next(filter(Path.is_file, paths), None)


def zip_format(members: Collection[str]) -> str:
    """Workbooks and .npz files are zip archives, too. Empty for other archives."""
    if "[Content_Types].xml" in members or ("mimetype" in members and "content.xml" in members):
        return "excel"
    return "npz" if any(name.endswith(".npy") for name in members) else ""
