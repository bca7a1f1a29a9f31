"""`p2p_aios.jobs` without a network: kinds of tables, their values, arguments and working files."""

import json
import os
import re
import time
from pathlib import Path

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from p2p_aios import jobs
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.frames import folders
from p2p_aios.frames.access import find_access
from p2p_aios.frames.copies import ModelRows
from p2p_aios.frames.wishes import reword
from p2p_aios.system.settings import Profile, write_profile
from tests.compute.images.pictures import write_photos
from tests.compute.pretrained.tiny import write_image_model
from tests.jobs.inputs import write_inputs
from tests.jobs.python_page import list_examples
from tests.live.aios_here import AiosHere

pytestmark = pytest.mark.slow
TEXTS = ["b a", None, "", "007", "b a", None]
HERE = {"model": "encoder", "local": True}


@pytest.fixture(scope="module", autouse=True)
def inputs(tmp_path_factory):
    root = tmp_path_factory.mktemp("frames")
    write_inputs(root)
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        patch.setenv("AIOS_HOME", str(root / "home"))
        for name in ("AIOS_RPC", "AIOS_KEY", "AIOS_TOKEN", "AIOS_PROFILE"):
            patch.delenv(name, raising=False)
        yield


def command(*words, out="out.parquet"):
    aios = AiosHere({"AIOS_HOME": os.environ["AIOS_HOME"]})
    status, _, errors = aios.run("job", "run", *words, "--local", "--overwrite", "-o", out)
    assert status == 0, errors
    return pq.read_table(out) if out.endswith(".parquet") else Path(out)


@pytest.fixture(scope="module")
def vectors():
    pq.write_table(pa.table({"body": TEXTS}), "bodies.parquet")
    return command("embed", "bodies.parquet", "--model", "encoder")


@pytest.mark.parametrize(
    ("rows", "kind"),
    [
        (pd.DataFrame(TEXTS), pd.DataFrame),
        (pd.Series(TEXTS, dtype="category"), pd.DataFrame),
        (pl.DataFrame({"body": TEXTS}).lazy(), pl.DataFrame),
        (pl.Series(TEXTS, dtype=pl.Categorical), pl.DataFrame),
        (pa.table({"id": range(6), " Text ": pa.array(TEXTS, pa.string_view())}), pa.Table),
        (pa.table(pl.DataFrame({"a": TEXTS}, {"a": pl.Categorical})), pa.Table),
        (TEXTS, pa.Table),
        (np.array(TEXTS), pa.Table),
        ([{"body": text} for text in TEXTS], pa.Table),
        ({"body": TEXTS}, pa.Table),
        ("bodies.parquet", pa.Table),
        ([Path("bodies.parquet")], pa.Table),
    ],
)
def test_each_kind_of_table_comes_back_with_the_values_of_the_command(vectors, rows, kind, capsys):
    before = {*Path("home/calls").glob("*")}
    result = jobs.embed(rows, **HERE)
    assert type(result) is kind
    assert pa.table(result).to_pylist() == vectors.to_pylist()
    assert "rows without a result: 3" in capsys.readouterr().err
    assert {*Path("home/calls").glob("*")} == before


def test_the_index_and_kept_columns_stay_as_they_are():
    index = pd.MultiIndex.from_tuples([("b", 1), ("a", 2), ("b", 1)], names=["x", "y"])
    cells = {0: [*"abc"], 1: pd.array([1, None, 2**60], "Int64"), "odd": [object(), {}, 3]}
    frame = pd.DataFrame(cells, index)
    result = jobs.embed(frame, text=0, keep=[1, "odd"], **HERE)
    pd.testing.assert_frame_equal(result.iloc[:, :2], frame.iloc[:, 1:])
    polars = pl.DataFrame({"text": ["a"], "id": [7]})
    assert jobs.embed(polars, keep="id", **HERE).columns == ["id", "embedding", "is_cut", "error"]


