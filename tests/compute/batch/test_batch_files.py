import io
import json
import re
from dataclasses import replace
from datetime import date
from decimal import Decimal

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import trio

from compute.batch.api import check_output, choose_model, counting_passes, read_rows, tell_share
from compute.batch.blocks import ROW_BYTES_MAX
from compute.batch.parts import RowResult
from compute.batch.record import ReadingOptions
from compute.export.model import write_predictions
from compute.features.api import mark_types
from compute.features.document import AmountNotation, ColumnType, DateNotation, VectorFeature
from compute.planning.tables import load_rows
from compute.sdk.batches import open_batch
from compute.verify.batch import verify_job
from p2p_aios.errors import Invalid
from tests.compute.batch.local_runs import PLAIN, chat_line, predictor, run_file
from tests.compute.features.samples import DOCUMENT
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.tables.test_reader import workbook

AGE, TOWN, JOINED, NOTE = DOCUMENT.features
NOTED = replace(
    DOCUMENT,
    features=(
        replace(AGE, notation=AmountNotation(",", None)),
        TOWN,
        replace(JOINED, notation=DateNotation(True)),
        NOTE,
    ),
)
GERMAN = (
    "id;age;home_town;joined;note;secret\n=1;52,125;Oslo;13/11/2023;call;s1\n;;;;;\n"
    "007;NA;3;01/02/2024;;s2\nc;1.234,5;Lima;;back;s3\n"
)
TYPED = {
    "id": [1.0, None],
    "Home town": [3, None],
    "Note": pa.array(["a", "b"]).dictionary_encode(),
}
MOMENTS = pa.array([1_700_003_999_999, -4 * 10**12], pa.timestamp("ms", "Europe/Berlin"))


