"""Pins the places where machines would disagree, or a graph could take more than it pays for."""

import tracemalloc

import numpy as np
import pytest
from numpy import inf, nan

from compute.exact.graph.form import Cost, Graph, Node
from compute.exact.graph.loops import reference
from compute.exact.graph.meter import NODE_WORK
from compute.exact.graph.program import Program
from p2p_aios.errors import Invalid
from tests.graphs.building import calculate, fingerprint, one_node, run_together, tensor

MILLION = 1 << 20
COLUMN, LINE = np.zeros((1 << 16, 1), np.float32), np.zeros((1, 1 << 16), np.float32)


def run(graph, *feeds):
    return run_together(Program(graph, reference), [tensor(x) for x in feeds])


def test_a_row_is_quantized_without_regard_to_the_others():
    small, large = run(one_node("DynamicQuantizeLinear", outputs=3), [[0, 1.0], [0, 1000.0]])
    assert small.outputs[0].tolist() == large.outputs[0].tolist() == [0, 255]


def test_no_axis_reaches_the_other_rows():
    rows = [[1, 2], [10, 20]]
    assert [it.outputs[0].item() for it in run(one_node("ReduceSum"), rows)] == [3, 30]
    for graph in one_node("ReduceSum", [-2]), one_node("Transpose", perm=[-1]):
        assert [it.fault.code for it in run(graph, rows)] == ["graph_failed"] * 2


def test_rows_get_their_own_shapes_and_errors():
    outcomes = run(one_node("ConstantOfShape"), [[2], [1 << 40], [3], [-1], [2]])
    results = [it.fault.code if it.fault else it.outputs[0].shape for it in outcomes]
    assert results == [(2,), "row_too_costly", (3,), "graph_failed", (2,)]


def test_a_group_that_is_too_large_is_divided(monkeypatch):
    graph, rows = one_node("Expand", [1000]), [[1.0], [2.0], [3.0]]
    whole = list(map(fingerprint, run(graph, rows)))
    monkeypatch.setattr("compute.exact.graph.meter.GROUP_BYTES_MAX", 10_000)
    assert list(map(fingerprint, run(graph, rows))) == whole
    assert [len(it.rows) for it in Program(graph, reference).run([tensor(rows)])] == [1, 1, 1]


def test_the_measured_cost_is_the_least_ceiling():
    program, feeds = Program(one_node("Exp"), reference), [np.ones((3, 10))]
    work, memory = cost = run_together(program, feeds)[0].cost
    assert not any(it.fault for it in run_together(program, feeds, cost))
    for ceiling in Cost(work - 1, memory), Cost(work, memory - 1):
        assert {it.fault.code for it in run_together(program, feeds, ceiling)} == {"row_too_costly"}


@pytest.mark.parametrize(
    ("name", "inputs"),
    [
        ("Expand", [1.0, [MILLION, MILLION]]),
        ("Expand", [1.0, [1 << 62, 1 << 62, 0]]),
        ("ConstantOfShape", [[MILLION, MILLION]]),
        ("Reshape", [[], [0, 1 << 50]]),
        ("Tile", [[1.0], [1 << 40]]),
        ("Range", [0, 1 << 40, 1]),
        ("Pad", [[1.0], [0, 1 << 40]]),
        ("OneHot", [[0], 1 << 40, [0, 1]]),
        ("Resize", [[1.0], [], [1e12]]),
        ("Add", [COLUMN, LINE]),
        ("MatMul", [COLUMN, LINE]),
        ("Gather", [LINE, COLUMN.astype(np.int32)]),
    ],
)
def test_a_huge_result_is_refused_before_it_is_allocated(name, inputs):
    tracemalloc.start()
    try:
        (fed,) = run(one_node(name, fed=len(inputs)), *(tensor(x)[None] for x in inputs))
        (constant,) = run(one_node(name, *inputs, fed=0))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert fed.fault.code == constant.fault.code == "row_too_costly"
    assert peak_bytes < 64 * MILLION


def test_outputs_have_one_nan():
    payloads = np.uint32([0x7FC00001, 0xFFC00000, 0x7F800001]).view(np.float32)
    for y in calculate("Transpose", payloads), calculate("Sub", [inf], [inf]):
        assert set(y.view(np.uint32).tolist()) == {0x7FC00000}
    assert calculate("Cast", payloads, to=8).tolist() == ["NaN"] * 3


