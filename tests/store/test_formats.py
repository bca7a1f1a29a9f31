"""Stored data in another format: older ones are converted, and the others are left as they are."""

import signal
import struct
import subprocess
import sys
import zlib
from contextlib import closing
from pathlib import Path

import lmdb
import pytest

from p2p_aios.consensus.records import Forgotten
from p2p_aios.errors import AiosError, Corrupt, Outdated, Unavailable
from p2p_aios.rpc.accounts import index
from p2p_aios.store import chain, segment
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.compact import compact_chain
from p2p_aios.store.journal import open_journal
from p2p_aios.store.lmdb import DATA_FILE, open_environment
from p2p_aios.store.reading import open_reading
from p2p_aios.store.snapshot import META, TABLES
from p2p_aios.units import ZERO_HASH

NAMES = [(b"%03d" % number, b"name %d" % number) for number in range(100)]
KILLED_IN_THE_SECOND_STEP = """
import os, signal, sys
from pathlib import Path
from tests.store.test_formats import move, open_people, shout

def die(writer):
    shout(writer)
    os.kill(os.getpid(), signal.SIGKILL)

open_people(Path(sys.argv[1]), 3, {1: move, 2: die})
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Format 1 has a table `names`."""
    with open_environment(tmp_path, "test", 1, ["names"]) as environment:
        environment.write(lambda writer: writer.put_ascending("names", NAMES))
    return tmp_path


def move(writer) -> None:
    """Format 2 has a table `people` instead."""
    writer.put_ascending("people", list(writer.items("names")))
    writer.drop("names")


def shout(writer) -> None:
    """Format 3 writes the names in another way. Doing it twice would show."""
    for key, name in list(writer.items("people")):
        writer.put("people", key, name.upper() + b"!")


SHOUTED = [(key, name.upper() + b"!") for key, name in NAMES]


def open_people(folder: Path, version: int, upgrades: dict, **options):
    return open_environment(folder, "test", version, ["people"], upgrades=upgrades, **options)


def people(folder: Path, version: int, upgrades: dict, **options) -> list:
    with open_people(folder, version, upgrades, **options) as opened, opened.read() as reader:
        return list(reader.items("people"))


def test_each_step_runs_once_and_in_order(folder: Path) -> None:
    for _ in range(2):
        assert people(folder, 3, {2: shout, 1: move}) == SHOUTED
    with lmdb.open(str(folder), readonly=True) as env, env.begin() as txn:
        assert list(txn.cursor().iternext(values=False)) == [b"about", b"people"]


def test_a_new_store_needs_no_step(tmp_path: Path) -> None:
    assert people(tmp_path, 3, {1: move, 2: shout}) == []
    assert people(tmp_path, 3, {}) == []


def test_a_step_that_fails_leaves_the_old_format_whole(folder: Path) -> None:
    def fail(writer) -> None:
        move(writer)
        raise ZeroDivisionError

    before = (folder / DATA_FILE).read_bytes()
    with pytest.raises(ZeroDivisionError):
        open_people(folder, 2, {1: fail})
    assert (folder / DATA_FILE).read_bytes() == before
    assert people(folder, 2, {1: move}) == NAMES


def test_after_a_crash_the_upgrade_goes_on_with_the_step_that_was_cut_off(folder: Path) -> None:
    killed = subprocess.run([sys.executable, "-c", KILLED_IN_THE_SECOND_STEP, folder], check=False)
    assert killed.returncode == -signal.SIGKILL
    assert people(folder, 2, {}) == NAMES
    assert people(folder, 3, {1: move, 2: shout}) == SHOUTED


def test_a_step_may_need_more_space_than_the_map_has(tmp_path: Path) -> None:
    with open_environment(tmp_path, "test", 1, ["names"], map_bytes=1 << 16) as environment:
        environment.write(lambda writer: writer.put_ascending("names", NAMES))

    def grow(writer) -> None:
        move(writer)
        writer.put("people", b"long", bytes(1 << 20))

    assert people(tmp_path, 2, {1: grow}, map_bytes=1 << 16) == [*NAMES, (b"long", bytes(1 << 20))]


