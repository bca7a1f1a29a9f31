"""The file that `--out` names gets the whole result, or stays as it was."""

import os
from pathlib import Path

import pytest

from p2p_aios.cli.shell.files import open_output


def test_a_pipe_gets_the_result_and_stays_a_pipe(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    with open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        with open_output(pipe) as file:
            file.write(b"result")
        assert reader.read() == b"result"
    assert pipe.is_fifo()


def test_a_failure_leaves_the_former_file(tmp_path: Path) -> None:
    out = tmp_path / "out"
    out.write_bytes(b"former")

    def fail_halfway() -> None:
        with open_output(out) as file:
            file.write(b"half")
            raise KeyError

    with pytest.raises(KeyError):
        fail_halfway()
    assert [(path.name, path.read_bytes()) for path in tmp_path.iterdir()] == [("out", b"former")]
