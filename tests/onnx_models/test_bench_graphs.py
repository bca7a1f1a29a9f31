"""`aios bench batch --part onnx`, with a tiny model. No time is judged."""

import numpy as np
import onnx
import pytest

from compute.formats.onnx.importing import import_onnx
from testnet.lab.bench.graphs import comparing, part
from testnet.lab.bench.graphs.rows import vary_rows

MODEL = """
<ir_version: 9, opset_import: ["": 18, "ai.onnx.ml": 1]>
tiny (float[N, 2] X) => (seq(map(int64, float)) scores) {
    shares = Softmax(X)
    scores = ai.onnx.ml.ZipMap<classlabels_int64s = [0, 1]>(shares)
}
"""


@pytest.fixture(autouse=True)
def single_calls(monkeypatch):
    monkeypatch.setattr(comparing, "TURN_S_MIN", 0)


def test_a_model_with_a_zipmap_is_compared_on_varied_rows(tmp_path):
    onnx.save(onnx.parser.parse_model(MODEL), path := tmp_path / "tiny.onnx")
    (sample := tmp_path / "tiny.input.csv").write_text("X_0,X_1\n0.5,1\n2.5,2\n")
    rows = vary_rows(sample, import_onnx(path).inputs, 100)["X"]
    assert (len(set(rows[:, 0])), set(rows[:, 1])) == (100, {1, 2})
    figures, _ = part.measure_model(path)
    assert (figures["same_bits"], figures["same_classes"]) == (1, 1)
    assert figures["difference_ppm"] < 1


def test_other_outputs_show_in_the_figures():
    theirs = [[np.array([1.0, 4.0])], [np.array([2.0, 1.0])]]
    figures = comparing.compare_outputs([theirs[0], [np.array([2.0, 3.0])]], theirs, True)
    assert figures == {"difference_ppm": 500_000, "same_classes": 0.5}


def test_the_rows_of_the_tiny_nodes_really_run_apart():
    graph, inputs = part.COSTLY_GRAPHS["tiny_sums_apart"]()
    outcomes = comparing.run_rows(part.Program(graph, part.checked_loops()), inputs)
    assert [len(outcome.rows) for outcome in outcomes] == [1] * 8
