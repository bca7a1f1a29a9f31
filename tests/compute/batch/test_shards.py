"""A folder or several files give the output of one file with their rows."""

import gzip
import json
import os
from io import FileIO
from pathlib import Path

import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import trio
from pyarrow import feather

from compute.batch.api import ReadingOptions, choose_model, read_record
from compute.batch.shard_files import list_shards
from compute.batch.shards import list_row_folders, open_cells
from compute.batch.sources import hash_source, name_sources, open_sources
from compute.sdk.batches import open_batch
from compute.sdk.trainings import FitOptions, open_training
from compute.verify.batch import verify_job
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import ANY_PURPOSE
from p2p_aios.tables.s3 import uploading
from tests.compute.batch.local_runs import chat_line, predictor
from tests.compute.features.samples import DOCUMENT
from tests.compute.images.pictures import write_model, write_photos
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.s3_server import bucket as bucket
from tests.s3_server import s3_server as s3_server

FRAME = pd.DataFrame(
    {
        "id": range(6),
        "Age": [52.5, None, 1.125, 40.375, 1234.5, 7.25],
        "Home town": ["Oslo", "Lima", "Köln", "Oslo", None, "Lima"],
        "Joined": pd.date_range("2024-01-02", periods=6).date,
        "Note": ["call; back", "1.5", "1,5", "a, b", "back", "call"],
        "price": [0.1, 2.0, 3.75, 0.3, 5.0, 6.0],
        "paid": [True, False] * 3,
    }
)
DOTTED = FRAME.assign(Joined=[f"{day:%d.%m.%Y}" for day in FRAME.Joined])
SAVERS = {
    "german.csv": lambda rows, to: DOTTED.loc[rows.index].to_csv(
        to, sep=";", decimal=",", index=False
    ),
    "quoted.csv": lambda rows, to: rows.to_csv(to, decimal=",", index=False),
    "semicolons.csv": lambda rows, to: rows.to_csv(to, sep=";", index=False),
    "wide.tsv": lambda rows, to: rows.to_csv(to, sep="\t", encoding="utf-8-sig", index=False),
    "turned.csv.gz": lambda rows, to: (
        rows.iloc[:, ::-1].rename(columns=str.upper).to_csv(to, index=False)
    ),
    "narrow.parquet": lambda rows, to: rows.astype(
        {"id": "int32", "price": "float32", "Home town": "category"}
    ).to_parquet(to, index=True),
    "lines.json": lambda rows, to: rows.astype({"Joined": str}).to_json(
        to, orient="records", lines=True
    ),
    "rows.feather": lambda rows, to: rows.to_feather(to),
}
ONE, TWO = "id,text\n1,a\n", "id,text\n2,b\n"


@pytest.fixture(autouse=True)
def inside(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()


@pytest.fixture(scope="module")
def bert(tmp_path_factory):
    return write_pretrained(tmp_path_factory.mktemp("bert"), BERT)


def put(files, folder="in"):
    for name, content in files.items():
        with uploading(f"{folder}/{name}") as path:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content.encode() if isinstance(content, str) else content)


def run(source, model, *keep, out="out.jsonl", task="embed", **table):
    """Returns the output and the notes."""
    options = ReadingOptions(keep=keep, table=TableOptions(**table))
    chosen = predictor(DOCUMENT) if task == "predict" else choose_model(task, model)
    with open_batch(task, source, model, out, options, overwrite=True, chosen=chosen) as batch:
        batch.run_here()
    return Path(out).read_bytes(), "\n".join(batch.notes)


def kept(source, model, name="id", **options):
    return [json.loads(line)[name] for line in run(source, model, name, **options)[0].splitlines()]


def differences(out="out.jsonl", source=None):
    return trio.run(verify_job, None, out, source).differences


@pytest.mark.parametrize("place", [0, 2, 4])
@pytest.mark.parametrize("name", SAVERS)
def test_a_shard_from_another_program_changes_no_byte(name, place):
    FRAME.to_csv("clean.csv", index=False)
    for start in {0, 2, 4} - {place}:
        FRAME[start : start + 2].to_csv(f"in/{start}.csv", index=False)
    SAVERS[name](FRAME[place : place + 2], f"in/{place}-{name}")
    clean, joined = (
        run(source, "model", *FRAME, task="predict", out="out.parquet")[0]
        for source in ("clean.csv", "in")
    )
    assert pq.read_table(pa.BufferReader(joined)) == pq.read_table(pa.BufferReader(clean))
    assert joined == clean


