"""Systems and builds of Python that lack something: AIOS works there, or says so in one sentence.

.ci/install conda /tmp/conda && AIOS_CONDA_PYTHON=/tmp/conda/bin/python pytest tests/system
"""

import ast
import json
import os
import subprocess
import sys
import sysconfig

import pytest

from p2p_aios.system.memory_file import open_memory_file
from tests.sources import PACKAGES, ROOT, nodes_of, python_files, shown

pytestmark = pytest.mark.xdist_group("sources")
CONDA = os.environ.get("AIOS_CONDA_PYTHON", "")
BUILT_MODULES = ("os", "signal", "fcntl", "select", "resource", "socket", "mmap", "time", "errno")
"""What they contain depends on the machine that has built Python."""
ON_CONDA = """
import json, mmap, os, sys
from pathlib import Path
import trio
from p2p_aios.system.memory_file import open_memory_file
from testnet.ensemble.control import open_testnet
from testnet.ensemble.processes import find_processes
from testnet.folder.creation import Wish, create
from testnet.folder.layout import layout_at

async def run(layout):
    plan = create(layout, Wish(nodes=1, workers=0, has_ray=False))
    async with open_testnet(layout):
        running = len(find_processes(plan.id))
    return running, len(find_processes(plan.id))

with open_memory_file() as file:
    os.write(file, b"rows")
    assert mmap.mmap(file, 4)[:] == b"rows"
names = [name.split(".") for name in sys.argv[2:]]
lacking = [f"{module}.{name}" for module, name in names if not hasattr(__import__(module), name)]
print(json.dumps([lacking, *trio.run(run, layout_at(Path(sys.argv[1])))]))
"""
ON_WINDOWS = """
import runpy, sys
sys.platform = "win32"
sys.argv.pop(0)
runpy.run_module(sys.argv[0], run_name="__main__")
"""


def test_on_windows_a_command_refuses_before_it_imports_any_library():
    command = [sys.executable, "-S", "-c", ON_WINDOWS, "p2p_aios.cli.main"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    (line,) = ended.stderr.splitlines()
    assert ended.returncode == 1
    assert line.startswith("error [system_unsupported]: AIOS needs Linux or macOS")


def test_what_runs_in_the_environment_of_a_flower_app_can_be_read_by_its_python():
    flower = ROOT / "compute" / "flower"
    paths = [*flower.glob("hosted/*.py"), flower / "host.py", flower / "array_files.py"]
    assert len(paths) > 10
    for path in paths:
        ast.parse(path.read_text(), str(path), feature_version=(3, 10))


def test_a_file_in_memory_needs_no_function_of_python(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with open_memory_file() as file:
        os.write(file, b"rows")
        assert os.pread(file, 9, 0) == b"rows"
        assert os.readlink(f"/proc/self/fd/{file}").startswith("/memfd:")
        assert not os.get_inheritable(file)


def unguarded_names():
    """Each name of BUILT_MODULES that a file uses without asking for it, with this file."""
    for path in python_files(*PACKAGES):
        nodes = nodes_of(path)
        imported = {a.name for node in nodes if isinstance(node, ast.Import) for a in node.names}
        used, guarded = set(), set()
        for node in nodes:
            match node:
                case ast.Attribute(value=ast.Name(id=module), attr=name) if module in imported:
                    used.add((module, name))
                case ast.ImportFrom(module=module, names=aliases):
                    used |= {(module, alias.name) for alias in aliases}
                case ast.Call(ast.Name("hasattr"), [ast.Name(module), ast.Constant(name)]):
                    guarded.add((module, name))
        for module, name in used - guarded:
            if module in BUILT_MODULES and hasattr(__import__(module), name):
                yield f"{module}.{name}", shown(path)


@pytest.mark.slow
@pytest.mark.skipif(not CONDA, reason="AIOS_CONDA_PYTHON names no Python of conda")
def test_with_conda_nothing_is_lacking_and_a_testnet_starts_and_stops(tmp_path):
    """That Python has our minor version, and gets our packages."""
    users = dict(unguarded_names())
    assert "os.fsync" in users
    path = os.pathsep.join((str(ROOT), sysconfig.get_path("purelib")))
    ended = subprocess.run(
        [CONDA, "-c", ON_CONDA, tmp_path / "net", *users],
        env={**os.environ, "PYTHONPATH": path},
        capture_output=True,
        text=True,
    )
    assert ended.returncode == 0, ended.stderr[-2000:]
    lacking, running, left = json.loads(ended.stdout)
    assert {name: users[name] for name in lacking} == {}
    assert (running >= 2, left) == (True, 0)
