"""Folders as one object: where files begin, and which names are safe."""

import random
from pathlib import Path

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.storage.objects.packing import LARGE_SEGMENTS, PackedFolder, list_files, place_of
from p2p_aios.storage.objects.records import PackedFile

STEP = 1000


def test_large_files_begin_with_a_segment_whatever_comes_before(tmp_path: Path) -> None:
    rng = random.Random(1)
    sizes = {"b.txt": 10, "a/c.txt": 0, "a/large": LARGE_SEGMENTS * STEP + 7, "z": 2999}
    contents = {name: rng.randbytes(size) for name, size in sizes.items()}
    (tmp_path / "a").mkdir()
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    (tmp_path / "link").symlink_to(tmp_path / "b.txt")
    files = list_files(tmp_path, STEP)
    assert [file.name for file in files] == ["a/c.txt", "b.txt", "z", "a/large"]
    assert files[-1].start == 4 * STEP
    packed, content = PackedFolder(tmp_path, files), b""
    while piece := packed.read(700):
        content += piece
    for file in files:
        assert content[file.start : file.start + file.size] == contents[file.name]
    assert len(content) == files[-1].start + files[-1].size


def test_a_file_that_grows_meanwhile_is_noticed(tmp_path: Path) -> None:
    (tmp_path / "log").write_bytes(b"1")
    files = list_files(tmp_path, STEP)
    (tmp_path / "log").write_bytes(b"12")
    with pytest.raises(Invalid, match="file_changed"):
        PackedFolder(tmp_path, files).read(10)


@pytest.mark.parametrize("name", ["/etc/passwd", "../up", "a/../../up", "", "a\x00b"])
def test_names_cannot_leave_the_folder(name: str) -> None:
    with pytest.raises(Invalid, match="name_unsafe"):
        place_of(Path("folder"), PackedFile(name, 0, 1))
