"""Holds all operators to ONNX's node tests, and to the executor's laws on mutations of these."""

import os
import pickle
import subprocess
import sys
import tracemalloc
from contextlib import suppress
from dataclasses import replace
from random import Random

import numpy as np
import pytest
from numpy._core._multiarray_umath import __cpu_dispatch__

from compute.exact.graph.form import Cost
from compute.exact.graph.known import checked_loops
from compute.exact.graph.loops import reference
from compute.exact.graph.meter import Meter
from compute.exact.graph.program import Program
from compute.exact.graph.registry import OPERATORS
from compute.exact.graph.steps import Step
from p2p_aios.errors import Invalid
from tests.graphs.building import fingerprint, run_together
from tests.graphs.cases import (
    Case,
    Trial,
    disguised,
    enlarge,
    list_cases,
    list_trials,
    mutate,
    shuffled,
    with_edges,
)
from tests.graphs.chains import ROWS, Chain

pytestmark = pytest.mark.xdist_group("onnx_backend")

CEILING = Cost(1 << 31, 1 << 24)
MUTATIONS = 40
UNCHARGED_BYTES_MAX = 300_000
"""numpy's buffers and Python's objects, which do not grow with a tensor."""
NAMES = sorted({name for name, _ in OPERATORS})
"""An operator for which ONNX has no test needs one in `further_cases`."""
OVERHANG = "test_averagepool_3d_dilations_large_count_include_pad_is_1_ceil_mode_is_True"
"""ONNX counts the part of a window beyond the pads. ONNX Runtime and PyTorch do not, nor do we."""
REPEAT = """
import pickle, sys
from tests.graphs.building import Program, fingerprint, reference, run_together
runs, ceiling = pickle.load(sys.stdin.buffer)
loaded = set(sys.modules)
results = [fingerprint(run_together(Program(g, reference), x, ceiling)[0]) for g, x in runs]
pickle.dump((results, set(sys.modules) - loaded), sys.stdout.buffer)
"""


def judge(case: Case) -> str:
    try:
        program = Program(case.graph, checked_loops())
    except Invalid:
        return "refused"
    (alone,) = run_together(program, [x[None] for x in case.inputs])
    if alone.fault:
        return "refused"
    for y, right in zip(alone.outputs, case.expected, strict=True):
        if (y.shape, y.dtype) != (right.shape, right.dtype):
            return "wrong"
        is_float = y.dtype.kind == "f"
        if not np.all(np.isclose(y, right, case.rtol, case.atol, True) if is_float else y == right):
            return "wrong"
    random = Random(case.name)
    feeds = [np.stack([shuffled(x, random) if x.size > 8 else x, x]) for x in case.inputs]
    beside = run_together(program, feeds)[-1]
    return "passed" if fingerprint(beside) == fingerprint(alone) else "wrong"


def test_node_tests_pass_and_none_is_wrong():
    verdicts = {"passed": [], "refused": [], "wrong": []}
    for case in list_cases():
        if case.name.startswith("test_logsoftmax_small_log_probability"):
            case = case._replace(atol=np.finfo(case.expected[0].dtype).eps)  # We round these to 0.
        verdicts[judge(case)].append(case.name)
    assert verdicts["wrong"] == [OVERHANG]
    assert len(verdicts["passed"]) >= 1_200


def check_laws(trial: Trial, random: Random) -> bool:
    """Compare all ways to run it, and say whether it has given a result."""
    places = list(range(len(trial.inputs)))
    fed = random.sample(places, random.randint(1, len(places)))
    twin = replace(trial, inputs=[disguised(x, random) for x in trial.inputs])
    try:
        plain = Program(trial.graph(fed), reference)
    except Invalid as fault:
        if fault.code not in ("graph_unsupported", "graph_malformed"):
            raise
        return False
    feeds = []
    for x in (trial.inputs[place] for place in fed):
        others = random.choices([x, shuffled(x, random), with_edges(x, random)], k=2)
        feeds.append(np.stack([x, *others]))
    alone = [run_together(plain, [x[row : row + 1] for x in feeds], CEILING)[0] for row in range(3)]
    assert {it.fault.code for it in alone if it.fault} <= {"graph_failed", "row_too_costly"}
    compiled = Program(twin.graph(fed), checked_loops())
    together = run_together(compiled, [disguised(x, random) for x in feeds], CEILING)
    assert list(map(fingerprint, together)) == list(map(fingerprint, alone))
    if alone[0].fault:
        return False
    (folded,) = run_together(Program(trial.graph([]), checked_loops()), [])
    assert fingerprint(folded._replace(cost=alone[0].cost)) == fingerprint(alone[0])
    return True


