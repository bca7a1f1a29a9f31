"""The folder of arranged weights: its bound, its locks, and the checks of a mapped copy."""

import errno
import os
import shutil
import subprocess
import sys
from random import Random
from types import SimpleNamespace

import pytest

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.system import memory
from p2p_aios.system.copies import folder, mapping, writing
from p2p_aios.system.copies.folder import count_mapped_bytes
from p2p_aios.system.copies.mapping import CHECKSUM_BYTES, CHUNK_BYTES, open_copy
from p2p_aios.system.copies.writing import open_partial
from tests.sources import ROOT

CONTENT = Random(0).randbytes(20_000 - CHECKSUM_BYTES)


@pytest.fixture(autouse=True)
def place(tmp_path, monkeypatch):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(folder, "FREE_BYTES_MIN", 0)
    return tmp_path / "home" / folder.FOLDER


def write(name, *pieces):
    with open_partial(name, 0) as new:
        views = [memoryview(piece) for piece in pieces or [CONTENT]]
        return new is not None and new.publish(views, lambda _: None)


def names(place):
    return sorted(path.stem for path in place.iterdir())


def flip(path, offset=100, is_silent=False):
    """is_silent: as a failing disk does, which changes no time."""
    before = path.stat()
    path.chmod(0o600)
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)
    if is_silent:
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def cut(path, size=0):
    path.chmod(0o600)
    os.truncate(path, size)


@pytest.mark.parametrize("size", [1, CHUNK_BYTES - 8, CHUNK_BYTES, CHUNK_BYTES + 5])
def test_a_copy_has_its_pieces_and_cannot_be_written(place, size):
    content = Random(size).randbytes(size)
    assert write("a", content[:3], b"", content[3:])
    copy = open_copy("a")
    assert copy.content == content
    assert copy.content.readonly
    assert [path.stat().st_mode & 0o777 for path in (place, *place.iterdir())] == [0o700, 0o400]


@pytest.mark.parametrize(
    "damage",
    [
        lambda path: flip(path, 0, is_silent=True),
        lambda path: flip(path, len(CONTENT) - 1, is_silent=True),
        lambda path: flip(path, len(CONTENT), is_silent=True),
        lambda path: cut(path, 10_000),
        lambda path: cut(path, 5),
        lambda path: cut(path),
        lambda path: path.chmod(0o666),
        lambda path: path.with_stem("b").replace(path),
    ],
)
def test_a_damaged_or_foreign_copy_is_not_opened_and_can_be_replaced(place, damage):
    assert write("a")
    assert write("b")
    damage(place / "a.weights")
    assert open_copy("a") is None
    assert write("a")
    assert open_copy("a").content == CONTENT


@pytest.mark.parametrize("damage", [flip, cut])
def test_a_write_shows_at_once_and_for_good(place, damage):
    write("a")
    copy = open_copy("a")
    damage(place / "a.weights")
    with pytest.raises(Unavailable, match="weights_damaged") as caught:
        copy.check()
    assert caught.value.has(Trait.AGAIN)
    assert names(place) == []
    write("a")
    with pytest.raises(Unavailable, match="weights_damaged"):
        copy.verify()
    assert names(place) == ["a"]


def test_a_page_that_comes_back_changed_fails_the_checksum(place):
    write("a")
    copy = open_copy("a")
    flip(place / "a.weights", is_silent=True)
    copy.check()
    for guard in (copy.verify, copy.check):
        with pytest.raises(Unavailable, match="weights_damaged"):
            guard()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports such a page")
def test_a_page_that_cannot_be_read_is_an_error_and_no_signal(place, monkeypatch):
    write("a")
    copy = open_copy("a")
    monkeypatch.setattr(copy, "check", lambda: None)
    cut(place / "a.weights")
    with pytest.raises(Unavailable, match="weights_damaged"):
        copy.verify()


def test_deleting_a_mapped_copy_harms_nobody(place):
    write("a")
    copy = open_copy("a")
    shutil.rmtree(place)
    copy.verify()
    assert copy.content == CONTENT


def test_the_least_recently_opened_go_first_but_none_in_use(place, monkeypatch):
    monkeypatch.setattr(folder, "FOLDER_BYTES_MAX", 60_000)
    for name in "abc":
        write(name)
    in_use = open_copy("a").content
    for name in "cb":
        open_copy(name)
    assert write("d")
    assert names(place) == ["a", "b", "d"]
    assert not write("e", CONTENT * 3)
    assert names(place) == ["a", "b", "d"]
    assert in_use == CONTENT


@pytest.mark.parametrize(
    ("free", "reserved", "fits"), [(40_000, 0, True), (39_000, 0, False), (90_000, 71_000, False)]
)
def test_the_disk_is_never_filled(place, monkeypatch, free, reserved, fits):
    monkeypatch.setattr(folder, "FREE_BYTES_MIN", reserved)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free))
    assert write("a") == fits
    assert names(place) == ["a"] * fits


def test_a_disk_that_fails_leaves_nothing(place, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(mapping.Checksum, "add", fail)
    assert not write("a")
    assert names(place) == []


def test_only_our_own_files_are_removed_after_a_month(place):
    write("a")
    (place / "notes.txt").touch()
    for path in place.iterdir():
        os.utime(path, (0, 0))
    open_copy("b")
    assert names(place) == ["notes"]


def test_others_wait_for_a_writer_but_not_for_ever_and_tidy_up_after_its_death(place, monkeypatch):
    program = (
        "from p2p_aios.system.copies.writing import open_partial\n"
        "with open_partial('a', 0) as new: print(new.reserve(1000), flush=True); input()"
    )
    monkeypatch.setattr(writing, "WAIT_S_MIN", 0.05)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", program], cwd=ROOT, **pipes) as writer:
        writer.stdout.readline()
        assert not write("a")
        assert open_copy("a") is None
        assert names(place) == ["a"]
        writer.kill()
    assert open_copy("b") is None
    assert names(place) == []


def test_mapped_copies_are_no_free_memory_and_count_once(tmp_path):
    files = {
        "proc/meminfo": "MemAvailable: 100 kB",
        "proc/self/cgroup": "0::/a",
        "sys/fs/cgroup/a/memory.max": "200000",
        "sys/fs/cgroup/a/memory.current": "30000",
        "sys/fs/cgroup/a/memory.stat": "active_file 25000",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    write("a")
    assert memory.free_bytes(tmp_path) == 102_400
    copies = [open_copy("a"), open_copy("a")]
    assert (count_mapped_bytes("a"), count_mapped_bytes("b")) == (20_000, 0)
    assert memory.free_bytes(tmp_path) == 82_400
    (tmp_path / "sys/fs/cgroup/a/memory.max").write_text("50000\n")
    assert memory.free_bytes(tmp_path) == 25_000
    copies.clear()
    assert count_mapped_bytes() == 0
