"""`.ci/run` does what the README says, in a clean copy and in time, and fails where it cannot.

Here it tests a small project, whose test command only notes its arguments.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.ci.shell import run_shell
from tests.ci.subjects import NO_TIME, ROOT

README = """# A project

## Run it

```sh
exit 50
```

## Test it

So:

```sh
{}
```

```sh
exit 51
```
"""
TABLE = """
[subjects]
quick = { tests = ["tests/core"] }
gate = { tests = ["tests/gate", "tests/gate/test_both.py"] }
pump = { tests = ["tests/pump", "tests/gate/test_both.py"], owns = ["pump"], installs = ["s3"] }
hub = { tests = ["tests/hub"], owns = ["hub"] }
lab = { tests = ["tests/lab", "tests/hub/test_bench.py"] }

[missing]
s3 = "AIOS_SEAWEEDFS"
"""
FILES = {
    "README.md": README.format("bash pytest --part quick"),
    "pytest": '[[ $1 != --version ]] || exit 0; echo "$@" >> $TMPDIR/calls; eval "$ALSO"',
    ".ci/subjects.toml": TABLE,
    ".ci/install": '#!/bin/bash\necho $1 >> $TMPDIR/installed; eval "${INSTALLING-}"',
    "hub/server.py": "# serves agents\n" * 20,
    "tests/core/test_core.py": "",
    "tests/gate/test_gate.py": "",
    "tests/gate/test_both.py": "",
    "tests/world.py": "from tests.core import test_core",
    "tests/pump/conftest.py": "import tests.world",
    "tests/pump/test_pump.py": "",
    "tests/hub/test_hub.py": "PAGE, PROGRAM = 'services/a page with ε.md', 'tests.liar'",
    "tests/hub/test_bench.py": "pytestmark = pytest.mark." + "alone",
    "tests/lab/test_lab.py": "",
}
GATE, OTHERS = ["quick", "gate"], ["pump", "hub", "lab"]


@dataclass
class Project:
    root: Path

    def git(self, *arguments):
        command = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.invalid"]
        return subprocess.check_output([*command, *arguments], cwd=self.root, text=True).strip()

    def commit(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        (self.root / ".ci/install").chmod(0o755)
        self.git("add", "-A")
        self.git("commit", "-q", "-m", "test")

    def change(self, *paths):
        self.commit(dict.fromkeys(paths, "# changed\n"))

    def records(self):
        lines = (self.root / ".ci/passed").read_text().splitlines()
        return {name: (commit, int(seconds)) for name, commit, seconds in map(str.split, lines)}

    def record(self, *names, seconds=100, commit=None):
        """Note that these subjects have passed, by default on the last commit."""
        commit = commit or self.git("rev-parse", "HEAD")
        with (self.root / ".ci/passed").open("a") as file:
            file.writelines(f"{name} {commit} {seconds}\n" for name in names)

    def ci(self, *options, also="", **variables):
        """Run it. The test command `also` runs this shell code."""
        ours = ("AIOS_", "PYTEST_")
        environment = {name: os.environ[name] for name in os.environ if not name.startswith(ours)}
        environment["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        done = subprocess.run(
            [self.root / ".ci/run", *options],
            cwd=self.root.parent,
            env=environment | {"TMPDIR": self.root.parent, "CI": "true", "ALSO": also} | variables,
            capture_output=True,
            text=True,
        )
        assert "Traceback" not in done.stderr, done.stderr
        assert list(self.root.parent.glob("aios-ci.*")) == []
        return done

    def noted(self, name):
        return (self.root.parent / name).read_text().splitlines()


@pytest.fixture
def project(tmp_path):
    """All its subjects have passed."""
    project = Project(tmp_path / "checkout")
    shutil.copytree(ROOT / "tests/ci", project.root / "tests/ci")
    (project.root / ".ci").mkdir()
    shutil.copy(ROOT / ".ci/run", project.root / ".ci")
    project.git("init", "-q")
    project.commit(FILES)
    project.record(*GATE, *OTHERS)
    project.commit({})
    return project


def started(done):
    return re.findall(r"after \d+ s, ([a-z ]+):", done.stderr)


def in_subject(name, code):
    return f"if [[ $* == *test_{name}.py* ]]; then {code}; fi"


def test_the_line_runs_in_a_copy_of_the_commit(project):
    (project.root / "not-committed").touch()
    done = project.ci("quick", also="ls -A; pwd; echo vectors=${AIOS_SHARED-}")
    assert (done.returncode, project.noted("calls")) == (0, ["--part quick"])
    listed = set(done.stdout.split())
    assert {".ci", "README.md", "vectors="} <= listed
    assert not {"not-committed", ".git", str(project.root)} & listed


def test_vectors_are_handed_on_as_an_absolute_path(project, tmp_path):
    (tmp_path / "shared").mkdir()
    (tmp_path / "elsewhere").mkdir()
    shown = "echo $AIOS_SHARED"
    assert project.ci("quick", also=shown).stdout == f"{tmp_path}/shared\n"
    named = project.ci("quick", also=shown, AIOS_SHARED="elsewhere")
    assert named.stdout == f"{tmp_path}/elsewhere\n"
    missing = project.ci(AIOS_SHARED="nowhere")
    assert missing.returncode == 2
    assert "AIOS_SHARED" in missing.stderr


@pytest.mark.parametrize(
    "readme",
    [
        "# nothing\n",
        "## Test it\n\n```sh\npytest --part quick\n",
        "## Test it\n\n```sh\necho --part quick\n```\n",
        "## Test it\n\n```sh\nbash pytest\n```\n",
        "## Test it\n\n## Use it\n\n```sh\nbash pytest --part quick\n```\n",
        "## Test it all\n\n```sh\nbash pytest --part quick\n```\n",
        README.format("false\nbash pytest --part quick"),
    ],
)
def test_a_readme_without_a_working_line_is_a_failure(project, readme):
    project.commit({"README.md": readme})
    done = project.ci()
    assert (done.returncode, started(done)) == (2, [])
    assert "README" in done.stderr


@pytest.mark.parametrize("options", [["--al"], ["pumps"], ["--owed", "pump"]])
def test_wrong_options_run_nothing(project, options):
    done = project.ci(*options)
    assert (done.returncode, started(done)) == (2, [])
    assert "usage" in done.stderr


@pytest.mark.parametrize(
    ("path", "after_the_gate"),
    [
        ("CHANGELOG.md", []),
        ("docs/limits.md", []),
        ("docs/services/a page with ε.md", ["hub"]),
        ("tests/core/test_new.py", []),
        ("tests/core/test_core.py", ["pump"]),
        ("tests/liar.py", ["hub"]),
        ("tests/lab/test_new.py", ["changed tests", "lab"]),
        ("hub/server.py", ["hub", "pump", "lab"]),
        ("hubris.py", OTHERS),
        ("tests/conftest.py", OTHERS),
        ("tests/vectors/table.json", OTHERS),
    ],
)
def test_a_change_runs_its_owners_and_then_all_else_that_it_may_break(
    project, path, after_the_gate
):
    project.change(path)
    done = project.ci()
    assert (done.returncode, started(done)) == (0, GATE + after_the_gate)
    assert "nothing is owed" in done.stderr


def test_a_moved_file_counts_at_its_old_place_too(project):
    project.git("mv", "hub/server.py", "NOTES.md")
    project.commit({})
    assert started(project.ci()) == [*GATE, "hub", "pump", "lab"]


def test_the_subjects_that_have_waited_longest_come_first(project):
    for name in ("hub", "pump"):
        project.change(f"before_{name}.py")
        project.record(name)
    project.change("last.py")
    assert started(project.ci()) == [*GATE, "lab", "hub", "pump"]


@pytest.mark.parametrize("commit", ["failed", "0" * 40, "--quiet", "x 1\n\n<<<<<<<"])
def test_a_subject_without_a_known_commit_is_owed(project, commit):
    project.record("hub", commit=commit)
    assert started(project.ci("--owed")) == ["hub"]


def test_what_does_not_fit_is_named_and_worked_off_later(project):
    project.record("pump", "hub", seconds=40 * 60)
    project.change("pump/source.py", "tests/hub/test_new.py")
    done = project.ci()
    assert (done.returncode, started(done)) == (0, [*GATE, "changed tests", "lab"])
    assert project.noted("calls")[2].endswith(" --files=tests/hub/test_new.py")
    assert "left out for lack of time: pump, hub\n" in done.stderr
    assert "owed: pump, hub." in done.stderr
    assert [started(project.ci("--owed")) for _ in range(3)] == [["pump"], ["hub"], []]
    assert project.records()["hub"][1] < 40 * 60
    project.commit({})
    assert started(project.ci()) == GATE


def test_all_runs_whatever_it_takes(project):
    project.record(*OTHERS, seconds=10**6)
    assert started(project.ci("--all")) == GATE + OTHERS
    options = "--durations=5 --last-start=inf"
    assert project.noted("calls")[-3:] == [
        f"--part rest {options} --files=tests/hub/test_hub.py",
        f"--part rest {options} --files=tests/hub/test_bench.py,tests/lab/test_lab.py",
        f"--part alone {options} --files=tests/hub/test_bench.py",
    ]


def test_a_changed_test_runs_once_and_shortens_no_record(project):
    project.change("tests/lab/test_lab.py")
    project.ci()
    assert " ".join(project.noted("calls")).count("test_lab.py") == 1
    assert project.records()["lab"] == (project.git("rev-parse", "HEAD"), 100)


def test_a_changed_test_that_fails_keeps_its_subject_owed(project):
    project.change("tests/lab/test_lab.py")
    done = project.ci(also=in_subject("lab", "exit 1"))
    assert (done.returncode, started(done)) == (1, [*GATE, "changed tests"])
    assert "owed: lab." in done.stderr


@pytest.mark.parametrize(
    ("also", "status", "owed"),
    [
        (in_subject("hub", "exit 1"), 1, ["hub"]),
        ("[[ $2 != alone ]]", 1, ["lab"]),
        ("[[ $2 != alone ]] || exit 5", 0, []),
        ("[[ $2 != quick ]] || exit 5", 1, ["quick"]),
        (in_subject("hub", "exit 5"), 1, ["hub"]),
        (in_subject("hub", f"echo {NO_TIME}"), 0, ["hub"]),
        (in_subject("hub", f"echo {NO_TIME}; exit 1"), 1, ["hub"]),
        (in_subject("gate", f"echo {NO_TIME}"), 1, ["gate"]),
    ],
)
def test_only_a_whole_subject_passes_and_stays_so_if_another_fails(project, also, status, owed):
    project.change("source.py")
    assert project.ci("--owed", also=also).returncode == status
    assert started(project.ci("--owed")) == owed


def test_a_subject_is_recorded_before_the_next_begins(project):
    project.change("source.py")
    done = project.ci(also=in_subject("hub", f"grep pump {project.root}/.ci/passed"))
    assert done.stdout.split()[1] == project.git("rev-parse", "HEAD")


def test_a_failure_undoes_an_earlier_pass_on_the_same_source(project):
    assert "owed: hub." in project.ci("hub", also="false").stderr


def test_a_run_that_may_have_left_tests_out_is_not_recorded(project):
    before = project.records()
    assert project.ci("hub", PYTEST_ADDOPTS="-k few").returncode == 0
    skip = "echo 'SKIPPED [1] tests/pump/test_pump.py:1: AIOS_SEAWEEDFS names no folder'"
    assert project.ci("pump", also=skip, CI="false").returncode == 0
    assert project.records() == before


@pytest.mark.parametrize(
    ("subject", "skip", "status"),
    [
        ("gate", "tests/gate/test_both.py:1: AIOS_SEAWEEDFS names no folder", 0),
        ("pump", "tests/gate/test_both.py:1: AIOS_SEAWEEDFS names no folder", 1),
        ("gate", "tests/gate/test_gate.py: AIOS_SEAWEEDFS names no folder", 1),
        ("hub", "tests/pump/servers.py:1: AIOS_SEAWEEDFS names no folder", 1),
        ("gate", "tests/gate/test_gate.py:1: byzfl is not installed", 0),
    ],
)
def test_a_test_may_only_lack_what_its_other_subject_installs(project, subject, skip, status):
    coloured = f"echo '\x1b[33mSKIPPED\x1b[0m [1] {skip}'"
    assert project.ci(subject, also=coloured).returncode == status


def test_a_tool_is_installed_when_it_is_needed_if_only_at_the_second_try(project):
    done = project.ci(
        "hub",
        "pump",
        also="basename ${AIOS_SEAWEEDFS-none}",
        INSTALLING="[[ $(grep -c s3 $TMPDIR/installed) != 1 ]]",
    )
    assert (done.returncode, done.stdout.split()) == (0, ["none", "s3"])
    assert project.noted("installed") == ["s3", "s3"]


def test_an_installation_that_fails_twice_fails_only_its_subject(project):
    done = project.ci("pump", "hub", INSTALLING="[[ $1 != s3 ]]")
    assert (done.returncode, started(done)) == (1, ["hub"])
    assert "the second try to install s3 failed" in done.stderr


def test_an_installation_does_not_outlast_the_run(project):
    program = (ROOT / "tests/ci/run.py").read_text()
    project.commit({"tests/ci/run.py": re.sub("LAST_START_S = .*", "LAST_START_S = 0", program)})
    project.record(*GATE)
    done = project.ci("--owed", INSTALLING="[[ $1 != s3 ]] || sleep 300")
    assert (done.returncode, started(done)) == (0, [])
    assert "left out for lack of time: pump, hub, lab" in done.stderr


def test_a_command_is_killed_with_its_children_at_the_end():
    assert run_shell("(sleep 300; echo late) & wait", time.time() + 0.2) == (-9, "")


def test_releases_are_unpacked_from_the_history(project):
    project.commit({"NEWS": "released\n"})
    project.git("tag", "first")
    project.change("NEWS", "tests/releases/lock-first.txt")
    assert project.ci("quick", also="cat $AIOS_RELEASES/first/NEWS").stdout == "released\n"
    project.change("tests/releases/lock-0000000.txt")
    done = project.ci()
    assert done.returncode == 2
    assert "no release 0000000" in done.stderr


def run_with_deadline(folder, tests):
    """The report of the real pytest. Its tests can move the deadline's clock, which is at 0."""
    (folder / "pytest.ini").write_text("[pytest]\ntimeout = 1800\n")
    (folder / "test_it.py").write_text(
        "import time, types\nfrom tests import deadline\n"
        "clock = deadline.time = types.SimpleNamespace(time=lambda: 0)\n" + tests
    )
    options = ("-p", "tests.deadline", "-p", "pytest_timeout", "-ra", "--last-start=1")
    own = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-m", "pytest", *options]
    done = subprocess.run(command, cwd=folder, env=os.environ | own, capture_output=True, text=True)
    return done.stdout


