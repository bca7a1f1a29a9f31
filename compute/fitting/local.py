"""Runs all trials of a plan on this machine, with the states that workers would get."""

import threading
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from contextvars import copy_context
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from compute.fitting.formats import LearnerKind, read_state
from compute.fitting.parts import run_part
from compute.fitting.plans import FinishedFit, FitPlan, finish_training
from p2p_aios.codec.cid import cid_of, format_cid, is_cid, matches
from p2p_aios.errors import Unavailable
from p2p_aios.progress import ProgressEvent, ProgressListener, ignore_progress
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import attempting
from p2p_aios.units import Cid

_CORE_ROWS: Final = 1 << 15
"""Trees use one core for so many rows."""


@dataclass(frozen=True, slots=True)
class StateStore:
    """States on disk. Raises Unavailable: `blob_unavailable`, `file_unwritable`."""

    folder: Path

    def save(self, state: bytes) -> Cid:
        cid = cid_of(state)
        self._write(format_cid(cid), state)
        return cid

    def load(self, cid: Cid) -> bytes:
        file = self.folder / format_cid(cid)
        with attempting("blob_unavailable", f"read {file}"):
            state = file.read_bytes()
        if not matches(cid, state):
            raise Unavailable("blob_unavailable", f"{file} is damaged")
        return state

    def save_part(self, recipe: Cid, part: int, state: bytes) -> None:
        self._write(f"{format_cid(recipe)}.{part}", self.save(state))

    def find_part(self, recipe: Cid, part: int) -> bytes | None:
        """Find the state after a part, unless it is missing or damaged."""
        with suppress(OSError, Unavailable):
            if is_cid(cid := (self.folder / f"{format_cid(recipe)}.{part}").read_bytes()):
                return self.load(Cid(cid))
        return None

    def _write(self, name: str, data: bytes) -> None:
        with attempting("file_unwritable", f"write into {self.folder}"):
            self.folder.mkdir(parents=True, exist_ok=True)
            replace_file(self.folder / name, data)


def run_locally(
    plan: FitPlan, store: StateStore, on_progress: ProgressListener = ignore_progress
) -> FinishedFit:
    """Calculate the parts that the store lacks, and choose the best trial.

    on_progress: gets the event `step`, perhaps from several threads, but from one at a time.
    Raises as `run_part`, `finish_training` and the store.
    """
    trials, places = _LocalTrials(plan, store, on_progress), range(len(plan.trials))
    if (threads := _count_at_once(plan)) == 1:
        return finish_training(plan, [trials.run(place) for place in places], store.load)
    pool = ThreadPoolExecutor(threads)
    try:
        futures = [pool.submit(copy_context().run, trials.run, place) for place in places]
        for future in as_completed(futures):
            future.result()  # The first error stops all.
    finally:
        trials.is_stopped = True
        pool.shutdown(cancel_futures=True)
    return finish_training(plan, [future.result() for future in futures], store.load)


def _count_at_once(plan: FitPlan) -> int:
    """A neural network spreads its own products over the cores, and so do trees with many rows."""
    from compute.exact.compiling import count_threads  # Who only reads states needs no Numba.

    recipe = plan.trials[0].recipe
    if recipe.learner is not LearnerKind.TREES:
        return 1
    cores, busy = count_threads(1 << 62), max(1, recipe.rows.train // _CORE_ROWS)
    return max(1, min(len(plan.trials), cores // busy))


class _LocalTrials:
    def __init__(self, plan: FitPlan, store: StateStore, on_progress: ProgressListener) -> None:
        self._plan, self._store, self._on_progress = plan, store, on_progress
        self._shares = [0.0] * len(plan.trials)
        self._turn = threading.Lock()
        self.is_stopped = False

    def run(self, place: int) -> list[Cid]:
        work, load = self._plan.trials[place].work, self._plan.blobs.__getitem__
        states, before, on_step = [], None, partial(self._report, place)
        for part in range(work.parts):
            if (state := self._store.find_part(work.recipe, part)) is None:
                state = run_part(work, part, before, load, on_step=on_step).state
                self._store.save_part(work.recipe, part, state)
            states.append(cid_of(state))
            if read_state(state).is_last:
                break
            before = state
        self._shares[place] = 1
        return states

    def _report(self, place: int, step: int, loss: float | None) -> None:
        if self.is_stopped:
            raise InterruptedError
        trials, steps = len(self._shares), self._plan.trials[place].recipe.steps
        text = f"step {step:,} of {steps:,}" + ("" if loss is None else f", loss {loss:.4f}")
        if trials > 1:
            text = f"trial {place + 1} of {trials}, {text}"
        figures = {"trial": place + 1, "trials": trials, "step": step, "steps": steps, "loss": loss}
        with self._turn:
            self._shares[place] = step / steps
            figures["share"] = sum(self._shares) / trials
            self._on_progress(ProgressEvent("step", text, figures))
