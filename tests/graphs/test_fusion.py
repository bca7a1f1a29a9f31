"""Fused steps give the bits, the errors and the charges that they give one by one."""

import os
import subprocess
import sys
from random import Random

import numpy as np
import pytest

from compute.exact.graph import known_fusion, meter
from compute.exact.graph.form import COST_MAX, Cost, Graph, Node
from compute.exact.graph.fusion import stretches
from compute.exact.graph.fusion.kernels import Operation
from compute.exact.graph.fusion.plans import Plan
from compute.exact.graph.known import FUSION_HASH, checked_loops, hash_cases
from compute.exact.graph.loops import reference
from compute.exact.graph.program import Program
from tests.compute.exact.kernel_cases import on_x86
from tests.graphs.building import fingerprint, one_node, run_together
from tests.graphs.cases import disguised, with_edges
from tests.graphs.chains import Chain
from tests.graphs.expressions import Expression
from tests.sources import ROOT

SEEDS = range(150)


@pytest.fixture
def plans(monkeypatch):
    """Lists the plans that run."""
    checked_loops()
    ran, run = [], Plan.run
    monkeypatch.setattr(Plan, "run", lambda plan, *given: ran.append(plan) or run(plan, *given))
    return ran


def results(program, feeds, ceiling=COST_MAX):
    return [fingerprint(outcome) for outcome in run_together(program, feeds, ceiling)]


def compare(graph, feeds, random, seed):
    """Run it again and again: whole, in other layouts, for fewer rows, and under ceilings."""
    fused, plain = Program(graph, checked_loops()), Program(graph, checked_loops())
    plain._stretches = {}
    before = [x.tobytes() for x in (*feeds, *graph.constants)]
    expected = results(plain, feeds)
    for _ in range(3):
        assert results(fused, feeds) == expected, seed
    assert results(fused, [disguised(x, random) for x in feeds]) == expected, seed
    assert results(fused, [x[1:2] for x in feeds]) == expected[1:2], seed
    work, memory_bytes = expected[0][1]
    ceilings = [
        Cost(work, memory_bytes),
        Cost(work - 1, memory_bytes),
        Cost(work, memory_bytes - 1),
    ]
    ceilings += [Cost(random.randrange(work), memory_bytes)]
    ceilings += [Cost(work, random.randrange(memory_bytes))]
    for ceiling in ceilings:
        assert results(fused, feeds, ceiling) == results(plain, feeds, ceiling), seed
    assert [x.tobytes() for x in (*feeds, *graph.constants)] == before, seed


def test_the_known_cases_run_each_instruction_and_give_the_hash_of_the_definitions(plans):
    assert hash_cases(known_fusion.cases(), reference) == FUSION_HASH
    assert not plans
    assert hash_cases(known_fusion.cases(), checked_loops()) == FUSION_HASH
    assert {operation for plan in plans for operation in plan.tables[0][:, 0]} == set(Operation)


def test_seeded_expressions_are_the_same_fused_and_step_by_step(plans):
    for seed in SEEDS:
        expression = Expression(random := Random(seed))
        compare(expression.graph(), list(expression.feeds.values()), random, seed)
    assert {operation for plan in plans for operation in plan.tables[0][:, 0]} == set(Operation)
    assert sum(plan.overwritten is not None for plan in plans) > len(SEEDS)


def test_seeded_graphs_of_all_operators_are_the_same_fused_and_step_by_step(plans, monkeypatch):
    monkeypatch.setattr(stretches, "FUSED_VALUES_MIN", 0)
    for seed in SEEDS[:60]:
        chain = Chain(random := Random(seed), 12)
        compare(chain.graph(), list(chain.feeds.values()), random, seed)
    assert plans


def test_a_group_that_outgrows_its_memory_in_a_chain_is_divided_alike(monkeypatch):
    monkeypatch.setattr(meter, "GROUP_BYTES_MAX", 400_000)
    for seed in SEEDS[:20]:
        expression = Expression(random := Random(seed))
        compare(expression.graph(), list(expression.feeds.values()), random, seed)


@pytest.mark.parametrize("viewer", ["Sum", "Transpose", "Flatten"])
def test_a_value_is_not_overwritten_while_a_view_of_it_lives(viewer, plans):
    nodes = Node("Relu", (0,)), Node(viewer, (1,)), Node("Add", (1, 1))
    x = np.ones((3, 70, 70), np.float32)
    compare(Graph(1, (), nodes, (2, 3)), [x], Random(0), 0)
    assert plans


def test_the_records_of_a_graph_are_bounded(monkeypatch):
    monkeypatch.setattr(stretches, "RECORDED_RESULTS_MAX", 12)
    nodes = Node("Relu", (0,)), Node("Add", (1, 1)), Node("Shape", (2,))
    program = Program(Graph(1, (), nodes, (2, 3)), checked_loops())
    arithmetic, shapes = program._stretches.values()
    for length in range(5000, 5020):
        for _ in range(2):
            assert results(program, [np.ones((1, length), np.float32)])[0][0] is None
        assert 0 < len(arithmetic._plans) <= 4
        assert max(len(arithmetic._charges), len(shapes._records)) <= 4


def test_a_chain_does_not_repeat_small_terms_beyond_its_charge(plans):
    """Fused, each function of the short feed would be calculated for all values of the long one."""
    nodes = (*(Node("Erf", (value,)) for value in range(1, 41)), Node("Add", (41, 0)))
    feeds = [np.ones((2, 20_000, 17), np.float32), np.ones((2, 17), np.float32)]
    compare(Graph(2, (), nodes, (42,)), feeds, Random(0), 0)
    assert not plans


@pytest.mark.parametrize("operator", ["MatMul", "Conv"])
def test_gathered_products_have_the_bits_of_their_definitions(operator):
    """Their factors have tiny values, which count as zero, and end inside a block and a tile."""
    for seed in SEEDS[:30]:
        random, rng = Random(seed), np.random.default_rng(seed)
        depth, width = random.choice([1, 15, 17, 100, 300]), random.choice([1, 5, 49, 200, 400])
        if operator == "Conv":
            shapes = (2, 1, depth, 4, random.randint(3, 6)), (width, depth, 1, random.randint(1, 3))
        else:
            stack = random.choice([(), (2,)])
            shapes = (2, *stack, random.choice([1, 9, 17]), depth), (*stack, depth, width)
        x, w = (np.float32(rng.normal(size=it) * rng.choice([1, 1e-12], it)) for it in shapes)
        if seed % 3 == 0:
            w = np.rint(4 * w)
        feeds = [disguised(with_edges(x, random) if seed % 2 else x, random)]
        graph = one_node(operator, w)
        compiled, defined = Program(graph, checked_loops()), Program(graph, reference)
        assert results(compiled, feeds) == results(defined, feeds), seed


@on_x86
def test_the_sums_of_a_gathered_product_stay_in_the_registers_of_avx2():
    """A sum on the stack halves the speed, which a processor with more registers never shows."""
    variables = os.environ | {"NUMBA_CPU_NAME": "haswell", "NUMBA_CPU_FEATURES": "+avx2,+fma"}
    command = [sys.executable, "-m", "tests.graphs.inner_loops"]
    assert not subprocess.check_output(command, env=variables, cwd=ROOT, text=True).strip()
