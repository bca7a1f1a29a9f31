"""Fairness at the command line, on a chain in one process."""

import json
import pty
import re
import sys
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.csv
import pytest
import trio

from compute.features.encoding import read_features
from compute.verify.audits import answer_audit
from p2p_aios.ledger.fairness.records import (
    FAIRNESS_AUDITS,
    counting_request,
    find_subjects,
    index_of,
)
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.ledger.state import State
from p2p_aios.types.standards import OrderAudit, ReportAudit, SealAudit
from p2p_aios.units import ZERO_HASH
from tests.compute.export.training import play_round, register_worker
from tests.compute.fairness.loans import TEST, TRAIN, rows_for
from tests.compute.lesson import blob_of
from tests.node.pruning import prune_all
from tests.rpc.world import ALICE

ODD = "=1|<b>$x^$"
"""In place of `female`: a text that tables, Markdown and plots could take for something else."""
PUBLISH = "fairness publish test.csv --name loans --label approved --group sex --key alice"


def odd(table):
    sexes = pa.array([ODD if sex == "female" else sex for sex in table["sex"].to_pylist()])
    return table.set_column(0, "sex", sexes).drop_columns(["grade", "amount"])


@pytest.fixture
def aios(run, node, keys, tmp_path, monkeypatch):
    """There is a model `loans`, from a task of two rounds with reweighing."""
    assert keys
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("p2p_aios.sdk.light.TRUSTING_MS", 2**62)  # the chain's time is years ago
    pyarrow.csv.write_csv(odd(TRAIN), "sample.csv")
    pyarrow.csv.write_csv(odd(TEST), "test.csv")

    def aios(line, status=0):
        ran = run(*line.split())
        assert ran.code == status, ran.out + ran.err
        return ran

    aios(
        "learn new --like sample.csv --test test.csv --label approved --name loans --group sex "
        "--mitigation reweighing --model logistic --rounds 2 --epochs 3 --rate 0.03 "
        "--protection default"
    )
    node.call(register_worker, node.backend)
    sent = aios("learn submit task.toml --key alice --no-wait --json")
    aios.task = json.loads(sent.out.splitlines()[-1])["id"]
    aios(f"tx wait {aios.task}")
    with node.paused():
        data = rows_for(read_features(Path("features.json")), odd(TRAIN))
        for number in range(2):
            node.call(play_round, node.backend, bytes.fromhex(aios.task), number, data)
    return aios


async def answer_open_audit(solo, change=lambda finding: finding):
    """As the only validator."""
    with solo.chain.state() as reader:
        state = State(reader)
        (due,) = index_of(state).open
        audit = state.require(FAIRNESS_AUDITS, due.id)
        asked = counting_request(*find_subjects(state, audit.model, audit.standard), learning=3)
    blobs = [blob_of(solo, cid) for cid in asked.blobs]
    finding = change((await trio.to_thread.run_sync(answer_audit, asked, blobs)).answer.finding)
    seal = answer_seal(solo.chain.chain_id, due.id, solo.key.address, finding, ZERO_HASH)
    await solo.act((solo.key, SealAudit(due.id, seal)))
    await solo.act((solo.key, ReportAudit(due.id, finding, ZERO_HASH)))


def test_the_report_of_a_task_is_in_its_rounds_its_record_and_its_folder(aios):
    assert aios(f"learn rounds {aios.task}").out.count("parity gap 0.") == 2
    assert "fairness report" in aios(f"verify round --task {aios.task} --round 1").out
    assert aios(f"verify model --task {aios.task} --json").json["replayable"]
    aios("model export loans -o model --with-rounds")
    aios("verify model model")
    counted = aios("model fairness loans --json").json
    assert counted == aios("model fairness model --json").json
    assert (counted["mitigation"], len(counted["rounds"])) == ("reweighing", 2)
    measured = aios("model fairness model test.csv --group sex --json --plot gaps.svg").json
    assert measured.pop("ideal") == "the column approved"
    assert measured.items() <= counted.items()
    assert re.search("^mitigation +reweighing$", aios(f"learn show {aios.task}").out, re.M)
    assert ODD.replace("<b>", "&lt;b&gt;") in Path("gaps.svg").read_text()
    card = Path("model/README.md").read_text()
    assert r"| =1\|\<b\>\$x^\$ |" in card
    assert "(fairness.png)" in card
    assert Path("model/fairness.png").read_bytes().startswith(b"\x89PNG")
    shown = aios("model fairness loans test.csv --group sex --group age:19").out
    assert "too few rows" not in shown
    shown = aios("model fairness loans test.csv --group age:19 --group-rows 100").out
    assert "age: not compared, because they have fewer than 100 rows: under 19" in shown

    aios("model import model --name copy --key alice")
    assert "unknown_report" in aios("model fairness copy", 1).err
    assert "are for a TABLE" in aios("model fairness loans --group sex", 2).err
    assert "output_is_input" in aios("model fairness model --plot model/fairness.png", 1).err


