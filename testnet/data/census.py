"""The Adult census of the UCI repository, from the user's files, and an invented one like it."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa

from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import load_table

LABEL: Final = "income"
ADULT_COLUMNS: Final = (
    *("age", "workclass", "fnlwgt", "education", "education-num", "marital-status", "occupation"),
    *("relationship", "race", "sex", "capital-gain", "capital-loss", "hours-per-week"),
    *("native-country", LABEL),
)
INVENTED_ROWS: Final = 16_000


@dataclass(frozen=True, slots=True)
class Census:
    given: pa.Table
    """For training."""
    unseen: pa.Table


def load_adult(folder: Path) -> Census:
    """folder: has `adult.data` and `adult.test`. Raises as `load_table`."""
    options = TableOptions(names=ADULT_COLUMNS)
    return Census(*(load_table(folder / f"adult.{end}", options).table for end in ("data", "test")))


def invent_census() -> Census:
    """As in Adult, women are fewer, work fewer paid hours, and less often earn much."""
    return Census(_invent(seed=1), _invent(seed=2))


def _invent(seed: int) -> pa.Table:
    random, rows = np.random.Generator(np.random.PCG64(seed)), INVENTED_ROWS
    is_man = random.random(rows) < 2 / 3
    age, education = random.integers(18, 70, rows), random.integers(6, 17, rows)
    hours = random.normal(32 + 11 * is_man, 5).round()
    chances = 0.03 * age + 0.5 * education + 0.07 * hours + random.logistic(0, 0.6, rows)
    return pa.table(
        {
            "age": age,
            "education-num": education,
            "hours-per-week": hours,
            "sex": np.where(is_man, "Male", "Female"),
            LABEL: np.where(chances + 0.3 * is_man > 11, ">50K", "<=50K"),
        }
    )
