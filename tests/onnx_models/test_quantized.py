"""A network that is quantized as the manual says runs, and needs version 2 for its convolutions."""

import re
from contextlib import closing
from dataclasses import replace

import numpy as np
import onnxruntime
import pytest
from onnxruntime.quantization import QuantType, quantize_dynamic

from compute.answers.api import ModelUse, load_spec, open_model
from compute.batch.api import ReadingOptions, choose_model, read_blocks
from compute.batch.calculating import make_task
from p2p_aios.errors import Invalid
from tests.onnx_models.applying import fit, save
from tests.onnx_models.applying import here as here

ADVISED = ["MatMul", "Conv"]
FLAGGED = """(string[N] flag) => (int32[N,1,1] y) <uint8[1,2,1] w = {1, 2}, int64[1] last = {2}> {
    hot = ai.onnx.ml.OneHotEncoder<cats_strings = ["False", "True"]>(flag)
    octets = Cast<to = 2>(hot)
    x = Unsqueeze(octets, last)
    y = ConvInteger(x, w)}"""


@pytest.fixture
def cnn(shared):
    return shared / "data/onnx/cnn.onnx"


@pytest.mark.parametrize(
    "options", [{"weight_type": QuantType.QUInt8}, {"per_channel": True, "reduce_range": True}]
)
def test_a_quantized_cnn_gives_what_the_runtime_gives(cnn, options):
    """With other options, the runtime's products saturate on processors without VNNI."""
    quantize_dynamic(cnn, "model.onnx", op_types_to_quantize=ADVISED, **options)
    model = open_model("model.onnx", ModelUse())
    assert {"ConvInteger", "MatMulInteger"} <= {node.operator for node in model.graph.nodes}
    session = onnxruntime.InferenceSession("model.onnx")
    (port,) = session.get_inputs()
    rows = np.random.default_rng(0).random((8, 1, *port.shape[1:]), np.float32)
    for outcome in model.run([rows]):
        for row, y in zip(outcome.rows, outcome.outputs[0], strict=True):
            (right,) = session.run(None, {port.name: rows[row]})
            assert abs(y - right).max() < 0.02 * abs(right).max()


def test_only_version_2_runs_integer_convolutions(cnn):
    quantize_dynamic(cnn, "model.onnx")
    task = fit(source := cnn.with_suffix(".input.csv"))
    assert task.spec.engine.format_version == 2
    rows = next(iter(read_blocks(source, task, ReadingOptions()))).questions
    with closing(load_spec(task.spec, task.blobs, None)) as model:
        results = [*make_task("predict", task.version, model).answer(rows)]
    assert results == [*task.answer(rows)]
    assert not any(result.error for result in results)
    first = replace(task.spec, engine=replace(task.spec.engine, format_version=1))
    for model in load_spec(first, task.blobs, None), replace(task.model, version=1):
        with pytest.raises(Invalid) as caught:
            _ = model.program
        assert str(caught.value) == "graph_unsupported: these operators do not run: ConvInteger"


def test_a_network_whose_convolutions_stay_floats_runs_in_version_1(cnn):
    quantize_dynamic(cnn, "model.onnx", op_types_to_quantize=["MatMul"])
    assert fit(cnn.with_suffix(".input.csv")).spec.engine.format_version == 1


def test_the_refusal_of_a_quantized_lstm_names_the_remedy(cnn):
    quantize_dynamic(lstm := cnn.with_stem("lstm"), "model.onnx")
    with pytest.raises(Invalid, match=re.escape(f"op_types_to_quantize={ADVISED}")):
        open_model("model.onnx", ModelUse())
    quantize_dynamic(lstm, "model.onnx", op_types_to_quantize=ADVISED)
    assert fit(lstm.with_suffix(".input.csv")).spec.engine.format_version == 1


def test_a_graph_of_version_2_has_no_former_model():
    save(FLAGGED)
    task = choose_model("predict", "model.onnx")
    assert task.spec.engine.format_version == 2
    assert task.model.find_former() is None
