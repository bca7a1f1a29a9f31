"""From tables to predictions with the command line, through a chain in one process."""

import csv
import json
from pathlib import Path

import numpy as np
import pyarrow.csv
import pytest
import trio

from compute.models.local_data import load_local_data
from testnet.data.digits import load_digits_split
from tests.compute.export.training import TEST, TRAIN, play_round, register_worker
from tests.compute.lesson import Lesson, open_lesson, teach
from tests.ledger.world import list_tasks

TASK_FILE = """\
rounds = 2
budget = "10"
protection = "none"
features = "features.json"
test_file = "test.csv"
model = { kind = "linear", layers = [7, 3] }
plan = { epochs = 8, batch = 16, learning_rate = 0.3 }
"""


@pytest.fixture
def tables(run, tmp_path, monkeypatch):
    """The current folder has tables, their features, and a task file."""
    monkeypatch.chdir(tmp_path)
    for name, table in (("mine", TRAIN), ("test", TEST), ("new", TEST.drop(["plan"]))):
        pyarrow.csv.write_csv(table, f"{name}.csv")
    Path("task.toml").write_text(TASK_FILE)
    return run("learn", "features", "mine.csv", "--label", "plan")


def error_of(ran):
    assert ran.code, ran.out
    return ran.err.splitlines()[-1]


def submit(run, node, *options):
    """Submit task.toml, and train on the file of `aios learn rows`."""
    assert run("learn", "rows", "mine.csv", "-o", "mine.npz").code == 0
    data = load_local_data(Path("mine.npz"))
    node.call(register_worker, node.backend)

    def open_tasks():
        with node.backend.chain.state() as state:
            return list(list_tasks(state))

    async def train():
        while not (tasks := open_tasks()):
            await trio.sleep(0.01)
        await node.stop()
        for number in range(2):
            await play_round(node.backend, tasks[0].id, number, data)
        await node.begin()

    node.call(node.start, train)
    return run("learn", "submit", "task.toml", "--key", "alice", *options)


def test_the_choices_are_printed(tables):
    lines = [line.split() for line in tables.out.splitlines()]
    assert ["town", "category", "Köln,", "Lima,", "Oslo"] in lines
    assert ["country", "left", "out", "it", "is", "constant"] in lines
    assert "[7, 64, 3]" in tables.out
    assert "this file is public" in tables.err


@pytest.mark.usefixtures("keys", "tables")
def test_from_tables_to_predictions(run, node, monkeypatch):
    followed = submit(run, node, "--follow")
    folder = followed.out.splitlines()[-1].removeprefix("the model is saved in ")
    shown = run("model", "show", folder, "--json").json
    task = shown["task"]
    assert folder == f"model-{task[:8]}"
    on_chain = run("model", "show", task, "--json").json
    assert on_chain.pop("kept") == "for ever"
    assert on_chain | {"folder": folder} == shown
    by_task = run("model", "predict", task, "new.csv").out
    Path("other.json").write_text(Path("features.json").read_text().replace("Oslo", "Rome"))
    for command in (("show", task), ("export", task), ("predict", task, "new.csv")):
        assert "features_misfit" in error_of(run("model", *command, "--features", "other.json"))
    assert run("model", "show", task, "--features", "features.json").code == 0
    assert "model_folder_taken" in error_of(run("model", "export", task, "-o", folder))
    assert run("model", "export", task, "-o", folder, "--force", "--with-rounds").code == 0
    assert "a model folder already" in error_of(run("model", "export", folder, "-o", "again"))

    with monkeypatch.context() as offline:
        offline.setattr("p2p_aios.sdk.Client.__init__", None)
        done = run("model", "predict", folder, "new.csv", "-o", "out.csv", "--json")
        assert done.json == {"file": "out.csv", "rows": 120}
        assert "its 2 settled rounds give the same results" in run("verify", "model", folder).out
        assert "town" in run("model", "show", folder).out
    assert Path("out.csv").read_bytes().decode() == by_task
    rows = list(csv.DictReader(by_task.splitlines()))
    labels = TEST["plan"].to_pylist()
    correct = sum(row["prediction"].lstrip("'") == y for row, y in zip(rows, labels, strict=True))
    assert correct == shown["best"]["score"]["correct"] > 100

    rule = "--positive", "senior", "--threshold", "0.1"
    lowered = csv.DictReader(run("model", "predict", folder, "new.csv", *rule).out.splitlines())
    for row in lowered:
        assert (row["prediction"] == "senior") == (float(row["probability_senior"]) >= 0.1)
    assert "recall of 'senior'" in run("model", "score", folder, "test.csv", *rule).out
    blind = run("model", "fairness", folder, "test.csv", "--group=town", *rule[:3], "0.999999999")
    assert "selects nobody" in blind.err
    Path("odd.csv").write_text("town,age,joined\nOslo,inf,\nLima,30,\n")
    assert "1 of 2 values of 'age' are far" in run("model", "predict", folder, "odd.csv").err

    Path("link.csv").symlink_to("new.csv")
    for out in ("new.csv", "link.csv", f"{folder}/features.json"):
        assert "output_is_input" in error_of(run("model", "predict", folder, "new.csv", "-o", out))
    Path("bad.csv").write_text("Town,AGE,joined\nOslo,3,\n\nLima,old,\n")
    failed = run("model", "predict", folder, "bad.csv", "-o", "out.csv")
    assert error_of(failed).endswith("bad.csv, line 4, column 'age': this is no number")
    assert Path("out.csv").read_bytes().decode() == by_task
    Path(folder, "model.onnx").write_bytes(b"")
    assert run("verify", "model", folder, "--json").code == 1


