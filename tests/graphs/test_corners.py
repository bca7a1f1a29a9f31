"""Holds rare forms of nodes to ONNX Runtime, and to the promises about refusals and charges."""

import tracemalloc

import numpy as np
import pytest
from onnx import helper

from compute.exact.graph.loops import reference
from compute.exact.graph.program import Program
from compute.exact.transformer.seeded import seeded_floats
from p2p_aios.errors import Invalid
from tests.graphs.beside_runtime import by_row, compare, compare_node, graph_of, load, node_model
from tests.graphs.building import calculate, one_node, run_together, tensor

IMAGE = seeded_floats("image", (1, 1, 1, 7, 20))


def resizing(*scales: float):
    return IMAGE, tensor([[]]), tensor([[1.0, 1.0, *scales]])


@pytest.mark.parametrize("mode", ["linear", "cubic"])
@pytest.mark.parametrize("scale", [0.5, 0.7, 1.5])
def test_corners_are_aligned_as_pytorch_means_it(mode, scale):
    feeds = resizing(scale, scale)
    model = node_model("Resize", *feeds, mode=mode, coordinate_transformation_mode="align_corners")
    assert "ambiguous" in by_row(load(model), *feeds)[0].fault.message
    model.producer_name = "pytorch"
    compare(model, *feeds)


@pytest.mark.parametrize("antialias", [0, 1])
@pytest.mark.parametrize("other", [1.0, 2.0])
def test_a_scale_that_keeps_the_length(antialias, other):
    compare_node("Resize", *resizing(1.1, other), mode="linear", antialias=antialias)


def test_a_rounding_error_breaks_no_tie_between_neighbours():
    compare_node("Resize", *resizing(1.0, 0.3), nearest_mode="round_prefer_ceil")


def test_clip_without_a_bound_gives_finite_numbers():
    compare_node("Clip", tensor([[np.inf, -np.inf, np.nan, 1.0]]))


def test_an_empty_sequence_ends_in_a_state_of_zeros():
    x, weights = np.ones((1, 2, 1), np.float32), [[[1.0]]]
    _, last = calculate("RNN", x, weights, weights, None, [0, 1], x, outputs=2, hidden_size=1)
    assert last.ravel().tolist() == pytest.approx([0, np.tanh(2)])


@pytest.mark.parametrize(
    ("name", "attributes"),
    [
        ("Scaler", {"offset": [0.0], "scale": [1.0]}),
        ("FeatureVectorizer", {"inputdimensions": [1]}),
        ("LinearRegressor", {"coefficients": [1.0]}),
    ],
)
def test_long_features_are_rounded_as_by_cast(name, attributes):
    """Rounded once, as only some compilers do, this number would go up."""
    assert calculate(name, [2**60 + 2**36 + 1], **attributes).item() == 2**60


def test_one_refusal_also_names_what_loading_would_find():
    model = node_model("RegexFullMatch", tensor(["a"]), pattern="a{2}")
    model.graph.node.append(helper.make_node("Einsum", ["y"], ["trace"], equation="ii"))
    model.graph.node.append(helper.make_node("Bernoulli", ["trace"], ["z"]))
    model.graph.output[0].name = "z"
    with pytest.raises(Invalid, match=r"Bernoulli; Einsum: only .*; RegexFullMatch: only"):
        graph_of(model)


def test_a_view_of_texts_pays_for_the_copy_that_it_may_need():
    def work(x):
        return Program(one_node("Squeeze", x, fed=0), reference).loading_cost.work

    assert work(tensor(["a"] * 100_000)) > 10 * work(np.arange(100_000))


@pytest.mark.parametrize(("name", "width"), [("Conv", 2), ("ConvTranspose", 1)])
def test_many_tiny_groups_keep_no_more_memory_than_is_charged(name, width):
    graph = one_node(name, np.ones((1000 * width, 1, 1), np.float32), group=1000)
    program = Program(graph, reference)
    tracemalloc.start()
    try:
        assert not run_together(program, [np.ones((1, 1, 1000, 1), np.float32)])[0].fault
        kept_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert kept_bytes < program.loading_cost.memory_bytes + 50_000
