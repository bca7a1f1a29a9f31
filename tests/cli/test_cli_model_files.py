"""Messages about a model that the user has brought."""

from pathlib import Path

import pytest

from compute.batch.calculating import choose_model
from tests.compute.pretrained.tiny import BERT, write_pretrained


@pytest.mark.usefixtures("node", "keys")
@pytest.mark.parametrize("file", ["./own.model", "trees/xgboost.json"])
def test_a_file_is_said_to_have_an_unsupported_format(run, tmp_path, monkeypatch, file):
    monkeypatch.chdir(tmp_path)
    Path("trees").mkdir()
    Path(file).write_text("{}")
    Path("rows.csv").write_text("text\na\n")
    for command in (
        f"model import {file} --key alice",
        f"model predict {file} rows.csv",
        f"job run embed rows.csv --model {file} -o out.parquet --local",
        f"job run predict rows.csv --model {file} -o out.csv --local",
    ):
        assert "this file is not supported" in " ".join(run(*command.split()).err.split()), command


def test_a_base_from_a_folder_has_the_name_of_the_folder(tmp_path):
    task = choose_model("embed", write_pretrained(tmp_path / "tuned", BERT))
    assert task.title == "tuned"