def test_no_decimal_mark_is_guessed_from_a_shard_of_another_kind(bert):
    put({"1.csv": "n,text\n1.5,a\n", "2.csv": "n;text\n1,234;b\n"})
    with pytest.raises(Invalid, match=r"ambiguous: .*in/2.csv, column 'n'"):
        run("in", bert, "n")
    assert kept("in", bert, "text") == ["a", "b"]
    assert kept("in", bert, "n", decimal=",") == [1.5, 1.234]
    assert kept("in", bert, "n", decimal=".") == [1.5, 1234]
    assert kept("in", bert, "n", text=("n",)) == ["1.5", "1,234"]
    put({"3.csv": "n;text\n1.000,5;c\n"})
    assert kept("in", bert, "n") == [1.5, 1.234, 1000.5]


def test_each_shard_has_its_notation_of_dates(bert):
    days = ("2024-02-01", "1.2.2024", "01 Feb 2024", "2024/2/1", "NA", "02/01/2024")
    put({f"{n}.csv": f"day,text\n{day},a\n" for n, day in enumerate(days)})
    with pytest.raises(Invalid, match=r"ambiguous: .*in/5.csv, column 'day'"):
        run("in", bert, "day")
    assert kept("in", bert, "text") == ["a"] * 6
    assert kept("in", bert, "day", day_first=True)[-1] == "2024-01-02"
    put({"6.csv": "day,text\n02/13/2024,a\n"})
    assert kept("in", bert, "day") == [*["2024-02-01"] * 4, None, "2024-02-01", "2024-02-13"]


def test_no_row_is_lost_where_shards_meet(bert):
    put({"a/1.csv": ONE, "a/2.csv": "id,text\nunknown,\n3,c\n"})
    assert kept("in/a", bert) == ["1", "unknown", "3"]
    put({"b/1.csv": 'text\na\n""\n', "b/2.csv": "text\nb\n\n"})
    assert kept("in/b", bert, "text") == ["a", None, "b"]
    put({f"c/{n}.csv": f"mass,text\nkg,\n{n},a\n" for n in (1, 2)})
    assert kept("in/c", bert, "mass") == [1, 2]


def test_all_rows_decide_a_type(bert):
    put({"1.csv": 'id,tags,text\n7,"1,2",a\n8,3,a\n', "2.csv": "id;tags;text\n007;1,2,3;b\n"})
    assert kept("in", bert) == ["7", "8", "007"]
    assert kept("in", bert, "tags") == ["1,2", "3", "1,2,3"]


def test_a_folder_is_read_in_order_and_tells_what_it_leaves_out(bert):
    silent = ("_SUCCESS", ".part-2.csv.crc", "._part-2.csv", "README.md", ".git/config")
    told = ("_temporary/0/part-9.csv", ".old.csv", "part-2.csv.bak", "plot.png")
    put(dict.fromkeys((*silent, *told), "id,text\n9,x\n"))
    put({"part-2.csv": ONE, "part-10": TWO, "z/0.json.gz": gzip.compress(b'{"text":"c","id":3}')})
    put({"e.csv": "", "f.csv": "id,text\n", "g.json.gz": gzip.compress(b""), "h.json": "[]"})
    pq.write_table(pa.table({}), "in/i.parquet")
    put({"j.parquet": "", "k.arrow": ""})
    Path("in/z/loop").symlink_to("..")
    assert kept("in", bert) == [1, 2, 3]
    assert run("in", bert)[1].splitlines() == [
        "files that are left out: 4 ('.old.csv', 'part-9.csv', 'part-2.csv.bak', 'plot.png')",
        "shards without rows: 7 ('e.csv', 'f.csv', 'g.json.gz', 'h.json', 'i.parquet', …)",
    ]
    assert not differences()


def test_folders_with_values_are_columns(bert):
    table = pa.table({"text": [*"abc"], "month": [2, 10, 10], "town": ["a/b c", "Köln", None]})
    pq.write_to_dataset(table, "in", ["month", "town"])
    pq.write_table(table, "clean.parquet")
    assert run("in", bert, "month", "town") == run("clean.parquet", bert, "month", "town")


