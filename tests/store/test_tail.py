"""Empty blocks wait in the tail. Every reader sees them, and a crash loses at most a torn one."""

import random
import shutil
import subprocess
import sys
from dataclasses import replace

import pytest

from p2p_aios.store.chain import ChainStore
from p2p_aios.store.check import check_chain
from p2p_aios.store.lmdb import DATA_FILE
from p2p_aios.store.snapshot import TABLES
from p2p_aios.store.tail import PAGE_BYTES, TAIL_FILE

KEEP_BLOCKS = 48
READER = """
import sys
from pathlib import Path
from p2p_aios.store.reading import open_reading

store, seen = open_reading(Path(sys.argv[1])), 0
print(flush=True)
while seen < int(sys.argv[2]):
    with store.snapshot() as snapshot:
        tip = snapshot.tip()
        assert tip.height >= seen
        assert snapshot.read_block(tip.height) == b"block %d" % tip.height
        assert snapshot.read_roots(tip.height) == tip.roots
    seen = tip.height
"""


def commit(store, world, count=1, is_empty=True):
    batch = world.batch(store, count)
    if is_empty:
        batch = replace(batch, blocks=[replace(each, transactions=()) for each in batch.blocks])
    store.commit(batch)
    return batch


def content(store):
    with store.snapshot() as snapshot:
        return {table: list(snapshot._reader.items(table)) for table in TABLES}, snapshot.counts()


def crash_copy(folder, copy):
    """What a killed process leaves."""
    shutil.rmtree(copy, ignore_errors=True)
    return shutil.copytree(folder, copy)


@pytest.mark.parametrize("seed", range(4))
def test_a_store_with_a_tail_reads_as_one_without(tmp_path, growth, seed):
    rng, world, chain = random.Random(seed), growth.Growth(seed), growth.CHAIN_ID
    with (
        ChainStore.open(tmp_path / "tail", chain, sync=False) as store,
        ChainStore.open(tmp_path / "plain", chain, sync=False) as plain,
    ):
        plain._frames_max, store._frames_max, longest = 0, 6, 0
        for _ in range(30):
            plain.commit(commit(store, world, rng.randint(1, 2), rng.random() < 0.9))
            longest = max(longest, store._tail.frames)
            assert content(store) == content(plain)
            prefix = b"a/%d" % rng.randrange(10)
            assert list(store.state_items(prefix)) == list(plain.state_items(prefix))
            with ChainStore.open(crash_copy(store.folder, tmp_path / "copy"), chain) as copy:
                assert content(copy) == content(plain)
    assert longest > 2
    assert not (tmp_path / "plain" / TAIL_FILE).exists()


@pytest.mark.parametrize("seed", range(4))
def test_a_torn_frame_loses_only_its_own_block(tmp_path, growth, seed):
    rng, world = random.Random(seed), growth.Growth(seed)
    with ChainStore.open(tmp_path / "node", growth.CHAIN_ID) as store:
        for _ in range(4):
            commit(store, world)
        before, begin = content(store), store._tail.end
        last = commit(store, world)
        after, copy = content(store), crash_copy(store.folder, tmp_path / "copy")
    data = bytearray((copy / TAIL_FILE).read_bytes())
    at = begin + rng.randrange(PAGE_BYTES // 2)
    data[at:] = b"" if seed % 2 else rng.randbytes(len(data) - at)
    (copy / TAIL_FILE).write_bytes(data)
    with ChainStore.open(copy, growth.CHAIN_ID) as store:
        assert content(store) == before
        store.commit(last)
        assert content(store) == after


@pytest.mark.parametrize("byte", [0, 5, 20, 100])
def test_a_check_tells_damage_from_a_torn_frame_and_from_old_ones(tmp_path, growth, byte):
    world, starts = growth.Growth(1), {}
    with ChainStore.open(tmp_path / "node", growth.CHAIN_ID, sync=False) as store:
        for height in range(14):
            starts[height] = store._tail.end
            commit(store, world, is_empty=height != 10)
        for height in (11, 12, 13):
            file = crash_copy(store.folder, tmp_path / "copy") / TAIL_FILE
            data = bytearray(file.read_bytes())
            data[starts[height] + byte] ^= 1
            file.write_bytes(data)
            with ChainStore.open(file.parent, growth.CHAIN_ID) as copy:
                told = [each for each in check_chain(copy).problems if TAIL_FILE in each]
            assert [f"blocks {height} to 13" in each for each in told] == [True] * (height < 13)


def test_the_database_is_left_alone_until_it_takes_the_tail_over(tmp_path, growth):
    """After a clean stop it has everything, so that earlier versions see the whole chain."""
    world = growth.Growth(1)
    with ChainStore.open(tmp_path, growth.CHAIN_ID) as store:
        commit(store, world)
        database = (tmp_path / DATA_FILE).read_bytes()
        for _ in range(10):
            commit(store, world)
        assert (tmp_path / DATA_FILE).read_bytes() == database
        whole = content(store)
    (tmp_path / TAIL_FILE).unlink()
    with ChainStore.open(tmp_path, growth.CHAIN_ID) as store:
        assert content(store) == whole


def test_another_process_never_sees_the_tip_go_back(tmp_path, growth):
    world, last = growth.Growth(2), 200
    with ChainStore.open(tmp_path, growth.CHAIN_ID, keep_blocks=KEEP_BLOCKS, sync=False) as store:
        commit(store, world)
        command = [sys.executable, "-c", READER, str(tmp_path), str(last)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as reader:
            try:
                reader.stdout.readline()
                for _ in range(last):
                    commit(store, world)
                assert store._tail.frames > 0
                assert reader.wait(60) == 0
            finally:
                reader.kill()
        assert store.read_roots(last - KEEP_BLOCKS) is not None
        assert store.read_roots(last - 2 * KEEP_BLOCKS) is None
