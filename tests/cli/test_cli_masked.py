"""What the commands and a model folder say about a masked task with a guarantee."""

import json
from dataclasses import replace

from compute.export.descriptions import REASONS
from compute.export.manifest import read_manifest
from compute.verify.lineage import compare_record
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.ledger.learning.queries import GetTask, get_task
from tests.compute.export.masking import train_masked
from tests.compute.lesson import find_round

PROMISE = "ε = 1.5 (δ = 1e-07)"


def test_the_rounds_of_a_masked_task(run, node, monkeypatch):
    monkeypatch.setattr("p2p_aios.sdk.light.TRUSTING_MS", 2**62)  # the chain's time is years ago
    with node.paused():
        task = node.call(train_masked, node.backend).hex()
        shown, listed, followed, why = (
            run("learn", *command, task).out
            for command in (["show"], ["rounds"], ["follow"], ["why", "--round", "0"])
        )
        seats = run("learn", "why", task, "--round", "0", "--json").json["seats"]
        verified = run("verify", "round", "--task", task, "--round", "0", "--json").json
        submitted = run("tx", "show", task).out
    assert "ε = 1.5 at δ = 1e-07" in shown
    assert "ε = 1.5 at δ = 1e-07" in submitted
    assert "the sums of 3 groups" in shown
    assert "2 of 3" in listed
    assert "voided at the step keys" in listed
    assert "no new model: too_few_updates, 0 of 3 masked sums seen" in followed
    assert REASONS["sum_hidden"] in why
    assert REASONS["sum_garbage"] in why
    assert {(seat["group"], seat["reason"]) for seat in seats if seat["group"]} == {
        (1, "sum_garbage"),
        (2, "sum_hidden"),
        (2, "seat_declined"),
    }
    assert (verified["verified"], verified["sums"]) == (True, 2)


def test_the_model_of_a_masked_task(run, node, tmp_path):
    folder = tmp_path / "model"
    with node.paused():
        task = node.call(train_masked, node.backend)
        assert run("model", "export", task.hex(), "-o", str(folder), "--with-rounds").code == 0
        assert PROMISE in run("model", "list").out
        record = node.call(node.backend.read, get_model, GetModel(1))
        view = node.call(node.backend.read, get_task, GetTask(task))
        rounds = [find_round(node.backend, task, number) for number in (0, 1)]
    for text in (run("model", "show", str(folder)).out, (folder / "README.md").read_text()):
        assert f"in each sum: {PROMISE} in this task" in text
        assert "masked in 3 groups" in text
    verified = run("verify", "model", str(folder), "--json").json
    assert (verified["differences"], verified["rounds"]) == ([], 1)
    assert compare_record(record, view, rounds) == ()
    (difference,) = compare_record(replace(record, guarantee=None), view, rounds)
    assert "guarantee" in difference

    # As an earlier program wrote it: it loads, but it is not the manifest of this task.
    manifest = json.loads((folder / "model.json").read_text())
    del manifest["masking"], manifest["guarantee"]
    (folder / "model.json").write_text(json.dumps(manifest))
    assert read_manifest(folder).guarantee is None
    assert run("verify", "model", str(folder), "--json").json["differences"] == [
        f"model.json: '{name}' is not as on the chain" for name in ("masking", "guarantee")
    ]
