import json
from dataclasses import replace
from random import Random

import numpy as np
import pytest

from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.batch.parts import decode_results, encode_results
from compute.sdk.pretrained import Assistant, Embedder
from p2p_aios.errors import Invalid
from p2p_aios.types.pretrained import NONE_ALLOWED
from tests.compute.export.training import export
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.compute.pretrained.tuning import chat

GARBAGE = [
    b"",
    b"{}",
    b"[1]",
    b"\xff",
    b'{"text":" "}',
    b'{"text":"\\ud800"}',
    b'{"text":1e999}',
    b'{"\\ud800":1}',
    b"[" * 5000,
]
CELLS = [None, 3, 2.5, 1e300, 10**30, True, "", "7", "1,5", "x", "2024-03-31", "\0", "\ud800", [1]]


def results_of(chosen, records):
    """Each must be what its row gives alone, also among rows that nobody should send."""
    rows = [json.dumps(record).encode() for record in records] + GARBAGE
    together = answer_rows(chosen.spec, chosen.blobs, rows, None)
    assert together == [answer_rows(chosen.spec, chosen.blobs, [row], None)[0] for row in rows]
    assert all(result.error for result in together[len(records) :])
    assert decode_results(encode_results(together), len(rows)) == tuple(together)
    assert len(encode_results(together[:1])) <= chosen.estimate_result_bytes(rows[0])
    return together[: len(records)]


def test_vectors_are_those_of_an_embedder(tmp_path):
    chosen, texts = (
        choose_model("embed", write_pretrained(tmp_path, BERT)),
        ["a", "b c" * 99],
    )
    results = results_of(chosen, [{"text": text} for text in texts])
    wanted = Embedder(tmp_path, as_published=True).embed(texts)[0].astype("<f4")
    assert b"".join(result.value for result in results) == wanted.tobytes()
    assert [result.is_cut for result in results] == [False, True]
    with pytest.raises(Invalid, match="base_not_allowed"):
        answer_rows(chosen.spec, (), [b"{}"], NONE_ALLOWED)
    with pytest.raises(Invalid, match="skill_missing"):
        answer_rows(replace(chosen, name="chat").spec, (), [b"{}"], None)


def test_chats_are_those_of_an_assistant(tmp_path):
    chosen = choose_model("chat", write_pretrained(tmp_path))
    records = [
        {"messages": chat("hi" * n), "max_tokens": 4, "temperature": n % 2, "seed": n}
        for n in (*range(2, 12), 99)
    ]
    first, *_, last = results_of(chosen, records)
    assert (
        json.loads(first.value)["text"]
        == Assistant(tmp_path).answer(chat("hihi"), tokens_max=4).text
    )
    assert last.error == "context_exceeded"


def test_no_code_depends_on_how_deep_python_can_parse(tmp_path):
    spec = choose_model("chat", write_pretrained(tmp_path)).spec
    rows = [b'{"messages":[%s]}' % (b"0," * 5000 + b"[" * n + b"]" * n) for n in (1, 5000)]
    assert {result.error for result in answer_rows(spec, (), rows, None)} == {"question_malformed"}


def test_no_prediction_depends_on_the_types_or_columns_of_other_rows(tmp_path):
    export(tmp_path / "model")
    chosen, chance = choose_model("predict", tmp_path / "model"), Random(0)
    empty = dict.fromkeys(feature.name for feature in chosen.model.trained.features.features)
    records = [empty | {name: cell} for name in empty for cell in CELLS]
    chance.shuffle(records)
    results = results_of(chosen, [*records, dict([*empty.items()][1:])])
    assert {result.error for result in results} == {
        "",
        "cell_unfit",
        "question_malformed",
        "column_missing",
    }
    good = [own for own, result in zip(records, results, strict=False) if not result.error]
    for record, result in zip(good, results_of(chosen, good), strict=True):
        ((z, _),) = chosen.model.trained.output_batches([record])
        assert np.frombuffer(result.value, "<i4").tolist() == z[0].tolist()
    with pytest.raises(Invalid, match="blob_mismatch"):
        answer_rows(chosen.spec, chosen.blobs[::-1], [b"{}"], None)
