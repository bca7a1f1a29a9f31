"""Fine-tuning through a real chain and Ray, with tiny models, by the commands of the manual."""

import csv
import json
from importlib.util import find_spec

import pyarrow.csv
import pytest

from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.compute.pretrained.tuning import texts
from tests.live.aios_here import AiosHere

pytestmark = [pytest.mark.slow, pytest.mark.large]


@pytest.fixture
def aios(tmp_path, monkeypatch):
    def run(line):
        status, out, _ = AiosHere({}).run("--json", *line.split())
        return status, [json.loads(line) for line in out.splitlines()]

    monkeypatch.chdir(tmp_path)
    if not find_spec("peft"):
        pytest.skip("transformers is not installed")
    return run


def test_an_encoder_learns_and_anyone_repeats_its_scores(aios, tmp_path):
    write_pretrained(tmp_path / "base", BERT)
    for name, seed in (("train", 0), ("test", 1)):
        pyarrow.csv.write_csv(texts(240, seed), tmp_path / f"{name}.csv")
    code, news = aios(
        "testnet train train.csv --contributors 2 --text text --label intent --test test.csv "
        "--base base -o intents --rounds 2 --with-rounds --optimizer adam --rate 0.005"
    )
    whole = news[-1]
    assert (code, whole["event"], whole["score"]["rows"]) == (0, "score", 240)
    assert whole["metrics"]["accuracy"] > 0.6
    assert aios("model score intents test.csv")[1][0]["score"] == whole["score"]
    assert str(whole["score"]["loss"]) in (tmp_path / "intents/README.md").read_text()
    assert aios("model predict intents test.csv -o out.csv --keep intent")[0] == 0
    rows = csv.DictReader((tmp_path / "out.csv").read_text().splitlines())
    assert sum(row["intent"] == row["prediction"] for row in rows) == whole["score"]["correct"]
    code, (verified,) = aios("verify model intents")
    assert (code, verified["rounds"]) == (0, 2)
    config = tmp_path / "intents/adapter_config.json"
    config.write_text(config.read_text().replace('"lora_alpha": 64', '"lora_alpha": 32'))
    assert aios("verify model intents")[0] == 1


def test_a_decoder_learns_with_protection_and_chats(aios, tmp_path):
    write_pretrained(tmp_path / "base")
    pairs = texts(60).rename_columns(["instruction", "output"])
    (tmp_path / "chats.json").write_text(json.dumps(pairs.to_pylist(), indent=1))
    code, news = aios(
        "testnet train --ray chats.json --base base -o tuned --rounds 2 --protection default"
    )
    assert code == 0
    first, second = (event["metrics"]["loss"] for event in news if event["event"] == "round")
    assert second < first - 0.05
    # The proofs show what the task demanded. The noise itself is secret: `test_lora` measures it.
    manifest = json.loads((tmp_path / "tuned/model.json").read_text())
    assert manifest["protection"] == {"clip": 4_000_000_000, "noise": 250_000_000}
    assert aios("verify model tuned")[0] == 0
    tuned, plain = (
        aios(f"model chat {name} -m aaa --max-tokens 3")[1][0] for name in ("tuned", "base")
    )
    assert tuned["prompt"] == plain["prompt"]
    assert tuned["digest"] != plain["digest"]
    assert aios("model export tuned --merged -o merged")[0] == 0
    assert aios("model chat merged -m aaa --max-tokens 3")[1][0]["tokens"] == tuned["tokens"]
