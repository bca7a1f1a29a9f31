"""The tables of `aios bench train`, from their files as they are published."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa

from compute.models.local_data import LocalData
from compute.planning.wishes import TaskWishes
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import load_table
from testnet.lab.bench import TrainWork
from testnet.lab.bench.learning.train_update import HIDDEN, ROUNDS
from testnet.lab.mnist import INK_DEVIATION, INK_MEAN, load_mnist

ADULT_COLUMNS: Final = (
    *("age", "workclass", "fnlwgt", "education", "education-num", "marital-status", "occupation"),
    *("relationship", "race", "sex", "capital-gain", "capital-loss", "hours-per-week"),
    *("native-country", "income"),
)


@dataclass(frozen=True, slots=True)
class BenchTable:
    given: pa.Table
    """All that the training gets. It holds its test rows back from these."""
    unseen: pa.Table
    label: str
    wishes: TaskWishes = field(default_factory=TaskWishes)
    images: tuple[LocalData, LocalData] | None = None
    """For MNIST: both tables as `load_mnist` scales them."""


def load_work(work: TrainWork, data: Path) -> BenchTable:
    """Raises as `load_table` and `load_mnist`."""
    match work:
        case TrainWork.ADULT:
            options = TableOptions(names=ADULT_COLUMNS)
            given = load_table(data / "adult" / "adult.data", options).table
            unseen = load_table(data / "adult" / "adult.test", options).table
            return BenchTable(given, unseen, "income")
        case TrainWork.WINE:
            return _without_fifth(data / "wine-quality" / "winequality-white.csv", "quality")
        case TrainWork.PENGUINS:
            return _without_fifth(data / "penguins" / "penguins_raw.csv", "Species")
        case _:
            protection = "default" if work is TrainWork.MNIST_NOISE else None
            wishes = TaskWishes(hidden=(HIDDEN,), rounds=ROUNDS, protection=protection)
            images = load_mnist(data / "mnist")
            return BenchTable(_pixels(images[0]), _pixels(images[1]), "digit", wishes, images)


def _without_fifth(path: Path, label: str) -> BenchTable:
    """Every fifth row, from the first, stays unseen."""
    table = load_table(path, TableOptions()).table
    is_unseen = np.arange(table.num_rows) % 5 == 0
    return BenchTable(table.filter(~is_unseen), table.filter(is_unseen), label)


def _pixels(images: LocalData) -> pa.Table:
    """From 0 to 255, as a user has them."""
    pixels = np.rint((images.x * INK_DEVIATION + INK_MEAN) * 255).astype(np.uint8)
    columns = {f"pixel{number}": column for number, column in enumerate(pixels.T)}
    return pa.table(columns | {"digit": images.y})