def test_the_manual_adds_results_to_a_frame_whose_index_repeats():
    frame = pd.concat([pd.DataFrame({"body": ["a", "b"]}), pd.DataFrame({"body": ["b a", "007"]})])
    vectors = jobs.embed(frame, **HERE)
    names = {"frame": frame, "vectors": vectors}
    exec(list_examples()[0].splitlines()[-1], names)
    assert np.array_equal([*names["frame"]["embedding"]], [*vectors["embedding"]])


@pytest.mark.parametrize("rows", [[], pd.DataFrame({"text": ["a"]})[:0], [None, None]])
def test_no_texts_are_no_error(rows):
    assert len(jobs.embed(rows, **HERE)) == len(rows)
    assert len(jobs.chat(rows, model="decoder", local=True)) == len(rows)


@pytest.fixture(scope="module")
def untidy():
    chance, count = np.random.default_rng(1), 240
    x = chance.normal(size=count).round(3)
    columns = {
        " Größe, cm ": np.where(chance.random(count) < 0.1, np.nan, x),
        7: pd.array(chance.choice([1, 2, 30, None], count), "Int64"),
        "ward": pd.Categorical(chance.choice(["b", "a", None], count), ["b", "unused", "a"]),
        "flag": pd.array(chance.choice([True, False, None], count), "boolean"),
        "mixed": chance.choice(np.array([3, 4.5, "?", None], object), count),
        "day": pd.to_datetime(chance.integers(19_000, 20_000, count), unit="D"),
        "band": pd.cut(chance.random(count), 3),
        "sick": np.where(x + chance.normal(size=count) > 0, "yes", "no"),
    }
    frame = pd.DataFrame(columns, chance.permutation(count))
    frame.to_csv("untidy.csv", index=False)
    return frame, jobs.train(frame, label="sick", model="linear", local=True)


def test_an_untidy_frame_trains_and_predicts_as_its_file_does(untidy):
    frame, model = untidy
    command("train", "untidy.csv", "--label", "sick", "--model", "linear", out="sick")
    wanted = command("predict", "untidy.csv", "--model", "sick").to_pandas().set_axis(frame.index)
    wider = frame.iloc[:, ::-1].assign(odd=object(), empty=[{}] * len(frame), z=1j)
    for rows, named in (frame, "sick"), (wider, model):
        pd.testing.assert_frame_equal(jobs.predict(rows, model=named, local=True), wanted)
    assert wanted["prediction"].tolist() == model.predict(frame).tolist()


def test_a_model_brings_its_own_decision(untidy):
    frame, model = untidy
    strict = model.with_decision("yes", 0.9)
    named = jobs.predict(frame, model=model, positive="yes", threshold=0.9, local=True)
    assert named.equals(jobs.predict(frame, model=strict, local=True))
    assert [*named["prediction"]] == [*strict.predict(frame)] != [*model.predict(frame)]


def test_a_model_whose_folder_was_replaced_is_refused():
    houses, same = pl.read_csv("houses.csv"), {"label": "price", "model": "linear", "local": True}
    first = jobs.train(houses, out="twice", **same)
    with pytest.raises(Invalid, match=r"model_folder_taken.*`overwrite=True`"):
        jobs.train(houses, out="twice", **same)
    jobs.train(houses[:150], out="twice", overwrite=True, **same)
    with pytest.raises(Invalid, match="another model by now"):
        jobs.predict(houses, model=first, local=True)


def test_a_model_of_texts_takes_a_list():
    tickets = pd.read_csv("tickets.csv").rename(columns={"text": "body"})
    settings = {"base": Path("encoder"), "epochs": np.int64(1), "rate": 1e-5, "local": True}
    model = jobs.train(tickets, text="body", label="topic", **settings)
    result = jobs.predict(["card 1"], model=model, local=True)
    assert result["prediction"].to_pylist() == [*model.predict({"body": ["card 1"]})]


