"""Small invented files with which the examples of the README and the first steps run."""

import io
from itertools import product
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.csv

from p2p_aios.errors import Invalid
from p2p_aios.system.files import replace_file
from testnet.data.census import invent_census

SITE_ROWS: Final = {"a": slice(900), "b": slice(900, 1400), "c": slice(1400, 1700)}
COLUMNS: Final = ("age", "education", "hours", "sex", "income")
THINGS: Final = ("kettle", "bicycle", "lamp", "printer", "tent", "camera", "desk", "radio")
REMARKS: Final = (
    "My {} has not arrived yet.",
    "The {} broke after two days, and I want my money back.",
    "Thank you, the {} is just what I was looking for.",
    "How do I clean the {}?",
    "I was charged twice for one {}.",
)


def write_samples(folder: Path) -> dict[Path, int]:
    """Returns the number of rows in each file.

    Raises Invalid(`file_exists`) before it writes anything, if a file of the user has such a name.
    """
    tables = {folder / name: table for name, table in _invent().items()}
    contents = {path: _as_csv(table) for path, table in tables.items()}
    for path, content in contents.items():
        if path.exists() and (path.stat().st_size != len(content) or path.read_bytes() != content):
            raise Invalid("file_exists", f"{path} exists already; use an empty folder")
    for path, content in contents.items():
        replace_file(path, content, 0o644)
    return {path: table.num_rows for path, table in tables.items()}


def invent_texts() -> list[str]:
    return [remark.format(thing) for thing, remark in product(THINGS, REMARKS)]


def _invent() -> dict[str, pa.Table]:
    people = invent_census().given.rename_columns(COLUMNS)
    texts = invent_texts()
    sites = {f"site-{name}.csv": people[rows] for name, rows in SITE_ROWS.items()}
    return {"texts.csv": pa.table({"id": range(1, len(texts) + 1), "text": texts}), **sites}


def _as_csv(table: pa.Table) -> bytes:
    text = io.BytesIO()
    pyarrow.csv.write_csv(table, text)
    return text.getvalue()
