"""Whatever makes a validator's key also makes the journal that says that it has never signed."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from p2p_aios.consensus.memory import START, UNUSED
from p2p_aios.consensus.records import Forgotten, Restored, Resumed
from p2p_aios.crypto.keystore import generate_key, load_keystore
from p2p_aios.errors import Invalid
from p2p_aios.node.api import (
    NodeFolder,
    encode_document,
    join_founders,
    make_charter,
    restore_backup,
    resume_voting,
    write_backup,
    write_founder_folder,
    write_node_folder,
)
from p2p_aios.node.voting.restoring import (
    COPY_BLOCKS_MAX,
    doubt_copy,
    doubt_other_key,
    has_had_journal,
)
from p2p_aios.store.journal import open_journal
from p2p_aios.units import AIOS, ZERO_HASH
from testnet.folder.creation import Wish, create
from testnet.folder.layout import Layout
from tests.node.founders import Founders

LISTEN = "/ip4/127.0.0.1/tcp/0", "127.0.0.1:0"


def records_at_start(folder: Path):
    with closing(open_journal(folder / "data" / "journal")) as journal:
        doubt_copy(journal, ZERO_HASH, 0)
        return list(journal.replay())


def init(folder: Path, *, is_validator=True):
    genesis = folder.with_suffix(".json")
    genesis.write_bytes(encode_document(Founders().genesis))
    write_node_folder(NodeFolder(folder, genesis, *LISTEN, (), is_validator))
    return folder


def found(folder: Path):
    announce = f"/dns4/{folder.name}.localhost/tcp/9645"
    wanted = NodeFolder(folder, folder / "genesis.json", *LISTEN, (), True, announce)
    charter = make_charter("clinics", "fast", AIOS, is_closed=False)
    write_founder_folder(wanted, charter, folder.name, None)
    return folder


def create_testnet(folder: Path):
    create(Layout(folder), Wish(nodes=2, has_ray=False))
    return Layout(folder).node("node-1")


@pytest.mark.parametrize("make", [init, found, create_testnet])
def test_a_new_key_has_an_unused_journal_until_its_data_is_wiped(make, tmp_path):
    folder = make(tmp_path / "node")
    assert records_at_start(folder) == [UNUSED]
    shutil.rmtree(folder / "data")
    assert records_at_start(folder) == []
    assert has_had_journal(folder / "data")


@pytest.mark.parametrize("make", [init, found, create_testnet])
def test_an_unused_journal_vouches_only_for_its_own_key(make, tmp_path):
    folder = make(tmp_path / "node")
    key = load_keystore(folder / "validator.pem", None)
    with closing(open_journal(folder / "data" / "journal")) as journal:
        doubt_other_key(journal, folder / "data", ZERO_HASH, key.address)
        assert [*journal.replay()] == [UNUSED]
        doubt_other_key(journal, folder / "data", ZERO_HASH, generate_key().address)
        assert [*journal.replay()] == [UNUSED, Restored()]


def test_an_observer_has_no_journal(tmp_path):
    data = init(tmp_path / "node", is_validator=False) / "data"
    assert not data.exists()
    assert not has_had_journal(data)


def test_neither_a_copy_nor_a_backup_of_an_unused_folder_is_unused(tmp_path):
    folder = init(tmp_path / "node")
    write_backup(folder / "node.toml", tmp_path / "saved.zip", lambda _: None)
    restore_backup(tmp_path / "saved.zip", tmp_path / "restored", lambda _: None)
    assert records_at_start(tmp_path / "restored") == [Restored()]
    assert has_had_journal(tmp_path / "restored" / "data")
    shutil.copytree(folder, tmp_path / "copy")
    assert records_at_start(tmp_path / "copy") == [UNUSED, Restored(), Resumed(0, COPY_BLOCKS_MAX)]


def test_an_unused_journal_needs_no_resuming(tmp_path):
    folder = init(tmp_path / "node")
    with pytest.raises(Invalid, match="resume_needless"):
        resume_voting(folder / "node.toml", 0)
    assert records_at_start(folder) == [UNUSED]


def test_joining_again_never_makes_a_key_unused(tmp_path):
    folder = found(tmp_path / "a")
    first, second = ([found(tmp_path / name) / "entry.json"] for name in "bc")
    join_founders(folder, second, None)
    join_founders(folder, first, None)
    assert records_at_start(folder) == [UNUSED]

    with closing(open_journal(folder / "data" / "journal")) as journal:
        journal.append([Forgotten(*START)])
    with pytest.raises(Invalid, match="network_begun"):
        join_founders(folder, second, None)

    shutil.rmtree(folder / "data")
    join_founders(folder, first, None)
    assert not (folder / "data").exists()
    join_founders(folder, second, None)
    assert records_at_start(folder) == [Restored(), Resumed(0, 0)]