def test_a_model_that_has_learned_chats_answers():
    roles = "user", "assistant"
    chats = [{"messages": [{"role": own, "content": f"{n}"} for own in roles]} for n in range(60)]
    Path("chats.jsonl").write_text("\n".join(map(json.dumps, chats)))
    model, from_file = (
        jobs.train(rows, base="decoder", epochs=1, local=True)
        for rows in (pd.DataFrame(chats), "chats.jsonl")
    )
    assert [*model.parameters] == [*from_file.parameters]
    answers = jobs.chat(["1"], model=model, request={"max_tokens": 2}, local=True)
    assert answers["error"].to_pylist() == [None]


def test_pairs_and_classes_are_those_of_the_command():
    wanted = command("rerank", "pairs.csv", "--model", "reranker", "--text", "passage")
    pairs = pd.read_csv("pairs.csv")
    scores = jobs.rerank(pairs, text="passage", model="reranker", local=True)
    assert scores.equals(wanted.to_pandas())
    assert jobs.rerank(["abba", "xyz"], query="a", model="reranker", local=True) == wanted[:2]
    classes = jobs.predict(pd.read_csv("texts.csv"), model="classifier", local=True)
    assert classes.equals(command("predict", "texts.csv", "--model", "classifier").to_pandas())


def test_chats_are_those_of_the_command():
    lines = command("chat", "prompts.jsonl", "--model", "decoder", out="a.jsonl").read_text()
    wanted = [json.loads(line)["response"]["body"] for line in lines.splitlines()[:3]]
    chats = [[{"role": "user", "content": text}] for text in "abc"]
    from_file = jobs.chat("prompts.jsonl", model="decoder", local=True)
    assert [*map(json.loads, from_file["response"].to_pylist()[:3])] == wanted
    table = pa.table({"id": range(4), "messages": [*chats, None]})
    for rows in ["a", chats[1], "c", np.nan], table, table.to_pandas(), pl.DataFrame(table):
        result = pa.table(jobs.chat(rows, model="decoder", request={"max_tokens": 3}, local=True))
        assert result["response"].to_pylist() == from_file["response"].to_pylist()
        assert result["error"].is_valid().to_pylist() == [False, False, False, True]


def test_paths_of_images_begin_in_the_working_folder():
    write_photos(Path("photos"))
    model = write_image_model(Path("vision"))
    wanted = command("embed", "photos", "--model", "vision")
    paths = [Path("photos", name) for name in wanted["file"].to_pylist()]
    for rows in "photos", paths, pd.DataFrame({"id": 1, "photo": paths}):
        result = pa.table(jobs.embed(rows, model=model, local=True))
        assert result["embedding"].to_pylist() == wanted["embedding"].to_pylist()


@pytest.mark.parametrize(
    ("rows", "options", "words"),
    [
        (["a"], {"maxcost": 1}, "is `max_cost` meant"),
        *((["a"], {"max_cost": own}, "amount of AIOS") for own in (-1, True, np.nan, np.inf)),
        (["a"], {"quote": True}, "only one of"),
        (["a"], {"model": object()}, "unknown_model"),
        (["a"], {"local": False}, "no node is named"),
        (3, {}, "rows_unfit"),
        (pd.DataFrame(), {}, "no columns"),
        ({"body": ["a"]}, {"text": "bodi"}, "is 'body' meant"),
        (pd.DataFrame([[*"ab"]], columns=["text"] * 2), {}, "both called"),
        ({"text": ["a"], "error": [1]}, {"keep": "error"}, "rename yours"),
        ("pairs.csv", {}, "with `text`"),
    ],
)
def test_a_wrong_call_is_refused_in_the_words_of_python(rows, options, words):
    with pytest.raises(Invalid, match=words):
        jobs.embed(rows, **HERE | options)


def test_flags_of_other_commands_and_names_of_columns_keep_their_spelling():
    same = "the model's column '--text', `aios worker run --price 1`, --allow-batch"
    assert reword(f"{same} or --max-cost") == f"{same} or `max_cost`"


