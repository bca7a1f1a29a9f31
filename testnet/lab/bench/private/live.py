"""The time of a round on a testnet, as `aios testnet train` runs it: open, and with masks."""

import time
from collections.abc import Callable
from dataclasses import replace
from typing import Final

import numpy as np

from compute.planning.api import TaskWishes
from p2p_aios.progress import ProgressEvent
from testnet.lab.bench.private.simulation import PrivateTables
from testnet.trials.request import TrainingRequest
from testnet.trials.training import train_blocking

CONTRIBUTORS: Final = 5
ROUNDS: Final = 12


def measure_rounds(
    tables: PrivateTables, rounds: int | None, report: Callable[[str], None]
) -> dict[str, float]:
    """Each task has a network of its own. Raises as `train_blocking`."""
    plain = TaskWishes(model="linear", rounds=rounds or ROUNDS, patience=0)
    masked, seconds = replace(plain, masked=True), {}
    tasks = {"open": plain, "masked": masked, "masked_epsilon": replace(masked, epsilon=1)}
    for name, wishes in tasks.items():
        seconds[name] = _time_round(tables, wishes)
        report(f"{name} round on a testnet: {seconds[name]:.2f} s")
    figures = {f"testnet_{name}_s": value for name, value in seconds.items()}
    open_s = seconds.pop("open")
    return figures | {f"testnet_{name}_ratio": value / open_s for name, value in seconds.items()}


def _time_round(tables: PrivateTables, wishes: TaskWishes) -> float:
    """The median of the seconds from the end of a round to that of the next."""
    ends_s: list[float] = []

    def listen(news: ProgressEvent) -> None:
        if news.event == "round":
            ends_s.append(time.monotonic())

    given, public = (tables.given,), tables.public
    train_blocking(
        TrainingRequest(given, tables.label, wishes, public, contributors=CONTRIBUTORS), listen
    )
    return float(np.median(np.diff(ends_s)))
