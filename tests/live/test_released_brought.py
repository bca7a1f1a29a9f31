"""The confidential jobs and brought models of a release go on today, and cost nobody a bond.

Today's node and two of today's workers run in the folders of `tests.releases.brought.orders`. The
tests share them, and pass in any order. Each open job has a twin that the release has finished.
"""

import json
import os
import shutil
from pathlib import Path

import pytest

from compute.batch.api import read_record
from p2p_aios.codec.cid import format_cid
from p2p_aios.units import AIOS
from tests.live.aios_here import AiosHere
from tests.releases.bought.members import buyer, read_account, working
from tests.releases.bought.service import adopt_chapters, call, finish_job, read_rpc
from tests.releases.bought.stored import NODE_CONFIG, read_output, unpacked
from tests.releases.brought.orders import (
    ARCHIVE,
    BATCHES,
    CONFIDENTIAL,
    RELEASES,
    TYPED,
    ask_agent,
    command,
    train,
)
from tests.releases.packing import missing
from tests.releases.studied.network import (
    FOUNDER,
    RESEARCHER,
    aios,
    running_node,
    succeeds,
    wait_for,
)

pytestmark = [pytest.mark.slow, pytest.mark.large]  # The stored deadlines run during the start.
ZONED = ("shards.parquet", "secret.csv")
"""Their times have a zone, which their model may misread. Only an open batch goes on with them."""


@pytest.fixture(scope="module", params=RELEASES)
def release(request):
    return request.param


@pytest.fixture(scope="module", autouse=True)
def said(release, tmp_path_factory):
    """What the release has said. The workers have delivered all that it has ordered."""
    with unpacked(release, tmp_path_factory.mktemp("brought"), ARCHIVE) as said:
        # Or else several processes may compile the same kernels, while the stored deadlines run.
        assert buyer(f"verify model done/typed --retrain {TYPED}")["verified"]
        for name in ("gguf.jsonl", "forest.csv", "folder.jsonl"):
            buyer(f"job run {BATCHES[name]} --local -o compiled/{name}")
        with running_node(), working("east"), working("west"):
            wait_for(lambda: all(part["check"] for part in call("job.list", schema=5)))
            yield said


def check_settled(id: str) -> dict:
    part = call("job.get", schema=5, id=id)
    assert (part["state"], part["code"], part["struck"]) == ("settled", None, [])
    return part


def test_each_kind_of_engine_is_there():
    engines = {read_record(f"done/{name}").spec.engine.name for name in BATCHES}
    assert engines == {"predict/trained", "predict/onnx", "embed/folder", "chat/gguf"}


def test_what_was_ordered_is_delivered_and_no_worker_is_struck(said):
    assert {part["state"] for part in said["open_parts"]} == {"assigned", "delivered"}
    for part in said["open_parts"]:
        now = call("job.get", schema=5, id=part["id"])
        assert now["state"] in ("delivered", "settled")
        assert (now["worker"], now["code"], now["struck"]) == (part["worker"], None, [])


@pytest.mark.parametrize("name", BATCHES)
def test_a_finished_batch_verifies_and_is_not_bought_again(said, name):
    assert buyer(f"verify job done/{name} --all")["verified"]
    before, output = read_account(RESEARCHER)["next_nonce"], read_output(f"done/{name}")
    if name in ZONED:
        with pytest.raises(AssertionError, match=r"cell_unfit.*'joined' have a zone"):
            buyer(command(name, "done"))
    else:
        assert missing(said["batches"][name], buyer(command(name, "done"))) == []
    assert (read_account(RESEARCHER)["next_nonce"], read_output(f"done/{name}")) == (before, output)


@pytest.mark.parametrize("name", BATCHES)
def test_an_interrupted_batch_ends_as_its_twin_and_pays_no_part_twice(said, name):
    summary = buyer(command(name, "open"))
    for field in ("rows", "bad_rows", "parts", "repeated_parts", "paid"):
        assert summary[field] == said["batches"][name][field], field
    second = check_settled(read_record(f"open/{name}").parts[1].job.hex())
    assert second["id"] in {part["id"] for part in said["open_parts"]}
    assert read_output(f"open/{name}") == read_output(f"done/{name}")
    assert buyer(f"verify job open/{name} --all")["verified"]


@pytest.mark.parametrize("name", [name for name in CONFIDENTIAL if name not in ZONED])
def test_the_key_file_opens_the_parts_and_the_journal_restores_it(name):
    key = Path(f"done/{name}.job.key")
    released = key.read_bytes()
    key.unlink()
    assert not succeeds(RESEARCHER, f"verify job done/{name}")
    buyer(command(name, "done"))
    assert key.read_bytes() == released


def test_the_interrupted_training_has_gone_on_from_its_journal(said):
    twin = said["training"]
    summary = train("open/typed", twin["part_ms"], attempt=1)
    assert (format_cid(summary.state), summary.paid) == (twin["state"], twin["paid"])
    assert Path("open/typed/last.state").read_bytes() == Path("done/typed/last.state").read_bytes()
    assert buyer(f"verify model open/typed --retrain {TYPED}")["verified"]


def test_the_finished_training_is_written_again_from_its_journal_for_free(said):
    shutil.copy("done/typed.training", "again.training")
    before = read_account(RESEARCHER)["next_nonce"]
    summary = train("again", said["training"]["part_ms"], attempt=0)
    assert format_cid(summary.state) == said["training"]["state"]
    assert read_account(RESEARCHER)["next_nonce"] == before


def test_the_service_finishes_its_confidential_batch(said, monkeypatch):
    done, ended = said["job"]["done"], finish_job(said["job"]["open"])
    for field in ("error", "state", "progress", "rows", "cost"):
        assert missing(done[field], ended[field]) == [], field
    monkeypatch.setenv("AIOS_TOKEN", read_rpc()["token"])
    for id in (done["id"], said["job"]["open"]):
        assert buyer(f"verify job {id} --all")["verified"]


def test_the_agent_answers_as_it_did_and_keeps_its_bond_in_disputes(said):
    disputer = AiosHere({"AIOS_HOME": os.path.abspath(RESEARCHER)})
    adopt_chapters()  # Until then, an agent with a bond signs no answer.
    ask_agent("today.json")
    then, now = (json.loads(Path(file).read_text()) for file in ("answer.json", "today.json"))
    assert now["output"] == then["output"]
    for file in ("answer.json", "today.json"):
        for source in ("", "--model own/forest.onnx"):
            verdict = buyer(f"verify answer {file} --recompute {source}")
            assert (verdict["verified"], verdict["recomputed"]) == (True, True)
        _, printed, _ = disputer.run("--json", "agent", "dispute", file, "--yes")
        assert json.loads(printed.splitlines()[-1])["verdict"] == "dismissed"
    assert buyer("agent show forest")["bond"] == said["agent"]["bond"] == str(20 * AIOS)


def test_the_chain_replays():
    assert aios(FOUNDER, f"db replay --config {NODE_CONFIG}")["verdict"] == "same"
