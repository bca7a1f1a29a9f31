"""Folders as one object: where files begin, which names are safe, and changes meanwhile."""

import os
import random
from pathlib import Path

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.storage.objects import packing
from p2p_aios.storage.objects.packing import LARGE_SEGMENTS, PackedFolder, check_layout
from p2p_aios.storage.objects.records import PackedFile
from p2p_aios.system import steady

STEP = 1000


def read_all(packed: PackedFolder) -> bytes:
    return b"".join(iter(lambda: packed.read(700), b""))


def test_large_files_begin_with_a_segment_whatever_comes_before(tmp_path: Path) -> None:
    rng = random.Random(1)
    sizes = {"b.txt": 10, "a/c.txt": 0, "a/large": LARGE_SEGMENTS * STEP + 7, "z": 2999}
    contents = {name: rng.randbytes(size) for name, size in sizes.items()}
    (tmp_path / "a").mkdir()
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    (tmp_path / "link").symlink_to(tmp_path / "b.txt")
    (tmp_path / "a" / "circle").symlink_to(tmp_path)
    os.mkfifo(tmp_path / "pipe")
    packed = PackedFolder(tmp_path, STEP)
    files, content = packed.files, read_all(packed)
    assert [file.name for file in files] == ["a/c.txt", "b.txt", "z", "a/large"]
    assert packed.left_out == ["a/circle", "link", "pipe"]
    assert files[-1].start == 4 * STEP
    for file in files:
        assert content[file.start : file.start + file.size] == contents[file.name]
    assert len(content) == files[-1].start + files[-1].size


CHANGES = {
    "a file that was read": lambda folder: (folder / "a").write_bytes(b"x"),
    "a file that grows": lambda folder: (folder / "c").write_bytes(b"33"),
    "a file that is gone": lambda folder: (folder / "c").unlink(),
    "a new file": lambda folder: (folder / "d").touch(),
    "a new folder": lambda folder: (folder / "d").mkdir(),
}


@pytest.mark.parametrize("has_clock", [True, False])
@pytest.mark.parametrize("change", CHANGES)
def test_a_folder_that_changes_meanwhile_is_refused(tmp_path, monkeypatch, change, has_clock):
    if not has_clock:
        for module in (packing, steady):
            monkeypatch.setattr(module, "stamp_of", lambda _: ())
    for name in "abc":
        (tmp_path / name).write_text(name)
    packed = PackedFolder(tmp_path, STEP)
    assert packed.read(1) + packed.read(1) == b"ab"
    CHANGES[change](tmp_path)
    with pytest.raises(Invalid, match="file_changed"):
        read_all(packed)


@pytest.mark.parametrize("name", ["/etc/passwd", "../up", "a/../../up", "", "a\x00b", "./a", "a/b"])
def test_names_cannot_leave_the_folder_or_hide_a_file(name: str) -> None:
    with pytest.raises(Invalid, match="name_unsafe"):
        check_layout([PackedFile("a", 0, 1), PackedFile(name, 1, 1)], [], 2)


@pytest.mark.parametrize("start", [0, 2])
def test_files_neither_overlap_nor_end_behind_the_content(start: int) -> None:
    with pytest.raises(Invalid, match="map_malformed"):
        check_layout([PackedFile("a", 0, 1), PackedFile("b", start, 1)], [], 2)
