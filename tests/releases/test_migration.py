"""`aios db migrate`, on folders that release 0.1.0a1 has made. `answers.json` is what it said."""

import csv
import errno
import fcntl
import io
import json
import os
import re
import shutil
import signal
import subprocess
from collections import Counter
from contextlib import closing, redirect_stdout
from dataclasses import replace
from pathlib import Path

import lmdb
import pytest
import trio

from p2p_aios.cli.main import main
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.beacon import STRIDE, beacon_chain
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address, parse_address
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Invalid
from p2p_aios.ledger.audit import audit_supply
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.genesis import genesis_state
from p2p_aios.node.config import load_config
from p2p_aios.node.identity import load_genesis, load_identity
from p2p_aios.node.voting.beacon import chain_below
from p2p_aios.params import PRESETS
from p2p_aios.sdk import Client
from p2p_aios.storage.blob_files import path_of
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, parse_amount
from testnet.ensemble.control import open_testnet
from testnet.folder import creation
from testnet.folder.digits import digits_task
from testnet.folder.layout import WALLETS, layout_at, read_any_plan, read_plan
from testnet.folder.ports import choose_ports
from testnet.folder.sites import site_of
from testnet.migration import genesis as new_genesis
from testnet.migration import migrate as steps
from tests.releases.freezing.frozen import DATA, thaw
from tests.releases.packing import extract

ANSWERS = json.loads((DATA / "a59466b" / "answers.json").read_text())
TESTNET, OBSERVER = ANSWERS["testnet"], ANSWERS["observer"]
NOTE = b"A blob that belongs to no task.\n"


def unpack(folder: Path) -> Path:
    extract(DATA / "a59466b" / "folders.tar.xz", folder)
    return folder


def aios(*words):
    """The status of a command, and what it prints with `--json`."""
    with redirect_stdout(io.StringIO()) as printed:
        status = main(["--json", *map(str, words)])
    return status, json.loads(printed.getvalue())


def migrate(*words):
    status, report = aios("db", "migrate", *words)
    assert status == 0, report
    return report


def refusal(old: Path, source: str, *options) -> str:
    """The code of a migration that fails. It must leave nothing."""
    before = set(old.iterdir())
    status, told = aios("db", "migrate", old / source, old / "new", *options)
    assert (status != 0, set(old.iterdir())) == (True, before)
    return told["error"]["code"]


