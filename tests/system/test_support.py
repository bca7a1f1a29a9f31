"""Systems and builds of Python that lack something: AIOS works there, or says so in one sentence.

.ci/install conda /tmp/conda && AIOS_CONDA_PYTHON=/tmp/conda/bin/python pytest tests/system
"""

import ast
import json
import os
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from p2p_aios.system import support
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


def musl(_name):
    raise OSError(22, "Invalid argument")


@pytest.mark.parametrize(
    ("changed", "words"),
    [
        ({}, None),
        ({"platform": "darwin", "confstr": musl}, None),
        ({"platform": "darwin", "version_info": (3, 9, 6)}, "this is Python 3.9"),
        ({"platform": "win32"}, "this is Windows"),
        ({"version_info": (3, 13, 4)}, "Python 3.14, and this is Python 3.13"),
        ({"version_info": (3, 15, 0)}, "this is Python 3.15"),
        ({"confstr": musl}, "musl"),
        ({"confstr": lambda _: None}, "musl"),
        ({"confstr": lambda _: "glibc 2.17"}, "this system has glibc 2.17"),
        ({"release": "3.10.0-1160.el7.x86_64"}, "Linux 3.17 or newer, and this is 3.10"),
    ],
)
def test_the_obstacle_is_named(monkeypatch, changed, words):
    good = {"platform": "linux", "version_info": (3, 14, 1), "release": "5.15.1-microsoft-WSL2"}
    system = SimpleNamespace(**good | {"confstr": lambda _: "glibc 2.28"} | changed)
    system.uname = lambda: system
    monkeypatch.setattr(support, "sys", system)
    monkeypatch.setattr(support, "os", system)
    obstacle = support.find_obstacle()
    assert obstacle is None if words is None else words in obstacle


@pytest.mark.parametrize(
    "program", ["p2p_aios.cli.main", "testnet", "p2p_aios.cli.worker.commands"]
)
def test_programs_refuse_before_they_import_any_library(program):
    """Without site-packages, as after an installation that has failed."""
    command = [sys.executable, "-S", "-c", ON_WINDOWS, program]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    (line,) = ended.stderr.splitlines()
    assert ended.returncode == 1
    assert line.startswith("error [system_unsupported]: AIOS needs Linux or macOS, and this is Win")
    ended = subprocess.run([*command, "--json"], cwd=ROOT, capture_output=True, text=True)
    assert json.loads(ended.stdout)["error"]["code"] == "system_unsupported"


def test_the_check_can_be_read_by_the_pythons_that_it_refuses():
    ast.parse(Path(support.__file__).read_text(), feature_version=(3, 7))
    (major, first), (_, last) = support.PYTHONS[0], support.PYTHONS[-1]
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["requires-python"] == f">={major}.{first},<{major}.{last + 1}"
    assert (ROOT / ".python-version").read_text() == f"{major}.{last}\n"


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
