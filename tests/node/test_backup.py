"""A backup gives the node back without its journal, and a bad file gives nothing."""

import json
import random
import shutil
import sqlite3
from contextlib import closing
from io import BytesIO
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.consensus.records import Forgotten, Restored, Resumed
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.node.backup.contents import BackupTally
from p2p_aios.node.backup.reading import restore_backup
from p2p_aios.node.backup.writing import write_backup
from p2p_aios.node.chain.local_chain import open_chain
from p2p_aios.node.config import load_config
from p2p_aios.node.folder import NodeFolder, write_node_folder
from p2p_aios.node.identity import load_identity
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.transit import TransitStore
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.journal import open_journal
from p2p_aios.store.writer import SerialWriter
from p2p_aios.types.genesis import chain_id
from tests.live.aios_here import AiosHere
from tests.rpc.world import GENESIS


def unseen(_share):
    pass


@pytest.fixture
def config(tmp_path):
    genesis, folder = tmp_path / "genesis.json", tmp_path / "a node"
    genesis.write_text(json.dumps(schema.to_json(GENESIS)))
    write_node_folder(NodeFolder(folder, genesis, "/ip4/127.0.0.1/tcp/0", "127.0.0.1:0", (), True))
    with ChainStore.open(folder / "data" / "chain", chain_id(GENESIS)) as store:
        trio.run(open_chain, GENESIS, store, SerialWriter())
    with closing(open_journal(folder / "data" / "journal")) as journal:
        journal.append([Forgotten(0, 0)])
    (folder / "data" / "peers.json").write_text("{}")
    return folder / "node.toml"


@pytest.fixture
def saved(config, tmp_path):
    write_backup(config, tmp_path / "saved.zip", unseen)
    return tmp_path / "saved.zip"


def records_of(folder):
    with closing(open_journal(folder / "data" / "journal")) as journal:
        return list(journal.replay())


def test_all_comes_back_except_the_journal(config, tmp_path):
    aios, new = AiosHere({"AIOS_HOME": str(tmp_path / "home")}), tmp_path / "new"
    with closing(BlobStore(config.parent / "data" / "blobs")) as blobs:
        cid = blobs.put(b"a model", until=77)
        (blobs.uploads / "draft").write_bytes(b"a model")
        TransitStore(blobs).place(blobs.uploads / "draft", cid)
        aios("node", "backup", "--config", config, "--out", tmp_path / "saved.zip")
    assert (tmp_path / "saved.zip").stat().st_mode & 0o777 == 0o600
    told = aios("node", "restore", tmp_path / "saved.zip", new)
    assert told["keys"] == ["peer.pem", "validator.pem"]
    assert load_identity(load_config(new / "node.toml")) == load_identity(load_config(config))
    assert (new / "node.toml").read_text() == config.read_text()
    with closing(sqlite3.connect(new / "data" / "blobs" / "pins.sqlite")) as pins:
        assert 77 in pins.execute("SELECT * FROM pins").fetchone()
    with closing(BlobStore(new / "data" / "blobs")) as blobs:
        assert blobs.has(cid)
        assert not TransitStore(blobs).sizes
    assert aios("db", "check", "--config", new / "node.toml")["height"] == 0
    assert records_of(new) == [Restored()]
    aios("node", "resume", "--config", new / "node.toml", "--height", 9)
    assert records_of(new)[-1] == Resumed(9, 9)
    assert "resume_needless" in aios.run("node", "resume", "--config", config, "--height", 9)[2]


def test_keys_and_data_from_elsewhere_move_in_and_the_passphrase_stays_out(config, tmp_path):
    shutil.move(config.with_name("validator.pem"), tmp_path)
    shutil.move(config.with_name("data"), tmp_path)
    config.with_name("secret.pem").write_text("the passphrase")
    config.with_name("owner.pem").write_text("coins")
    text = config.read_text().replace('"validator.pem"', '"../validator.pem"')
    text = text.replace('data = "data"', 'data = "../data"\npassphrase_file = "secret.pem"')
    config.write_bytes(b"\xef\xbb\xbf" + text.replace("\n", "\r\n").encode())
    write_backup(config, tmp_path / "keys.zip", unseen, is_keys_only=True)
    contents = restore_backup(tmp_path / "keys.zip", tmp_path / "new", unseen)
    assert contents.keys == ("owner.pem", "peer.pem", "validator_key/validator.pem")
    data = load_config(tmp_path / "new" / "node.toml").node.data
    assert sorted(path.name for path in data.iterdir()) == ["journal", "peers.json"]
    assert data == tmp_path / "new" / "data"


