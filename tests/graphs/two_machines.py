"""Compares the bits, errors and charges of graphs on two machines, such as x86-64 and ARM.

    python -m tests.graphs.two_machines write FILE [MODEL.onnx ...]
    python -m tests.graphs.two_machines check FILE

The first command runs ONNX's node tests, mutations of them, and each model on the first rows of the
`.npz` file beside it. The second repeats that on the other machine, which needs no `onnx`. The file
is a pickle, so check only your own.
"""

import pickle
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random

import numpy as np

from compute.exact.graph.form import COST_MAX, Cost, Graph, Tensor
from compute.exact.graph.known import checked_loops
from compute.exact.graph.program import Program
from p2p_aios.errors import Invalid
from tests.graphs.building import fingerprint, run_together, tensor

MUTATIONS = 60
CEILING = Cost(1 << 31, 1 << 24)
SMALL_MODEL_BYTES = 1 << 22


def list_runs(models: list[Path]) -> Iterator[tuple[str, Graph, list[Tensor], Cost]]:
    from compute.formats.onnx.importing import import_onnx
    from tests.graphs.cases import list_cases, list_trials, mutate, with_edges

    for case in list_cases():
        yield case.name, case.graph, [x[None] for x in case.inputs], COST_MAX
    for name, trials in list_trials().items():
        for seed in range(MUTATIONS):
            random = Random(f"{name} {seed}")
            trial = random.choice(trials)
            for _ in range(seed % 3):
                trial = mutate(trial, random)
            edges = [with_edges(x, random) if x.dtype.kind == "f" else x for x in trial.inputs]
            feeds = [np.stack(rows) for rows in zip(trial.inputs, edges, strict=True)]
            yield f"{name} {seed}", trial.graph(list(range(len(feeds)))), feeds, CEILING
    for path in models:
        model, arrays = import_onnx(path), np.load(path.with_suffix(".npz"))
        rows = 32 if path.stat().st_size < SMALL_MODEL_BYTES else 1
        feeds = [tensor(arrays[port.name][:rows, None]) for port in model.inputs]
        yield path.name, model.graph, feeds, COST_MAX


def calculate(graph: Graph, feeds: list[Tensor], ceiling: Cost) -> object:
    try:
        program = Program(graph, checked_loops())
    except Invalid as fault:
        return fault.code
    return [fingerprint(outcome) for outcome in run_together(program, feeds, ceiling)]


def write(file: Path, *models: Path) -> None:
    runs = [(name, run, calculate(*run)) for name, *run in list_runs(list(models))]
    file.write_bytes(pickle.dumps(runs))


def check(file: Path) -> None:
    runs, differing = pickle.loads(file.read_bytes()), 0
    for name, run, result in runs:
        if calculate(*run) != result:
            print("differs:", name, flush=True)
            differing += 1
    print(f"{differing} of {len(runs):,} graphs differ")
    sys.exit(differing > 0)


if __name__ == "__main__":
    {"write": write, "check": check}[sys.argv[1]](*map(Path, sys.argv[2:]))
