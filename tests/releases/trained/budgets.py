"""Data with privacy accounts, and what their owner can find out about these."""

from pathlib import Path

import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.own_rows import OwnRows, open_rows
from compute.contributor.data.tables import TableUse
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.types.compute import JobKind
from tests.releases.trained.tables import people, write_csv
from tests.releases.trained.user import aios

TABLES = ("own/limited.csv", "own/unlimited.csv", "own/exposed.csv")
ARRAYS, DATASET = "tables/points-1.npz", "own/dataset"
NOISE, PASSES_MAX = 8.0, 1000
KEY = generate_key()


def write_own_data(scratch: Path) -> None:
    """The sketch of a table follows from how its cells are read, so these have odd notations."""
    Path("own").mkdir()
    for seed, table in enumerate(TABLES, 100):
        write_csv(Path(table), [row | _odd_cells(row) for row in people(100, seed)])
    aios(f"pump in {write_csv(scratch / 'people.csv', people(100, 99))} {DATASET}")


def _odd_cells(row: dict) -> dict:
    age, joined = row["age"], row["joined"]
    return {
        "Fee": f"${age},000.50",
        "level": "<0.6" if age < 30 else age / 10,
        "postcode": f"0{age}10",
        "seen": f"{joined:%Y%m%d}",
        "born": f"{joined.day:02} Jan {2020 - age}",
        "weight": f"{age},5",
        "pulse": ("NA", -9, age)[age % 3],
        "insured": age > 40,
    }


def record_budgets() -> dict:
    """Call it after the tasks. Updates without noise would not count on a testnet."""
    open_budget("own/exposed.csv").spend(1, 0)
    open_budget(DATASET, epsilon_max=2, delta=1e-8).spend(1, NOISE)
    return {
        "shown": {data: show_budget(data) for data in (*TABLES, ARRAYS, DATASET)},
        "passes_left": count_passes_left("own/limited.csv"),
    }


def show_budget(data: str | Path, encoding: str = "") -> dict:
    return aios(f"worker budget --data {data} --encoding={encoding}")


def read_as_contributor(data: str | Path, reading=DEFAULT_OPTIONS) -> OwnRows:
    origin = DataOrigin(Path(data), TableUse("", "", (), ()), "", reading=reading)
    return trio.run(open_rows, origin, KEY)


def open_budget(data: str | Path, **consent) -> PrivacyBudget:
    """That of a contributor which starts with this data, and another key and folder."""
    policy = Policy(bytes(32), 0, (JobKind.TRAIN,), Consent(**consent))
    return Agent(KEY, policy, read_as_contributor(data), Path("worker"), None).budget


def count_passes_left(data: str | Path) -> int:
    """Of the largest update that the contributor would still make."""
    budget = open_budget(data)
    for passes in range(PASSES_MAX):
        try:
            budget.check(passes + 1, NOISE)
        except Invalid as fault:
            if fault.code != "privacy_budget_spent":
                raise
            return passes
    raise AssertionError(f"{data} has no limit")
