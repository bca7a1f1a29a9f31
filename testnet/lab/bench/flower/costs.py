"""What a round with a large model costs in a study and in Flower: traffic, time and memory.

The app holds all sites at a gate when a round begins. Counters are read there, so that the
difference of two readings is that of whole rounds, without the start and the end of the run.
"""

import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from compute.cluster.parent_watch import descendants_of
from compute.flower.child import InstalledApp
from compute.sdk.studies import order_study
from testnet.ensemble.processes import children_of, command_of
from testnet.lab.bench import Measured
from testnet.lab.bench.flower.apps import open_app_sites, write_app
from testnet.lab.bench.flower.deployment import open_deployment
from testnet.lab.bench.flower.relay import CountingRelays
from testnet.lab.bench.usage import family_cpu_s, node_pids, peak_memory_mb
from testnet.trials.flower import install_apps
from testnet.trials.study import StudyNetwork

WATCH_S: Final = 0.2
_MIB_PER_MB: Final = 1e6 / (1 << 20)


@dataclass(frozen=True, slots=True)
class Load:
    sites: int
    values: int
    """Of the model, as float32."""
    rounds: int


@dataclass(frozen=True, slots=True)
class RoundCost:
    cpu_s: float
    """Of all processes: also the apps, and the one that has submitted the run."""
    wall_s: float
    site_bytes: float
    """Of the site with the most traffic, if it was relayed."""


@dataclass(frozen=True, slots=True)
class PeakMemory:
    site_mib: float
    """The largest site or SuperNode, without its app."""
    node_mib: float
    """The node with its RPC, or the SuperLink with the ServerApp."""


def measure_traffic(python: Path, scratch: Path, load: Load) -> Measured:
    """This and the other two raise Unavailable(`peer_failed`), and as `StudyNetwork.run`."""
    name, model_bytes = f"traffic_at_{load.sites}_sites_models", 4 * load.values
    own, _ = run_study(python, scratch / "study", load, is_relayed=True)
    other, _ = run_flower(python, scratch / "flower", load, is_relayed=True)
    return {name: own.site_bytes / model_bytes}, {f"flower_{name}": other.site_bytes / model_bytes}


def measure_time(python: Path, scratch: Path, load: Load) -> Measured:
    own, own_peak = run_study(python, scratch / "study", load)
    other, other_peak = run_flower(python, scratch / "flower", load)
    peers = {f"flower_{name}": value for name, value in _name_costs(other, other_peak).items()}
    return _name_costs(own, own_peak) | {"heavy_cpu_ratio": own.cpu_s / other.cpu_s}, peers


def measure_memory(python: Path, scratch: Path, load: Load) -> Measured:
    """Without Flower, which holds many copies of the model."""
    _, peak = run_study(python, scratch / "study", load)
    return {"huge_site_mib": peak.site_mib, "huge_node_mib": peak.node_mib}, {}


def _name_costs(cost: RoundCost, peak: PeakMemory) -> dict[str, float]:
    times = {"heavy_cpu_s": cost.cpu_s, "heavy_wall_s": cost.wall_s}
    return times | {"heavy_site_mib": peak.site_mib, "heavy_node_mib": peak.node_mib}


class _Gates:
    """Reads the counters whenever all sites wait, and lets them go on."""

    def __init__(self, out: Path, load: Load, relays: CountingRelays) -> None:
        self._out, self._load, self._relays = out, load, relays
        self._readings: list[tuple[float, float, list[int]]] = []

    @property
    def are_passed(self) -> bool:
        return len(self._readings) == self._load.rounds

    def poll(self) -> None:
        number, sites = len(self._readings) + 1, range(self._load.sites)
        if all((self._out / f"waits-{number}-{site}").exists() for site in sites):
            moved = list(self._relays.moved_bytes)
            self._readings.append((family_cpu_s(os.getpid()), time.monotonic(), moved))
            (self._out / f"open-{number}").touch()

    def average(self) -> RoundCost:
        first, last, rounds = self._readings[0], self._readings[-1], self._load.rounds - 1
        moved = max((new - old for old, new in zip(first[2], last[2], strict=True)), default=0)
        return RoundCost(
            (last[0] - first[0]) / rounds, (last[1] - first[1]) / rounds, moved / rounds
        )


def run_study(
    python: Path, out: Path, load: Load, *, is_relayed: bool = False
) -> tuple[RoundCost, PeakMemory]:
    apps = _install(python, out, load)
    order = order_study("flower", app=apps[0])

    async def run(gates: _Gates, route: Callable[[int], int] | None) -> PeakMemory:
        async def watch() -> None:
            while not gates.are_passed:
                gates.poll()
                await trio.sleep(WATCH_S)

        async with open_app_sites(apps, order, route) as network, trio.open_nursery() as nursery:
            nursery.start_soon(watch)
            await network.run(order, out / "result")
            return _read_study_memory(network)

    with CountingRelays() as relays:
        gates = _Gates(out, load, relays)
        peak = trio.run(run, gates, relays.route if is_relayed else None)
    return gates.average(), peak


def run_flower(
    python: Path, out: Path, load: Load, *, is_relayed: bool = False
) -> tuple[RoundCost, PeakMemory]:
    """It stops at the last gate, where the ServerApp still runs."""
    apps = _install(python, out, load)
    with (
        CountingRelays() as relays,
        open_deployment(apps, out, relays.route if is_relayed else None) as deployment,
    ):
        gates, following = _Gates(out, load, relays), deployment.submit(apps[0].folder)

        def is_done() -> bool:
            if following.poll() is not None:
                raise deployment.explain_failure()
            gates.poll()
            return gates.are_passed

        deployment.wait_for(is_done)
        servers = [*_find_peaks("flower-superlink"), *_find_peaks("flwr-serverapp")]
        return gates.average(), PeakMemory(max(_find_peaks("flower-supernode")), sum(servers))


def _install(python: Path, out: Path, load: Load) -> Sequence[InstalledApp]:
    out.mkdir()
    config = {"sites": load.sites, "values": load.values, "num-server-rounds": load.rounds}
    folder = write_app(out / "app", "flower_heavy", config | {"out": str(out)})
    return install_apps(folder, python, [{}] * load.sites)


def _read_study_memory(network: StudyNetwork) -> PeakMemory:
    state, workers = network.state, {worker.name for worker in network.plan.workers}
    sites = [it.process.pid for it in state.services if it.name in workers and it.process]
    (node,) = node_pids(network.plan, state)
    return PeakMemory(max(map(_peak_mib, sites)), sum(map(_peak_mib, [node, *children_of(node)])))


def _find_peaks(program: str) -> Iterator[float]:
    """Of the descendants that run this script. Their watches name it later in the command."""
    for pid in descendants_of(os.getpid()):
        with suppress(OSError):
            if any(Path(word).name == program for word in command_of(pid)[:2]):
                yield _peak_mib(pid)


def _peak_mib(pid: int) -> float:
    return peak_memory_mb(pid) * _MIB_PER_MB
