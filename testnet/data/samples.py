"""Small invented files with which the README and the first command of each page run."""

import io
import json
from collections.abc import Callable
from datetime import date, timedelta
from itertools import product
from pathlib import Path
from random import Random
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.csv

from p2p_aios.errors import Invalid
from p2p_aios.system.files import replace_file
from testnet.data.census import invent_census

NEEDED: Final = ("texts.csv", "site-a.csv", "site-b.csv", "site-c.csv")
"""The README's next commands send these, and must not get the user's own rows instead."""
SITE_ROWS: Final = {"a": slice(900), "b": slice(900, 1400), "c": slice(1400, 1700)}
COLUMNS: Final = ("age", "education", "hours", "sex", "income")
CLINICS: Final = (("north", 400, -1), ("south", 250, 0), ("west", 150, 0.5))
"""Name, number of patients, and the binary logarithm of their baseline risk."""
THINGS: Final = ("kettle", "bicycle", "lamp", "printer", "tent", "camera", "desk", "radio")
REMARKS: Final = (
    "My {} has not arrived yet.",
    "The {} broke after two days, and I want my money back.",
    "Thank you, the {} is just what I was looking for.",
    "How do I clean the {}?",
    "I was charged twice for one {}.",
)


def write_samples(
    folder: Path, on_kept: Callable[[Path], None] = lambda _: None
) -> dict[Path, int]:
    """Write all samples, and return the number of rows in each file.

    A file of the user is never replaced. Its sample is left out, and `on_kept` gets its path.
    Raises Invalid(`file_exists`) before it writes anything, if that would be one of `NEEDED`.
    """
    tables = {folder / name: table for name, table in _invent().items()}
    contents = {path: _encode(table, path.suffix) for path, table in tables.items()}
    for path, content in list(contents.items()):
        if path.exists() and (path.stat().st_size != len(content) or path.read_bytes() != content):
            if path.name in NEEDED:
                raise Invalid("file_exists", f"{path} exists already; use an empty folder")
            on_kept(path)
            del tables[path], contents[path]
    for path, content in contents.items():
        replace_file(path, content, 0o644)
    return {path: table.num_rows for path, table in tables.items()}


def invent_texts() -> list[str]:
    return [remark.format(thing) for thing, remark in product(THINGS, REMARKS)]


def _invent() -> dict[str, pa.Table]:
    census, texts = invent_census(), invent_texts()
    people, unseen = census.given.rename_columns(COLUMNS), census.unseen.rename_columns(COLUMNS)
    chance, random = Random(1), np.random.default_rng(1)
    chats = [[{"role": "user", "content": text}] for text in texts[:2]]
    return {
        "texts.csv": _numbered(pa.table({"text": texts})),
        "prompts.jsonl": pa.table({"messages": chats}),
        **{f"site-{name}.csv": people[rows] for name, rows in SITE_ROWS.items()},
        "test.csv": unseen[:400],
        "new.csv": _numbered(unseen[400:500]),
        **{f"clinic-{name}.csv": _patients(chance, rows, level) for name, rows, level in CLINICS},
        "loans.csv": _loans(random, 6000),
        "audit.csv": _loans(random, 6000),
        "houses.csv": _houses(random, 500),
    }


def _patients(chance: Random, rows: int, level: float) -> pa.Table:
    """Invent patients whose drug halves the risk. The old get it more often, which confounds."""
    patients = []
    for _ in range(rows):
        age, sex = chance.randint(30, 85), chance.choice("fm")
        arm = "drug" if chance.random() < age / 110 else "control"
        risk = 2 ** (level + (age - 60) / 15 + (sex == "m") - (arm == "drug"))
        is_ill = chance.random() < risk / (1 + risk)
        death_day, last_day = chance.expovariate(risk / 900), chance.randint(300, 1800)
        diagnosed = date(2019, 1, 1) + timedelta(chance.randrange(700))
        patients.append(
            {
                "age": age,
                "sex": sex,
                "arm": arm,
                "ill": int(is_ill),
                "diagnosed": diagnosed,
                "last_contact": diagnosed + timedelta(1 + int(min(death_day, last_day))),
                "status": int(death_day < last_day),
            }
        )
    return pa.Table.from_pylist(patients)


def _loans(random: np.random.Generator, rows: int) -> pa.Table:
    """Invent biased decisions: at the same income, a woman's loan is approved less often."""
    is_man = random.random(rows) < 0.5
    age, income = random.integers(18, 70, rows), random.normal(38 + 8 * is_man, 12).round()
    hours = random.normal(32 + 9 * is_man, 5).round()
    is_approved = income + 6 * is_man + random.normal(0, 6, rows) > 46
    return pa.table(
        {
            "sex": np.where(is_man, "male", "female"),
            "age": age,
            "income": income.astype(int),
            "hours": hours.astype(int),
            "approved": np.where(is_approved, "yes", "no"),
        }
    )


def _houses(random: np.random.Generator, rows: int) -> pa.Table:
    area = random.integers(40, 220, rows)
    rooms = area // 40 + random.integers(0, 3, rows)
    price = 2000 * area + 15_000 * rooms + 1000 * random.integers(0, 150, rows)
    return pa.table({"area": area, "rooms": rooms, "price": price})


def _numbered(table: pa.Table) -> pa.Table:
    return table.add_column(0, "id", pa.array(range(1, table.num_rows + 1)))


def _encode(table: pa.Table, suffix: str) -> bytes:
    if suffix == ".jsonl":
        return "".join(json.dumps(row) + "\n" for row in table.to_pylist()).encode()
    text = io.BytesIO()
    pyarrow.csv.write_csv(table, text)
    return text.getvalue()
