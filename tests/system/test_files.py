"""New files on good and on poor disks, locks, and what errors are called."""

import errno
import fcntl
import os
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.errors import Unavailable
from p2p_aios.system import files
from p2p_aios.system.files import replace_file, try_lock, write_new
from p2p_aios.system.refusal import REASONS, fault_of, reason


def refusing(number: int) -> Any:
    def refuse(*_arguments: Any, **_named: Any) -> None:
        raise OSError(number, os.strerror(number))

    return refuse


@pytest.mark.parametrize("has_links", [True, False])
def test_a_new_file_never_takes_the_place_of_another(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_links: bool
) -> None:
    if not has_links:
        monkeypatch.setattr(files.os, "link", refusing(errno.EPERM))
    file = tmp_path / "key.pem"
    write_new(file, b"first")
    with pytest.raises(FileExistsError):
        write_new(file, b"second")
    assert file.read_bytes() == b"first"
    assert file.stat().st_mode & 0o777 == 0o600
    assert list(tmp_path.iterdir()) == [file]


def test_a_file_is_on_disk_before_it_takes_the_place_of_another(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else a power cut leaves an empty one: the old words gone, and the new ones, too."""
    deeds: list[str] = []
    for name in ("fsync", "replace"):
        act = getattr(os, name)

        def noted(*given: Any, name: str = name, act: Any = act) -> None:
            deeds.append(name)
            act(*given)

        monkeypatch.setattr(files.os, name, noted)
    file = tmp_path / "privacy.json"
    for words in (b"first", b"second"):
        replace_file(file, words)
        assert file.read_bytes() == words
    assert deeds == ["fsync", "replace", "fsync"] * 2
    assert list(tmp_path.iterdir()) == [file]


def test_nothing_is_left_of_a_file_that_could_not_be_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(files.os, "fsync", refusing(errno.ENOSPC))
    with pytest.raises(OSError, match="No space"):
        write_new(tmp_path / "key.pem", b"secret")
    assert list(tmp_path.iterdir()) == []


def test_a_disk_without_locks_is_not_called_busy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with (tmp_path / "lock").open("wb") as first, (tmp_path / "lock").open("wb") as second:
        assert try_lock(first.fileno(), tmp_path)
        assert not try_lock(second.fileno(), tmp_path)
        monkeypatch.setattr(fcntl, "flock", refusing(errno.ENOLCK))
        with pytest.raises(
            Unavailable, match=f"cannot lock {tmp_path}: the disk does not support locks"
        ):
            try_lock(second.fileno(), tmp_path)


@pytest.mark.parametrize("number", REASONS)
def test_each_error_says_what_is_wrong(number: int) -> None:
    error = OSError(number, os.strerror(number), "/some/file")
    fault = fault_of(error)
    assert fault.code == REASONS[number][0]
    assert fault.message == f"/some/file: {reason(error)}"
    assert fault.message.isprintable()


def test_an_unknown_error_keeps_the_system_s_words() -> None:
    assert reason(OSError(errno.EPROTO, "Protocol error")) == "Protocol error"
    assert reason(OSError("no number")) == "no number"
    assert fault_of(OSError()).message == "OSError"
