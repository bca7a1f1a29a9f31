"""The public and confidential batches that 0.15.0 has left open end today, and pay no part twice.

Today's node and two of today's workers run in the folders of `tests.releases.extended.stored`. The
tests share them, and pass in any order. Each open batch has a twin that the release has finished.
"""

import json
from pathlib import Path

import pytest

from compute.batch.api import read_record
from tests.releases.bought.members import buyer, read_account, working
from tests.releases.bought.stored import NODE_CONFIG, read_output, unpacked
from tests.releases.extended.stored import BATCHES, PUBLIC, RELEASE, RESUMED, TYPED, command
from tests.releases.packing import missing
from tests.releases.studied.network import FOUNDER, RESEARCHER, aios, running_node

pytestmark = [pytest.mark.slow, pytest.mark.large]  # The stored deadlines run during the start.


@pytest.fixture(scope="module", autouse=True)
def said(tmp_path_factory):
    """What the release has said."""
    with unpacked(RELEASE, tmp_path_factory.mktemp("resumed"), RESUMED) as said:
        # Or else several processes may compile the same kernels, while the stored deadlines run.
        for name in PUBLIC:
            buyer(f"job run {BATCHES[name]} --local -o compiled/{name}")
        with running_node(), working("east"), working("west"):
            yield said


def test_the_batches_need_the_release():
    thoughts, vectors = (read_record(f"done/{name}").spec.engine for name in PUBLIC)
    assert (thoughts.task_version, vectors.format_version) == (5, 2)
    assert '"reasoning_content": "Hm"' in Path("done/thoughts.jsonl").read_text()
    assert json.loads(Path("done/typed/features.json").read_text())["version"] == 4


def test_the_bought_model_is_trained_again():
    assert buyer(f"verify model done/typed --retrain {TYPED}")["verified"]


@pytest.mark.parametrize("name", BATCHES)
def test_a_finished_batch_verifies_and_is_not_bought_again(said, name):
    assert buyer(f"verify job done/{name} --all")["verified"]
    before, output = read_account(RESEARCHER)["next_nonce"], read_output(f"done/{name}")
    assert missing(said["batches"][name], buyer(command(name, "done"))) == []
    assert (read_account(RESEARCHER)["next_nonce"], read_output(f"done/{name}")) == (before, output)


@pytest.mark.parametrize("name", BATCHES)
def test_an_interrupted_batch_ends_as_its_twin_and_pays_no_part_twice(said, name):
    summary = buyer(command(name, "open"))
    for field in ("rows", "bad_rows", "parts", "repeated_parts", "paid", "struck"):
        assert summary[field] == said["batches"][name][field], field
    second = read_record(f"open/{name}").parts[1].job.hex()
    assert second in {part["id"] for part in said["open_parts"]}
    assert buyer(f"job show {second}")["state"] == "settled"
    assert read_output(f"open/{name}") == read_output(f"done/{name}")
    assert buyer(f"verify job open/{name} --all")["verified"]


def test_the_chain_replays():
    assert aios(FOUNDER, f"db replay --config {NODE_CONFIG}")["verdict"] == "same"
