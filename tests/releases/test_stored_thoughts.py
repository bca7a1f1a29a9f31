"""The receipts that began with 0.15.0 are still true, and its typed models still work."""

import json
from pathlib import Path

import pytest

from compute.features.document import ColumnType
from compute.features.encoding import read_features
from compute.sdk.agents import parse_receipt
from tests.releases.extended.stored import unpacked
from tests.releases.packing import missing
from tests.releases.trained.user import aios
from tests.releases.trained.uses import run_command

pytestmark = pytest.mark.xdist_group("stored thoughts")

SENTENCES = ("checked", "unchecked", "figures", "warnings")
"""Fields for people, whose words may change."""


@pytest.fixture(scope="module")
def said(tmp_path_factory):
    with unpacked(tmp_path_factory.mktemp("thoughts")) as said:
        yield said


def test_the_versions_that_began_with_the_release_are_there(said):
    claims = {kind: parse_receipt(it["body"]).claim for kind, it in said["answers"].items()}
    assert {claims[kind].rules for kind in ("thought: switched", "samplers", "call: gemma4")} == {5}
    assert (claims["qwen35moe"].arithmetic, claims["gemma2"].arithmetic) == (4, 5)
    documents = [read_features(file) for file in Path("models").glob("*/features.json")]
    assert {document.version for document in documents} == {4}
    assert {column.type for document in documents for column in document.types} >= {
        ColumnType(number) for number in range(1, 10)
    }


def test_the_commands_verify_and_predict_as_they_did(said):
    assert said["commands"]
    for commands in said["commands"].values():
        for line, then in commands.items():
            kept = {field: then["said"][field] for field in then["said"] if field not in SENTENCES}
            assert missing(then | {"said": kept}, run_command(line)) == [], f"aios {line}"


def test_each_answer_is_calculated_again(said):
    assert said["answers"]
    for kind, answer in said["answers"].items():
        Path("answer.json").write_text(json.dumps(answer["body"]))
        verdict = aios(f"verify answer answer.json --recompute --model {answer['model']}")
        assert (verdict["verified"], verdict["recomputed"]) == (True, True), kind
