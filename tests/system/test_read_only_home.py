"""Where a home or an installation cannot be written, the messages name the variable that helps."""

import errno
import os
from pathlib import Path

import pyarrow as pa
import pytest
from numba.core.caching import FunctionCache

from compute.exact import compiler_progress
from compute.exact.compiling import compiled
from p2p_aios import jobs
from p2p_aios.errors import Unavailable
from p2p_aios.system import refusal
from p2p_aios.system.copies.writing import open_partial


@pytest.fixture
def locked(tmp_path, monkeypatch):
    """The user's home. Permissions would not stop root, so the system's answers are replaced."""
    make_folder, access = os.mkdir, os.access

    def refuse(path, *rest, **named):
        if Path(path).is_relative_to(tmp_path):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(path))
        make_folder(path, *rest, **named)

    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "user" / ".aios"))
    monkeypatch.setattr(os, "mkdir", refuse)
    monkeypatch.setattr(os, "access", lambda path, mode: path != tmp_path and access(path, mode))
    refusal._warn_of_home.cache_clear()
    return tmp_path


@pytest.mark.usefixtures("locked")
def test_a_job_in_python_names_the_variable_of_the_home():
    rows = pa.table({"x": range(100), "y": [0, 1] * 50})
    with pytest.raises(Unavailable, match="set AIOS_HOME to a writable folder") as refused:
        jobs.train(rows, label="y", local=True)
    assert refused.value.code == "access_denied"


@pytest.mark.parametrize("number", [errno.EACCES, errno.EROFS])
def test_only_errors_in_the_home_name_it(locked, number):
    def names_home(path):
        return "AIOS_HOME" in refusal.reason(OSError(number, os.strerror(number), str(path)))

    assert names_home(locked / "user")
    assert names_home(locked / "user" / ".aios" / "keys" / "default.pem")
    assert not names_home(locked)
    assert not names_home(locked / "user" / "out.csv")


@pytest.mark.usefixtures("locked")
def test_a_cache_in_the_home_warns_once(caplog):
    for name in ("one", "other"):
        with open_partial(name, 1) as copy:
            assert copy is None
    warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert ["AIOS_HOME" in warning for warning in warnings] == [True]


def test_kernels_that_cannot_be_kept_warn_once_and_only_when_they_compile(monkeypatch, caplog):
    def refuse(*_):
        raise RuntimeError("cannot cache function: no locator available")

    monkeypatch.setattr(FunctionCache, "__init__", refuse)
    compiler_progress.warn_of_unkept_code.cache_clear()
    double = compiled(lambda x: 2 * x)
    assert "NUMBA_CACHE_DIR" not in caplog.text
    assert (double(21), double(0.5)) == (42, 1.0)
    assert caplog.text.count("NUMBA_CACHE_DIR") == 1


def test_a_sandbox_can_keep_code_once_the_variable_names_a_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "access", lambda path, _: path == tmp_path)
    monkeypatch.delenv("NUMBA_CACHE_DIR", raising=False)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path.parent / "cache"))
    assert not compiler_progress.can_keep_code()
    monkeypatch.setenv("NUMBA_CACHE_DIR", str(tmp_path / "numba"))
    assert compiler_progress.can_keep_code()
