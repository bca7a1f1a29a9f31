"""`aios worker status` and `aios worker list`, also while the worker, Ray or the node is down."""

import os
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from compute.contributor.batches.activity import ActivityWriter, RunningPart
from compute.contributor.enrolment import PIN, default_folder, holding_folder, naming_cluster
from compute.contributor.last_start import note_start
from compute.contributor.trainings.store import RunningTraining, TrainingStore
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.lookup import read_account
from p2p_aios.rpc.accounts.histories import AccountHistories
from p2p_aios.types.compute import ReportWorker
from p2p_aios.types.pretrained import AcceptedBases
from p2p_aios.units import AIOS, ZERO_HASH, format_amount
from tests.rpc.test_work_history import BASE, NAMED_OFFER, run_batch, totals_of
from tests.rpc.world import ALICE, FUNDS, VALIDATOR, WORKER, await_histories, register_worker


@pytest.fixture
def folder(node, tmp_path):
    (folder := tmp_path / "worker").mkdir()
    (folder / PIN).write_text(node.backend.chain_id.hex())
    note_start(folder, WORKER.address, node.url, None, 3)
    return folder


@pytest.fixture
def closed_port():
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{held.getsockname()[1]}"


def words(text):
    return " ".join(text.split())


def test_both_commands_show_work_and_coins(run, node, folder, tmp_path, monkeypatch):
    backend = node.backend
    backend.histories = AccountHistories(
        tmp_path / "index", backend.chain.snapshot, RULEBOOK.vocabulary
    )
    backend.finality.listen(lambda _final, _certificate: backend.histories.tell_final())
    node.call(node.start, backend.histories.run)
    with node.paused():
        node.call(run_batch, backend, NAMED_OFFER)
        node.call(backend.act, (WORKER, ReportWorker(is_running=False)))
        node.call(await_histories, backend)
        node.call(totals_of, backend.work_history())
        listed, (entry,) = words(run("worker", "list").out), run("worker", "list", "--json").json
        monkeypatch.delenv("AIOS_RPC")
        shown = words(run("worker", "status", "--folder", str(folder)).out)
        with holding_folder(folder):
            status = run("worker", "status", "--folder", str(folder), "--json").json
    earned = int(status["balance"]) + NAMED_OFFER.bond - FUNDS
    assert (status["is_running"], status["cores"], status["earned"]) == (True, 3, str(earned))
    assert entry == {**status["registration"], "totals": status["totals"]}
    for text in (
        "not running",
        "delivered 2 (200 rows of batches)",
        "missed 1",
        format_amount(earned),
    ):
        assert text in shown
    for text in ("stopped 0 of 4 2 1", f"{earned / AIOS:.2f} AIOS", "2, with 12 cores (all)"):
        assert text in listed
    assert "protection" not in listed


def test_the_list_is_one_screen_that_says_each_offer_once(run, node):
    owners = ("sentence-transformers", "HuggingFaceTB", "a-maker-of-models", "one-more-maker")
    wide = replace(NAMED_OFFER, batches=AcceptedBases((BASE.id,), tuple(sorted(owners))))
    with node.paused():
        node.call(register_worker, node.backend)
        node.call(node.backend.act, (ALICE, wide), (VALIDATOR, wide))
    lines = run("worker", "list").out.splitlines()
    assert max(map(len, lines)) <= 100
    assert len(lines) <= 24
    rows = {line.split()[1]: line.split()[0] for line in lines[1:4]}
    numbers = sorted(rows[format_address(key.address)] for key in (ALICE, VALIDATOR))
    assert words(" ".join(lines)).count("makers/small (#{}, #{})".format(*numbers)) == 1


def test_it_tells_what_it_knows_without_ray_and_node(run, folder, closed_port):
    activity = ActivityWriter(folder)
    activity.count_rows(("box", "192.0.2.7"), 70)
    activity.show_part(RunningPart(ZERO_HASH, 4, 50, "a/b\x1b[2J", 0))
    with holding_folder(folder), naming_cluster(folder, closed_port, None):
        shown = run("--rpc", closed_port, "worker", "status", "--folder", str(folder))
    assert shown.code == 0
    assert "\x1b" not in shown.out
    for text in ("part 4: 50 rows", "unknown - 0 70", "[head_unreachable]", "[node_unreachable]"):
        assert text in words(shown.out)


def test_it_shows_trainings_only_while_the_worker_runs(run, folder, closed_port):
    command = ("--rpc", closed_port, "worker", "status", "--folder", str(folder))
    (folder / "trainings").mkdir()
    TrainingStore(folder).show_running([RunningTraining(ZERO_HASH, 1, 5, "box", 4, 0)])
    with holding_folder(folder):
        assert "0000000000000000 2 of 5 box 4" in words(run(*command).out)
    assert run(*command, "--json").json["trainings"] == []


def test_no_sums_come_from_a_node_without_histories_or_of_another_chain(run, node, folder):
    with node.paused():
        node.call(register_worker, node.backend)
    assert "protection" in run("worker", "list").out
    status = run("worker", "status", "--folder", str(folder), "--json").json
    assert (status["is_registered"], status["earned"]) == (True, None)
    assert "[history_off]" in status["notes"][0]
    (folder / PIN).write_text("11" * 32)
    assert "[chain_differs]" in run("worker", "status", "--folder", str(folder)).out


def test_without_a_worker_it_names_the_list(run):
    assert "`aios worker list` shows" in words(run("worker", "status").err)


def test_a_worker_that_is_off_names_another_that_runs(run, folder):
    def hints():
        notes = run("worker", "status", "--folder", str(folder), "--json").json["notes"]
        return [note for note in notes if note.startswith("Another")]

    (other := folder.with_name("aios1other")).mkdir()
    with holding_folder(other):
        assert hints() == [f"Another worker runs here: see it with --folder {other}"]
        with holding_folder(folder):
            assert hints() == []
    assert hints() == []


@pytest.mark.usefixtures("keys")
def test_retire_finds_the_invited_worker_and_a_wrong_key_pays_nothing(
    run, node, folder, monkeypatch
):
    home = Path(os.environ["AIOS_HOME"])
    save_keystore(home / "keys" / "default.pem", WORKER, None)
    os.renames(folder, default_folder(home, WORKER.address))
    node.call(register_worker, node.backend)
    monkeypatch.setenv("AIOS_KEY", "alice")
    assert run("worker", "status", "--json").json["is_registered"]
    assert "nothing was sent" in words(run("worker", "retire").err), "nobody was invited"
    monkeypatch.setattr("p2p_aios.cli.worker.commands.has_role", lambda _: True)
    assert "[not_a_worker]" in run("worker", "retire", "--key", "alice").err
    assert run("worker", "retire", "--drain", "--json").json["bond"] == "10 AIOS"
    assert "nothing was sent" in words(run("worker", "retire").err)
    with node.backend.chain.state() as state:
        assert read_account(state, ALICE.address).nonce == 0