def contents(folder: Path) -> dict:
    return {
        path: (path.stat().st_mode, path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
        for path in folder.rglob("*")
    }


def archived(new: Path, table: str) -> list[dict]:
    lines = (new / "migrated" / "archive" / f"{table}.jsonl").read_text().splitlines()
    return [json.loads(line) for line in lines]


def balances_of(new: Path) -> dict[str, int]:
    accounts = load_genesis(new / "genesis.json").accounts
    return {format_address(account.address): account.balance for account in accounts}


def address_in(file: Path) -> str:
    return format_address(load_keystore(file, None).address)


@pytest.fixture(autouse=True)
def home(tmp_path_factory, monkeypatch) -> None:
    monkeypatch.setenv("AIOS_HOME", str(tmp_path_factory.mktemp("home")))


@pytest.fixture
def old(tmp_path: Path) -> Path:
    return unpack(tmp_path)


@pytest.fixture(scope="module")
def both(tmp_path_factory) -> tuple[Path, Path]:
    """The old testnet, and the new one."""
    old = unpack(tmp_path_factory.mktemp("old")) / ".testnet"
    new, before = old.with_name("new"), contents(old)
    steps.migrate_folder(old, new)
    assert contents(old) == before
    return old, new


def test_every_unit_is_with_its_owner(both) -> None:
    old, new = both
    expected = Counter(TESTNET["balances"])
    expected[address_in(old / "keys" / "alice.pem")] += 100 * AIOS + 1 + 7 * AIOS
    expected[address_in(old / "workers" / "worker-0" / "key.pem")] += 3 * AIOS
    assert balances_of(new) == expected
    assert expected[format_address(bytes(range(20)))] == parse_amount("12.34567891")
    state = genesis_state(load_genesis(new / "genesis.json"), RULEBOOK)
    assert audit_supply(state.items()).is_sound
    assert [refund["kind"] for refund in archived(new, "refunds")] == ["budget", "payment", "bond"]


@pytest.mark.parametrize(("phase", "owners"), [("reveal", ["a", "b"]), ("attest", ["a"])])
def test_only_bonds_that_are_still_held_go_back(phase: str, owners: list[str]) -> None:
    pledges = {"a": ("01", "cid"), "b": ("02", None), "c": (None, None)}
    seats = [{"worker": w, "commitment": c, "update": u} for w, (c, u) in pledges.items()]
    tables = {
        "jobs": [],
        "tasks": [{"id": "t", "escrow": "0", "spec": {"bond": "3"}}],
        "rounds": [{"task": "t", "bonds": "3", "phase": phase, "seats": seats}],
    }
    state = new_genesis.OldState(b"", {}, 1, 1, tables)
    assert [refund["owner"] for refund in new_genesis._refunds(state)] == owners


def test_validators_and_parameters_stay_but_no_known_secret_does(both) -> None:
    genesis = load_genesis(both[1] / "genesis.json")
    assert [
        (format_address(v.owner), v.public_key.hex(), v.peer_id.hex(), v.beacon_anchor.hex())
        for v in genesis.validators
    ] == [(v["owner"], v["public_key"], v["peer_id"], v["head"]) for v in TESTNET["validators"]]
    assert genesis.params == PRESETS["fast"]
    assert chain_id(genesis).hex() != next(iter(TESTNET["blocks"].values()))["header"]["chain_id"]
    own = archived(both[1], "genesis")[0]["params"] | {"epoch_blocks": 7, "fee_base": "5"}
    params = new_genesis._params(own)
    assert (params.epoch_blocks, params.fee_base) == (7, 5)


@pytest.mark.parametrize("used", [0, 1, 475, 476, 477, STRIDE + 475])
def test_a_validator_goes_on_after_its_last_secret(used: int) -> None:
    whole = beacon_chain(bytes(16), STRIDE + 476)
    anchor = whole.reveal(used - 1) if used else whole.anchor
    rest = chain_below(whole, anchor)
    assert (rest.length, sha256(rest.reveal(0))) == (whole.length - used, anchor)
    assert chain_below(whole, bytes(32)) is None


def test_the_archive_says_what_the_old_program_said(both) -> None:
    new = both[1]
    for table in ("supply", "validators", "workers", "jobs", "tasks", "rounds"):
        assert archived(new, table) == TESTNET[table]
    blocks = archived(new, "blocks")
    assert [block["header"]["height"] for block in blocks] == [*range(1, TESTNET["height"] + 1)]
    for height, told in TESTNET["blocks"].items():
        assert {name: blocks[int(height) - 1][name] for name in told} == told
    assert blocks[-1]["certificate"]["ballot"]["block"] == blocks[-1]["hash"]
    assert archived(new, "genesis") == [json.loads((both[0] / "genesis.json").read_text())]


def test_models_predict_as_before(both, tmp_path: Path) -> None:
    rows, models = tmp_path / "rows.csv", both[1] / "migrated" / "models"
    rows.write_text("".join(f"{','.join(map(str, r))}\n" for r in ANSWERS["rows"]))
    assert {folder.name for folder in models.iterdir()} == set(ANSWERS["predictions"])
    for task, classes in ANSWERS["predictions"].items():
        out = tmp_path / f"{task}.csv"
        assert aios("model", "predict", models / task, rows, "--no-header", "-o", out)[0] == 0
        predicted = csv.DictReader(out.read_text().splitlines())
        assert [int(row["prediction"]) for row in predicted] == classes
        assert "has no proofs" in (models / task / "README.md").read_text()


def test_blobs_stay_for_ever(both) -> None:
    old, new = (folder / "nodes" / "node-0" / "data" / "blobs" for folder in both)
    with closing(BlobStore(new)) as store:
        store.collect(2**62)
        assert {cid.hex() for cid in store} == {path.name for path in old.glob("blobs/*/*")}
        assert store.get(cid_of(NOTE)) == NOTE


def test_keys_and_data_are_copied_and_private(both) -> None:
    old, new = both
    for path in (*old.rglob("*.pem"), *old.rglob("*.npz"), old / "ray" / "token"):
        assert (new / path.relative_to(old)).read_bytes() == path.read_bytes()
    assert not [path for path in (new, *new.rglob("*")) if path.stat().st_mode & 0o077]
    pin = (new / "workers" / "worker-1" / "chain-id").read_text()
    assert pin.strip() == chain_id(load_genesis(new / "genesis.json")).hex()
    plan = read_plan(layout_at(new))
    assert plan.id != read_any_plan(layout_at(old)).id
    assert plan.service_names() == ("node-0", "node-1", "ray-head", "worker-0", "worker-1")
    assert digits_task(layout_at(new), plan, 1).test_rows == 360


def test_workers_go_on_training_for_those_who_have_submitted(both) -> None:
    old, new = both
    plan = read_plan(layout_at(new))
    assert plan.submitters == (address_in(old / "keys" / "alice.pem"),)
    own = format_address(bytes(range(20)))
    plan = replace(plan, submitters=(*plan.submitters, own))
    allowed = site_of(layout_at(new), plan, plan.workers[-1]).consent.submitters
    assert len(allowed) == len(WALLETS) + 1
    assert own in map(format_address, allowed)


def test_nodes_that_end_at_other_heights_get_one_genesis(old: Path) -> None:
    behind = migrate(old / "observer", old / "a")
    ahead = migrate(old / ".testnet/nodes/node-1", old / "b", "--height", OBSERVER["height"])
    assert (old / "a/genesis.json").read_bytes() == (old / "b/genesis.json").read_bytes()
    assert balances_of(old / "b") == OBSERVER["balances"]
    assert (behind["later_transactions"], len(behind["missing_models"])) == (0, 1)
    later = [b for height, b in TESTNET["blocks"].items() if int(height) > OBSERVER["height"]]
    assert ahead["later_transactions"] == sum(len(block["transactions"]) for block in later) > 0
    assert ahead["outside_files"] == [str(old / ".testnet/ray/token")]
    config = load_config(old / "b" / ahead["config"])
    assert (config.node.genesis, config.node.data) == (old / "b/genesis.json", old / "b/data")
    assert load_identity(config).validator is not None
    assert refusal(old, "observer", "--height", 1000) == "migration_height_unavailable"


def test_the_new_node_never_writes_into_the_old_folder(old: Path) -> None:
    node, disk = old / "observer", old / "disk"
    (node / "data").rename(disk)
    (node / "data").symlink_to(disk)
    (node / "loop").symlink_to(node)
    text = (node / "node.toml").read_text().replace('"data"', f'"{disk}"')
    (node / "mine.toml").write_text(text.replace('"peer.pem"', f'"{node}/peer.pem"'))
    migrate(node / "mine.toml", old / "new")
    config = load_config(old / "new" / "mine.toml").node
    assert (config.data, config.peer_key) == (old / "new/data", old / "new/peer.pem")
    assert not [path for path in (old / "new").rglob("*") if path.is_symlink()]
    assert not (config.data / "chain").exists()


def test_a_payer_holds_what_does_not_fit_into_a_genesis(old: Path, monkeypatch) -> None:
    monkeypatch.setattr(new_genesis, "ACCOUNTS_MAX", 4)
    payer = format_address(bytes(20))
    assert refusal(old, "observer") == "migration_too_many_accounts"
    report = migrate(old / "observer", old / "new", "--payer", payer)
    rows = csv.DictReader((old / "new/migrated/owed.csv").read_text().splitlines())
    owed = {row["to"]: parse_amount(row["amount"]) for row in rows}
    balances = balances_of(old / "new")
    assert (report["accounts"], balances.pop(payer)) == (4, sum(owed.values()))
    assert balances | owed == OBSERVER["balances"]


def test_a_full_genesis_is_valid() -> None:
    balances = Counter({number.to_bytes(20, "big"): 1 for number in range(4097)})
    accounts, owed = new_genesis.fit_accounts(balances, bytes(20))
    assert (len(accounts), accounts[0].balance, len(owed)) == (4096, 2, 1)


@pytest.mark.parametrize(
    ("lock", "code"),
    [
        ("supervisor.lock", "testnet_running"),
        ("nodes/node-1/data/chain/owner.lock", "store_locked"),
    ],
)
def test_what_still_runs_is_refused(old: Path, lock: str, code: str) -> None:
    with (old / ".testnet" / lock).open() as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        assert refusal(old, ".testnet") == code


@pytest.mark.parametrize("table", ["blocks", "outcomes", "nodes", "state", "roots"])
def test_damage_has_a_name(old: Path, table: str) -> None:
    with lmdb.open(str(old / "observer/data/chain"), max_dbs=16) as env:
        opened = env.open_db(table.encode())
        with env.begin(write=True, db=opened) as txn:
            key, value = list(txn.cursor())[3 if table in ("blocks", "state") else -1]
            if table == "state":
                txn.delete(key)
            else:
                txn.put(key, value[:-2] + b"\x81\x80" if table == "outcomes" else flipped(value))
    assert refusal(old, "observer") == "migration_source_damaged"


def test_a_state_that_was_pruned_is_no_damage(old: Path) -> None:
    with lmdb.open(str(old / "observer/data/chain"), max_dbs=16) as env:
        roots = env.open_db(b"roots")
        with env.begin(write=True, db=roots) as txn:
            assert txn.delete((5).to_bytes(8, "big"))
    assert refusal(old, "observer", "--height", 5) == "migration_height_unavailable"
    assert migrate(old / "observer", old / "new", "--height", 0)["height"] == 0


def flipped(value: bytes) -> bytes:
    return value[:10] + bytes([value[10] ^ 1]) + value[11:]


def test_other_folders_are_refused(old: Path, tmp_path_factory) -> None:
    assert refusal(old, "nothing") == "migration_source_missing"
    assert refusal(thaw(tmp_path_factory.mktemp("newer")).folder, "node") == "migration_needless"
    for new, code in (("observer/new", "migration_target_inside"), (".testnet", "folder_exists")):
        assert aios("db", "migrate", old / "observer", old / new)[1]["error"]["code"] == code
    with (old / "observer/data/chain/data.mdb").open("r+b") as file:
        file.truncate(100_000)
    assert refusal(old, "observer") == "store_damaged"
    shutil.rmtree(old / "observer/data")
    assert refusal(old, "observer") == "chain_missing"


def test_a_full_disk_leaves_nothing(old: Path, monkeypatch) -> None:
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(steps, "write_models", fail)
    assert refusal(old, "observer") == "migration_failed"


def test_the_summary_names_a_damaged_blob(old: Path, capsys) -> None:
    node = old / ".testnet/nodes/node-0"
    path_of(node / "data/blobs", cid_of(NOTE)).write_bytes(b"something else")
    assert main(["db", "migrate", str(node), str(old / "new")]) == 0
    told = capsys.readouterr().out
    assert f"blob {format_cid(cid_of(NOTE))}: its file is damaged" in told
    assert "open tasks: 1, open jobs: 1" in told
    assert f"aios node run --config {old}/new/config.toml" in told


@pytest.mark.parametrize(
    "command",
    [
        *(f"db {name} -c observer/node.toml" for name in ("check", "replay", "compact")),
        *(f"testnet {name}" for name in ("up", "status", "upgrade", "env", "kill node-0")),
        "node run -c observer/node.toml",
        "node init other --genesis observer/genesis.json",
    ],
)
def test_commands_send_the_user_to_the_migration(old: Path, command: str, monkeypatch) -> None:
    monkeypatch.chdir(old)
    monkeypatch.setattr("p2p_aios.node.run.configure_logging", lambda _: None)
    error = aios(*command.split())[1]["error"]
    assert (error["code"], "aios db migrate" in error["message"]) == ("migration_due", True)


def test_the_doctor_sends_the_user_to_the_migration(old: Path) -> None:
    from p2p_aios.node.doctor.examination import _check_config

    findings = _check_config(old / "observer/node.toml", reach=None)
    finding = next(finding for finding in findings if finding.subject == "migration")
    assert (finding.state, "aios db migrate" in finding.remedy) == ("fault", True)


def test_an_old_testnet_can_be_stopped(old: Path) -> None:
    """Its processes have the marks of a59466b. The id is new, because other tests use the old."""
    file = old / ".testnet/testnet.json"
    stored = json.loads(file.read_text())["id"]
    id = os.urandom(len(stored) // 2).hex()
    file.write_text(file.read_text().replace(stored, id))

    def start(testnet: str) -> subprocess.Popen[bytes]:
        marks = os.environ | {"AIOS_TESTNET": testnet, "AIOS_TESTNET_SERVICE": "node-0"}
        return subprocess.Popen(["cat"], stdin=subprocess.PIPE, env=marks, start_new_session=True)

    with start(id) as node, start(f"{id}0") as stranger:
        assert aios("testnet", "down", "--dir", file.parent)[0] == 0
    assert (node.returncode, stranger.returncode) == (-signal.SIGTERM, 0)


def test_a_new_testnet_in_the_folder_keeps_what_was_migrated(both, tmp_path: Path) -> None:
    layout = layout_at(shutil.copytree(both[1], tmp_path / "copy"))
    creation.remove(layout)
    with pytest.raises(Invalid, match="testnet_missing"):
        read_plan(layout)
    creation.create(layout, creation.Wish(nodes=1, has_ray=False))
    assert archived(layout.root, "tasks") == TESTNET["tasks"]


def move_to_free_ports(root: Path) -> None:
    """And leave out Ray, which is slow to start."""
    plan = json.loads((root / "testnet.json").read_text()) | {"ray": None, "workers": []}
    taken = [node[port] for node in plan["nodes"] for port in ("p2p_port", "rpc_port")]
    (root / "testnet.json").write_text(json.dumps(plan))
    moves = dict(zip(taken, choose_ports(len(taken)), strict=True))
    for file in (root / "testnet.json", *root.glob("nodes/*/config.toml")):
        text = file.read_text().partition("[compute]")[0]
        file.write_text(re.sub(r"\b\d{5}\b", lambda m: str(moves.get(int(m[0]), m[0])), text))


@pytest.mark.slow
async def test_the_new_testnet_runs_and_old_keys_pay(old: Path) -> None:
    move_to_free_ports(old / ".testnet")
    await trio.to_thread.run_sync(steps.migrate_folder, old / ".testnet", old / "new")
    layout, payee = layout_at(old / "new"), format_address(bytes(range(20)))
    async with open_testnet(layout), Client(read_plan(layout).nodes[1].url) as client:
        alice = client.sender(load_keystore(old / ".testnet/keys/alice.pem", None))
        (paid,) = await alice.send_all([Transfer(parse_address(payee), AIOS)])
        await client.wait(paid)
        balance = (await client.account(parse_address(payee))).balance
        assert balance == TESTNET["balances"][payee] + AIOS
        assert await client.get_blob(cid_of(NOTE)) == NOTE
