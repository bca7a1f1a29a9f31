"""Compares models of tables and texts with ONNX Runtime."""

from copy import deepcopy
from typing import Any

import numpy as np
import onnxruntime
from onnx import ModelProto, TensorProto, helper

from compute.exact.graph.form import Graph, Tensor
from compute.exact.graph.known import checked_loops
from compute.exact.graph.loops import reference
from compute.exact.graph.program import Outcome, Program
from compute.formats.onnx.importing import import_proto
from compute.formats.onnx.importing.opsets import DOMAINS


def node_model(operator: str, *feeds: Tensor, **attributes: Any) -> ModelProto:
    inputs = [
        helper.make_tensor_value_info(f"x{at}", helper.np_dtype_to_tensor_dtype(x.dtype), None)
        for at, x in enumerate(feeds)
    ]
    names = ["label", "scores"] if operator.endswith("Classifier") else ["y"]
    domain = DOMAINS.get(operator, "")
    node = helper.make_node(operator, [x.name for x in inputs], names, domain=domain, **attributes)
    outputs = list(map(helper.make_empty_tensor_value_info, names))
    versions = {"": 20, "ai.onnx.ml": 5 if operator == "TreeEnsemble" else 4, "com.microsoft": 1}
    return helper.make_model(
        helper.make_graph([node], "graph", inputs, outputs),
        ir_version=10,
        opset_imports=[helper.make_opsetid(*version) for version in versions.items()],
    )


def graph_of(model: ModelProto) -> Graph:
    """The runtime infers the types of outputs. The importer needs some, but the graph has none."""
    declared = deepcopy(model)
    for output in declared.graph.output:
        if not output.HasField("type"):
            output.type.tensor_type.elem_type = TensorProto.FLOAT
    return import_proto(declared).graph


def load(model: ModelProto) -> Program:
    return Program(graph_of(model), checked_loops())


def by_row(program: Program, *feeds: Tensor) -> list[Outcome]:
    """Give each row its own outcome, without the hidden axis."""
    outcomes = {
        row: outcome._replace(outputs=tuple(y[place] for y in outcome.outputs))
        for outcome in program.run(feeds)
        for place, row in enumerate(outcome.rows)
    }
    return [outcomes[row] for row in range(len(outcomes))]


def compare(model: ModelProto, *feeds: Tensor) -> None:
    """Each row must get what the runtime gives, and the same bits and cost from the definition."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads, options.log_severity_level = 1, 4
    session = onnxruntime.InferenceSession(model.SerializeToString(), options)
    names = [port.name for port in session.get_inputs()]
    defined = Program(graph_of(model), reference)
    for row, outcome in enumerate(by_row(load(model), *feeds)):
        assert outcome.fault is None
        expected = session.run(None, {name: x[row] for name, x in zip(names, feeds, strict=True)})
        for ours, theirs in zip(outcome.outputs, expected, strict=True):
            _assert_near(ours, theirs)
        if row < 8:
            (alone,) = by_row(defined, *(x[row : row + 1] for x in feeds))
            assert alone.cost == outcome.cost
            assert list(map(_bits, alone.outputs)) == list(map(_bits, outcome.outputs))


def compare_node(operator: str, *feeds: Tensor, **attributes: Any) -> None:
    compare(node_model(operator, *feeds, **attributes), *feeds)


def _assert_near(ours: Tensor, theirs: Any) -> None:
    if isinstance(theirs, list):  # of a ZipMap
        theirs = np.array([list(scores.values()) for scores in theirs], np.float32)
    if theirs.dtype.kind == "f":
        np.testing.assert_allclose(ours, theirs, rtol=1e-4, atol=1e-5, strict=True)
    else:
        np.testing.assert_array_equal(ours, theirs, strict=True)


def _bits(y: Tensor) -> object:
    return y.tolist() if y.dtype == object else y.tobytes()
