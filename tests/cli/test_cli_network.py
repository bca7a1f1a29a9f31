"""`aios network`, and the folders that it and `aios node init` write."""

import os
import pty
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from p2p_aios.cli.node import creating
from p2p_aios.cli.shell.keyring import add_key
from p2p_aios.cli.worker.options import ChainOptions
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import is_encrypted
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import CLOSED_EDITIONS
from p2p_aios.node.config import load_config
from p2p_aios.node.founding import encode_document
from p2p_aios.node.identity import load_genesis, load_identity
from p2p_aios.node.serving.settings import rpc_config_of
from p2p_aios.rpc.http.listening import check_exposure
from p2p_aios.rpc.http.tls import ServerCertificate
from p2p_aios.sdk import trust_genesis
from p2p_aios.sdk.checkpoint import encode_checkpoint, read_checkpoint
from p2p_aios.types.genesis import chain_id
from tests.node.entries import entry_of
from tests.rpc import world

SECRET = "correct horse"


@pytest.fixture(autouse=True)
def place(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("CREDENTIALS_DIRECTORY", raising=False)
    Path("passphrase").write_text(f"{SECRET}\n")
    Path("passphrase").chmod(0o600)


def found(run, name, *more):
    return run(
        *("network", "found", name, "--name", "clinics", "--preset", "fast", "--founder", name),
        *("--announce", f"{name}.localhost", "-o", f"{name}.json", *more),
    )


def refusal(ran):
    assert ran.code, ran.out
    return ran.err.split("error [")[1].split("]")[0]


def contents_of(folder):
    return {path: path.is_file() and path.read_bytes() for path in Path(folder).rglob("*")}


def test_founders_get_the_same_chain_whoever_assembles(run):
    made = {name: found(run, name, "--closed", "--json").json for name in "abcd"}
    early = run("node", "run", "-c", "a/node.toml")
    assert "`aios network join`" in early.err
    files = [f"{name}.json" for name in "dcba"]
    chain = run("network", "assemble", *files, "--genesis", "g.json", "--json").json["chain_id"]
    told = run("network", "join", "a", *files[:3]).out
    assert chain in told
    assert "only admitted accounts" in told
    assert "blocks need 3 running nodes" in told
    assert all(each["validator"] in told and each["owner"] in told for each in made.values())
    assert run("network", "join", "b", "founding.json", "--chain-id", chain).code == 0
    assert run("node", "init", "e", "--genesis", "founding.json").code == 0
    assert chain_id(load_genesis(Path("g.json"))).hex() == chain
    for file in ("g.json", "founding.json"):
        assert ChainOptions(genesis=Path(file)).named().hex() == chain
    with pytest.raises(Invalid, match=r"schema_mismatch: a\.json is not a genesis"):
        ChainOptions(genesis=Path("a.json")).named()
    for name in "abe":
        config = load_config(Path(name, "node.toml"))
        assert chain_id(load_genesis(config.node.genesis)).hex() == chain
        assert set(config.network.peers) == {made[n]["address"] for n in made if n != name}
    assert load_config(Path("a/node.toml")).network.announce == "/dns4/a.localhost/tcp/9645"


def test_a_refused_join_changes_nothing(run):
    for name, more in (("a", ()), ("b", ()), ("c", ("--closed",))):
        found(run, name, *more)
    before = contents_of("a")
    disagreed = run("network", "join", "a", "b.json", "c.json")
    assert "\n  'c' at /dns4/c.localhost/tcp/9645 wants membership closed" in disagreed.err
    other = run("network", "join", "a", "b.json", "--chain-id", "00" * 32)
    assert refusal(other) == "chain_differs"
    assert refusal(run("network", "join", "a", "b/owner.pem")) == "entry_unreadable"
    assert refusal(run("network", "join", ".", "b.json")) == "entry_missing"
    assert contents_of("a") == before
    shutil.copy("b.json", "a/entry.json")
    assert refusal(run("network", "join", "a", "b.json")) == "entry_missing"


def test_a_founder_may_join_again_until_its_node_has_run(run):
    addresses = {name: found(run, name, "--json").json["address"] for name in "abc"}
    assert "fewer than 4 founders" in run("network", "join", "a", "b.json").err
    sentry, config = found(run, "sentry", "--json").json["address"], Path("a/node.toml")
    config.write_text(config.read_text().replace("peers = [", f'peers = ["{sentry}",'))
    assert run("network", "join", "a", "c.json").code == 0
    assert load_config(config).network.peers == (addresses["c"], sentry)
    Path("a/data/chain").mkdir()
    assert refusal(run("network", "join", "a", "b.json")) == "network_begun"
    assert run("network", "join", "a", "c.json").code == 0
    assert "# key with which a validator votes" in Path("a/node.toml").read_text()


def test_an_entry_from_the_far_future_is_not_assembled(run):
    Path("late.json").write_bytes(encode_document(entry_of(1, created_ms=2**62)))
    assert refusal(run("network", "assemble", "late.json", "-o", "all.json")) == "entry_from_future"
    assert not Path("all.json").exists()


@pytest.mark.parametrize(
    ("more", "code"),
    [
        (("--balance", "90000000000"), "genesis_exceeds_supply"),
        (("--keep-history-days", "nan"), "config_out_of_range"),
        (("--rpc-listen", "8645"), "config_malformed"),
        (("--listen", "9645"), "address_malformed"),
        (("--tls-certificate", "passphrase"), "certificate_unusable"),
        (("--tls-key", "passphrase"), "certificate_unusable"),
        (("--rpc-url", "http://a.test"), "tls_required"),
        (("--encrypt",), "passphrase_required"),
    ],
)
def test_after_a_mistake_there_is_no_folder(run, more, code):
    assert refusal(found(run, "a", *more)) == code
    assert os.listdir() == ["passphrase"]


def test_init_leaves_nothing_to_edit(run):
    found(run, "a")
    run("network", "join", "a", "a.json")
    trusted = trust_genesis(load_genesis(Path("a/genesis.json")))
    Path("ours.json").write_bytes(encode_checkpoint(trusted))
    Path("theirs.json").write_bytes(encode_checkpoint(trust_genesis(world.GENESIS)))
    init = ("node", "init", "n", "--genesis", "a/genesis.json", "--checkpoint-file")
    assert refusal(run(*init, "theirs.json")) == "checkpoint_other_chain"
    ran = run(
        *(*init, "ours.json", "--announce", "127.0.0.1:7"),
        *("--rpc-listen", "0.0.0.0:8645", "--keep-history-days", "7", "--tls-self-signed"),
    )
    Path("ours.json").unlink()
    config = load_config(Path("n/node.toml"))
    assert read_checkpoint(config.node.checkpoint) == trusted
    assert (config.network.announce, config.store.keep_history_days) == ("/ip4/127.0.0.1/tcp/7", 7)
    assert ServerCertificate(config.rpc.tls_certificate, config.rpc.tls_key).has_name("127.0.0.1")
    assert config.rpc.token not in ran.out + ran.err
    assert Path("n/node.toml").stat().st_mode & 0o777 == 0o600
    assert load_config(Path("a/node.toml")).rpc.token is None


@pytest.mark.parametrize(
    ("options", "names"),
    [
        ("--rpc-listen 0.0.0.0:8645 --announce node.test", ["node.test"]),
        ("--rpc-listen 0.0.0.0:8645", ["127.0.0.1", "192.0.2.9"]),
        ("--rpc-listen 192.0.2.1:8645 --rpc-url https://a.test/rpc", ["192.0.2.1", "a.test"]),
    ],
)
def test_an_rpc_beyond_loopback_gets_a_certificate(run, monkeypatch, options, names):
    monkeypatch.setattr(creating, "list_addresses", lambda: ["127.0.0.1", "192.0.2.9"])
    Path("genesis.json").write_bytes(encode_document(world.GENESIS))
    ran = run("node", "init", "n", "--genesis", "genesis.json", *options.split())
    assert "rpc.crt" in ran.out
    config = load_config(Path("n/node.toml"))
    check_exposure(rpc_config_of(config))
    made = ServerCertificate(config.rpc.tls_certificate, config.rpc.tls_key)
    assert all(map(made.has_name, names))


def test_keys_with_a_passphrase(run, monkeypatch, tmp_path):
    made = found(run, "a", "--passphrase-file", "passphrase", "--json").json
    assert all(is_encrypted(Path("a", f"{name}.pem")) for name in ("owner", "validator", "peer"))
    assert run("network", "join", "a", "a.json").code == 0
    config = load_config(Path("a/node.toml"))
    assert format_address(load_identity(config).validator.address) == made["validator"]
    unnamed = replace(config, node=replace(config.node, passphrase_file=None))
    with pytest.raises(Invalid, match=r"passphrase_required.*AIOS_PASSPHRASE_FILE"):
        load_identity(unnamed)
    monkeypatch.setenv("AIOS_PASSPHRASE", "wrong")
    with pytest.raises(Invalid, match="passphrase_wrong"):
        load_identity(unnamed)
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    hidden = replace(config, node=replace(config.node, passphrase_file=tmp_path / "elsewhere"))
    assert format_address(load_identity(hidden).validator.address) == made["validator"]


def test_a_restore_names_a_missing_passphrase_file(run):
    found(run, "a", "--passphrase-file", "passphrase")
    run("network", "join", "a", "a.json")
    assert run("node", "backup", "-c", "a/node.toml", "-o", "a.zip", "--keys-only").code == 0
    assert "passphrase_file" not in run("node", "restore", "a.zip", "b").err
    Path("passphrase").unlink()
    assert "node.passphrase_file" in run("node", "restore", "a.zip", "c").err


def test_a_terminal_asks_for_the_passphrase(run, monkeypatch):
    monkeypatch.setenv("AIOS_PASSPHRASE", SECRET)
    peer = found(run, "a", "--encrypt", "--json").json["address"].rpartition("/")[2]
    monkeypatch.delenv("AIOS_PASSPHRASE")
    ours, theirs = pty.openpty()
    command = [sys.executable, "-m", "p2p_aios.cli.main", "node", "address", "-c", "a/node.toml"]
    with subprocess.Popen(
        command, stdin=theirs, stdout=subprocess.PIPE, stderr=theirs, start_new_session=True
    ) as process:
        os.close(theirs)
        asked = b""
        while b"Passphrase of the keys" not in asked:
            asked += os.read(ours, 1024)
        os.write(ours, f"{SECRET}\n".encode())
        assert peer in process.communicate(timeout=60)[0].decode()
    os.close(ours)


def test_an_open_network_has_no_members(run, node, keys):
    assert node.url
    assert "everybody may" in run("network", "members").out
    bob = format_address(keys["bob"].address)
    assert refusal(run("network", "admit", bob, "--key", "alice")) == "network_open"


def test_a_validator_admits_and_removes(run, keys, monkeypatch, request):
    monkeypatch.setattr(world, "GENESIS", replace(world.GENESIS, chapters=CLOSED_EDITIONS))
    request.getfixturevalue("node")
    add_key("validator", world.VALIDATOR, None)
    alice, bob = (format_address(keys[name].address) for name in ("alice", "bob"))
    assert refusal(run("network", "admit", bob, "--key", "alice")) == "not_in_committee"
    admitted = run("network", "admit", "alice", bob, "--key", "validator", "--json").json
    assert [(each["account"], each["is_member"]) for each in admitted["accounts"]] == [
        (alice, True),
        (bob, True),
    ]
    assert run("network", "remove", bob, "--key", "validator").out.split()[-3:] == [bob, "no", "-"]
    listed = run("network", "members").out
    assert (alice in listed, bob in listed) == (True, False)
