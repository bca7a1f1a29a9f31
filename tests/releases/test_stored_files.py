"""Every kind of file that a release has stored opens with today's code, and has all its content."""

import json
import shutil
from contextlib import closing
from pathlib import Path

import numpy as np
import pytest

from compute.contributor.agent import Agent, Policy
from compute.contributor.data.slices import OFFERED, SliceStore
from compute.contributor.enrolment import default_folder, settle_chain
from compute.contributor.training_table import BUDGET
from compute.exact.shard import read_shard
from compute.models.local_data import LocalData
from compute.planning.taskfile import read_task
from compute.privacy.budget import PrivacyBudget
from p2p_aios.cli.main import main
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, parse_cid
from p2p_aios.consensus.records import position_of
from p2p_aios.crypto.keystore import is_encrypted, load_keystore
from p2p_aios.ledger import lookup
from p2p_aios.ledger.storage.records import DEALS
from p2p_aios.node.config import load_config
from p2p_aios.node.identity import load_genesis, load_identity
from p2p_aios.rpc.accounts.index import open_index
from p2p_aios.sdk.checkpoint import read_checkpoint
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.store.journal import open_journal
from p2p_aios.system.settings import read_settings
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block
from p2p_aios.types.compute import JobKind
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.privacy import COST_ONE
from p2p_aios.units import Amount
from testnet.folder.layout import layout_at, read_plan
from tests.releases.freezing.frozen import PASSPHRASE, RELEASES, VISITS, Frozen, thaw
from tests.releases.freezing.rounds import COLUMNS
from tests.releases.freezing.stage import KEYS


@pytest.fixture(params=RELEASES, scope="module")
def frozen(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Frozen:
    return thaw(tmp_path_factory.mktemp("frozen"), request.param)


def test_keys_and_profile(frozen: Frozen) -> None:
    plain, locked = (frozen.home / "keys" / f"{name}.pem" for name in ("alice", "bob"))
    assert (is_encrypted(plain), is_encrypted(locked)) == (False, True)
    assert load_keystore(plain, None).address == KEYS["alice"].address
    assert load_keystore(locked, PASSPHRASE).address == KEYS["bob"].address
    assert read_settings(frozen.home).find(None).key == "alice"
    assert load_identity(load_config(frozen.config)).validator.address == KEYS["keeper"].address


def test_checkpoint(frozen: Frozen) -> None:
    trusted = read_checkpoint(frozen.folder / "checkpoint.json")
    assert [member.address for member in trusted.committee.members] == [KEYS["keeper"].address]


def test_the_journal_has_the_votes_up_to_the_tip(frozen: Frozen) -> None:
    with frozen.open_store() as store:
        tip = schema.decode(Block, store.read_block(frozen.facts["height"]), BLOCK_BYTES_MAX).header
    with closing(open_journal(frozen.data / "journal")) as journal:
        assert max(map(position_of, journal.replay())) >= (tip.epoch, tip.view)


def test_blobs_and_pins(frozen: Frozen) -> None:
    base = lookup.read_task(frozen.state(), frozen.task).spec.base
    with closing(BlobStore(frozen.data / "blobs")) as blobs:
        assert all(blobs.get(cid) is not None for cid in blobs)
        assert blobs.has(base)
        assert blobs.pinned_until(base) > frozen.facts["height"]
        assert parse_cid(frozen.facts["dataset_object"]) in blobs.objects(None, 10)


def test_the_columns_of_the_open_deals(frozen: Frozen) -> None:
    state, files = frozen.state(), []
    with closing(ColumnStore(frozen.data / "columns")) as columns:
        for name in columns.names(frozen.facts["height"]):
            assert all(columns.read(root) for root in columns.roots(name))
            id, _, number = name.partition("-")
            deal = DEALS.decode(state[DEALS.prefix + bytes.fromhex(id)])
            assert deal.columns[int(number)].holder == KEYS["keeper"].address
            files.append(deal.map)
        assert columns.lost_maps() == ()
    assert files.count(parse_cid(frozen.facts["object"])) == 1


def test_the_index_of_accounts(frozen: Frozen) -> None:
    with open_index(frozen.data / "history") as index:
        places, coverage = index.find(KEYS["alice"].address, None, 500)
    assert (places[-1].height, coverage.last) == (1, frozen.facts["height"])


def test_the_task_file_gives_the_task_that_is_on_the_chain(frozen: Frozen) -> None:
    draft = read_task(frozen.folder / "inputs" / "task.toml")
    spec = lookup.read_task(frozen.state(), frozen.task).spec
    assert (draft.task.model, draft.task.plan) == (spec.model, spec.plan)
    assert (draft.task.rounds, draft.task.budget) == (spec.rounds, spec.budget)
    assert {spec.base, spec.test_shard} <= set(map(cid_of, draft.uploads))


def test_the_dataset_gives_its_rows(
    frozen: Frozen, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AIOS_HOME", str(frozen.home))
    dataset, copy = str(frozen.folder / "visits"), tmp_path / "visits.csv"
    assert main(["pump", "verify", dataset]) == 0
    assert main(["pump", "out", dataset, str(copy)]) == 0
    assert copy.read_text().replace('"', "") == VISITS


def test_the_count_of_a_contributor_goes_to_its_data_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only 0.1.0 has kept it in the contributor's folder."""
    frozen = thaw(tmp_path / "frozen", "023ca4c")
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    policy = Policy(chain_id(frozen.genesis), Amount(0), (JobKind.TRAIN,))
    rows = LocalData(np.ones((2, 2), np.float32), np.zeros(2, np.int64))

    def start(folder: Path) -> PrivacyBudget:
        return Agent(KEYS["alice"], policy, rows, folder, None).budget

    folder = shutil.copytree(frozen.contributor_folder, tmp_path / "worker")
    assert PrivacyBudget(folder / BUDGET, None).statement.spent == 0.75 * COST_ONE
    start(folder).spend(passes=2, noise=4)
    assert start(folder).statement.spent == COST_ONE
    assert start(folder.rename(tmp_path / "moved")).statement.spent == COST_ONE
    assert start(tmp_path / "new").statement.spent == COST_ONE
    assert json.loads((tmp_path / "moved" / BUDGET).read_text())["rho"] == 0.75


async def test_the_folders_of_contributor_and_examiner(frozen: Frozen) -> None:
    folder = frozen.contributor_folder
    assert await settle_chain(folder, None, None, None) == chain_id(frozen.genesis)
    offered = default_folder(frozen.home, KEYS["alice"].address) / OFFERED
    (root,) = offered.iterdir()
    blob, _ = SliceStore(offered).find(bytes.fromhex(root.name), 3)
    assert len(read_shard(blob, COLUMNS, 3).labels) == 15


def test_the_folder_of_a_testnet(frozen: Frozen) -> None:
    layout = layout_at(frozen.folder / "testnet")
    (node,) = read_plan(layout).nodes
    config = load_config(layout.node(node.name) / "config.toml")
    (founder,) = load_genesis(config.node.genesis).validators
    assert load_identity(config).validator.public_key == founder.public_key
