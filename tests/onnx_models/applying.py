"""Writes tiny models from ONNX's own syntax, and applies them to files in this process."""

import json
import shlex
from pathlib import Path

import onnx
import pyarrow.parquet as pq
import pytest

from compute.batch.api import ReadingOptions, choose_model, read_blocks, write_blocks
from p2p_aios.errors import Invalid

WIDE = "(float[N,3] X) => (float[N,3] y) {y = Identity(X)}"
CLASSIFIER = """(float[N,2] X) => (string[N] label, float[N,2] probabilities) {
    label, probabilities = ai.onnx.ml.LinearClassifier<classlabels_strings = ["no", "yes"],
        coefficients = [1.0, 0.0, 0.0, 1.0], intercepts = [0.0, 0.0],
        post_transform = "SOFTMAX">(X)}"""


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))


@pytest.fixture
def aios(run):
    def run_line(line, status=0):
        ran = run(*shlex.split(line))
        assert ran.code == status, ran.out + ran.err
        return ran

    return run_line


def save(graph, path="model.onnx", **documents):
    """documents: JSON files beside it, without their suffix."""
    head = '<ir_version: 9, opset_import: ["" : 20, "ai.onnx.ml" : 3]> model '
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    onnx.save(onnx.parser.parse_model(head + graph), path)
    for name, content in documents.items():
        Path(path).with_name(f"{name}.json").write_text(json.dumps(content))


def table(*lines, name="rows.csv"):
    Path(name).write_text("\n".join(lines) + "\n")
    return name


def fit(source, model="model.onnx", **options):
    return choose_model("predict", model).fitted_to(Path(source), ReadingOptions(**options))


def predict(source, model="model.onnx", notes=None, **options):
    """The columns of the output, with only the code of each error."""
    task, given = fit(source, model, **options), ReadingOptions(**options)
    blocks = read_blocks(source, task, given, ([] if notes is None else notes).append)
    write_blocks("out.parquet", task, given, ((it, task.answer(it.questions)) for it in blocks))
    columns = pq.read_table("out.parquet").to_pydict()
    return columns | {"error": [error and error.partition(":")[0] for error in columns["error"]]}


def refusal(*arguments, **options):
    with pytest.raises(Invalid) as caught:
        predict(*arguments, **options)
    return f"{caught.value.code}: {caught.value.message}"
