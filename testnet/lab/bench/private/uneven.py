"""What sites that differ add to the public rows at ε = 1, with the planner's defaults."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from compute.planning.api import TaskWishes
from testnet.data.census import LABEL, load_adult
from testnet.lab.bench import Measured, TrainWork
from testnet.lab.bench.learning.sites import (
    LABELS,
    SiteTables,
    load_sites,
    mean_of_runs,
    report_missing_rivals,
    score_rivals,
    score_unseen,
)
from testnet.lab.bench.learning.train_tables import load_work
from testnet.lab.bench.private.simulation import PrivateTables, SimulatedTask

MASKED: Final = TaskWishes(epsilon=1, masked=True)
OPEN: Final = TaskWishes(epsilon=1)
PUBLIC_SHARE: Final = 0.01
"""Of a table without public rows. `hold_back` takes at least 30 of each site."""


def measure_sites(data: Path, seeds: int, report: Callable[[str], None]) -> Measured:
    """Raises as `load_sites`, `load_adult` and `load_work`."""
    report_missing_rivals(report)
    figures: dict[str, float] = {}
    peers: dict[str, float] = {}
    for name, tables, wishes in _cases(data):
        own, others = measure_case(tables, wishes, seeds)
        report(f"{name}: {', '.join(f'{key} {value:.4g}' for key, value in own.items())}")
        figures |= {f"{name}_{key}": value for key, value in own.items()}
        peers |= {key.replace("_", f"_{name}_", 1): value for key, value in others.items()}
    return figures, peers


def measure_case(tables: SiteTables, wishes: TaskWishes, seeds: int) -> Measured:
    sizes = tuple(site.num_rows for site in tables.sites)
    private = PrivateTables(tables.pooled, tables.public, tables.unseen, tables.label, sizes)
    run = SimulatedTask(private, len(sizes), wishes, 0)
    found = [score_unseen(run.features, run.task.model, run.train(), tables) for _ in range(seeds)]
    return mean_of_runs(found), score_rivals(run.features, tables)


def _cases(data: Path) -> Iterator[tuple[str, SiteTables, TaskWishes]]:
    for name in LABELS:
        yield name, load_sites(data / "sites" / name, PUBLIC_SHARE), MASKED
    census = load_adult(data / "adult")
    sites = (census.given[:20_000], census.given[20_000:20_200])
    yield "adult", SiteTables(sites, census.unseen[:200], census.unseen[2000:], LABEL), OPEN
    digits = load_work(TrainWork.MNIST, data)
    thirds = (digits.given[:40_000], digits.given[40_000:58_000], digits.given[58_000:])
    public, unseen = digits.unseen[:1000], digits.unseen[1000:]
    yield "mnist", SiteTables(thirds, public, unseen, digits.label), MASKED
