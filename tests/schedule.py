"""Which tests run when, where workers of xdist run them side by side.

A live test mostly waits for blocks, and needs the processors in bursts. Other tests can use what it
leaves idle, but two Ray clusters that start at once make each other miss their deadlines. So there
are more workers than processors, and they begin with different work:

    the first     the group `large`: one network with Ray or contributors after the other
    the second    the group `small`: networks of plain nodes
    the last      calculations, which give way to all other tests
    the others    the remaining tests, the slow files first

A worker that is done helps with the remaining tests, and then with the calculations. It takes a
whole file at a time, so that the fixtures of a module are built once.
"""

import fcntl
import os
import time
from contextlib import suppress
from pathlib import Path

import pytest
from xdist.scheduler import LoadGroupScheduling

TESTS = Path(__file__).parent
WAITING_WORKERS = 2
"""Workers beyond one for each processor: those of the two groups."""
PUNCTUAL = {
    *("test_network_peers", "test_network_requests", "test_network_streams", "test_node_throttle"),
    *("test_explorer_load", "test_testnet_load"),
    *("test_bad_transactions", "test_chain", "test_strangers"),
}
"""Live tests with deadlines of a few seconds. The groups begin with them, before Ray starts."""
LARGE = {
    *("test_agents_pages", "test_gateway_ray", "test_mixed_releases", "test_quickstart"),
    *("test_standalone_contributors", "test_testnet_contributors"),
    *("test_testnet_demo", "test_testnet_learning", "test_testnet_villains", "test_torch_page"),
    *("test_train_on_ray", "test_wheel"),
}
PATIENT = {
    *("test_bench_on_ray", "test_fine_tuning", "test_notebook", "test_pump_on_ray"),
    *("test_recommendation", "test_scan_on_ray", "test_studies", "test_flower_study"),
}
"""Live tests without close deadlines. They need no group. All other live tests are small."""
CALCULATIONS = (
    *("property", "compute/models", "compute/fairness", "compute/features", "docs/test_site.py"),
    *("testnet/test_attack.py", "testnet/test_income.py", "testnet/test_economy.py"),
    *("test_layers.py", "sim"),
)
"""These only calculate, and wait for nothing. They are taken from the end, the longest first."""
CALCULATION_S_MAX = 1800
CALCULATION_NICENESS = 10
QUICK = (
    *("codec", "crypto", "types", "trie", "vm", "ledger", "consensus", "mempool", "sync"),
    *("transcripts", "store", "storage", "tables", "sdk", "compute/exact", "compute/aggregation"),
    *("studies/test_protocol.py", "studies/test_regress.py", "live/test_first_training.py"),
)
"""The part `quick`: it needs nothing but a clone. All else is the part `rest`."""


def part_of(file: Path) -> str:
    return "quick" if place_among(file, QUICK) else "rest"


def place_among(file: Path, places: tuple[str, ...]) -> int:
    """The number of the place that holds the file, from 1. 0 if none does."""
    holds = [f"{file}/".startswith(f"{TESTS}/{place}/") for place in places]
    return holds.index(True) + 1 if any(holds) else 0


def group_of(file: Path) -> str | None:
    """One worker runs all tests of a group, one after the other."""
    if place_among(file, ("live/plain",)):
        return "small"
    if place_among(file, ("live",)) and file.stem not in PATIENT:
        return "large" if file.stem in LARGE | PUNCTUAL else "small"
    return "databases" if place_among(file, ("pump",)) else None


def turn_of(file: Path, is_slow: bool) -> tuple[int, ...]:
    match group_of(file):
        case "large":
            return 0, file.stem not in PUNCTUAL
        case "small":
            return 1, file.parent.name != "plain", file.stem not in PUNCTUAL
    return 2, place_among(file, CALCULATIONS), not is_slow, file.stem in PATIENT


class FilesAndGroups(LoadGroupScheduling):
    def _split_scope(self, nodeid: str) -> str:
        scope = super()._split_scope(nodeid)
        is_world = nodeid.startswith("tests/sim/")  # they share nothing, and one file takes minutes
        return scope if is_world else scope.partition("::")[0]

    def _assign_work_unit(self, node) -> None:
        if len(self.nodes) > WAITING_WORKERS + 1 and node is self.nodes[-1]:
            self.workqueue.move_to_end(next(reversed(self.workqueue)), last=False)
        super()._assign_work_unit(node)


class Schedule:
    """A plugin of pytest."""

    def __init__(self, config: pytest.Config) -> None:
        self._is_worker = hasattr(config, "workerinput")
        self._niceness = 0
        if self._is_worker:
            # Linux shares the processors between sessions first, and each service of a testnet has
            # one. Together, the workers would get as much as a single node.
            os.setsid()

    def pytest_xdist_make_scheduler(self, config: pytest.Config, log) -> FilesAndGroups | None:
        return FilesAndGroups(config, log) if config.getoption("dist") == "loadgroup" else None

    def pytest_ignore_collect(self, collection_path: Path, config: pytest.Config) -> bool | None:
        part = config.getoption("part")
        is_other = part and collection_path.is_file() and part_of(collection_path) != part
        return True if is_other else None

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector: pytest.Collector):
        """Workers import a file in turns, so that only the first compiles it and its imports."""
        if not (self._is_worker and isinstance(collector, pytest.Module)):
            return (yield)
        with collector.path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            return (yield)

    @pytest.hookimpl(tryfirst=True)  # before xdist reads the groups
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        slow = {item.path for item in items if item.get_closest_marker("slow")}
        items.sort(key=lambda item: turn_of(item.path, item.path in slow))
        for item in items:
            if group := group_of(item.path):
                item.add_marker(pytest.mark.xdist_group(group))
            if place_among(item.path, CALCULATIONS):
                item.add_marker(pytest.mark.timeout(CALCULATION_S_MAX), append=False)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        niceness = CALCULATION_NICENESS if place_among(item.path, CALCULATIONS) else 0
        if self._is_worker and niceness != self._niceness:
            set_session_niceness(niceness)
            self._niceness = niceness


def set_session_niceness(niceness: int) -> None:
    """Unlike `os.nice`, any user can undo this. It does nothing where Linux has no autogroups."""
    with suppress(OSError):
        while True:
            with suppress(BlockingIOError):  # Linux takes ten changes in a second
                Path("/proc/self/autogroup").write_text(str(niceness))
                return
            time.sleep(0.1)
