"""Runs many trials at a time, and keeps their results, so that an interrupted run continues."""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from queue import SimpleQueue

import compute
import p2p_aios
import testnet
from testnet.lab.attack.player import Player, run_trial
from testnet.lab.attack.trial import Trial, TrialResult
from testnet.lab.resuming import ResultFile, sources_of

Results = dict[Trial, TrialResult]


def run_trials(
    trials: Iterable[Trial], file: Path | None, processes: int, report: Callable[[float], None]
) -> Results:
    """Run the trials that `file` does not have yet, and add them to it.

    file: None means to keep nothing. processes: 1 means this one. report: is told the share that is
    done, 0 to 1. Raises as `play`.
    """
    wanted = list(dict.fromkeys(trials))
    kept = ResultFile(file, tuple(_sources()))
    known = {Trial(**trial): TrialResult(**result) for trial, result in kept.read()}
    found = {trial: known[trial] for trial in wanted if trial in known}
    report(len(found) / len(wanted))
    for trial, result in _run([trial for trial in wanted if trial not in found], processes):
        found[trial] = result
        kept.add(asdict(trial), asdict(result))
        report(len(found) / len(wanted))
    return found


def _run(trials: list[Trial], processes: int) -> Iterator[tuple[Trial, TrialResult]]:
    if processes == 1 or len(trials) < 2:
        for trial in trials:
            yield trial, run_trial(trial)
        return
    idle: SimpleQueue[Player] = SimpleQueue()

    def run(trial: Trial) -> TrialResult:
        player = idle.get()
        try:
            return player.play(trial)
        finally:
            idle.put(player)

    with ExitStack() as held:
        threads = held.enter_context(ThreadPoolExecutor(processes))
        # The players end first. This also ends the trials for which threads still wait.
        for _ in range(min(processes, len(trials))):
            idle.put(held.enter_context(Player()))
        waiting = {threads.submit(run, trial): trial for trial in trials}
        held.callback(threads.shutdown, wait=False, cancel_futures=True)
        for done in as_completed(waiting):
            yield waiting[done], done.result()


def _sources() -> list[Path]:
    """All our modules. Any of them can change a result."""
    return sources_of(p2p_aios, compute, testnet)