def test_a_saved_dataset_of_hugging_face_is_read(bert):
    put(dict.fromkeys(("dataset_info.json", "state.json", "cache-1f.arrow"), "{}"))
    table = pa.table({"id": [1, 2], "text": ["a", "b"]})
    with pa.ipc.new_stream("in/data-00000-of-00001.arrow", table.schema) as stream:
        stream.write_table(table)
    assert kept("in", bert) == [1, 2]


def test_json_may_lack_a_key_that_has_gaps(bert):
    put({"1.json": '{"text":"a"}', "2.json": '{"text":"b","id":2}\n{"text":"c"}'})
    assert kept("in", bert) == [None, 2, None]


@pytest.mark.parametrize(
    ("name", "content", "code"),
    [
        ("2.csv", "id,body\n2,b\n", "shards_differ"),
        ("2.csv", "2,b\n3,c\n", "shards_differ"),
        ("2.txt", "only a line\n", "shards_differ"),
        ("2.jsonl", '{"id":2}', "shards_differ"),
        ("2.jsonl", "no JSON", "data_file_malformed"),
        ("2.parquet", "PAR1", "data_file_malformed"),
        ("2.arrow", "ARROW1", "data_file_malformed"),
        ("2.csv.gz", gzip.compress(TWO.encode(), mtime=0)[:-9], "data_file_malformed"),
        ("2.orc", "ORC", "data_file_malformed"),
    ],
)
def test_a_bad_shard_is_named(bert, name, content, code):
    put({"1.csv": ONE, name: content})
    with pytest.raises(AiosError, match=f"{code}: .*{Path.cwd()}/in/{name}"):
        run("in", bert)
    assert os.listdir() == ["in"]


def test_only_the_columns_that_are_read_or_kept_must_be_in_all_shards(bert):
    put({"1.csv": ONE, "2.csv": "id,text,more\n2,b,c\n"})
    pd.DataFrame({"id": [3], "text": ["c"]}, pd.Index([9], name="key")).to_parquet("in/3.parquet")
    Path("clean.csv").write_text("id,text\n1,a\n2,b\n3,c\n")
    assert run("in", bert, "id") == run("clean.csv", bert, "id")
    with pytest.raises(Invalid, match=r"shards_differ: .*2.csv has 'more', but .*1.csv has only"):
        run("in", bert, "more")


def test_an_input_of_a_model_must_be_in_all_shards():
    FRAME[:3].to_csv("in/1.csv", index=False)
    FRAME[3:].drop(columns="Age").to_csv("in/2.csv", index=False)
    with pytest.raises(Invalid, match=r"shards_differ: .*1.csv has 'Age'"):
        run("in", "model", task="predict")


def test_an_unread_column_may_have_types_that_cannot_be_joined(bert):
    far = pa.array([2**62], pa.timestamp("s"))
    for number, cells in enumerate((far, [[1]], [{"a": b"x"}], ["word"])):
        with pa.ipc.new_file(
            f"in/{number}.arrow", (rows := pa.table({"text": ["a"], "odd": cells})).schema
        ) as file:
            file.write_table(rows)
    assert kept("in", bert, "text") == ["a"] * 4
    with pytest.raises(Invalid, match="value_unfit"):
        run("in", bert, "odd")


@pytest.mark.parametrize("source", ["in", "in/1.parquet"])
def test_integers_of_128_bits_are_digits_and_change_no_other_column(bert, source):
    columns = {
        "text": ["a", "b", "c"],
        "hash": pl.Series([-(2**100), None, 2**127 - 1], dtype=pl.Int128),
        "hashes": pl.Series([[1], [], None], dtype=pl.List(pl.Int128)),
        "at": pl.Series([0, 1, 2], dtype=pl.Datetime("ms", "Asia/Tokyo")),
    }
    pl.DataFrame(columns).write_parquet("in/1.parquet")
    pl.DataFrame(columns).select("text", "at").write_parquet("clean.parquet")
    assert run(source, bert, "at") == run("clean.parquet", bert, "at")
    assert kept(source, bert, "hash") == [str(-(2**100)), None, str(2**127 - 1)]
    pl.DataFrame(columns).write_ipc("in/2.arrow")
    with pytest.raises(Invalid, match=r"2.arrow.*Int128 of Polars: save it as Parquet"):
        run("in", bert)


