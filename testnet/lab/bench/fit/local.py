"""Measures neural trainings on this machine, in turns with the same recipes in PyTorch.

docs/reference/benchmarks.md has the method.
"""

import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.compiling import using_threads
from compute.exact.quantize import quantize
from compute.features.api import transform_labelled
from compute.fitting.api import FinishedFit, FitOptions, FitPlan, StateStore, run_locally
from compute.models.local_data import LocalData
from compute.models.pytorch.running import import_extra
from compute.planning.api import open_table
from compute.planning.training_job import plan_training
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.tables.names import default_name
from p2p_aios.tables.options import TableOptions
from testnet.lab.bench import Measured
from testnet.lab.bench.fit.memory import measure_memory_mb
from testnet.lab.bench.learning.transformer import DECODER, ENCODER, name_instructions
from testnet.lab.mnist import load_mnist

SEEDS: Final = 3
TURN_S: Final = 0.5
TEXTS: Final = 2000
TEST_TEXTS: Final = 770
JOINED_QUESTIONS: Final = 12
"""So many fill every row up to its limit of tokens. Then PyTorch needs no padding."""


def measure(data: Path, small: bool, report: Callable[[str], None]) -> Measured:
    """Raises Invalid(`torch_missing`), and as `load_mnist` and `plan_training`."""
    import_extra("peft", "transformers")
    import_extra("transformers", "transformers").logging.disable_progress_bar()
    import_extra().set_num_threads(1)
    bench = LocalFitBench(small, report)
    bench.digits(*map(_as_table, load_mnist(data / "mnist")))
    with (
        open_table(data / "banking77" / "train.csv", TableOptions(), report) as train,
        open_table(data / "banking77" / "test.csv", TableOptions(), report) as test,
    ):
        bench.questions(train.table, test.table)
        bench.unpadded(train.table["text"].to_pylist())
    figures, peers = name_instructions()
    return figures | _means(bench.figures), peers | _means(bench.peers)


