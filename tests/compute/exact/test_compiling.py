"""Stored machine code is only used if it is whole and belongs to today's sources."""

import fcntl
import os
import subprocess
import sys
from contextlib import suppress
from types import SimpleNamespace

import numba
from numba.core import event

from compute.exact import compiling
from compute.exact.compiler_progress import COMPILING, watching_compiler
from compute.exact.compiling import compiled
from compute.exact.transformer.known_steps import choose_layout
from p2p_aios.system.files import try_lock
from tests.sources import ROOT


def double(x: int) -> int:
    return 2 * x


def is_loaded(sources: bytes = b"") -> bool:
    function = compiled(double, sources)
    assert function(21) == 42
    return bool(function.stats.cache_hits)


def test_code_that_is_stale_damaged_or_not_storable_is_compiled_again(tmp_path, monkeypatch):
    monkeypatch.setattr(numba.config, "CACHE_DIR", str(tmp_path))
    assert [is_loaded(b"old"), is_loaded(b"old"), is_loaded()] == [False, True, False]
    (path,) = tmp_path.rglob("*.nbc")
    code = path.read_bytes()
    for damaged in (b"", code[:500], code[:500] + bytes([code[500] ^ 1]) + code[501:]):
        path.write_bytes(damaged)
        assert [is_loaded(), is_loaded()] == [False, True]
    path.unlink()
    path.mkdir()
    assert [is_loaded(), is_loaded()] == [False, False]


def test_the_code_of_earlier_releases_gives_way(tmp_path, monkeypatch):
    monkeypatch.setattr(numba.config, "CACHE_DIR", str(tmp_path))
    monkeypatch.setattr(compiling, "KERNEL_BYTES_MAX", 10**6)
    earlier = compiling.find_code_folder(double) / "earlier.nbc"
    earlier.write_bytes(os.urandom(10**6))
    os.utime(earlier, (1, 1))
    assert [is_loaded(), is_loaded(), earlier.exists()] == [False, True, False]


def test_a_listener_hears_only_of_code_that_is_not_stored(tmp_path, monkeypatch):
    monkeypatch.setattr(numba.config, "CACHE_DIR", str(tmp_path))
    steps = []
    with watching_compiler(lambda step, _: steps.append(step)):
        assert [is_loaded(), is_loaded(), is_loaded(b"new")] == [False, True, False]
    assert steps == [f"{COMPILING}: kernel 1", f"{COMPILING}: kernel 2"]


def test_stored_kernels_load_without_the_compiler_and_other_slow_imports():
    program = (
        "import sys, compute.sdk.pretrained\n"
        "from compute.exact.transformer.known_steps import choose_layout\n"
        "choose_layout('Q8_0')\n"
        "print(*{'numba.np.arraymath', 'pyarrow', 'trio'} & set(sys.modules))"
    )
    choose_layout("Q8_0")
    assert subprocess.check_output([sys.executable, "-c", program], cwd=ROOT) == b"\n"


def test_it_waits_for_the_code_of_another_process_but_not_for_ever(tmp_path, monkeypatch):
    monkeypatch.setattr(numba.config, "CACHE_DIR", str(tmp_path))
    assert not is_loaded()
    (path,) = tmp_path.rglob("*.nbc")
    code = path.read_bytes()
    clock = SimpleNamespace(monotonic=lambda: 0, sleep=lambda _: path.write_bytes(code))
    monkeypatch.setattr(compiling, "time", clock)
    path.unlink()
    with next(tmp_path.rglob("*.lock")).open("wb") as other:
        fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)
        assert is_loaded()
        path.unlink()
        with monkeypatch.context() as patch:
            patch.setattr(compiling, "os", SimpleNamespace(nice=lambda _: -20))
            assert not is_loaded()  # A process of another priority does not wait.
        path.unlink()
        monkeypatch.setattr(compiling, "TURN_S_MAX", 0)
        assert not is_loaded()


def test_a_file_is_locked_only_while_the_compiler_runs_even_if_that_fails(tmp_path, monkeypatch):
    monkeypatch.setattr(numba.config, "CACHE_DIR", str(tmp_path))
    function, were_free = compiled(double), []

    class Looking(event.RecordingListener):
        def on_start(self, _):
            with next(tmp_path.rglob("*double*.lock")).open() as file:
                were_free.append(try_lock(file.fileno(), tmp_path))

    with event.install_listener("numba:compile", Looking()), suppress(numba.TypingError):
        function(None)
    Looking().on_start(None)
    assert (were_free[0], were_free[-1], function.signatures) == (False, True, [])
