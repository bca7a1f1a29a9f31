"""Which tests run when, where workers of xdist run them side by side."""

import fcntl
import os
from contextlib import suppress
from pathlib import Path

import pytest

TESTS = Path(__file__).parent
GROUPS = {
    ("live", False): "small",
    ("explorer", True): "programs",
    ("pump", True): "programs",
    ("live", True): "large",
}
"""Groups of tests, by their folder and whether they are slow. Where tests run side by side, one
worker runs all tests of a group, one after the other. Small ones start a few nodes, large ones
start testnets or Ray clusters, and the others a browser or a database."""
PATIENT = {
    *("test_mixed_releases", "test_node_retention", "test_testnet_upgrade", "test_toy_chapter"),
    *("test_wheel", "test_storage_grants", "test_testnet_bitcoin", "test_node_history"),
    *("test_pump_on_ray", "test_scan_on_ray", "test_bench_on_ray", "test_quickstart"),
    *("test_torch_page", "test_notebook", "test_fine_tuning", "test_recommendation"),
    "test_agents_pages",
    "test_qa_hosts",
}
"""Slow live tests that judge no speed, and pass on a busy machine. They run with the small ones."""
CALCULATIONS = (
    *("sim", "property", "docs", "test_layers.py", "test_tidy.py", "releases/test_surface.py"),
    *("releases/test_surface_check.py", "compute/models", "compute/fairness", "compute/features"),
    *("compute/contributor/test_extraction.py", "compute/pretrained/test_beside_transformers.py"),
    *("testnet/test_income.py", "testnet/test_economy.py", "testnet/test_attack.py"),
)
"""These only calculate, and wait for nothing. They use what the large ones leave idle."""
CALCULATION_S_MAX = 1800
QUICK = (
    *(
        "codec",
        "crypto",
        "types",
        "trie",
        "vm",
        "ledger",
        "consensus",
        "mempool",
        "sync",
        "transcripts",
    ),
    *("store", "storage", "tables", "sdk", "compute/exact", "compute/aggregation"),
    "live/test_first_training.py",
)
"""The part `quick`: it needs nothing but a clone. All else is the part `rest`."""


def part_of(file: Path) -> str:
    return "quick" if is_among(file, QUICK) else "rest"


def is_among(file: Path, places: tuple[str, ...]) -> bool:
    return f"{file}/".startswith(tuple(f"{TESTS}/{place}/" for place in places))


def group_of(item: pytest.Item) -> str | None:
    folder = item.path.relative_to(TESTS).parts[0]
    if folder == "live" and item.path.stem in PATIENT:
        return "small"
    if is_among(item.path, CALCULATIONS):
        return "calculations"
    return GROUPS.get((folder, item.get_closest_marker("slow") is not None))


def turn_of(item: pytest.Item) -> int:
    """Slow tests come before fast ones, so that all workers end at about the same time. Then the
    large ones have the machine for themselves, apart from calculations that give way to them."""
    turns = {"small": 0, "programs": 0, "large": 3, "calculations": 4}
    return turns.get(group_of(item) or "", 1 if item.get_closest_marker("slow") else 2)


class Schedule:
    """A plugin of pytest."""

    def __init__(self, config: pytest.Config) -> None:
        self._busy: int | None = None
        """A shared lock, which a worker holds until it is done with all ordinary tests."""
        if hasattr(config, "workerinput"):
            self._busy = os.open(Path(config.option.basetemp).parent, os.O_RDONLY)
            fcntl.flock(self._busy, fcntl.LOCK_SH)

    def pytest_ignore_collect(self, collection_path: Path, config: pytest.Config) -> bool | None:
        part = config.getoption("part")
        is_other = part and collection_path.is_file() and part_of(collection_path) != part
        return True if is_other else None

    @pytest.hookimpl(tryfirst=True)  # before xdist reads the groups
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        items.sort(key=turn_of)
        for item in items:
            if group := group_of(item):
                item.add_marker(pytest.mark.xdist_group(group))
            if group == "calculations":
                item.add_marker(pytest.mark.timeout(CALCULATION_S_MAX), append=False)

    @pytest.hookimpl(wrapper=True, tryfirst=True)  # before the time limit of the test begins
    def pytest_runtest_protocol(self, item: pytest.Item):
        group = group_of(item)
        if self._busy is not None and group in ("large", "calculations"):
            if group == "large":
                fcntl.flock(self._busy, fcntl.LOCK_EX)
            else:
                give_way()
            self.pytest_sessionfinish()
        return (yield)

    def pytest_sessionfinish(self) -> None:
        if self._busy is not None:
            fcntl.flock(self._busy, fcntl.LOCK_UN)
            self._busy = None


def give_way() -> None:
    """Use only the time that other processes leave idle. This cannot be undone."""
    os.nice(19)
    # Linux shares the processors between sessions first, and only then between their processes.
    with suppress(OSError):
        os.setsid()
        Path("/proc/self/autogroup").write_text("19")