class LocalFitBench:
    """Collects the values of each figure, one for each seed."""

    def __init__(self, small: bool, report: Callable[[str], None]) -> None:
        self._is_small, self._report = small, report
        self.figures: dict[str, list[float]] = defaultdict(list)
        self.peers: dict[str, list[float]] = defaultdict(list)

    def digits(self, train: pa.Table, test: pa.Table) -> None:
        options = FitOptions("digit", model="mlp", goal="classification", epochs=5, batch=128)
        few = _spread(train, 1000 if self._is_small else 10_000)
        self._accuracy("mlp", "mnist", few if self._is_small else train, test, options)
        self._threads("mlp", plan_training(few, options))
        self._memory("mlp", few, options)

    def questions(self, train: pa.Table, test: pa.Table) -> None:
        options = FitOptions(train.column_names[1], "text", ENCODER, epochs=1, batch=16)
        sizes = (300, 77) if self._is_small else (TEXTS, TEST_TEXTS)
        train, test = map(_spread, (train, test), sizes)
        self._accuracy("lora_padded", "banking77", train, test, options)

    def unpadded(self, questions: list[str]) -> None:
        count, batch = (40, 8) if self._is_small else (240, 32)
        texts = [" ".join(questions[first::count][:JOINED_QUESTIONS]) for first in range(count)]
        table = pa.table({"text": texts, "label": ["even", "odd"] * (count // 2)})
        options = FitOptions("label", "text", ENCODER, epochs=1, batch=batch, max_tokens=32)
        self._compare("lora", plan := plan_training(table, options))
        self._threads("lora", plan)
        self._memory("lora", table[:20], replace(options, max_tokens=8 if self._is_small else 32))
        chats = pa.table({"question": questions[:20], "answer": texts[:20]})
        tokens = 64 if self._is_small else 128
        options = FitOptions("answer", "question", DECODER, epochs=1, max_tokens=tokens)
        self._compare("lora_decoder", plan_training(chats, options))

    def _accuracy(
        self, name: str, dataset: str, train: pa.Table, test: pa.Table, options: FitOptions
    ) -> None:
        for seed in range(1 if self._is_small else SEEDS):
            plan = plan_training(train, replace(options, seed=seed))
            finished, turns = self._compare(name, plan)
            model, unseen = finished.model, transform_labelled(plan.features, test)
            x, figure = quantize(unseen.x), f"{dataset}_accuracy_percent"
            for values, outputs in (
                (self.figures[figure], model.family.outputs(model.parameters, x)),
                (self.peers[f"torch_{figure}"], turns.twin.outputs(x)),
            ):
                values.append(100 * float(np.mean(outputs.argmax(axis=1) == unseen.y)))

    def _compare(self, name: str, plan: FitPlan) -> tuple[FinishedFit, "TorchTurns"]:
        trial, turns = plan.trials[0], TorchTurns(plan)
        self._report(f"{name}: {trial.recipe.steps:,} steps, in turns with PyTorch")
        finished = _run(plan, 1, turns.on_step)
        turns.take_turn(trial.recipe.steps)
        self.figures[f"{name}_ratio"].append(turns.ours_s / turns.torch_s)
        self.figures[f"{name}_cpu_s"].append(turns.ours_s)
        self.figures[f"{name}_counted_s"].append(trial.part_ms * trial.recipe.parts / 1000)
        self.peers[f"torch_{name}_cpu_s"].append(turns.torch_s)
        return finished, turns

    def _threads(self, name: str, plan: FitPlan) -> None:
        self._report(f"{name}: two threads against one")
        order = (1, 2) if self._is_small else (1, 2, 2, 1)
        seconds, states = {1: 0.0, 2: 0.0}, set()
        moments: list[float] = []
        for threads in order:
            moments.clear()
            finished = _run(plan, threads, lambda _: moments.append(time.perf_counter()))
            seconds[threads] += time.perf_counter() - moments[0]
            states.add(finished.trials[0].states)
        self.figures[f"{name}_threads_speedup"].append(seconds[1] / seconds[2])
        self.figures[f"{name}_threads_hashes"].append(len(states))

    def _memory(self, name: str, table: pa.Table, options: FitOptions) -> None:
        self._report(f"{name}: memory at ten times the steps")
        plans = (plan_training(table, replace(options, epochs=epochs)) for epochs in (2, 20))
        few, many = map(measure_memory_mb, plans)
        self.figures[f"{name}_memory_mb"].append(round(many))
        self.figures[f"{name}_memory_ratio"].append(many / few)


class TorchTurns:
    """Lets PyTorch catch up between the steps of a training, and keeps both processor times.

    They count from the end of the first step, so loading rows, models and code is left out.
    """

    def __init__(self, plan: FitPlan) -> None:
        from testnet.lab.bench.fit.twin import TorchTwin  # It imports torch.

        self.twin, self._steps = TorchTwin(plan), 1
        self.twin.step(0)
        self.ours_s = self.torch_s = self._since_s = 0.0

    def on_step(self, event: ProgressEvent) -> None:
        if not self._since_s:
            self._since_s = time.process_time()
        elif time.process_time() > self._since_s + TURN_S:
            self.take_turn(event.figures["step"])

    def take_turn(self, steps: int) -> None:
        torch, began_s = import_extra(), time.process_time()
        torch.set_flush_denormal(True)  # The moments of dead units would slow it down.
        try:
            for number in range(self._steps, steps):
                self.twin.step(number)
        finally:
            torch.set_flush_denormal(False)
        self.ours_s += began_s - self._since_s
        self._steps, self._since_s = steps, time.process_time()
        self.torch_s += self._since_s - began_s


def _run(plan: FitPlan, threads: int, on_step: ProgressListener) -> FinishedFit:
    with TemporaryDirectory(prefix="aios-bench-") as folder, using_threads(threads):
        return run_locally(plan, StateStore(Path(folder)), on_step)


def _as_table(digits: LocalData) -> pa.Table:
    pixels = {default_name(number): column for number, column in enumerate(digits.x.T)}
    return pa.table(pixels | {"digit": digits.y})


def _spread(table: pa.Table, rows: int) -> pa.Table:
    """Rows at equal distances, since the questions are sorted by their class."""
    return table.take(np.arange(rows) * len(table) // rows)


def _means(values: dict[str, list[float]]) -> dict[str, float]:
    return {name: round(mean(own), 3) for name, own in values.items()}