@pytest.mark.usefixtures("keys", "tables")
def test_saving_adds_no_line_for_programs(run, node):
    followed = submit(run, node, "--save", "here", "--json")
    assert [json.loads(line).get("round") for line in followed.out.splitlines()] == [None, 0, 1]
    assert followed.err.startswith("public test rows: ")
    assert followed.err.endswith("\nthe model is saved in here\n")
    again = run("learn", "submit", "task.toml", "--key", "alice", "--save", "here")
    assert "model_folder_taken" in error_of(again)
    assert len(run("learn", "list", "--json").json) == 1


def test_a_running_task_without_features(run, node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    _, test = load_digits_split()
    np.savez("test.npz", x=test.x, y=test.y)
    with node.paused():
        task = node.call(open_lesson, node.backend)
        assert "model_untrained" in error_of(run("model", "export", task.hex()))
        settled = node.call(teach, node.backend, task, Lesson())
        exported = run("model", "export", task.hex(), "--with-rounds")
        assert "unknown_task" in error_of(run("model", "show", "ab" * 32))
    assert "not finished" in exported.err
    assert "numbered columns" in exported.err
    rows = csv.DictReader(run("model", "predict", "model", "test.npz").out.splitlines())
    assert ([int(row["prediction"]) for row in rows] == test.y).sum() == settled.score.correct
    verified = run("verify", "model", "model", "--json").json
    assert (verified["verified"], verified["rounds"]) == (True, 1)
    assert not Path("model/last.safetensors").exists()


@pytest.mark.usefixtures("keys", "tables", "node")
@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("[7, 3]", "[8, 3]", "features_misfit]: the features give 7 inputs"),
        ("[7, 3]", "[7, 2]", "features_misfit]: the label 'plan' has 3 classes"),
        ("test.csv", "new.csv", "column_missing]: new.csv: the table has no column 'plan'"),
        ("features.json", "test.csv", "features_malformed]: test.csv"),
        ("features.json", "none.json", "features_unreadable"),
        ('features = "features.json"', "", "task_malformed]: test_file needs features"),
        ("rounds", 'test_shard_file = "test.csv"\nrounds', "task_malformed]: use either"),
    ],
)
def test_a_task_that_does_not_fit_its_features_is_not_sent(run, old, new, message):
    Path("task.toml").write_text(TASK_FILE.replace(old, new))
    assert message in error_of(run("learn", "submit", "task.toml", "--key", "alice"))
    assert run("learn", "list", "--json").json == []


@pytest.mark.usefixtures("tables", "node")
@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("learn features mine.csv --label plan -o mine.csv", "output_is_input"),
        ("learn features mine.csv --label plans", "is 'plan' meant"),
        ("learn features mine.csv --label plan --kind age", "COLUMN=KIND"),
        ("learn features mine.csv --label plan --goal regression", "line 2, column 'plan'"),
        ("learn rows mine.csv -o features.json", "output_is_input"),
        ("model predict nowhere new.csv", "unknown_model"),
        ("model predict nowhere new.csv -o out.xlsx", "name the file out.csv"),
        ("learn features mine.csv --label plan --kind town=ignore", "file_exists"),
        ("model show .", "unknown_model"),
        ("verify model", "either a model folder or --task"),
    ],
)
def test_wrong_commands(run, line, message):
    assert message in error_of(run(*line.split()))


@pytest.mark.usefixtures("tables")
def test_rows_name_their_features(run):
    again = run("learn", "features", "mine.csv", "--label", "plan", "--json").json
    assert run("learn", "rows", "mine.csv", "--json").json["features"] == again["cid"]


@pytest.mark.usefixtures("tables")
def test_categories_in_another_spelling_are_pointed_out(run):
    assert run("learn", "rows", "mine.csv").err == ""
    Path("other.csv").write_text("age,town,joined,plan\n1,OSL,,basic\n2,,,basic\n3,Oslo,,\n")
    said = run("learn", "rows", "other.csv").err
    assert "1 of 3 values of 'town' are none of the categories" in said
    assert "rows without 'plan' are left out: 1" in said


@pytest.mark.usefixtures("tables")
def test_rows_for_a_regression(run):
    made = run("learn", "features", "mine.csv", "--label", "age", "--force")
    assert "regression" in made.out
    assert run("learn", "rows", "mine.csv").code == 0
    assert np.load("rows.npz")["y"].dtype == np.float32
