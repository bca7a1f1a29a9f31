"""Documents and rows that no buyer's program makes. They get errors, and cost what they pay."""

from contextlib import closing
from dataclasses import replace

import numpy as np
import pyarrow as pa
import pytest

from compute.batch.api import ColumnRows
from compute.exact.graph.form import TEXT, Cost, Graph, Node
from compute.formats.onnx.canonical import encode_graph
from compute.formats.onnx.document import CELLS_MAX
from compute.formats.onnx.sandboxed import SandboxedProgram
from tests.onnx_models.applying import fit, predict, save, table
from tests.onnx_models.applying import here as here

ECHO = "(string[N] s) => (string[N] t) {t = Identity(s)}"


def codes_of(outcomes):
    return [it.fault and it.fault.code for it in outcomes for _ in it.rows]


def test_the_sandbox_takes_no_feed_for_a_weight_and_sends_no_unpaid_texts():
    """Weights are prepared once, so such a feed would change the results of later rows."""
    constants = np.ones((2, 2), np.float32), np.array(["a" * 100_000], TEXT)
    graph = Graph(1, constants, (Node("MatMul", (0, 1)),), (3, 2))
    x = np.ones((2, 2, 2), np.float32)
    with closing(SandboxedProgram(encode_graph(graph))) as program:
        surplus = codes_of(program.run([x, 7 * x]))
        assert {it.outputs[0].max() for it in program.run([x])} == {2}
        assert surplus == ["graph_failed"] * 2
        assert codes_of(program.run([x], Cost(2_000_000, 1 << 24))) == ["row_too_costly"] * 2


def test_a_graph_without_outputs_fails_its_rows():
    save(ECHO)
    task = fit(table("s", "a"))
    mute = replace(task, model=replace(task.model, graph=Graph(1, (), (), ())))
    assert mute.answer([b'{"0":"a"}'])[0].error == "graph_failed"


def test_the_texts_of_a_result_need_room_under_the_ceiling():
    save(ECHO)
    long = "a" * 100_000
    (result,) = fit(table("s", "a")).model.answer([{"s": long}])
    assert result.code == "row_too_costly"
    assert predict(table("s", "a", long))["prediction"] == ["a", long]


def test_an_empty_input_cannot_have_huge_axes():
    save("(float[N,A,B] x) => (int64 y) {y = Size(x)}")
    task = fit(table('{"x": [[1]]}', name="rows.jsonl"))
    results = task.answer([b'{"0":"1,0,4:"}', b'{"0":"1,0,6000000:"}'])
    assert [it.error for it in results] == ["", "question_malformed"]
    (own,) = task.model.document.inputs
    document = replace(task.model.document, inputs=(replace(own, axes=(None, *[1 << 31] * 3)),))
    (answer,) = replace(task.model, document=document).answer([{"x": []}])
    assert answer.code == "question_malformed"


def test_a_row_pays_for_its_cells_whatever_its_ceiling():
    save(ECHO)
    model = fit(table("s", "a")).model
    inputs = (replace(model.document.inputs[0], axes=(CELLS_MAX,)),)
    wide = replace(model, document=replace(model.document, inputs=inputs)).with_ceiling(Cost(1, 1))
    assert wide.row_work > 100 * model.row_work
    assert model.takes_rows(4096)
    assert not wide.takes_rows(4096)


@pytest.mark.parametrize("text", ["", "\0", "a\0", '"\\', "\ufeff", "\uffff\U0010ffff", "[" * 500])
def test_columns_and_json_give_the_same_result(text):
    save(ECHO)
    task, rows = fit(table("s", "a")), ColumnRows(pa.table({"0": [text]}))
    (result,) = task.answer(rows)
    assert result.value[4:].decode() == text
    assert [*task.answer([*rows])] == [result]
