"""Hashes are remembered, but never for another content."""

import os
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace

import pytest

from compute.exact.transformer.decoder import Decoder
from compute.pretrained import hashes
from compute.pretrained.api import open_pretrained
from compute.pretrained.hashes import FileHasher
from p2p_aios.errors import Invalid
from tests.compute.pretrained.gguf_models import publish, write_gguf
from tests.compute.pretrained.test_hub import NAME, hub  # noqa: F401
from tests.compute.pretrained.tiny import write_pretrained


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setattr(hashes, "REMEMBERED_BYTES_MIN", 1000)
    monkeypatch.setattr(hashes, "_NOTES", {})
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


@pytest.fixture
def file(tmp_path):
    return write_gguf(tmp_path / "tiny.gguf")


def count_hashings(name, **options):
    """Open and load a model as a new process would."""
    hashes._NOTES.clear()
    steps = []
    model = open_pretrained(name, on_progress=lambda step, _: steps.append(step), **options)
    with model.open_tensors(on_progress=lambda step, _: steps.append(step)):
        (path,) = model.weights
        assert model.hashes[path.name] == sha256(path.read_bytes()).hexdigest()
    return sum(step.startswith("checking") for step in steps)


def change_quietly(path):
    """Inode, size and the time of the content stay."""
    status = path.stat()
    path.write_bytes(path.read_bytes()[:-99] + bytes(99))
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


@pytest.mark.parametrize("is_gguf", [True, False])
def test_a_download_is_hashed_once_and_again_by_pull(hub, is_gguf):  # noqa: F811
    name = publish(hub) if is_gguf else NAME
    assert [count_hashings(name, renew=renew) for renew in (True, False, True)] == [1, 0, 1]


def test_a_changed_file_is_hashed_again(file):
    assert [count_hashings(file), count_hashings(file)] == [1, 0]
    change_quietly(file)
    assert [count_hashings(file), count_hashings(file)] == [1, 0]


def test_a_note_that_is_damaged_or_open_to_others_is_replaced(file, home):
    count_hashings(file)
    (note,) = (home / "hashes").iterdir()
    for damaged in (b"", b"\xff" * 999, b"0" * 64 + note.read_bytes()[64:]):
        note.write_bytes(damaged)
        assert count_hashings(file) == 1
    note.chmod(0o666)
    assert [count_hashings(file), count_hashings(file)] == [1, 0]


def test_the_bound_takes_only_notes(file, home, monkeypatch):
    monkeypatch.setattr(hashes, "HASH_BYTES_MAX", -1)
    (home / "hashes").mkdir(0o700, parents=True)
    (home / "hashes" / "SHA256SUMS").write_text("of the user")
    count_hashings(file)
    assert [path.name for path in (home / "hashes").iterdir()] == ["SHA256SUMS"]


def test_without_a_place_for_notes_each_process_hashes_once(file, home):
    home.write_text("no folder")
    assert [count_hashings(file), count_hashings(file)] == [1, 1]


def test_a_write_within_the_tick_of_a_coarse_clock_is_covered(file, monkeypatch):
    def sleep(seconds):
        assert seconds > 2
        change_quietly(file)

    stamp = hashes._stamp_of(file)._replace(changed_ns=10**9)
    monkeypatch.setattr(hashes, "_stamp_of", lambda _: stamp)
    monkeypatch.setattr(hashes, "time", SimpleNamespace(time=lambda: 1.5, sleep=sleep))
    before = sha256(file.read_bytes()).hexdigest()
    assert FileHasher().hash(file) == sha256(file.read_bytes()).hexdigest() != before


def test_a_change_during_the_hashing_is_noticed(file):
    with pytest.raises(Invalid, match="has changed"):
        FileHasher(lambda *_: change_quietly(file)).hash(file)


@pytest.mark.parametrize("write", [write_gguf, write_pretrained])
def test_a_change_before_or_during_the_loading_is_noticed(tmp_path, write):
    model = open_pretrained(write(tmp_path / "model"))
    (path,) = model.weights
    path.touch()
    with model.open_tensors() as read:
        assert read("model.norm.weight").flags.writeable
        assert str(path) not in Path("/proc/self/maps").read_text()
    with pytest.raises(Invalid, match="has changed"), model.open_tensors():
        change_quietly(path)
    with pytest.raises(Invalid, match=f"pretrained_malformed.*{path.name} has changed"):
        model.load(Decoder)


def test_other_weights_are_noticed_on_a_disk_whose_times_stand_still(file, monkeypatch):
    """As in two reproducible images, with two tunings of one model."""
    status, stat, content = file.stat(), Path.stat, file.read_bytes()
    monkeypatch.setattr(Path, "stat", lambda it, **how: status if it == file else stat(it, **how))
    FileHasher().hash(file)
    file.write_bytes(other := content[: len(content) // 2].ljust(len(content), b"\0"))
    assert FileHasher().hash(file) == sha256(other).hexdigest()