@pytest.fixture(autouse=True)
def small_pieces(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("compute.batch.reading.CELLS_AT_ONCE", 30)
    monkeypatch.setattr("compute.batch.writing.GROUP_ROWS", 2)


@pytest.fixture(scope="module")
def encoder(tmp_path_factory):
    return choose_model("embed", write_pretrained(tmp_path_factory.mktemp("bert"), BERT))


def check_as_predict(source, document, options=PLAIN):
    chosen, wanted = predictor(document), io.BytesIO()
    questions, _, notes = run_file(source, out := source.with_name("out.csv"), chosen, options)
    model = chosen.model.trained.with_decision(
        options.positive, options.threshold and float(options.threshold)
    )
    loaded = load_rows(source, options.table, features=document, keeps_rows=True)
    told = write_predictions(
        model, loaded.table, wanted, options.keep, empty_rows=loaded.empty_rows
    )
    header, *lines = wanted.getvalue().decode().splitlines()
    if not loaded.empty_rows:
        header, lines = f"{header},error", [f"{line}," for line in lines]
    assert out.read_text().splitlines() == [header, *lines]
    assert set(notes) == {note for note in told if not re.search("formulas|without a result", note)}
    return [json.loads(question) for question in questions]


@pytest.mark.parametrize("document", [DOCUMENT, NOTED])
@pytest.mark.parametrize(
    "content",
    [
        GERMAN,
        GERMAN.partition("\n")[0],
        '{"id":1,"age":3,"home town":"3"}\n\n{"id":2,"age":4.125,"joined":"2024-01-02","note":5}',
        TYPED | {"Age": pa.array([40.1, np.inf], pa.float32()), "Joined": MOMENTS},
        TYPED | {"Age": [Decimal("1.234"), Decimal(-999)], "Joined": [date(2024, 1, 2), None]},
        TYPED | {"Age": [True, None], "Joined": [None, None]},
    ],
)
def test_predictions_and_warnings_are_those_of_the_model(tmp_path, document, content):
    if isinstance(content, str):
        (tmp_path / "in").write_text(content)
    else:
        pq.write_table(pa.table(content), tmp_path / "in")
        if content["Joined"] is MOMENTS:
            document = mark_types(document, {"joined": ColumnType.ZONED})
    options = ReadingOptions(keep=("ID",), positive="yes", threshold="0.01")
    sent = check_as_predict(tmp_path / "in", document, options)
    assert all(list(row) == ["Age", "Home town", "Joined", "Note"] for row in sent)


def test_a_vector_keeps_its_order_and_leaves_its_label_here(tmp_path):
    (tmp_path / "in.csv").write_text("z,paid,a\n1,yes,2.5\n")
    (sent,) = check_as_predict(
        tmp_path / "in.csv", replace(DOCUMENT, features=(VectorFeature("x", 2),))
    )
    assert list(sent.values()) == ["1", "2.5"]


@pytest.mark.parametrize("document", [DOCUMENT, NOTED])
def test_a_bad_cell_or_line_spoils_no_other_row(tmp_path, document):
    (tmp_path / "good.csv").write_text(GERMAN)
    (tmp_path / "bad.csv").write_text(GERMAN + "d;old;Oslo;;;\ne;1\nf;1;Oslo;soon;;\n")
    run_file("good.csv", "good.parquet", predictor(document))
    assert len(run_file("bad.csv", "bad.parquet", predictor(document))[0]) == 3
    table = pq.read_table("bad.parquet")
    assert table[:4] == pq.read_table("good.parquet")
    assert table["prediction"].null_count == 4
    errors = [error[:24] for error in table["error"][4:].to_pylist()]
    assert errors == [
        "cell_unfit: column 'age'",
        "row_malformed: the line ",
        "cell_unfit: column 'join",
    ]


@pytest.mark.parametrize(
    ("name", "content", "wanted"),
    [
        ("a.csv", 'body\n007\n\nNA\n""\n\n', ["007", "text_blank", "NA", "text_blank"]),
        (
            "a.csv",
            "text\na\n" + "\n" * 150 + "b\nc,d",
            ["a", *["text_blank"] * 150, "b", "row_malformed"],
        ),
        (
            "a.csv",
            'id,Text\n1,"a\nb"\n\n2, \ntext,id\nc,3\n',
            ["a\nb", "text_blank", "row_empty", "c"],
        ),
        (
            "a.jsonl",
            '{"text":1}\n{"te\n{}\n{"text":"\\ud800"}',
            ["1", "row_malformed", "text_blank", "text_malformed"],
        ),
        ("a.jsonl", "[]\n" * 50 + '{"text":"a"}', [*["row_malformed"] * 50, "a"]),
        ("a.csv", f"text\n{'a' * ROW_BYTES_MAX}\nb", ["question_too_large", "b"]),
    ],
    ids=range(6),
)
def test_each_text_has_its_row(tmp_path, monkeypatch, encoder, name, content, wanted):
    monkeypatch.setattr("p2p_aios.tables.lines.FIRST_BYTES", 64)
    (tmp_path / name).write_text(content)
    rows = read_rows(name, encoder, PLAIN)
    assert [r.error.code if r.error else json.loads(r.question)["text"] for r in rows] == wanted


def test_pandas_reads_vectors_beside_failed_rows(tmp_path, encoder):
    (tmp_path / "in.csv").write_text(f"id,text,none\n1,,\n2,a,\n3,b,\n4,c,\n5,{'b c' * 99},\n")
    fakes = {
        0: RowResult(b"\xff" * encoder.value_bytes),
        1: RowResult(error="\x1b[2J"),
        2: RowResult(),
    }
    options = ReadingOptions(keep=("id", "none"))
    _, results, _ = run_file("in.csv", "out.parquet", encoder, options, fakes)
    frame = pd.read_parquet("out.parquet")
    assert frame["id"].tolist() == [1, 2, 3, 4, 5]
    assert frame["id"][frame["is_cut"]].tolist() == [5]
    assert np.stack(frame["embedding"].dropna()).tobytes() == results[3].value
    codes = [error.partition(":")[0] for error in frame["error"][:4]]
    assert codes == ["text_blank", *["result_malformed"] * 3]


def test_chats_have_the_lines_of_openai(tmp_path):
    lines = {
        chat_line("a", logprobs=True): None,
        json.dumps(json.loads(chat_line("bare"))["body"]): None,
        chat_line("faked"): "result_malformed",
        chat_line("a"): "duplicate_custom_id",
        chat_line("b")[:-1]: "row_malformed",
        chat_line("c", n=2): "unsupported_parameter",
        chat_line("d", "hi" * 999): "context_exceeded",
        chat_line("e", "hi" * 99_999): "question_too_large",
        chat_line("f").replace("chat/completions", "embeddings"): "question_malformed",
        chat_line("\ud800"): "question_malformed",
    }
    (tmp_path / "in.jsonl").write_text("\r\n\r\n".join(lines), "utf-8-sig")
    chosen = choose_model("chat", write_pretrained(tmp_path / "base"))
    sent, results, _ = run_file("in.jsonl", "out.jsonl", chosen, fakes={2: RowResult(b"{}")})
    out = [json.loads(line) for line in (tmp_path / "out.jsonl").read_text().splitlines()]
    assert [line["error"] and line["error"]["code"] for line in out] == list(lines.values())
    assert [line["custom_id"] for line in out[:6]] == ["a", None, "faked", "a", None, "c"]
    assert len({line["id"] for line in out}) == len(lines)
    assert sent[1:] == [sent[1]] * 2
    (choice,) = out[0]["response"]["body"]["choices"]
    assert choice["message"]["content"] == json.loads(results[0].value)["text"]
    assert choice["logprobs"]["content"]
    assert out[2]["response"] is None


@pytest.mark.parametrize("task", ["chat", "embed"])
@pytest.mark.parametrize("content", ["", "\r\n\n"])
def test_an_empty_file_is_refused(tmp_path, encoder, task, content):
    (tmp_path / "in.jsonl").write_text(content)
    is_chat = task == "chat"
    chosen = choose_model(task, write_pretrained(tmp_path / "base")) if is_chat else encoder
    with pytest.raises(Invalid, match="it is empty"):
        list(read_rows("in.jsonl", chosen, PLAIN))


@pytest.mark.parametrize("content", ['[{"text": "a"}]', '[\n"a",\n"b"\n]', "a text\n"])
def test_lines_without_an_object_are_not_called_empty(tmp_path, encoder, content):
    (tmp_path / "in.jsonl").write_text(content)
    with pytest.raises(Invalid, match=r"an array of such objects needs the suffix \.json"):
        list(read_rows("in.jsonl", encoder, PLAIN))


def test_what_cannot_be_written_is_refused_beforehand(encoder):
    with pytest.raises(Invalid, match="must end in"):
        check_output("out.xlsx", encoder, PLAIN)
    with pytest.raises(Invalid, match="two columns 'error'"):
        check_output("out.csv", encoder, ReadingOptions(keep=("error",)))


def test_a_batch_file_of_openai_gives_a_vector_for_each_custom_id(tmp_path):
    model = write_pretrained(tmp_path / "bert", BERT)

    def embed(name, lines):
        source, out = tmp_path / f"{name}.jsonl", tmp_path / f"{name}.parquet"
        source.write_text("\n".join(map(json.dumps, lines)))
        with open_batch("embed", source, model, out) as batch:
            batch.run_here()
        assert not trio.run(verify_job, None, out).differences
        return pq.read_table(out).to_pydict()

    ids, texts = ["007", "NA", "c", "d", "e", "007", "g"], ["a  river", "the sea"]
    bodies = [{"input": own} for own in (texts[0], texts[1:], [7], " ", "\ud800", "again")]
    bodies.append({"input": "short", "dimensions": 2})
    head = {"method": "POST", "url": "/v1/embeddings"}
    lines = [head | {"custom_id": id, "body": body} for id, body in zip(ids, bodies, strict=True)]
    table = embed("requests", lines)
    assert table["custom_id"] == ids
    assert table["embedding"][:2] == embed("texts", [{"text": t} for t in texts])["embedding"]
    assert [error.partition(":")[0] for error in table["error"][2:]] == [
        *("question_malformed", "text_blank", "question_malformed"),
        *("duplicate_custom_id", "unsupported_parameter"),
    ]


def test_a_workbook_with_a_date_serial_gives_the_rows_of_the_last_release(tmp_path):
    cells = [["joined"], [date(2020, 1, 1)], [43832]]
    (path := tmp_path / "in.xlsx").write_bytes(workbook(a=cells))
    dated, serial = read_rows(path, predictor(replace(DOCUMENT, features=(JOINED,))), PLAIN)
    assert b"2020-01-01" in dated.question
    assert (serial.question, serial.error.code) == (None, "cell_unfit")


def test_each_pass_that_checks_the_input_has_its_own_progress():
    passes = {}
    with counting_passes("checking", lambda step, share: passes.setdefault(step, []).append(share)):
        for share in (0, 0.5, 1, 0.2, 1):
            tell_share(share)
    assert passes == {"checking": [0, 0.5, 1], "checking, pass 2": [0.2, 1]}