@pytest.mark.parametrize(
    ("version", "options", "kind", "code"),
    [
        (0, {}, Outdated, "store_too_new"),
        (2, {}, Corrupt, "store_too_old"),
        (3, {"upgrades": {1: move}}, Corrupt, "store_too_old"),
        (2, {"upgrades": {1: move}, "may_upgrade": False}, Unavailable, "store_upgrade_due"),
    ],
)
def test_what_cannot_be_converted_stays_as_it_is(
    folder: Path, version, options, kind, code
) -> None:
    before = (folder / DATA_FILE).read_bytes()
    with pytest.raises(AiosError) as caught:
        open_environment(folder, "test", version, ["people"], **options)
    assert (type(caught.value), caught.value.code) == (kind, code)
    assert "damaged" not in caught.value.message
    assert (folder / DATA_FILE).read_bytes() == before


def make_chain(folder: Path, version: int) -> bytes:
    open_environment(folder, chain.KIND, version, (*TABLES, "of another format")).close()
    return (folder / DATA_FILE).read_bytes()


def test_nothing_uses_a_chain_that_is_too_new(tmp_path: Path) -> None:
    before = make_chain(tmp_path, chain.GAP_VERSION + 1)
    for use in (lambda folder: ChainStore.open(folder, ZERO_HASH), open_reading, compact_chain):
        with pytest.raises(Outdated, match=r"store_too_new.*install a newer version of AIOS"):
            use(tmp_path)
    assert (tmp_path / DATA_FILE).read_bytes() == before


def test_only_the_node_converts_its_chain(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    old = chain.VERSION - 1
    monkeypatch.setitem(chain.UPGRADES, old, lambda writer: writer.put(META, b"step", b"done"))
    before = make_chain(tmp_path, old)
    for use in (open_reading, compact_chain):
        with pytest.raises(Unavailable, match=r"store_upgrade_due.*start the node once"):
            use(tmp_path)
    assert (tmp_path / DATA_FILE).read_bytes() == before
    ChainStore.open(tmp_path, ZERO_HASH).close()
    with closing(open_reading(tmp_path)) as store, store.snapshot() as snapshot:
        assert snapshot.counts()[META] == 2


def check_refused(journal: Path, code: str) -> None:
    before = {path: path.read_bytes() for path in journal.iterdir()}
    with pytest.raises(Corrupt, match=code):
        open_journal(journal)
    assert {path: path.read_bytes() for path in journal.iterdir()} == before


@pytest.mark.parametrize("records", [[], [Forgotten(1, 2)]])
def test_a_newer_journal_is_kept(tmp_path: Path, records: list) -> None:
    """Also a segment without records, which is not taken for the remains of a crash."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(segment, "VERSION", segment.VERSION + 1)
        with closing(open_journal(tmp_path)) as journal:
            journal.append(records)
    check_refused(tmp_path, "store_too_new")


def test_a_journal_of_format_1_is_kept(tmp_path: Path) -> None:
    fields = struct.pack(">8s8sQQQ", b"AIOSJRN1", b"any salt", 1, 0, 0)
    (tmp_path / f"{1:016d}.journal").write_bytes(fields + struct.pack(">I", zlib.crc32(fields)))
    check_refused(tmp_path, "store_too_old")


@pytest.mark.parametrize(("step", "code"), [(1, "store_too_new"), (-1, "store_too_old")])
def test_an_index_of_another_format_is_made_again(tmp_path: Path, step: int, code: str) -> None:
    """All that it contains follows from the chain."""
    open_environment(tmp_path, index.KIND, index.VERSION + step, ()).close()
    with pytest.raises(index.IndexUnusable, match=code):
        index.open_index(tmp_path)
