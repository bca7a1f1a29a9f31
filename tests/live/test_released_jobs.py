"""The jobs that a release has left open go on today.

Today's node and two of today's workers run in the folders of `tests.releases.bought.stored`. The
tests share them, and pass in any order. Each open job has a twin that the release has finished, so
its result and its price are known.
"""

import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest

from p2p_aios.codec.cid import format_cid
from tests.releases.bought.members import (
    WALLET,
    accept_invitation,
    buyer,
    is_ready,
    read_account,
    train,
    working,
)
from tests.releases.bought.orders import BATCHES, IN_THREE_PARTS, SEARCH, TRAININGS
from tests.releases.bought.service import (
    adopt_chapters,
    call,
    call_api,
    download,
    finish_batch,
    finish_job,
    read_rpc,
    request,
)
from tests.releases.bought.stored import INVITATION, NODE_CONFIG, RELEASES, read_output, unpacked
from tests.releases.packing import missing
from tests.releases.studied.network import (
    FOUNDER,
    RESEARCHER,
    WAIT_S_MAX,
    aios,
    running_node,
    wait_for,
)

pytestmark = [pytest.mark.slow, pytest.mark.large]  # The stored deadlines run during the start.

IN_ONE_PART = "--part-rows 6 --window 1200 --yes"
GUEST_BOND = 3200
ONLY_FOR_THE_GUEST = "--price 10000"
"""The price of a batch that no other bond covers."""


@pytest.fixture(scope="module", params=RELEASES)
def release(request):
    return request.param


@pytest.fixture(scope="module", autouse=True)
def said(release, tmp_path_factory):
    """What the release has said. The workers have finished all that it has ordered."""
    with unpacked(release, tmp_path_factory.mktemp("jobs")) as said:
        # Or else five processes may compile the same kernels, while the stored deadlines run.
        for name in ("trees", "lora"):
            buyer(f"verify model done/{name} --retrain {TRAININGS[name][0]}")
        with running_node(), working("east"), working("west"):
            wait_for(lambda: not call("job.list"))
            wait_for(lambda: not call("training.list"))
            yield said


@pytest.fixture(scope="module")
def adopted(said):
    """The chain has adopted all chapters that are newer, as new work needs."""
    del said
    adopt_chapters()
    wait_for(has_engines)


def has_engines() -> bool:
    """Whether the validator and one of today's workers have listed theirs, without a restart."""
    offers = call("batch.offers", schema=5)
    return bool(offers["engines"]) and any(own["engines"] for own in offers["workers"])


@contextmanager
def sending(transactions: int):
    """Meanwhile, the buyer must sign just so many."""
    before = read_account(RESEARCHER)["next_nonce"]
    yield
    assert read_account(RESEARCHER)["next_nonce"] - before == transactions


@contextmanager
def guest(name: str):
    """A further worker, by its address. It says when it stops, so no later job waits for it."""
    accept_invitation(name, GUEST_BOND)
    address = read_account(name)["address"]
    with working(name) as process:
        try:
            yield address
        finally:
            process.terminate()
            process.wait(WAIT_S_MAX)
            wait_for(lambda: not is_ready(address))


def buy_from(address: str, name: str) -> None:
    out = f"{address}/{name}"
    summary = buyer(f"job run {BATCHES[name]} {IN_ONE_PART} {ONLY_FOR_THE_GUEST} --public -o {out}")
    assert (summary["workers"], summary["audited_parts"], summary["struck"]) == ([address], 1, [])
    assert read_output(out) == read_output(f"done/{name}")


def check_twin_model(folder: str, twin: str) -> None:
    assert Path(folder, "last.state").read_bytes() == Path(twin, "last.state").read_bytes()
    assert buyer(f"verify model {folder}")["verified"]


def test_what_was_ordered_passes_its_audit_and_no_worker_is_struck(said):
    for part in said["open_parts"]:
        now = call("job.get", id=part["id"])
        assert (now["state"], now["code"], now["struck"]) == ("settled", None, [])
        assert now["specification"] == part["specification"]
    for training in said["open_trainings"]:
        now = call("training.get", id=training["id"])
        assert (now["status"], now["struck"], now["order"]) == ("passed", [], training["order"])
    assert [training["part"] for training in said["open_trainings"]].count(1) == len(TRAININGS)


@pytest.mark.parametrize("name", BATCHES)
def test_a_finished_batch_verifies_and_is_not_bought_again(said, name):
    assert buyer(f"verify job done/{name} --all")["verified"]
    with sending(0):
        summary = buyer(f"job run {BATCHES[name]} {IN_THREE_PARTS} -o done/{name}")
    assert missing(said["batches"][name], summary) == []