@pytest.mark.parametrize(
    "make",
    [
        list,
        lambda texts: pd.Series(texts, dtype=object),
        lambda texts: {"text": texts, "id": [1, 2, 3]},
        lambda texts: [{"text": text} for text in texts],
    ],
)
def test_a_broken_text_fails_only_its_row(make):
    whole = jobs.embed(["a", "b"], **HERE)["embedding"].to_pylist()
    result = pa.table(jobs.embed(make(["a", "cut \ud83d", "b"]), **HERE))
    assert result["embedding"].to_pylist() == [whole[0], None, whole[1]]
    assert result["error"][1].as_py().startswith("text_malformed: ")
    asked = {"model": "decoder", "request": {"max_tokens": 1}, "local": True}
    answers = pa.table(jobs.chat(make(["a", "cut \ud83d", "b"]), **asked))
    assert answers["error"].is_valid().to_pylist() == [False, True, False]


def test_a_column_that_nothing_reads_stops_no_job():
    houses = pd.read_csv("houses.csv")
    settings = {"label": "price", "model": "linear", "local": True}
    model = jobs.train(houses, **settings)
    wanted = jobs.predict(houses, model=model, local=True)["prediction"].tolist()
    cut = pd.Series(["a", "\ud83d", *["b"] * (len(houses) - 2)], dtype=object)
    wide = pl.Series([2**100] * len(houses), dtype=pl.Int128)
    with_odd = houses.assign(odd=cut), houses.assign(odd=[{}] * len(houses))
    for rows in *with_odd, pl.DataFrame(houses).with_columns(odd=wide):
        assert [*jobs.predict(rows, model=model, local=True)["prediction"]] == wanted
        assert [*jobs.train(rows, ignore="odd", **settings).parameters] == [*model.parameters]
    with pytest.raises(Invalid, match="rows_unfit: row 2, column 'odd': a text of this row is no"):
        jobs.train(with_odd[0], **settings)
    kept = jobs.embed([{"text": "a", "odd": "\ud83d"}], keep="odd", **HERE)
    assert kept["odd"].to_pylist() == ["?"]


@pytest.mark.parametrize("name", ["region", "sales region", "owner's"])
def test_the_advice_to_keep_codes_apart_works_as_it_is_written(name, capsys):
    Path("codes.csv").write_text(f"{name},y\n" + "1.1,a\n1.10,b\n2.5,c\n" * 60)
    settings = {"label": "y", "model": "linear", "local": True}
    jobs.train("codes.csv", **settings)
    advice = re.search(r"apart with `(reading=.*?)`", capsys.readouterr().err)[1]
    keywords = eval(f"dict({advice})", vars(jobs).copy())
    model = jobs.train("codes.csv", **settings, **keywords)
    predicted = jobs.predict("codes.csv", model=model, local=True)["prediction"]
    assert predicted.to_pylist() == ["a", "b", "c"] * 60
    command("train", "codes.csv", "--label", "y", "--model", "linear", "--text", name, out="codes")
    assert command("predict", "codes.csv", "--model", "codes")["prediction"] == predicted


def test_text_keeps_codes_apart_for_a_model_that_reads_no_words():
    rows = {"code": ["1.1", "1.10"] * 60, "y": ["a", "b"] * 60}
    model = jobs.train(rows, label="y", model="linear", text="code", local=True)
    assert [*model.predict(rows)] == rows["y"]