@pytest.mark.parametrize("name", ["1.parquet", "1.arrow"])
@pytest.mark.parametrize("is_coded", [False, True])
def test_a_broken_text_fails_its_own_row_if_its_column_is_needed(bert, name, is_coded):
    def errors(source, *keep):
        return [(own or "").partition(":")[0] for own in kept_errors(source, *keep)]

    def kept_errors(source, *keep):
        return [json.loads(line)["error"] for line in run(source, bert, *keep)[0].splitlines()]

    text, note = (
        pa.array(cells).view(pa.string()) for cells in ([b"a", b"\xff", b"c"], [b"", b"", b"\xed"])
    )
    rows = pa.table({"text": text.dictionary_encode() if is_coded else text, "note": note})
    (pq.write_table if name.endswith("parquet") else feather.write_feather)(rows, f"in/{name}")
    put({"2.csv": "TEXT,note\nd,e\n"})
    assert errors("in") == ["", "text_malformed", "", ""]
    assert errors("in", "note") == ["", "text_malformed", "text_malformed", ""]
    assert not differences()
    if name.endswith("parquet"):
        assert errors(f"in/{name}") == ["", "text_malformed", ""]


@pytest.mark.parametrize("source", ["in", "in/1.jsonl"])
def test_a_broken_text_in_json_fails_its_own_row_if_its_key_is_needed(bert, source):
    def read(*keep):
        rows = [*map(json.loads, run(source, bert, *keep)[0].splitlines())]
        assert not differences()
        return rows, [(row["error"] or "").partition(":")[0] for row in rows]

    first = r'{"text" : "ok \ud83d\ude00", "note": ["a\ud83d"], "id": 12345678901234567890123}'
    put({"1.jsonl": first + "\n" + r'{"text":"half \uD83D","id":2}'})
    assert read()[1] == ["", "text_malformed"]
    assert read("note")[1] == ["text_malformed"] * 2
    assert str(read("id")[0][0]["id"]) == "12345678901234567890123"


def test_a_typed_shard_without_rows_needs_no_column(bert):
    put({"1.csv": ONE})
    pq.write_table(pa.table({"other": pa.array([], pa.int64())}), "in/2.parquet")
    assert kept("in", bert) == [1]


def test_an_input_that_would_give_other_rows_is_refused(bert):
    put({"a/1.csv": ONE, "b/1.csv": ONE, "b/_delta_log/0.json": "{}", "c/_SUCCESS": ""})
    put({"d/1.csv": "", "e/1.csv": ONE})
    Path("in/e/2.csv").symlink_to("gone")
    for source, why in (
        (["in/a", "in/c/../a/1.csv"], "this file twice"),
        ("in/b", "deleted rows"),
        (["in/a", "in/c"], "in/c has no table"),
        ("in/d", "in/d: all shards are empty"),
        ("in/e", "2.csv is missing"),
        ("", "name a file"),
    ):
        with pytest.raises(Invalid, match=why):
            run(source, bert)


def test_an_output_never_becomes_input_or_replaces_it(bert):
    put({"1.csv": ONE, "2.csv": TWO, "out.partial.jsonl": '{"id":9,"text":"x"}'})
    with pytest.raises(Invalid, match="partial output of a cancelled or failed batch"):
        differences("in/out.partial.jsonl")
    for out in ("in/out.jsonl", "in/out.jsonl", "in/more/other.jsonl"):
        assert kept("in", bert, out=out) == [1, 2]
    assert not differences("in/out.jsonl")
    for source in ("in", ["in/1.csv", "in/2.csv"]):
        with pytest.raises(Invalid, match="output_is_input"):
            run(source, bert, out="in/more/../2.csv")


def test_the_record_names_several_inputs(bert):
    put({"1.csv": ONE, "a/2.csv": TWO, "_SUCCESS": ""})
    assert kept(names := ["in/a", "in/1.csv", "in/_SUCCESS"], bert) == [2, 1]
    record = read_record("out.jsonl")
    assert (record.input, *record.more_inputs) == name_sources(names)
    assert not differences()
    assert differences(source=names[::-1])
    put({"a/3.csv": TWO})
    assert "the input has 3" in differences()[0]


def test_a_changed_shard_changes_the_hash():
    put({"1.csv": ONE})
    with open_sources(name_sources("in"), "out.csv") as path:
        before = hash_source(path)
        put({"later.csv": TWO})
        assert (hash_source(path), len(list_shards(path).files)) == (before, 1)
        put({"1.csv": TWO})
        assert hash_source(path) != before


