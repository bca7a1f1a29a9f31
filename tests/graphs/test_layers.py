"""Layers of networks with seeded options, beside ONNX Runtime and beside their definitions."""

import numpy as np
import onnxruntime
import pytest
from onnx import TensorProto, helper, numpy_helper

from compute.exact.graph.known import KNOWN_HASH, checked_loops, hash_cases, list_cases
from compute.exact.graph.loops import reference
from compute.exact.graph.program import Program
from compute.formats.onnx.importing import import_proto

ROWS = 3
SEEDS = range(25)


def floats(rng, *shape):
    return rng.normal(size=shape).astype(np.float32)


def ints(rng, least, most, count):
    return rng.integers(least, most + 1, count).tolist()


def make_model(operator, x, *weights, outputs=1, **attributes):
    names = ["" if w is None else f"w{at}" for at, w in enumerate(weights)]
    results = [f"y{at}" for at in range(outputs)]
    kind = TensorProto.FLOAT if x.dtype == np.float32 else TensorProto.INT32
    graph = helper.make_graph(
        [helper.make_node(operator, ["x", *names], results, **attributes)],
        "layer",
        [helper.make_tensor_value_info("x", helper.np_dtype_to_tensor_dtype(x.dtype), x.shape[1:])],
        [helper.make_tensor_value_info(name, kind, None) for name in results],
        [numpy_helper.from_array(w, name) for w, name in zip(weights, names, strict=True) if name],
    )
    return helper.make_model(graph, opset_imports=[helper.make_opsetid("", 21)], ir_version=10)


def run(model, x, loops=None):
    rows = {}
    for outcome in Program(import_proto(model).graph, loops or checked_loops()).run([x]):
        assert outcome.fault is None
        rows.update(zip(outcome.rows, zip(*outcome.outputs, strict=True), strict=True))
    return [rows[at] for at in range(len(x))]


def compare(operator, x, *weights, **attributes):
    model = make_model(operator, x, *weights, **attributes)
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(model.SerializeToString(), options)
    for row, outputs in zip(x, run(model, x), strict=True):
        (defined,) = run(model, row[None], reference)
        for y, alone, peer in zip(outputs, defined, session.run(None, {"x": row}), strict=True):
            assert y.tobytes() == alone.tobytes()
            np.testing.assert_allclose(y, peer, rtol=1e-4, atol=5e-5, strict=True)


def test_the_definitions_give_the_known_hash():
    assert hash_cases(list_cases(), reference) == KNOWN_HASH


@pytest.mark.parametrize("operator", ["Conv", "ConvTranspose"])
def test_convolutions(operator):
    for rng in map(np.random.default_rng, SEEDS):
        rank, group = int(rng.integers(1, 4)), int(rng.choice([1, 1, 2, 19]))
        inputs, outputs = (1, 1) if group == 19 else (rng.choice([1, 3]), rng.choice([1, 2, 50]))
        options = {"group": group, "strides": ints(rng, 1, 3, rank)}
        if rng.random() < 0.3:
            options["auto_pad"] = str(rng.choice(["SAME_UPPER", "SAME_LOWER", "VALID"]))
        else:
            options |= {"pads": ints(rng, 0, 2, 2 * rank), "dilations": ints(rng, 1, 2, rank)}
        sides = (group * outputs, inputs) if operator == "Conv" else (group * inputs, outputs)
        x = floats(rng, ROWS, 2, group * inputs, *ints(rng, 5, 7, rank))
        w = floats(rng, *sides, *ints(rng, 1, 3, rank))
        compare(operator, x, w, floats(rng, group * outputs), **options)


def test_a_convolution_of_several_strips_and_blocks():
    rng = np.random.default_rng(0)
    compare("Conv", floats(rng, ROWS, 1, 50, 23, 23), floats(rng, 5, 50, 3, 3) / 9, pads=[1] * 4)


