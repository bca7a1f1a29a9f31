"""The jobs that a release has left open go on today, and its workers and buyers still take part.

Today's node and two of today's workers run in the folders of `tests.releases.bought.stored`. The
tests share them, and pass in any order. Each open job has a twin that the release has finished, so
its result and its price are known.
"""

import os
import shutil
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from compute.batch.api import read_record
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
from tests.releases.bought.orders import BATCHES, IN_THREE_PARTS, PEOPLE, SEARCH, TRAININGS
from tests.releases.bought.service import (
    call,
    call_api,
    download,
    finish_batch,
    finish_job,
    read_rpc,
    request,
)
from tests.releases.bought.stored import INVITATION, NODE_CONFIG, RELEASES, read_output, unpacked
from tests.releases.old_program import share_release
from tests.releases.packing import missing
from tests.releases.studied.network import (
    FOUNDER,
    RESEARCHER,
    WAIT_S_MAX,
    aios,
    running_node,
    wait_for,
)

pytestmark = pytest.mark.slow

WITHOUT_ENGINES = "381bba5"
EACH_TASK = ("predictions.csv", "vectors.parquet", "scores.csv", "calls.jsonl")
IN_ONE_PART = "--part-rows 6 --window 1200 --yes"
TRAIN = f"job run train {PEOPLE} --label grade --hidden 4 --epochs 1"
GUEST_BOND = 3200
ONLY_FOR_THE_GUEST, FOR_THE_GUEST_AND_EAST = "--price 10000", "--price 10"
"""The prices of a batch and of a training that no other bonds cover."""
RELEASED_SOURCES = os.environ.get("AIOS_RELEASES", "")
"""While the network runs, no variable of AIOS is set."""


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
def old(release, tmp_path_factory):
    """The released program, after the chain has adopted all chapters that are newer."""

    def read_epoch() -> int:
        return call("node.status")["epoch"]

    epoch = read_epoch() + 4
    if aios(FOUNDER, f"chapter upgrade --epoch {epoch}"):
        wait_for(lambda: read_epoch() >= epoch)
    wait_for(has_engines)
    return share_unset(release, tmp_path_factory)


def share_unset(release: str, tmp_path_factory):
    """As `share_release`, while no variable of AIOS is set."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AIOS_RELEASES", RELEASED_SOURCES)
        return share_release(release, tmp_path_factory)


def has_engines() -> bool:
    """Whether the validator and one of today's workers have listed theirs, without a restart."""
    offers = call("batch.offers", schema=5)
    return bool(offers["engines"]) and any(own["engines"] for own in offers["workers"])


def variables_of(program) -> dict[str, str]:
    """They start a release with the network's clock.

    Without Numba it takes its reference kernels, which give the same bits and need no compiling.
    """
    folders = os.path.abspath("clock"), program.variables["PYTHONPATH"]
    return {"PYTHONPATH": os.pathsep.join(folders), "NUMBA_DISABLE_JIT": "1"}


@contextmanager
def sending(transactions: int):
    """Meanwhile, the buyer must sign just so many."""
    before = read_account(RESEARCHER)["next_nonce"]
    yield
    assert read_account(RESEARCHER)["next_nonce"] - before == transactions


@contextmanager
def guest(name: str, variables: dict[str, str], **bases):
    """A further worker, by its address. It says when it stops, so no later job waits for it."""
    accept_invitation(name, GUEST_BOND, **bases)
    address = read_account(name)["address"]
    with ExitStack() as stack:
        with patch.dict(os.environ, variables):
            process = stack.enter_context(working(name))
        try:
            yield address
        finally:
            process.terminate()
            process.wait(WAIT_S_MAX)
            wait_for(lambda: not is_ready(address))


def buy_from(address: str, name: str) -> None:
    out = f"{address}/{name}"
    summary = buyer(f"job run {BATCHES[name]} {IN_ONE_PART} {ONLY_FOR_THE_GUEST} -o {out}")
    assert (summary["workers"], summary["audited_parts"], summary["struck"]) == ([address], 1, [])
    assert read_output(out) == read_output(f"done/{name}")


def buy_engine_parts(out: str) -> dict:
    """Buy five parts that the workers of 0.13.1 cannot decode."""
    summary = buyer(f"job run {BATCHES['calls.jsonl']} --part-rows 1 --window 1200 --yes -o {out}")
    record = read_record(out)
    assert (record.spec.engine.task_version, summary["audited_parts"]) == (4, 5)
    for part in record.parts:
        job = call("job.get", schema=5, id=part.job.hex())
        assert not any(job[field] for field in ("missed", "declined", "struck"))
    return summary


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
        assert ended[field] == job["done"][field], field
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


def test_the_invitation_lets_a_worker_join():
    with guest(INVITATION.stem, {}) as address:
        buy_from(address, "predictions.csv")


def test_a_worker_of_the_release_runs_batches_and_trains_beside_one_of_today(release, old):
    aios(FOUNDER, "network invite veteran --role worker -o veteran.invite")
    with guest("veteran", variables_of(old)) as address:
        for name in (*EACH_TASK[:-1], "answers.jsonl"):
            buy_from(address, name)
        if release == WITHOUT_ENGINES:
            # As if no worker had the wider grammars.
            choice = "compute.sdk.buying.versions.choose_offered"
            with patch(choice, lambda task, *_: replace(task, version=3)):
                buy_from(address, "calls.jsonl")
            assert address not in buy_engine_parts("beside.jsonl")["workers"]
        else:
            buy_from(address, "calls.jsonl")
        summary = buyer(f"{TRAIN} {FOR_THE_GUEST_AND_EAST} --yes -o mixed")
    assert set(summary["workers"]) == {address, read_account("east")["address"]}
    assert summary["state"] == buyer(f"{TRAIN} --local -o alone")["state"]


def test_a_buyer_of_the_release_buys_from_the_workers_of_today(said, old):
    """It has a home of its own, because today's program may have changed that of the other.

    With the checkpoint of its invitation, it proves what it reads.
    """
    aios(FOUNDER, "network invite college --role researcher -o college.invite")
    buyer(f"job run {BATCHES['vectors.parquet']} {IN_ONE_PART} -o plain.parquet")
    buy_engine_parts("wider.jsonl")
    lines = [
        "init --invite college.invite",
        *(f"job run {BATCHES[name]} {IN_ONE_PART} -o old/{name}" for name in EACH_TASK),
        "verify job old/predictions.csv --all",
        f"{SEARCH} -o old/search",
        "verify model old/search",
        f"job show {said['open_parts'][0]['id']}",
        f"job wait {said['open_trainings'][0]['id']}",
        "verify job plain.parquet --all",
        f"job show {read_record('wider.jsonl').parts[0].job.hex()}",
        "job list --closed",
        "worker list",
    ]
    home = os.path.abspath("college")
    old.run("-m", "tests.releases.any_day", *lines, AIOS_HOME=home, **variables_of(old))
    for name in EACH_TASK:
        assert read_output(f"old/{name}") == read_output(f"done/{name}")
    check_twin_model("old/search", "done/search")


def test_the_chain_replays():
    assert aios(FOUNDER, f"db replay --config {NODE_CONFIG}")["verdict"] == "same"
