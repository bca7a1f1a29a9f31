"""The invented tables from which the stored models have learned."""

import csv
from datetime import datetime, timedelta
from pathlib import Path
from random import Random

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from tests.compute.features.shopping import purchases
from tests.compute.pretrained.tuning import chat, texts, write_lines

SITES = 9
TOWNS = ("Oslo", "Köln", "São Paulo", "")
WORDS = ("late", "paid", "früh", "called", "twice", "moved", "no", "answer")


def write_tables(folder: Path) -> None:
    """Of each kind, the table 0 has the test rows, and the others belong to sites."""
    folder.mkdir()
    for seed in range(1 + SITES):
        write_csv(folder / f"people-{seed}.csv", people(120 + 20 * (seed % 3), seed))
    for seed in range(4):
        write_csv(folder / f"purchases-{seed}.csv", purchases(60, seed).to_pylist())
        write_csv(folder / f"texts-{seed}.csv", texts(42, seed).to_pylist())
        chats = [chat(row["text"][:9], row["intent"] * 3) for row in texts(36, seed).to_pylist()]
        write_lines(folder / f"chats-{seed}.jsonl", pa.table({"messages": chats}))
        x = np.random.default_rng(seed).normal(size=(60, 4)).round(2).astype(np.float32)
        np.savez(folder / f"points-{seed}.npz", x=x, y=x[:, :3].argmax(axis=1))


def people(count: int, seed: int) -> list[dict]:
    """Rows with every kind of column, and a label for each goal: approved, grade and credit."""
    chance, rows = Random(seed), []
    for _ in range(count):
        sex, age = chance.choice(("female", "male")), chance.randint(18, 80)
        income = round(chance.gauss(40 + 8 * (sex == "male"), 12), 1)
        merit = income + age / 10 + chance.gauss(0, 6)
        rows.append(
            {
                "sex": sex,
                "age": age,
                "income": income if chance.random() > 0.1 else "",
                "town": chance.choice(TOWNS),
                "joined": datetime(2020, 1, 1) + timedelta(hours=chance.randrange(30_000)),
                "note": " ".join(chance.choices(WORDS, k=5)),
                "approved": "yes" if merit > 53 else "no",
                "grade": "cba"[(merit > 40) + (merit > 58)],
                "credit": round(merit * 100, 2),
            }
        )
    return rows


def write_typed(path: Path, count: int, seed: int) -> None:
    """Write Parquet with typed columns, and with codes that need version 3 of features."""
    rows = people(count, seed)
    columns = {
        "tariff": ["1.10" if row["income"] and row["income"] > 44 else "1.1" for row in rows],
        "stay": pa.array([timedelta(hours=row["age"]) for row in rows], pa.duration("ns")),
        "joined": pa.array([row["joined"] for row in rows], pa.timestamp("us", "Europe/Oslo")),
        "is_male": [row["sex"] == "male" for row in rows],
        "approved": [row["approved"] == "yes" for row in rows],
    }
    pq.write_table(pa.table(columns), path)


def write_csv(path: Path, rows: list[dict], separator: str = ",", encoding: str = "utf-8") -> Path:
    with path.open("w", newline="", encoding=encoding) as file:
        writer = csv.DictWriter(file, list(rows[0]), delimiter=separator)
        writer.writeheader()
        writer.writerows(rows)
    return path
