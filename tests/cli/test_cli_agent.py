"""`aios agent` and `aios verify answer`. The manual's page has the way with real validators."""

import json
import shutil
from base64 import b64encode
from dataclasses import replace

import httpx
import pytest

from compute.export.proofs import read_proofs
from compute.features.document import DecisionRule
from compute.features.encoding import stamp_features
from compute.hub.following import open_served_folder
from p2p_aios.cli.agent import asking
from p2p_aios.codec import schema
from tests.compute.export.training import FEATURES, export, register_worker, train_on_chain
from tests.hub.serving import ROW, agents_of, hub_in_thread

SET = [f"--set={name}={value}" for name, value in ROW.items()]


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    export(folder := tmp_path_factory.mktemp("served") / "plans")
    with hub_in_thread(agents_of({"plans": open_served_folder(folder)})) as url:
        yield folder, url


@pytest.fixture
def receipt(served, run, tmp_path, monkeypatch):
    """No node answers, and the hub is where `ask` looks by default."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(asking, "HUB_DEFAULT", served[1])
    for module in ("asking", "receipts"):
        monkeypatch.setattr(f"p2p_aios.cli.agent.{module}.probe_chain", lambda: None)
    asked = run("agent", "ask", "plans", *SET, "--receipt", "answer.json")
    assert (asked.code, asked.out.split()[:2]) == (0, ["decision", "senior"])
    return tmp_path / "answer.json"


def test_a_receipt_is_checked_without_a_chain(served, receipt, run):
    checked = run("verify", "answer", "answer.json")
    assert checked.code == 0
    assert "3 rounds of training" in checked.out
    assert f"the genesis of chain {json.loads(receipt.read_text())['chain']}" in checked.err
    assert "--model" in run("verify", "answer", "answer.json", "--recompute").err
    shutil.copytree(served[0], "Plans")
    again = run("verify", "answer", "answer.json", "--recompute", "--json").json
    assert (again["verified"], again["recomputed"], again["trusts"]) == (True, True, "genesis")
    receipt.write_text(receipt.read_text().replace('"decision": "senior"', '"decision": "basic"'))
    changed = run("verify", "answer", "answer.json")
    assert (changed.code, changed.out) == (1, "✗ the output is not the one that was signed\n")


def test_a_receipt_cannot_bring_its_own_committee(served, receipt, run):
    proofs = read_proofs(served[0])
    late = replace(proofs, first=proofs.handovers[-1].following, handovers=())
    own = {"proofs": b64encode(schema.encode(late)).decode()}
    receipt.write_text(json.dumps(json.loads(receipt.read_text()) | own))
    checked = run("verify", "answer", "answer.json")
    assert (checked.code, "nothing proves" in checked.out) == (1, True)
    shutil.copytree(served[0], folder := receipt.with_name("late"))
    (folder / "proofs.cbor").write_bytes(schema.encode(late))
    checked = run("verify", "answer", "answer.json", "--model", "late")
    assert (checked.code, "give --checkpoint FILE" in checked.out) == (3, True)


def test_an_answer_as_json_is_a_receipt_too(served, receipt, run):
    answer = run("agent", "ask", "plans", json.dumps(ROW), "--hub", served[1], "--json").out
    receipt.write_bytes(answer.replace("\n", "\r\n").encode("utf-8-sig"))
    assert run("verify", "answer", "answer.json").code == 3
    assert run("verify", "answer", "answer.json", "--model", str(served[0])).code == 0
    receipt.write_text(answer.replace('"senior"', '"basic"', 1))
    changed = run("verify", "answer", "answer.json")
    assert (changed.code, "'output' of the answer differs" in changed.out) == (1, True)


def test_any_caller_gets_its_receipt_and_the_proofs(served, receipt, run, monkeypatch):
    monkeypatch.setenv("AIOS_API_KEY", key := "4f0c9a1e6b7d42c8a35e19d07b6c2f81")
    body = {"model": "plans", "messages": [{"role": "user", "content": json.dumps(ROW)}]}
    headers, hub = {"authorization": f"Bearer {key}"}, ("--hub", served[1])
    answer = httpx.post(f"{served[1]}/v1/chat/completions", json=body, headers=headers)
    receipt.write_text(answer.text)
    assert "--hub URL" in run("verify", "answer", "answer.json").err
    assert run("verify", "answer", "answer.json", *hub).code == 0
    assert run("agent", "receipt", answer.json()["id"], *hub, "-o", "kept.json").code == 0
    assert run("verify", "answer", "kept.json").code == 0
    found = run("agent", "receipt", "plans", *SET, *hub).json
    assert found["signature"] == answer.json()["receipt"]["signature"]
    monkeypatch.setenv("AIOS_API_KEY", key[::-1])
    assert run("agent", "receipt", answer.json()["id"], *hub).code == 1


def test_a_decision_names_its_threshold(run, tmp_path):
    features = stamp_features(replace(FEATURES, decision=DecisionRule("senior", "0.05")))
    export(folder := tmp_path / "plans", features=features)
    with hub_in_thread(agents_of({"plans": open_served_folder(folder)})) as url:
        asked = run("agent", "ask", "plans", *SET, "--hub", url)
    assert "senior (threshold: 'senior' from a probability of 0.05)" in asked.out


def test_odd_values_and_unchecked_fields_are_named(served, receipt, run):
    assert "whether the question has odd values" in run("verify", "answer", "answer.json").err
    line = "agent", "ask", "plans", json.dumps(ROW | {"age": 25_000})
    assert "age is far from" in run(*line).out
    receipt.write_text(json.dumps(run(*line, "--json").json | {"advice": "buy"}))
    checked = run("verify", "answer", "answer.json", "--model", str(served[0]))
    assert (checked.code, "age is far from" in checked.out) == (0, True)
    assert "not checked in the answer: 'advice'" in checked.err


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (lambda own: [own], "receipt_malformed"),
        (lambda own: own | {"proofs": "AAAA"}, "receipt_malformed"),
        (lambda own: own | {"signature": "00"}, "receipt_malformed"),
        (lambda own: own | {"input": {"age": 10**400}}, "receipt_malformed"),
        (lambda own: own | {"claim": own["claim"] | {"version": 3}}, "receipt_malformed"),
        (lambda own: own | {"claim": own["claim"] | {"version": 7}}, "receipt_too_new"),
    ],
)
def test_unfit_receipts(receipt, run, change, code):
    receipt.write_text(json.dumps(change(json.loads(receipt.read_text()))))
    assert run("verify", "answer", "answer.json", "--json").json["error"]["code"] == code


@pytest.mark.usefixtures("keys")
def test_the_registry(node, run, monkeypatch):
    with node.paused():
        node.call(register_worker, node.backend)
        node.call(train_on_chain, node.backend)
    monkeypatch.setenv("AIOS_KEY", "alice")
    assert run("agent", "list").out == "none\n"
    entry = run("agent", "register", "plans", "--price", "0.5", "--bond", "7", "--json").json
    assert (entry["status"], entry["price"], entry["kind"]) == ("alive", "50000000", "decision")
    with monkeypatch.context() as away:
        away.setattr("p2p_aios.cli.agent.serving.probe_chain", lambda: None)
        assert "is your registered agent" in run("agent", "serve", "plans").err
    assert "agent_exists" in run("agent", "register", "1").err
    shown = run("agent", "show", f"{entry['owner']}/plans", "--json").json
    assert shown["skills"]["decide"]["input"]["required"] == list(ROW)
    assert "unknown_agent" in run("agent", "show", "other").err
    assert run("agent", "deposit", "plans", "2", "--json").json["balance"] == "200000000"
    assert run("agent", "deposit", "1", "--withdraw", "--json").json["locked_until"]
    assert "deposit_locked" in run("agent", "deposit", "1", "--withdraw").err
    assert "gives the bond back" in run("agent", "retire", "plans").err
    assert "agent_bond_locked" in run("agent", "retire", "plans").err
    assert "agent_ended" in run("agent", "ask", "1", "hello").err
    assert run("agent", "list").out.split("\n")[1].split()[:4] == [
        "1",
        "plans",
        "decision",
        "retired",
    ]
