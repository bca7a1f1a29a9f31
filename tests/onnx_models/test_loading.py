"""A worker takes document, settings and rows from a stranger, and a buyer its results."""

import random
import subprocess
import sys
from dataclasses import replace

import pytest

from compute.answers.api import load_spec
from compute.batch.api import ReadingOptions, read_blocks
from compute.batch.calculating import make_task
from compute.exact.graph.form import COST_MAX
from compute.formats.onnx.model import OnnxModel
from p2p_aios.errors import Invalid
from tests.onnx_models.applying import CLASSIFIER, fit, save, table
from tests.onnx_models.applying import here as here

LISTS = "(float[N,T] X, string[N] s) => (float[N,T] y, string[N] t) {y = Neg(X) t = Identity(s)}"


@pytest.fixture(params=[CLASSIFIER, LISTS], ids=["even", "lists"])
def batch(request):
    save(request.param)
    task = fit(source := table("X_0,X_1,s", "1,2,ä", "4,3,"))
    (block,) = read_blocks(source, task, ReadingOptions())
    return task, block.questions


def mutate(data, seed, letters=range(256)):
    chance = random.Random(seed)
    at = chance.randrange(len(data))
    return (
        data[:at] + bytes(chance.choices(letters, k=chance.choice([0, 1, 1, 2]))) + data[at + 1 :]
    )


def test_a_row_has_the_same_result_alone_among_bad_rows_and_in_the_sandbox(batch):
    task, good = batch
    rows = [mutate(good[0], seed, b'019,:=A/" {\\') for seed in range(300)]
    rows += [b'{"0":1}', b'{"0":"1,0:","1":""}', b'{"0":"1,0:","1":"\\ud800"}', *good]
    alone = [task.answer([row])[0] for row in rows]
    assert {"", "question_malformed"} <= {result.error for result in alone}
    assert alone[-2:] == [*task.answer(good)]
    loaded = make_task("predict", task.version, load_spec(task.spec, task.blobs, None))
    assert [*loaded.answer(rows)] == alone
    loaded.model.close()


def test_a_changed_document_or_setting_is_refused_or_stays_within_its_terms(batch):
    task, rows = batch
    codes = set()
    for seed in range(1500):
        spec, (document, *graph) = task.spec, task.blobs
        if seed % 2:
            document = mutate(document, seed, [*range(14), 0xF6])
        else:
            spec = replace(spec, settings=mutate(spec.settings, seed, [*range(14), 0xF6]))
        try:
            model = OnnxModel.load(spec, (document, *graph), None)
        except Invalid as fault:
            codes.add(fault.code)
            continue
        model = replace(model, graph=task.model.graph)  # A sandbox for each would take minutes.
        assert len(model.answer([{"X": [1, 2], "s": "a"}])) == 1
        for result in replace(task, model=model).answer(rows):
            assert len(result.value) <= model.terms.result_bytes, seed
            codes.add(result.error)
    assert {"", "graph_malformed", "graph_failed", "question_malformed"} <= codes


def test_ceilings_bound_rows_and_parts(batch):
    task, rows = batch
    for name in "work", "memory_bytes", "result_bytes":
        tight = task.model.with_terms(replace(task.model.terms, **{name: 4}))
        assert {it.error for it in replace(task, model=tight).answer(rows)} == {"row_too_costly"}
    assert task.takes_rows(4096)
    assert [*map(task.model.with_ceiling(COST_MAX).takes_rows, [4, 5])] == [True, False]


def test_a_changed_result_is_unsound_or_fills_one_row(batch):
    task, rows = batch
    value, columns = task.answer(rows)[0].value, task.columns(ReadingOptions())
    assert [*map(task.is_sound, [value, b"", value * 2])] == [True, False, False]
    for changed in filter(task.is_sound, (mutate(value, seed) for seed in range(300))):
        assert [*map(len, columns.cells(changed, is_csv=True))] == [1] * len(columns.names)


def test_a_worker_imports_no_protobuf_and_no_tokenizer():
    code = "import sys, compute.formats.onnx.predicting, compute.formats.onnx.sandboxed"
    modules = subprocess.check_output([sys.executable, "-c", f"{code}; print(*sys.modules)"])
    assert not {b"onnx", b"google.protobuf", b"tokenizers"} & {*modules.split()}