@pytest.mark.parametrize("name", BATCHES)
def test_an_interrupted_batch_orders_only_its_last_part(said, name):
    with sending(1):
        summary = buyer(f"job run {BATCHES[name]} {IN_THREE_PARTS} -o open/{name}")
    for field in ("rows", "bad_rows", "cut_texts", "parts", "repeated_parts", "paid"):
        assert summary[field] == said["batches"][name][field], field
    assert read_output(f"open/{name}") == read_output(f"done/{name}")
    assert buyer(f"verify job open/{name} --all")["verified"]


@pytest.mark.parametrize("name", TRAININGS)
def test_an_interrupted_training_has_gone_on_from_its_checkpoint(said, name):
    twin = said["trainings"][name]
    with sending(0):
        summary = train(name, f"open/{name}", twin["part_ms"], attempt=1)
    assert (format_cid(summary.state), summary.paid) == (twin["state"], twin["paid"])
    assert summary.fees > 0, "only the journal knows them"
    check_twin_model(f"open/{name}", f"done/{name}")


def test_the_command_goes_on_with_a_search(said):
    with sending(0):
        summary = buyer(f"{SEARCH} --attempt 1 -o open/search")
    for field in ("trials", "best_trial", "state", "paid"):
        assert summary[field] == said["search"][field], field
    check_twin_model("open/search", "done/search")


def test_the_service_keeps_its_results_and_request_ids(said):
    for name, job in said["jobs"].items():
        id = call("job.run", **job["asked"], request_id=f"done {name}")["id"]
        assert missing(job["done"], call("job.results", id=id)) == [], name


@pytest.mark.parametrize("task", ["embed", "predict", "rerank", "chat"])
def test_the_service_finishes_a_batch(said, task, monkeypatch):
    job = said["jobs"][task]
    ended = finish_job(job["open"])
    for field in ("error", "state", "progress", "rows", "cost"):
        assert missing(job["done"][field], ended[field]) == [], field
    monkeypatch.setenv("AIOS_TOKEN", read_rpc()["token"])
    for id in (job["done"]["id"], job["open"]):
        assert buyer(f"verify job {id} --all")["verified"]


def test_the_service_finishes_a_training(said):
    done, resumed = said["jobs"]["train"]["done"]["id"], said["jobs"]["train"]["open"]
    assert finish_job(resumed)["error"] is None
    for id in (done, resumed):
        Path("model.zip").write_bytes(request("GET", f"/job/{id}/model.zip").content)
        shutil.unpack_archive("model.zip", id)
    check_twin_model(f"{resumed}/model", f"{done}/model")


def test_files_and_batches_still_belong_to_their_api_key(said):
    listed = {file["id"]: file for file in call_api("GET", "files").json()["data"]}
    for file in said["files"]:
        assert missing(file, listed[file["id"]]) == []
        assert download(file["id"]) == said["contents"][file["id"]]
    for batch in said["api"].values():
        assert missing(batch["done"], call_api("POST", "batches", json=batch["asked"]).json()) == []
    for kind in ("files", "batches"):
        assert call_api("GET", kind, owner="bob").json()["data"] == []


@pytest.mark.parametrize("endpoint", ["/v1/embeddings", "/v1/chat/completions"])
def test_a_batch_of_the_api_ends_with_the_files_of_its_twin(said, endpoint, monkeypatch):
    twin, ended = said["api"][endpoint]["done"], finish_batch(said["api"][endpoint]["open"])
    assert (ended["status"], ended["aios"]["cost"]) == ("completed", twin["aios"]["cost"])
    monkeypatch.setenv("AIOS_TOKEN", read_rpc()["token"])
    for file in ("output_file_id", "error_file_id"):
        assert download(ended[file]) == said["contents"][twin[file]]
        Path(twin[file]).write_text(said["contents"][twin[file]])
        assert buyer(f"verify job {twin['aios']['job']} --downloaded {twin[file]}")["verified"]


def test_the_service_orders_nothing_twice(said):
    for job in said["jobs"].values():
        finish_job(job.get("open", job["done"]["id"]))
    for batch in said["api"].values():
        finish_batch(batch["open"])
    assert read_account(WALLET)["next_nonce"] == said["wallet"]["nonce"]


@pytest.mark.usefixtures("adopted")
def test_the_invitation_lets_a_worker_join():
    with guest(INVITATION.stem) as address:
        buy_from(address, "predictions.csv")


def test_the_chain_replays():
    assert aios(FOUNDER, f"db replay --config {NODE_CONFIG}")["verdict"] == "same"