@pytest.mark.parametrize("source", [np.float32, np.float64])
@pytest.mark.parametrize("to", [2, 3, 4, 5, 6, 7, 12, 13])
def test_floats_saturate_as_integers(source, to):
    y = calculate("Cast", source([nan, inf, -inf, 2.0**64, -1e30, 2.9, -0.9] * 9), to=to)
    low, high = np.iinfo(y.dtype).min, np.iinfo(y.dtype).max
    assert y.tolist() == [0, high, low, high, low, 2, 0] * 9
    assert calculate("Cast", source(high + 1), to=to) == high


@pytest.mark.parametrize("name", ["Min", "Max"])
def test_the_extreme_of_zeros_is_positive(name):
    zeros = tensor([0.0, -0.0] * 21)
    assert not np.signbit(calculate(name, zeros, -zeros)).any()
    assert not np.signbit(calculate(f"Reduce{name}", np.stack([zeros, -zeros]), [1])).any()
    scattered = calculate("ScatterElements", zeros, np.arange(42), -zeros, reduction=name.lower())
    assert not np.signbit(scattered).any()


def test_the_lowest_index_wins_a_tie():
    x = [0.0, 1.0, -0.0, 1.0] * 100
    assert calculate("TopK", x, [200], outputs=2)[1].tolist() == list(range(1, 400, 2))
    assert calculate("TopK", x, [200], outputs=2, largest=0)[1].tolist() == list(range(0, 400, 2))
    assert (calculate("ArgMin", x), calculate("ArgMax", x)) == (0, 1)
    boxes = [[[0.0, 0.0, 1.0, 1.0]] * 400]
    assert calculate("NonMaxSuppression", boxes, [[x]], [5], [0.5]).tolist() == [[0, 0, 1]]


def test_the_last_update_of_a_place_wins():
    assert calculate("ScatterND", [7, 7], [[0]] * 100, np.arange(100)[::-1]).tolist() == [0, 7]


def test_integer_division_has_no_undefined_case():
    least = -(2**63)
    assert calculate("Div", [-7, 7, least], [2, -2, -1]).tolist() == [-3, -3, least]
    assert calculate("Mod", [-7, least], [2, -1]).tolist() == [1, 0]
    for name in "Div", "Mod":
        with pytest.raises(Invalid, match="divided by zero"):
            calculate(name, [1], [0])


def test_a_general_power_costs_more_than_a_usual_one():
    outcomes = run(one_node("Pow", fed=2), np.ones((4, 10_000)), [2, 3, 0.5, 2.5])
    *usual, general = (it.cost.work for it in outcomes)
    assert 10 * max(usual) < general


@pytest.mark.parametrize("graph", [one_node("ReduceMax", [2]), one_node("GlobalMaxPool")])
def test_each_result_of_a_maximum_is_charged(graph):
    (long,), (short,) = (run(graph, np.ones((1, 1, *s))) for s in ((2, 50_000), (50_000, 2)))
    assert 2 * long.cost.work < short.cost.work


def test_each_step_of_a_recurrent_layer_costs_as_much_as_a_node_for_each_gate():
    weights, x = np.ones((1, 4, 1), np.float32), np.ones((1, 50, 1, 1), np.float32)
    (outcome,) = run(one_node("LSTM", weights, weights, hidden_size=1), x)
    assert outcome.cost.work > 50 * 4 * NODE_WORK


def test_long_texts_cost_more_to_compare():
    short, long = run(one_node("Equal", ["a"] * 100), ["a", "a" * 100_000])
    assert 50 * short.cost.work < long.cost.work


@pytest.mark.parametrize("text", ["١", "1_000", "", "1" * 100, "ınf"])
def test_only_plain_numerals_are_cast(text):
    with pytest.raises(Invalid, match="not a number"):
        calculate("Cast", [text], to=1)


def test_chance_loops_and_the_bits_of_floats_are_refused_at_once():
    names = ["Bernoulli", "BitCast", "Loop", "Multinomial", "RandomNormalLike", "Scan"]
    with pytest.raises(Invalid, match="; ".join(names)) as refusal:
        Program(Graph(1, (), tuple(Node(name, (0,)) for name in names), (1,)), reference)
    assert refusal.value.code == "graph_unsupported"


def test_an_operator_without_a_name_is_refused():
    with pytest.raises(Invalid, match=r"graph_unsupported: .*without a name"):
        Program(one_node(""), reference)


def test_a_node_cannot_read_its_own_output():
    with pytest.raises(Invalid, match="before it is made"):
        Program(Graph(1, (), (Node("Add", (0, 1)),), (1,)), reference)