@pytest.mark.parametrize("name", NAMES)
def test_a_row_gets_the_same_bits_error_and_cost_however_it_runs(name):
    results = 0
    for seed in range(MUTATIONS):
        random = Random(f"{name} {seed}")
        trial = random.choice(list_trials()[name])
        for _ in range(seed % 4):
            trial = mutate(trial, random)
        print("seed", seed)
        results += check_laws(trial, random)
    assert results


def check_chain(chain: Chain, random: Random) -> None:
    """Compare rows alone with groups, also under a ceiling that some of them exceed."""
    graph, feeds = chain.graph(), list(chain.feeds.values())
    twin = replace(graph, constants=tuple(disguised(x, random) for x in graph.constants))
    plain, compiled = Program(graph, reference), Program(twin, checked_loops())
    assert plain.loading_cost == compiled.loading_cost
    (first,) = run_together(plain, [x[:1] for x in feeds], CEILING)
    assert not first.fault
    ceiling = random.choice([CEILING, first.cost])
    alone = [run_together(plain, [x[[row]] for x in feeds], ceiling)[0] for row in range(ROWS)]
    assert fingerprint(alone[0]) == fingerprint(first)
    for rows in (random.sample(range(ROWS), count) for count in (2, 3, ROWS)):
        together = run_together(compiled, [disguised(x[rows], random) for x in feeds], ceiling)
        assert list(map(fingerprint, together)) == [fingerprint(alone[row]) for row in rows]


def test_a_row_gets_the_same_from_several_nodes_however_it_runs():
    for seed in range(150):
        print("seed", seed)
        random = Random(seed)
        check_chain(Chain(random, 8), random)


def test_numpy_without_its_wide_instructions_gives_the_same_and_imports_nothing(pytestconfig):
    """The sandbox could not open the file of a module that numpy loads late."""
    runs, random = [], Random(0)
    for trial in (trial for trials in list_trials().values() for trial in trials):
        graph = trial.graph(list(range(len(trial.inputs))))
        runs.append((graph, [x[None] for x in trial.inputs]))
        edges = [with_edges(x, random) if x.dtype.kind == "f" else x for x in trial.inputs]
        runs.append((graph, [x[None] for x in edges]))
    answer = subprocess.check_output(
        [sys.executable, "-c", REPEAT],
        input=pickle.dumps((runs, CEILING)),
        env=os.environ | {"NPY_DISABLE_CPU_FEATURES": " ".join(__cpu_dispatch__)},
        cwd=pytestconfig.rootpath,
    )
    results, imported = pickle.loads(answer)
    assert not imported
    for (graph, feeds), result in zip(runs, results, strict=True):
        (here,) = run_together(Program(graph, reference), feeds, CEILING)
        assert fingerprint(here) == result, graph.nodes


def count_uncharged_bytes(trial: Trial) -> int:
    meter, random = Meter(Cost(1 << 31, 1 << 28)), Random(0)
    step = Step(trial.node, len(trial.inputs), checked_loops(), Meter(CEILING))
    values = {place: disguised(x[None], random) for place, x in enumerate(trial.inputs)}
    tracemalloc.start()
    try:
        with np.errstate(all="ignore"), suppress(Invalid):
            step.run(values, {}, meter)
        return tracemalloc.get_traced_memory()[1] - meter.peak_bytes
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("name", NAMES)
def test_no_more_is_allocated_than_is_charged(name):
    trials = list_trials()[name]
    for trial in Random(name).sample(trials, min(2, len(trials))):
        # Python's objects are larger than numbers, and slow to trace.
        has_texts = any(x.dtype == object for x in trial.inputs)
        for large in (trial, *enlarge(trial, 10_000 if has_texts else 200_000)):
            shapes = [x.shape for x in large.inputs]
            assert count_uncharged_bytes(large) < UNCHARGED_BYTES_MAX, (large.node, shapes)