@pytest.mark.parametrize("is_keys_only", [False, True])
def test_files_that_no_setting_names_come_back(config, tmp_path, is_keys_only):
    names = ["owner.pem", "owner.pub", "entry.json", "founding.json", "tls/rpc.crt", "tls/rpc.key"]
    names.append("data/archive/index.json")
    for name in names:
        (config.parent / name).parent.mkdir(exist_ok=True)
        (config.parent / name).write_text(name)
    write_backup(config, tmp_path / "saved.zip", unseen, is_keys_only=is_keys_only)
    restore_backup(tmp_path / "saved.zip", tmp_path / "new", unseen)
    assert [(tmp_path / "new" / name).read_text() for name in names] == names


def test_nothing_of_a_node_is_overwritten(config, saved):
    for out in ("validator.pem", "node.toml", "data/saved.zip"):
        with pytest.raises(Invalid, match="backup_misplaced"):
            write_backup(config, config.parent / out, unseen)
    with pytest.raises(Invalid, match="folder_exists"):
        restore_backup(saved, config.parent, unseen)
    whole = saved.read_bytes()
    config.with_name("validator.pem").unlink()
    with pytest.raises(AiosError, match="backup_failed"):
        write_backup(config, saved, unseen)
    assert saved.read_bytes() == whole


def files_of(folder):
    files = (path for path in folder.rglob("*") if path.is_file() and "journal" not in path.parts)
    return {path.relative_to(folder): path.read_bytes() for path in files}


def test_a_cut_or_changed_file_gives_the_same_node_or_nothing(saved, tmp_path):
    whole, dice, place = saved.read_bytes(), random.Random(1), tmp_path / "place"
    restore_backup(saved, tmp_path / "good", unseen)
    files = [whole[:size] for size in (0, 10, len(whole) // 2, len(whole) - 1)]
    for at in (*dice.sample(range(len(whole)), 10), *range(len(whole) - 500, len(whole), 5)):
        files.append(whole[:at] + bytes([whole[at] ^ 1 << dice.randrange(8)]) + whole[at + 1 :])
    for data in files:
        saved.write_bytes(data)
        try:
            restore_backup(saved, place / "new", unseen)
        except Invalid as error:
            assert (error.code, list(place.iterdir())) == ("backup_damaged", [])  # noqa: PT017
        else:
            assert files_of(place / "new") == files_of(tmp_path / "good")
            shutil.rmtree(place / "new")


def forge(saved, name, data, **options):
    """The backup with one other file, and a checksum that fits."""
    with ZipFile(saved) as archive:
        files = {each: archive.read(each) for each in archive.namelist() if each != "backup.json"}
    tally = BackupTally(1, unseen)
    with ZipFile(saved, "w", **options) as archive:
        for each, content in (files | {name: data}).items():
            with archive.open(ZipInfo(each) if not options else each, "w") as target:
                tally.copy(each, BytesIO(content), target)
        archive.writestr("backup.json", json.dumps({"format": 1, "sha256": tally.sha256}))


@pytest.mark.parametrize(
    "name", ["../out", "{}/out", "data/journal/1.journal", "peer.pem/x", "zipped"]
)
def test_a_hostile_file_writes_nothing(saved, tmp_path, name):
    options = {"compression": ZIP_DEFLATED} if name == "zipped" else {}
    forge(saved, name.format(tmp_path), b"x", **options)
    before = set(tmp_path.iterdir())
    with pytest.raises(Invalid, match="backup_damaged"):
        restore_backup(saved, tmp_path / "new", unseen)
    assert set(tmp_path.iterdir()) == before


def test_a_backup_cannot_lead_to_an_old_journal(config, saved, tmp_path):
    forge(saved, "note", b"harmless")
    restore_backup(saved, tmp_path / "harmless", unseen)
    text = config.read_text().replace('data = "data"', f'data = "{config.parent}/data"')
    forge(saved, "node.toml", text.encode())
    with pytest.raises(Invalid, match="names files that are not in it"):
        restore_backup(saved, tmp_path / "new", unseen)