def test_a_started_test_goes_on_and_no_other_starts(tmp_path):
    tests = "def test_first(): clock.time = lambda: 2; time.sleep(1.1)\ndef test_second(): 1 / 0"
    report = run_with_deadline(tmp_path, tests)
    assert "1 passed, 1 skipped" in report
    assert NO_TIME in report


def test_a_test_that_hangs_beyond_the_bound_fails(tmp_path):
    report = run_with_deadline(tmp_path, "deadline.GRACE_S = 0\ndef test_it(): time.sleep(300)")
    assert "from pytest-timeout" in report


def test_our_own_readme_has_both_lines() -> None:
    text = (ROOT / "README.md").read_text()
    one_liners = [
        line for line in text.splitlines() if line.startswith("python3.14 -m venv .venv &&")
    ]
    assert len(one_liners) == 2
    assert one_liners[0].endswith("aios testnet demo")
    command = one_liners[1].partition(" --extra test ")[2]
    assert command.startswith("pytest ")
    assert command.endswith(" --part quick")
    assert command.removesuffix(" --part quick") in (ROOT / "justfile").read_text()
    assert text.index("## Test it\n") < text.index(one_liners[1])


def test_a_run_that_dies_has_left_its_failures_and_times(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(
        "import os, trio, trio.testing\n"
        "async def wait():\n with trio.fail_after(8): await trio.sleep(6)\n"
        "def test_first():\n trio.run(wait, clock=trio.testing.MockClock(0, 0))\n"
        " assert 1 + 1 == 3\n"
        "def test_second(): os._exit(9)"
    )
    plugins = ("-p", "xdist.plugin", "-p", "pytest_timeout", "-p", "tests.conftest")
    own = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "AIOS_TEST_TIMES": "times"}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, "--part", "rest"],
        cwd=tmp_path,
        env=os.environ | own | {"PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 9, done.stdout + done.stderr
    assert "FAILING test_it.py::test_first" in done.stdout
    assert "assert (1 + 1) == 3" in done.stdout
    times = json.loads((tmp_path / "times").read_text())
    assert times["test"] == "test_it.py::test_first"
    assert min(times["start"], times["wall_s"], times["processor_s"]) > 0
    assert times["closest"] == [0.75, 8, "test_it:3"]
