"""Measures what each process holds, and compares the last quarter of a run with the second."""

import os
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from statistics import fmean
from typing import Final, NamedTuple

import trio

from testnet.lab.qa.results import TrialFindings
from testnet.lab.qa.soak.cast import SoakCast
from testnet.lab.qa.soak.disks import measure_folder
from testnet.lab.qa.soak.processes import PROC, SeenProcess, list_processes

GAP_S_MIN: Final = 5
SAMPLES_MAX: Final = 480
"""The most samples of one process in the planned length of a run."""
GROWTH_MAX: Final = 1.05
JUDGED_S_MIN: Final = 3_600
"""In a shorter run, the programs still warm up in the second quarter."""
MIB: Final = 1 << 20


class ProcessSample(NamedTuple):
    at_s: float
    host: str
    kind: str
    pid: int
    memory_mib: float
    """Its proportional set size (PSS)."""
    heap_mib: float
    """The part of it that is no file, and so does not depend on what others have mapped."""
    files: int
    threads: int


@dataclass(frozen=True, slots=True)
class ProcessGrowth:
    """Each measure has its means in the second and in the last quarter."""

    name: str
    memory_mib: tuple[float, float]
    heap_mib: tuple[float, float]
    files: tuple[float, float]
    threads: tuple[float, float]


async def take_samples(cast: SoakCast) -> None:
    """Add to the series `processes` and `disks`, until it is cancelled."""
    testbed = cast.testbed
    while True:
        at_s = round(time.time() - testbed.begun_s, 1)
        processes = list_processes(cast.hosts.values())
        for sample in await trio.to_thread.run_sync(_measure_all, at_s, processes):
            testbed.result.add("processes", sample)
        for host in cast.hosts.values():
            sizes = [await trio.to_thread.run_sync(measure_folder, it) for it in host.folders]
            testbed.result.add("disks", [at_s, host.name, host.role, round(sum(sizes) / MIB, 2)])
        await trio.sleep(max(GAP_S_MIN, testbed.order.seconds / SAMPLES_MAX))


def samples_by_process(result: TrialFindings) -> list[list[ProcessSample]]:
    """Group the samples. Each list is in the order of time."""
    grouped = defaultdict(list)
    for row in result.series.get("processes", ()):
        sample = ProcessSample(*row)
        grouped[sample.host, sample.pid].append(sample)
    return list(grouped.values())


def compare_quarters(result: TrialFindings) -> list[ProcessGrowth]:
    """Compare each process that has lived from the start of the second quarter to the end."""
    length_s = result.figures.get("soaked_s", 0)
    processes = samples_by_process(result)
    times = [sample.at_s for samples in processes for sample in samples if sample.at_s <= length_s]
    last_s, growths = max(times, default=0), []
    for samples in processes:
        second = [sample for sample in samples if length_s / 4 <= sample.at_s < length_s / 2]
        last = [sample for sample in samples if 3 * length_s / 4 <= sample.at_s <= length_s]
        if second and last and samples[0].at_s <= length_s / 4 and last[-1].at_s == last_s:
            means = {
                measure: (_mean(second, measure), _mean(last, measure))
                for measure in ("memory_mib", "heap_mib", "files", "threads")
            }
            growths.append(ProcessGrowth(f"{last[-1].host}: {last[-1].kind}", **means))
    return growths


def check_growth(result: TrialFindings) -> None:
    """Judge the heap and the open files, if the run is long enough.

    The PSS also has the pages of a node's database that it has read. Those are Linux's cache of a
    file that grows with each job, and give way when memory is needed.
    """
    if result.seconds < JUDGED_S_MIN:
        return
    growths = compare_quarters(result)
    for title, measure in (("heap", "heap_mib"), ("number of open files", "files")):
        grown = []
        for growth in growths:
            second, last = getattr(growth, measure)
            if last > GROWTH_MAX * second:
                grown.append(f"{growth.name} from {second:.1f} to {last:.1f}")
        result.check(f"no process's {title} grows beyond {GROWTH_MAX} times", grown)


def _mean(samples: Sequence[ProcessSample], measure: str) -> float:
    return fmean(getattr(sample, measure) for sample in samples)


def _measure_all(at_s: float, processes: Sequence[SeenProcess]) -> list[ProcessSample]:
    samples = []
    for process in processes:
        with suppress(OSError, KeyError):  # It has ended.
            folder = PROC / str(process.pid)
            lines = (folder / "smaps_rollup").read_text().splitlines()[1:]
            mib = {name: round(int(kib) / 1024, 2) for name, kib, _ in map(str.split, lines)}
            files, threads = (len(os.listdir(folder / name)) for name in ("fd", "task"))
            place = at_s, process.host, process.kind, process.pid
            samples.append(ProcessSample(*place, mib["Pss:"], mib["Anonymous:"], files, threads))
    return samples