@pytest.mark.parametrize("task", ["chat", "embed"])
def test_requests_in_shards_are_those_of_one_file(bert, task):
    model = bert if task == "embed" else write_pretrained(Path("model").resolve())
    lines = [chat_line(name) for name in "aba"]
    if task == "embed":
        inputs = zip("aba", ("a", ["b", "c"], "c"), strict=True)
        lines = [json.dumps({"custom_id": id, "body": {"input": own}}) for id, own in inputs]
    put({"0.jsonl": "", "2.jsonl": lines[0], "10.jsonl": "\n".join(lines[1:]).encode("utf-8-sig")})
    Path("clean.jsonl").write_text("\n".join(lines))
    clean = run("clean.jsonl", model, task=task)[0]
    assert b"duplicate_custom_id" in clean
    assert run("in", model, task=task)[0] == clean
    assert not differences()
    put({"11.jsonl": lines[0].replace('"a"', '"ř"').encode("cp1250")})
    with pytest.raises(Invalid, match=r"11.jsonl, line 1.*--encoding"):
        run("in", model, task=task)
    put({"11.jsonl": '{"text":"a"}'})
    with pytest.raises(Invalid, match=r"in/11\.jsonl: requests must be"):
        run("in", model, task=task)


def test_the_path_of_an_image_begins_beside_its_shard():
    write_model(Path("model").resolve())
    write_photos(Path("in"))
    put({"red/t.csv": "path\n0.png\n", "blue/t.csv": "path\n0.png\n"})
    with open_batch("predict", ["in/red/t.csv", "in/blue/t.csv"], "model", "out.csv") as batch:
        batch.run_here()
    assert [*pd.read_csv("out.csv").prediction] == ["red", "blue"]
    assert not differences("out.csv")


def test_many_shards_are_few_parts_and_keep_their_folders():
    put({f"{n}/rows.csv.gz": gzip.compress(b"id,file\n%d,a.png\n" % n) for n in range(300)})
    before = len(os.listdir("/dev/fd"))
    with (
        open_sources(name_sources("in"), "out.csv") as path,
        open_cells(path, TableOptions(), [], ANY_PURPOSE) as cells,
    ):
        assert len(os.listdir("/dev/fd")) < before + 10
        assert [*map(len, cells.read())] == [256, 44]
        assert [int(folder.name) for folder in list_row_folders(cells)] == [*range(300)]
        assert cells.find("id", "299").endswith("in/299/rows.csv.gz, row 1, column 'id'")


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="only Linux has a full device")
def test_a_full_disk_is_not_blamed_on_a_shard(bert, monkeypatch):
    put({"1.csv": ONE, "2.jsonl": '{"id":2,"text":"b"}'})
    monkeypatch.setattr("compute.batch.shards.TemporaryFile", lambda **_: FileIO("/dev/full", "w"))
    with pytest.raises(Unavailable, match=r"file_unwritable: .*TMPDIR.*full"):
        run("in", bert)


def test_a_training_says_that_it_takes_no_shards():
    put({"1.csv": ONE})
    refusal = pytest.raises(Invalid, match="join its shards")
    with refusal, open_training("in", "model", FitOptions(label="id")):
        pass


@pytest.mark.slow
def test_shards_in_s3_are_named_as_there(bert, bucket):
    put({f"k={n}/a b.csv": f"id,text\n{n},a\n" for n in range(12)} | {"_SUCCESS": ""}, bucket)
    put({"1.csv": "id,text,k\n1,a,99\n"})
    assert kept([f"{bucket}/", "in"], bert, "k") == [*range(12), 99]
    assert not differences()
    assert kept([f"{bucket}/k={n}/a b.csv" for n in (3, 1)], bert) == [3, 1]
    out, steps = f"{bucket}/out.csv", []
    put({"out.csv": "id,embedding\n", "out.csv.job.json": "{}"}, bucket)
    with open_sources([bucket], out, lambda *step: steps.append(step)) as path:
        assert len(list_shards(path).files) == 12
    assert steps == sorted(steps)
    assert steps[-1] == ("downloading the input", 1)
    put({"k=1/bad.parquet": "PAR1"}, bucket)
    with pytest.raises(Invalid, match=f"malformed: {bucket}/k=1/bad.parquet: "):
        run(bucket, bert)
