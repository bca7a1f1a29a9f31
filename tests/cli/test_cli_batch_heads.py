"""`aios job run` with pretrained classifiers and cross-encoders."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from compute.answers.api import skills_of
from compute.batch.api import choose_model, read_entries, rebuild_results
from compute.batch.parts import RowResult
from compute.batch.record import RequestReader
from p2p_aios.types.answers import Skill
from tests.compute.batch.local_runs import run_file
from tests.compute.batch.test_calculating import results_of
from tests.compute.pretrained.headed import CLASSES, write_classifier, write_reranker

PREDICT = ("predict", "pairs.csv", "--model=classifier", "--text=document")
RERANK = ("rerank", "pairs.csv", "--model=reranker")


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_classifier(tmp_path / "classifier")
    write_reranker(tmp_path / "reranker")
    Path("pairs.csv").write_text(f"Query,document\n007,abba\nb,{'long ' * 99}\nc,\n")


def rows_of(run, *words):
    ran = run("job", "run", *words, "-o", "out.jsonl", "--local", "--overwrite")
    assert ran.code == 0, ran.err
    assert "✓ a local run" in run("verify", "job", "out.jsonl").out
    return [*map(json.loads, Path("out.jsonl").read_text().splitlines())]


def test_classes_are_those_of_the_skill_and_follow_a_threshold(run):
    chosen = choose_model("predict", "classifier")
    (wanted,), _ = skills_of(chosen.model.base)[Skill.CLASSIFY].classify(["abba"])
    likeliest, second, last = (CLASSES[place] for place in (-wanted).argsort())
    first, _, blank = rows_of(run, *PREDICT)
    assert [first[f"probability_{name}"] for name in CLASSES] == pytest.approx(wanted, abs=1e-6)
    assert (first["prediction"], blank["prediction"]) == (likeliest, None)
    for positive, threshold, expected in (likeliest, 0.9999, second), (last, 0.0001, last):
        rows = rows_of(run, *PREDICT, f"--positive={positive}", f"--threshold={threshold}")
        assert rows[0]["prediction"] == expected
    results = results_of(chosen, [{"text": "a"}, {"text": "long " * 99}])
    assert [result.is_cut for result in results] == [False, True]


def test_a_row_tells_that_its_text_was_cut(run):
    Path("long.csv").write_text(f"text\nshort\n{'long ' * 99}\n")
    rows = rows_of(run, "predict", "long.csv", "--model", "classifier")
    assert [row["is_cut"] for row in rows] == [False, True]
    third = replace(choose_model("predict", "classifier"), request_reader=RequestReader.THIRD)
    run_file("long.csv", "old.csv", third)
    assert "is_cut" not in Path("old.csv").read_text()


def test_predictions_replace_only_earlier_predictions(run):
    Path("one.csv").write_text("text\nabba\n")
    predict, out = ("model", "predict", "classifier", "one.csv", "-o", "o.csv"), Path("o.csv")
    out.touch()
    assert [run(*predict).code for _ in range(2)] == [0, 0]
    header = out.read_text().splitlines()[0]
    for content in "id,age\n1,2\n", f"{header},my remark\n", "\nnotes", "\0":
        out.write_text(content)
        assert "[file_exists]" in run(*predict).err
        assert out.read_text() == content
    assert run(*predict, "--overwrite").code == 0
    assert out.read_text().startswith(header)
    run("job", "run", "predict", "one.csv", "--model=classifier", "--local", "-o", "job.csv")
    assert "[file_exists]" in run(*predict[:-1], "job.csv").err


def test_scores_are_those_of_the_skill(run):
    chosen = choose_model("rerank", "reranker")
    skill = skills_of(chosen.model.base)[Skill.RERANK]
    (score,) = skill.scores([skill.encode("007", "abba")]).tolist()
    first, long, blank = rows_of(run, *RERANK, "--keep=Query")
    assert first == {"Query": "007", "score": score, "is_cut": False, "error": None}
    assert long["is_cut"]
    assert blank["error"].startswith("text_blank")
    results_of(chosen, [{"query": "a", "document": text} for text in ("b", "c " * 200, "\ud800")])


@pytest.mark.parametrize("suffix", [".csv", ".jsonl", ".parquet"])
def test_scores_are_rebuilt_from_the_output(suffix):
    out, chosen = Path(f"out{suffix}"), choose_model("rerank", "reranker")
    _, results, _ = run_file("pairs.csv", out, chosen)
    assert rebuild_results(chosen, [*read_entries(out)][1:-1], suffix) == results


@pytest.mark.parametrize(("task", "model"), [("predict", "classifier"), ("rerank", "reranker")])
def test_what_is_not_a_number_is_no_result(task, model):
    chosen = choose_model(task, model)
    Path("one.csv").write_text("query,document,text\na,b,c\n")
    run_file("one.csv", "out.csv", chosen, fakes={0: RowResult(b"\xff" * chosen.value_bytes)})
    assert "result_malformed" in Path("out.csv").read_text()


def test_what_does_not_fit_is_refused(run):
    for code, *words in (
        ("pretrained_misfit", *PREDICT[:2], "--model=reranker"),
        ("pretrained_misfit", *RERANK[:2], "--model=classifier"),
        ("unknown_model", *PREDICT[:2], "--model=clasifier"),
        ("column_missing", *PREDICT[:-1]),
        ("column_missing", *RERANK, "--text=query"),
        ("table_option_wrong", *PREDICT, "--text=Query"),
        ("decision_malformed", *PREDICT, "--threshold=0.5"),
        ("decision_malformed", *PREDICT, "--positive=none"),
    ):
        assert code in run("job", "run", *words, "-o", "out.csv", "--local").err
