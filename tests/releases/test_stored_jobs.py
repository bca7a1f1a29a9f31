"""The models and batches that were bought with a release verify, and come out the same today.

`tests/live/test_released_jobs.py` has what needs a node.
"""

import json
from pathlib import Path

import pytest

from tests.releases.bought.members import buyer
from tests.releases.bought.orders import BATCHES, TRAININGS
from tests.releases.bought.stored import RELEASES, read_output, unpacked
from tests.releases.packing import missing
from tests.releases.trained.uses import run_command

SENTENCES = ("checked", "unchecked", "figures", "warnings")
"""Fields for people, whose words may change."""


@pytest.fixture(scope="module", params=RELEASES)
def said(request, tmp_path_factory):
    with unpacked(request.param, tmp_path_factory.mktemp("bought")) as said:
        yield said


def test_the_archives_are_there():
    assert {"381bba5", "4f8ecd7"} <= set(RELEASES)


@pytest.mark.usefixtures("said")
def test_there_is_a_record_of_each_task():
    records = [json.loads(file.read_text()) for file in Path("done").glob("*.job.json")]
    assert {record["model"]["task"] for record in records} == {"embed", "predict", "rerank", "chat"}


@pytest.mark.parametrize("name", [*TRAININGS, "search"])
def test_a_model_verifies_is_trained_again_and_predicts_as_it_did(said, name):
    for line, then in said["uses"][name].items():
        for field in SENTENCES:
            then["said"].pop(field, None)
        assert missing(then, now := run_command(line)) == [], (line, now["said"])


@pytest.mark.parametrize("name", BATCHES)
@pytest.mark.usefixtures("said")
def test_a_local_batch_verifies_and_gives_what_the_workers_gave(name):
    assert buyer(f"verify job local/{name} --all")["verified"]
    buyer(f"job run {BATCHES[name]} --local -o today/{name}")
    assert read_output(f"today/{name}") == read_output(f"done/{name}")
