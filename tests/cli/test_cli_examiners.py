"""`aios worker offer-rows`, and learning tasks that use the offered rows."""

from pathlib import Path

import numpy as np
import pytest

from compute.contributor.data.slices import OFFERED, SliceStore
from compute.contributor.enrolment import default_folder
from compute.exact.shard import read_shard
from compute.models.local_data import LocalData, save_local_data
from compute.planning.tasktext import example_task
from p2p_aios.cli.shell.keyring import add_key
from p2p_aios.cli.shell.session import current
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.units import AIOS, Hash
from tests.cli.conftest import Node, Run
from tests.compute.export.training import register_worker
from tests.rpc.world import ALICE

CAROL = KeyPair.from_secret(b"\x33" * 32)
EXAMINERS = ("alice", "bob", "carol")
OPTIONS = ("--rows", "32", "--price", "0.5", "--json")


@pytest.fixture
def rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    x = np.random.Generator(np.random.PCG64(1)).random((100, 4), np.float32)
    save_local_data(tmp_path / "secret.npz", LocalData(x, np.arange(100) % 2))
    return tmp_path / "secret.npz"


@pytest.mark.usefixtures("keys")
def test_rows_are_offered_used_and_withdrawn(run: Run, node: Node, rows: Path) -> None:
    node.call(register_worker, node.backend)
    add_key("carol", CAROL, None)
    for name in ("bob", "carol"):
        assert run("tx", "send", name, "50", "-k", "alice").code == 0
    offers = [run("worker", "offer-rows", str(rows), *OPTIONS, "-k", k).json for k in EXAMINERS]
    ids = [offer["id"] for offer in offers]
    shown = run("learn", "offer", ids[0], "--json").json
    assert (shown["terms"]["slices"], shown["used"], shown["bond"]) == (3, 0, str(10 * AIOS))
    root = Hash(bytes.fromhex(shown["terms"]["root"]))
    blob, _ = SliceStore(default_folder(current().home, ALICE.address) / OFFERED).find(root, 2)
    assert len(read_shard(blob, 4, 2).labels) == 32
    # A task with these examiners has no public test shard.
    assert run("learn", "base", "--layers", "4,3,2").code == 0
    left_out = ("test_shard", "examiners", "rounds", "budget")
    lines = [line for line in example_task().splitlines() if not line.startswith(left_out)]
    text = "\n".join(lines).replace("[64, 64, 10]", "[4, 3, 2]")
    task = f'examiners = {ids}\ntest_rows = 96\nrounds = 2\nbudget = "20"\n'
    task += f'protection = "none"\n{text}'
    (rows.parent / "task.toml").write_text(task)
    sent = run("learn", "submit", "task.toml", "-k", "alice")
    assert sent.code == 0, sent.err
    assert sent.err.startswith("this locks 23.")
    assert "20 for contributors, 1.5 for examiners and " in sent.err
    shown = run("learn", "show", sent.out.split()[1]).err
    assert "examined by 3: " in shown
    assert "test rows in a round: chance decides" in shown
    assert run("learn", "offer", ids[0], "--json").json["used"] == 2
    refused = run("worker", "withdraw-rows", ids[1], "-k", "bob", "--json")
    assert refused.json["error"]["code"] == "offer_in_use"
    unused = run("worker", "offer-rows", str(rows), *OPTIONS, "--slices", "1", "-k", "bob").json
    assert run("worker", "withdraw-rows", unused["id"], "-k", "bob").code == 0
    assert run("learn", "offer", unused["id"], "--json").json["error"]["code"] == "unknown_offer"


@pytest.mark.usefixtures("keys", "node")
def test_rows_of_a_table_are_offered(run: Run, tmp_path: Path) -> None:
    lines = (f"0,{number:02};x;{('no', 'yes')[number % 2]}\n" for number in range(32))
    (tmp_path / "secret.csv").write_text("Dose;Name;Cured\n" + "".join(lines))
    offer = ("worker", "offer-rows", str(tmp_path / "secret.csv"), "--label", "cured", *OPTIONS)
    assert "line 2, column 'Name'" in run(*offer, "-k", "alice").json["error"]["message"]
    offered = run(*offer, "--leave-out", "name", "-k", "alice").json
    root = run("learn", "offer", offered["id"], "--json").json["terms"]["root"]
    store = SliceStore(default_folder(current().home, ALICE.address) / OFFERED)
    blob, _ = store.find(Hash(bytes.fromhex(root)), 0)
    assert sorted(read_shard(blob, 1, 2).labels) == [0] * 16 + [1] * 16