@pytest.mark.parametrize("operator", ["MaxPool", "AveragePool"])
def test_pools(operator):
    for rng in map(np.random.default_rng, SEEDS):
        rank = int(rng.integers(1, 4))
        options = {
            "kernel_shape": ints(rng, 2, 3, rank),
            "strides": ints(rng, 1, 3, rank),
            "pads": ints(rng, 0, 1, 2 * rank),
            "dilations": ints(rng, 1, 2, rank),
            "ceil_mode": int(rng.integers(2)),
        }
        if operator == "AveragePool":
            options["count_include_pad"] = int(rng.integers(2))
        compare(operator, floats(rng, ROWS, 2, 3, *ints(rng, 5, 8, rank)), **options)


@pytest.mark.parametrize(("operator", "gates"), [("RNN", 1), ("GRU", 3), ("LSTM", 4)])
def test_recurrent_layers(operator, gates):
    for rng in map(np.random.default_rng, SEEDS[:10]):
        direction = str(rng.choice(["forward", "reverse", "bidirectional"]))
        sides, size = 1 + (direction == "bidirectional"), int(rng.choice([3, 17]))
        options = {"linear_before_reset": int(rng.integers(2))} if operator == "GRU" else {}
        states = [floats(rng, sides, 2, size) for _ in range(1 + (operator == "LSTM"))]
        compare(
            operator,
            floats(rng, ROWS, 4, 2, 5),
            floats(rng, sides, gates * size, 5),
            floats(rng, sides, gates * size, size) / 3,
            floats(rng, sides, 2 * gates * size),
            np.array([2, 4], np.int32) if rng.integers(2) else None,
            *states,
            outputs=1 + len(states),
            hidden_size=size,
            direction=direction,
            **options,
        )


@pytest.mark.parametrize(
    ("equation", "left", "right"),
    [
        ("abc,cde->abde", (1, 4, 5), (5, 2, 3)),
        ("aecd,abcd->acbe", (2, 3, 4, 5), (2, 6, 4, 5)),
        ("...ij,...jk", (2, 3, 4), (1, 4, 5)),
        ("ijx,jky->ki", (2, 3, 4), (3, 5, 6)),
    ],
)
def test_einsum(equation, left, right):
    rng = np.random.default_rng(0)
    compare("Einsum", floats(rng, ROWS, *left), floats(rng, *right), equation=equation)


def test_long_integer_products_are_exact():
    rng = np.random.default_rng(0)
    x, w = (rng.integers(250, 256, shape, np.uint8) for shape in ((ROWS, 2, 999), (999, 50)))
    got = run(make_model("MatMulInteger", x, w, np.array(1, np.uint8)), x)
    assert np.array_equal([y for (y,) in got], (x.astype(int) - 1) @ w)


@pytest.mark.parametrize("operator", ["Relu", "Sigmoid", "Tanh", "Erf"])
def test_activations_take_infinities(operator):
    compare(operator, np.array([[-np.inf, np.inf, 1e-42, *np.linspace(-12, 12, 999)]], np.float32))


def test_a_mask_of_minus_infinity_gets_no_weight():
    x = np.array([[0, -np.inf, -3.4e38, 0]], np.float32)
    assert run(make_model("Softmax", x), x)[0][0].tolist() == [0.5, 0, 0, 0.5]


@pytest.mark.parametrize(
    ("operator", "shape"),
    [("MatMul", (2, 2)), ("MatMul", (1, 2, 2)), ("Conv", (2, 2, 1)), ("Conv", (2, 1, 1))],
)
def test_tiny_factors_count_as_zero_so_that_no_sum_is_subnormal(operator, shape):
    options = {"group": 2 // shape[1]} if operator == "Conv" else {}
    for left, right, counts in ((-40, -40, True), (-41, 0, False), (0, -41, False)):
        x, w = np.full((1, 1, 2, 2), 2.0**left, np.float32), np.full(shape, 2.0**right, np.float32)
        ((y,),) = run(make_model(operator, x, w, **options), x)
        assert y.any() == counts