@pytest.mark.parametrize("unit", ["s", "ms", "ns"])
def test_categorical_durations_count_as_seconds(unit):
    seconds = np.arange(1, 121) * 30
    rows = pd.DataFrame({"wait": pd.to_timedelta(seconds, unit="s"), "y": 2.5 * seconds})
    coded = rows.assign(wait=pd.Categorical(rows.wait.dt.as_unit(unit)))
    coded.to_parquet("coded.parquet")
    settings = {"label": "y", "model": "linear", "local": True}
    model = jobs.train(rows, **settings)
    wanted = jobs.predict(rows, model=model, local=True)["prediction"].tolist()
    for given in coded, "coded.parquet":
        assert [*jobs.train(given, **settings).parameters] == [*model.parameters]
        result = pa.table(jobs.predict(given, model=model, local=True))
        assert result["prediction"].to_pylist() == wanted
    kept = jobs.predict("coded.parquet", model=model, keep="wait", local=True)["wait"]
    assert kept.to_pandas().tolist() == rows.wait.tolist()


def test_the_advice_on_a_decimal_mark_names_the_mark():
    point, comma = (f"`reading=TableOptions(decimal='{mark}')`" for mark in ".,")
    assert reword("say --decimal . or --decimal ,, or") == f"say {point} or {comma}, or"


def test_the_keyword_text_is_advised_only_for_the_column_that_a_model_reads():
    keyword = "`reading=TableOptions(text=('id',))`"
    assert reword("to keep them apart, say --text id") == f"to keep them apart, say {keyword}"
    assert reword("as text, with --text id, or --missing").startswith(
        f"as text, with {keyword}, or"
    )
    assert reword("the column to embed with --text: 'a'") == "the column to embed with `text`: 'a'"


def test_rows_are_known_in_any_blocks_and_order():
    def identify(*blocks):
        return ModelRows(lambda: (pa.table(own, ["a", "b"]) for own in blocks), "ab").identity

    whole = identify([["x", None], [1.0, 2.5]])
    assert identify([["x"], [1]], [[None], [2.5]]) == whole
    turned = identify([[None, "x"], [2.5, 1.0]])
    assert (turned.unordered, turned.ordered == whole.ordered) == (whole.unordered, False)
    for other in [["x", ""], [1.0, 2.5]], [["x", None], [2.5, 1.0]]:
        assert identify(other).unordered != whole.unordered


def test_working_files_are_private_and_do_not_pile_up(tmp_path, monkeypatch):
    def leave(days, *marks):
        with folders.hold_folder(folder := folders.name_folder(b"%d" % days)):
            for name in ("output.parts", *marks):
                (folder / name).write_bytes(bytes(4))
        os.utime(folder / "lock", (time.time() - days * folders.DAY_S,) * 2)
        return folder

    monkeypatch.setenv("AIOS_HOME", str(tmp_path))
    monkeypatch.setattr(folders, "RETURNED_BYTES_MAX", 10)
    left = [*(leave(days, folders.RETURNED) for days in (0, 2, 3)), leave(29), leave(31)]
    with folders.hold_folder(running := folders.name_folder()):
        os.utime(running / "lock", (0, 0))
        jobs.embed(["a"], **HERE)
        assert running.exists()
        with pytest.raises(Unavailable, match="account_busy"), folders.hold_folder(running):
            pass
    assert [folder.exists() for folder in left] == [True, True, False, True, False]
    assert running.parent.stat().st_mode & 0o777 == 0o700


def test_a_token_goes_only_to_its_own_node(tmp_path, monkeypatch):
    def find(node=(), profile=None):
        return find_access(node, "", None, None, profile).connect.args

    monkeypatch.setenv("AIOS_HOME", str(tmp_path))
    save_keystore(tmp_path / "keys/own.pem", generate_key(), None)
    saved = Profile(rpc="http://a.invalid", key="own", token="saved")
    write_profile(tmp_path, "own", saved, is_default=True)
    assert find() == (["http://a.invalid"], "saved")
    monkeypatch.setenv("AIOS_RPC", "b.invalid")
    assert find() == (["https://b.invalid"], None)
    monkeypatch.setenv("AIOS_TOKEN", "set")
    assert find() == (["https://b.invalid"], "set")
    assert find("c.invalid") == (["https://c.invalid"], None)
    assert find(profile="own") == (["http://a.invalid"], "saved")
