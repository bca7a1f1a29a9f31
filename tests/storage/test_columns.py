"""Columns that a node stores for others, on a real disk."""

import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.leaves import leaf_root
from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.types.possession import FRAGMENT_BYTES
from p2p_aios.units import Height

MAP = cid_of(b"a map")
FRAGMENTS = [random.Random(i).randbytes(FRAGMENT_BYTES) for i in range(2)] + [b"the rest"]
ROOTS = [leaf_root(fragment) for fragment in FRAGMENTS]


def fill(store: ColumnStore, name: str = "a-0") -> None:
    store.begin(name, MAP, b"a map", Height(5), ROOTS)
    for number in store.missing(name, ROOTS):
        store.add(name, number, ROOTS[number], FRAGMENTS[number])


def test_a_column_is_there_after_a_restart(tmp_path: Path) -> None:
    store = ColumnStore(tmp_path)
    store.begin("a-0", MAP, b"a map", Height(5), ROOTS)
    store.add("a-0", 1, ROOTS[1], FRAGMENTS[1])
    store.close()
    store = ColumnStore(tmp_path)
    assert store.missing("a-0", ROOTS) == [0, 2]
    fill(store)
    assert store.missing("a-0", ROOTS) == []
    assert store.roots("a-0") == ROOTS
    assert [store.read(root) for root in ROOTS] == FRAGMENTS
    assert [store.size(root) for root in ROOTS] == [len(each) for each in FRAGMENTS]
    assert (tmp_path / "a-0").stat().st_size == sum(map(len, FRAGMENTS))


def test_a_damaged_fragment_is_missing_and_can_be_stored_again(tmp_path: Path) -> None:
    store = ColumnStore(tmp_path)
    fill(store)
    with (tmp_path / "a-0").open("r+b") as file:
        file.seek(FRAGMENT_BYTES + 5)
        file.write(b"x")
    assert store.read(ROOTS[1]) is None
    assert store.missing("a-0", ROOTS) == [1]
    assert store.roots("a-0") == ROOTS, "the others can still be proven"
    fill(store)
    assert store.read(ROOTS[1]) == FRAGMENTS[1]


def test_a_fragment_of_two_columns_is_there_as_long_as_one_of_them(tmp_path: Path) -> None:
    store = ColumnStore(tmp_path)
    fill(store, "a-0")
    fill(store, "b-3")
    assert set(store.names(Height(6))) == {"a-0", "b-3"}
    assert store.names(Height(5)) == ()
    store.remove("a-0")
    assert store.names(Height(6)) == ("b-3",)
    assert store.find(MAP) == b"a map"
    assert store.read(ROOTS[0]) == FRAGMENTS[0]
    store.remove("b-3")
    assert store.read(ROOTS[0]) is None
    assert [file.name for file in tmp_path.iterdir() if "sqlite" not in file.name] == []


def test_a_damaged_map_is_lost_and_can_be_stored_again(tmp_path: Path) -> None:
    store = ColumnStore(tmp_path)
    fill(store)
    (path,) = tmp_path.glob("*.map")
    path.write_bytes(b"b map")
    assert (store.size_of(MAP), store.lost_maps()) == (5, ())
    assert store.find(MAP) is None
    assert store.lost_maps() == (MAP,)
    store.keep_map(MAP, b"a map")
    assert (store.find(MAP), store.lost_maps()) == (b"a map", ())


def test_several_columns_of_a_file_may_begin_at_the_same_time(tmp_path: Path) -> None:
    (tmp_path / ".0123.map.45").write_bytes(b"of a killed process")
    store, large = ColumnStore(tmp_path), bytes(1 << 20)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: store.keep_map(MAP, large), range(40)))
    assert [path.stat().st_size for path in tmp_path.glob("*.map*")] == [len(large)]


def test_a_fragment_that_comes_after_its_column_was_removed_is_not_forgotten(
    tmp_path: Path,
) -> None:
    store = ColumnStore(tmp_path)
    fill(store)
    store.remove("a-0")
    store.add("a-0", 0, ROOTS[0], FRAGMENTS[0])
    assert store.names(Height(6)) == ("a-0",), "else it would stay on the disk"


def test_strangers_never_fill_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p_aios.storage.columns.FREE_BYTES_LEAST", 1 << 60)
    with pytest.raises(Unavailable, match="disk_nearly_full"):
        fill(ColumnStore(tmp_path))


def test_a_damaged_table_is_reported(tmp_path: Path) -> None:
    (tmp_path / "columns.sqlite").write_bytes(b"x" * 5000)
    with pytest.raises(Corrupt) as caught:
        ColumnStore(tmp_path)
    assert caught.value.code == "columns_corrupt"
