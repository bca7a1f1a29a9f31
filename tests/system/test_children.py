"""Children import from the installation alone, whatever lies in the working folder."""

import ast
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from p2p_aios.system.children import PYTHON, child_environment, python_command
from tests.sources import PACKAGES, ROOT, python_files, tree
from tests.system.traps import importable, set_traps, sprung_in

pytestmark = pytest.mark.xdist_group("sources")
HOME = ROOT / "p2p_aios" / "system" / "children.py"
LAUNCHER = ROOT / "testnet" / "ensemble" / "launcher.py"
"""It is started by the rules itself, with the environment of its forks."""
STARTING = {
    *("Popen", "open_process", "run_process", "check_call", "check_output", "posix_spawn"),
    *("create_subprocess_exec", "create_subprocess_shell"),
}
"""Calls that start a process, by their last name; `subprocess.run` and `call` by both."""
FORBIDDEN = {
    *("os.system", "os.popen", "os.fork", "os.startfile", "subprocess.getoutput", "pty.spawn"),
    *(f"os.{kind}{ending}" for kind in ("exec", "spawn") for ending in ("v", "ve", "vp", "vpe")),
    *(f"os.{kind}{ending}" for kind in ("exec", "spawn") for ending in ("l", "le", "lp", "lpe")),
}
"""Ways to start one that take no environment, or look for it by PATH."""


def faults_in(tree: ast.AST) -> Iterator[tuple[int, str]]:
    """(line, what is wrong) of each process that is started in another way than ours."""
    for node in ast.walk(tree):
        match node:
            case ast.Attribute(value=ast.Name(id="sys"), attr="executable"):
                yield node.lineno, "sys.executable: take the command from python_command"
            case ast.Import(names=names) if any(n.name == "multiprocessing" for n in names):
                yield node.lineno, "multiprocessing starts processes without our rules"
            case ast.ImportFrom(module="multiprocessing" | "subprocess"):
                yield node.lineno, "import the module whole, so that this test sees its calls"
            case ast.Call(func=ast.Attribute() as called) if name := ast.unparse(called):
                starts = called.attr in STARTING or name in ("subprocess.run", "subprocess.call")
                if name in FORBIDDEN:
                    yield node.lineno, f"{name}: use subprocess.Popen with env="
                elif starts and "env" not in {keyword.arg for keyword in node.keywords}:
                    yield node.lineno, f"{name} without env=: pass child_environment()"


def sources() -> dict[Path, ast.Module]:
    return {path: tree(path) for path in python_files(*PACKAGES)}


def programs() -> set[str]:
    """Every module that something in the tree starts, or that can be started."""
    runnable = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts)
        for path in python_files("p2p_aios", "compute")
        if '\nif __name__ == "__main__":' in path.read_text()
    }
    calls = [node for tree in sources().values() for node in ast.walk(tree)]
    return runnable | {
        call.args[0].value
        for call in calls
        if isinstance(call, ast.Call)
        and isinstance(call.func, ast.Name)
        and call.func.id == "python_command"
        and isinstance(call.args[0], ast.Constant)
    }


def test_every_process_is_started_by_our_rules() -> None:
    faults = [
        f"{path.relative_to(ROOT)}:{line}: {fault}"
        for path, tree in sources().items()
        if path != HOME
        for line, fault in faults_in(tree)
        if not (path == LAUNCHER and fault.startswith("os.fork"))
    ]
    assert not faults, "\n" + "\n".join(faults)


@pytest.mark.parametrize(
    "source",
    [
        "subprocess.Popen([sys.executable])",
        "subprocess.run(['ray'])",
        "trio.lowlevel.open_process(command, stdin=None)",
        "os.system('ray start')",
        "import multiprocessing",
        "from subprocess import Popen",
    ],
)
def test_the_rules_see(source: str) -> None:
    assert list(faults_in(ast.parse(source)))


def test_no_trap_in_the_working_folder_is_run(tmp_path: Path) -> None:
    """Every program that is started in the tree, with all that it imports."""
    sprung = set_traps(tmp_path)
    started = sorted(programs())
    assert {
        "compute.cluster.gateway",
        "compute.cluster.parent_watch",
        "compute.cluster.ray_start",
        "p2p_aios.cli.main",
        "p2p_aios.provenance.counting",
    } <= {*started}
    # A leading colon, which many a shell profile leaves behind, means the working folder.
    careless = {**os.environ, "PYTHONPATH": ":", "PATH": f":{os.environ['PATH']}"}
    load = f"import {', '.join(started)}"
    done = subprocess.run(
        [*PYTHON, "-c", load],
        cwd=tmp_path,
        env=child_environment(careless),
        capture_output=True,
        text=True,
    )
    assert (done.returncode, sprung_in(sprung)) == (0, set()), done.stderr[-2000:]


def test_the_traps_work(tmp_path: Path) -> None:
    sprung = set_traps(tmp_path)
    assert {"queue", "ray", "trio", "numpy", "sitecustomize"} <= importable()
    subprocess.run([sys.executable, "-m", "p2p_aios.cli.main"], cwd=tmp_path, capture_output=True)
    assert sprung_in(sprung)


def test_nothing_that_runs_for_long_hands_its_secrets_to_others() -> None:
    """Its children read the data of strangers, or talk to them. `raylet` removes secrets itself."""
    users = {
        str(path.relative_to(ROOT))
        for path in python_files("p2p_aios", "compute")
        if "child_environment(" in path.read_text() and path != HOME
    }
    assert users == {"compute/cluster/raylet.py"}


def test_the_environment_names_no_relative_place() -> None:
    given = {
        "PATH": ":/usr/bin:bin:.",
        "PYTHONPATH": "",
        "LD_LIBRARY_PATH": "/lib:",
        "PYTHONSTARTUP": "start.py",
        "HOME": "/nowhere",
    }
    assert child_environment(given) == {
        "PATH": "/usr/bin",
        "LD_LIBRARY_PATH": "/lib",
        "HOME": "/nowhere",
        "PYTHONSAFEPATH": "1",
    }
    assert python_command("a.b", 1) == (sys.executable, "-P", "-m", "a.b", "1")


def test_the_children_of_an_actor_get_its_source_and_not_the_installed_one(tmp_path: Path) -> None:
    """As when a node is upgraded before the Ray head on which its actors run."""
    for package in ("p2p_aios", "compute"):
        (tmp_path / package).symlink_to(ROOT / package)
    program = f"""
import subprocess, sys
sys.path.insert(0, {str(tmp_path)!r})
from compute.cluster.computing import ComputingActor
from p2p_aios.system.children import PYTHON, bare_environment
ComputingActor()
subprocess.run([*PYTHON, "-c", "import compute; print(compute.__file__)"], env=bare_environment())
"""
    done = subprocess.run([*PYTHON, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == str(tmp_path / "compute" / "__init__.py")