def test_validators_hold_a_model_to_a_standard_and_anybody_repeats_it(aios, node):
    assert "Nothing was sent" in aios(f"{PUBLISH} --dry-run").err
    assert aios("fairness list --json").json == []
    for wrong, status in (("--parity-gap 10", 1), ("--odds-gap x", 1), ("--f-per-row none", 2)):
        aios(f"{PUBLISH} --yes {wrong}", status)
    for limit in ("0.01", "0.5", "0.02"):
        aios(f"{PUBLISH} --yes --parity-gap {limit}")
    assert "parity gap ≤ 0.500" in aios("fairness show 2").out
    assert "unknown_standard" in aios("fairness audit loans --standard 4 --key alice", 1).err

    def order(number, *change):
        line = f"fairness audit loans --standard {number} --key alice --no-wait --json"
        assert aios(line).json["status"] == "open"
        assert "audit_unsettled" in aios(f"verify fairness loans --standard {number}", 1).err
        with node.paused():
            node.call(answer_open_audit, node.backend, *change)

    preview = aios("fairness audit loans --standard 1 --dry-run --json", 1).json
    order(1)
    assert aios("fairness audit loans --standard 1 --json", 1).json["report"] == preview["report"]
    assert "✗ sex: the parity gap may be as large" in aios("fairness audit 1 --standard 1", 1).out
    order(2)
    assert "✓ passed" in aios("fairness audit loans --standard 2 --plot audit.pdf").out
    listed = aios("fairness list --model loans --json").json
    assert [standard["verdict"] for standard in listed] == [None, "passed", "refused"]
    for number in (1, 2):
        assert aios(f"verify fairness loans --standard {number} --json").json["verified"]
    order(3, lambda found: replace(found, tallies=(found.tallies[0],) * 2 + found.tallies[2:]))
    assert "✗ tallies" in aios("verify fairness loans --standard 3", 1).out

    pyarrow.csv.write_csv(odd(TEST).drop_columns("income"), "test.csv")
    aios(f"{PUBLISH} --yes")
    balance = aios("account show alice --json").json["balance"]
    assert "no column 'income'" in aios("fairness audit loans --standard 4 --key alice", 1).err
    assert aios("account show alice --json").json["balance"] == balance
    with node.paused():
        node.call(node.backend.act, (ALICE, OrderAudit(1, 4)))
        node.call(answer_open_audit, node.backend)
    assert "unfit, and nothing can be counted" in aios("verify fairness loans --standard 4").out


def test_an_audit_is_repeated_after_its_blocks_are_pruned(aios, node):
    aios(f"{PUBLISH} --yes --parity-gap 0.5")
    aios("fairness audit loans --standard 1 --key alice --no-wait")
    aios("model export loans -o model")
    with node.paused():
        node.call(answer_open_audit, node.backend)
        node.call(prune_all, node.backend)
    aios("node checkpoint --out checkpoint.json")
    for model in ("loans", "model", aios.task, "model --checkpoint checkpoint.json"):
        assert aios(f"verify fairness {model} --standard 1 --json").json["verified"]


@pytest.mark.usefixtures("keys", "node")
def test_rows_become_public_only_after_a_yes(run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    pyarrow.csv.write_csv(odd(TEST), "test.csv")
    for flags in ((), ("--json",)):
        scripted = run(*PUBLISH.split(), *flags)
        assert (scripted.code, "standard_unconfirmed" in scripted.out + scripted.err) == (1, True)
    assert run("fairness", "list", "--json").json == []
    for answer, flags, standards in (("no", (), 0), ("yes", (), 1), ("no", ("--yes",), 2)):
        ours, theirs = pty.openpty()
        with open(ours, "wb", buffering=0) as keyboard, open(theirs) as terminal:
            keyboard.write(f"{answer}\n".encode())
            monkeypatch.setattr(sys, "stdin", terminal)
            assert ("standard_unconfirmed" in run(*PUBLISH.split(), *flags).err) == (not standards)
            assert len(run("fairness", "list", "--json").json) == standards


def test_an_examiner_offers_rows_with_the_groups_of_their_features(aios):
    line = "worker offer-rows test.csv --features features.json --rows 50 --key alice"
    offer = aios(f"{line} --json").json["id"]
    (column,) = aios(f"learn offer {offer} --json").json["terms"]["shape"]["sensitive"]
    assert (column["name"], column["values"]) == ("sex", [ODD, "male"])
