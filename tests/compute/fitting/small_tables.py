"""A table that is the same on every machine, and the states of a training on it."""

from hashlib import shake_128

import numpy as np
import pyarrow as pa

from compute.fitting.api import PART_MS, FitOptions, run_part
from compute.planning.training_job import plan_training

LABELS = ("price", "sold", "grade")


def houses(label: str = "price", rows: int = 300) -> pa.Table:
    """With gaps, a date, many categories, an identifier, and one of the LABELS."""
    draws = np.frombuffer(shake_128(b"houses").digest(10 * rows), "<u2").reshape(rows, 5)
    area, age, town, day, noise = (draws.astype(np.int64) % [200, 80, 20, 900, 300]).T
    price = 2 * area - 3 * age + 60 * (town % 4) + noise + 300
    labels = {
        "price": price,
        "sold": np.where(price > 620, "yes", "no"),
        "grade": np.array(["low", "fair", "high"])[np.digitize(price, [540, 700])],
    }
    columns = {
        "email": [f"owner{row}@example.org" for row in range(rows)],
        "area": area / 2,
        "age": pa.array(age, mask=age > 70),
        "town": [f"town-{chr(97 + number)}" for number in town],
        "listed": np.datetime64("2020-01-01") + day,
    }
    return pa.table(columns | {label: labels[label]})


def plan_houses(label: str = "price", rows: int = 300, part_ms: int = PART_MS, **options):
    return plan_training(houses(label, rows), FitOptions(label, **options), part_ms=part_ms)


def run_parts(work, blobs) -> list[bytes]:
    parts = [run_part(work, 0, None, blobs.__getitem__)]
    while not parts[-1].is_last:
        parts.append(run_part(work, len(parts), parts[-1].state, blobs.__getitem__))
    return [part.state for part in parts]
