"""Models by their names: list, import, and whose model a name means."""

import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pyarrow.csv
import pytest
from safetensors.numpy import load_file, save_file

from compute.export.manifest import read_manifest
from compute.export.model import load_model
from compute.export.proofs import fetch_proofs
from compute.sdk.models import find_model
from p2p_aios.cli.model.owners import own_keys
from p2p_aios.cli.shell.session import ask, open_session
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.sdk.checkpoint import encode_checkpoint
from p2p_aios.system.terminal import warn
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS
from tests.cli.test_cli_model import error_of
from tests.compute.export.training import SPEC, TEST, register_worker, train_on_chain
from tests.rpc.world import ALICE, BOB, OWNER, WORKER, make_blocks

pytestmark = pytest.mark.usefixtures("keys")


def test_a_changed_folder_becomes_the_next_version_and_a_parent(run, node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    pyarrow.csv.write_csv(TEST, "new.csv")
    with node.paused():
        node.call(register_worker, node.backend)
        task = node.call(train_on_chain, node.backend)
    days = ("--days", "1", "--key", "alice")
    assert "providers_few" in error_of(run("model", "export", "plans", *days))
    assert "plans@1, number 1" in run("model", "export", "plans").out
    for name in ("model", task.hex(), "1", "alice/plans@1"):
        assert ask(lambda client, name=name: find_model(client, name, own_keys())).task == task

    shutil.copytree("model", "tuned")
    tensors = load_file("tuned/model.safetensors")
    halved = {name: (values / 2).astype(np.float32) for name, values in tensors.items()}
    save_file(halved | {"layers.1.bias": np.zeros(4)}, "tuned/model.safetensors")
    assert "'layers.1.bias' must be" in error_of(run("model", "import", "tuned", "--key", "alice"))
    save_file(halved, "tuned/model.safetensors")
    assert "aios model import" in error_of(run("model", "predict", "tuned", "new.csv"))
    assert run("model", "import", "tuned", "--key", "alice", "--json").json["version"] == 2

    _, imported, trained = run("model", "list").out.splitlines()
    assert imported.split()[:4] == ["2", "plans@2", "alice", "imported,"]
    assert "AUC" in trained
    assert "no task has scored or checked it" in run("model", "export", "plans", "-o", "again").out
    assert "no task has scored or checked it" in run("verify", "model", "again").out
    assert np.abs(load_model("again").parameters - load_model("model").parameters / 2).max() < 4
    assert run("model", "predict", "2", "new.csv").out.count("\n") == 121
    assert run("model", "show", "plans", "--json").json["kept"] == "for ever"

    base = read_manifest(Path("again")).best.cid
    with node.paused():
        node.call(lambda: train_on_chain(node.backend, base=base, parent=2))
    run("model", "export", "plans@3", "-o", "child")
    assert "/plans@2`, number 2" in Path("child/README.md").read_text()
    assert "proven protection: clip" in run("verify", "model", "child").out
    for model in ("child", "plans@3"):
        assert ": used in " in run("model", "show", model).out

    # As if the chain were old, and then had changed all its validators.
    proofs = ask(lambda client: fetch_proofs(client, 3, from_genesis=False))
    Path("child/proofs.cbor").write_bytes(schema.encode(proofs))
    unproven = run("verify", "model", "child")
    assert (unproven.code, "✓" in unproven.out) == (3, False)
    assert "claimed protection" in unproven.out
    assert "aios node checkpoint --out" in unproven.out
    with node.paused():
        node.call(make_blocks, node.backend, proofs.genesis.params.epoch_blocks)
    monkeypatch.setattr("compute.export.record_proofs.is_quorum", lambda *_: False)
    monkeypatch.setattr("p2p_aios.sdk.light.TRUSTING_MS", 2**62)  # the chain's time is years ago
    trusted = ask(lambda client: client.checkpoint())
    assert trusted.committee.epoch > proofs.first.epoch
    members = (replace(trusted.committee.members[0], public_key=BOB.public_key),)
    other = replace(trusted, committee=replace(trusted.committee, members=members))
    for checkpoint, words, status in ((trusted, "✓ weights", 0), (other, "no node has proven", 1)):
        Path("trusted.json").write_bytes(encode_checkpoint(checkpoint))
        ran = run("verify", "model", "child", "--checkpoint", "trusted.json")
        assert (ran.code, words in ran.out) == (status, True)
    assert run("verify", "model", "child", "--json").json["verified"] is False


def test_the_model_of_somebody_else_never_stands_in_silently(run, node, capsys):
    open_session(node.url, False)

    def record(key):
        node.call(node.backend.act, (key, ImportModel("income", SPEC, cid_of(b"weights"), None)))

    def number_of(text, owner=None):
        return ask(lambda client: find_model(client, text, own_keys(owner), on_warning=warn)).number

    with node.paused():
        node.call(node.backend.act, (ALICE, Transfer(BOB.address, 10 * AIOS)))
        record(WORKER)
        record(WORKER)
        assert number_of("income") == 2
        assert f"belongs to {format_address(WORKER.address)}" in capsys.readouterr().err
        record(OWNER)
        with pytest.raises(Invalid, match=f"model_ambiguous.*{format_address(OWNER.address)}"):
            number_of("income")
        record(ALICE)
        assert (number_of("Income"), capsys.readouterr().err) == (4, "")
        with pytest.raises(Invalid, match="unknown_model"):
            number_of("income@2")
        assert number_of(f"{format_address(WORKER.address)}/income@1") == 1
        record(BOB)
        with pytest.raises(Invalid, match="several of your keys"):
            number_of("income")
        assert number_of("income", BOB.address) == number_of("bob/income") == 5
        for text in ("0", "6", "income@0", "income@", "nobody/income", "a/b/c", "", "9" * 30):
            assert "unknown_model" in error_of(run("model", "show", text))
