"""`.ci/run` does what the README says, in a clean copy, and fails loudly where it cannot."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent
STEPS = (
    *("python", "torch", "helia", "asc", "mcp", "s3", "py-clients", "js-clients", "conda"),
    *("compiler", "databases", "chromium", "proxies", "hosts", "wheel", "models"),
)
PRINTS_ITS_PART = "echo --part quick # pytest"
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


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    checkout = tmp_path / "checkout"
    (checkout / ".ci").mkdir(parents=True)
    (checkout / "tests").mkdir()
    for file in (".ci/run", ".ci/subjects.toml", "tests/subjects.py"):
        shutil.copy(ROOT / file, checkout / file)
    git(checkout, "init", "-q")
    return checkout


def git(checkout: Path, *arguments: str) -> str:
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.invalid")
    return subprocess.check_output(["git", *identity, *arguments], cwd=checkout, text=True).strip()


def commit(checkout: Path, readme: str) -> None:
    (checkout / "README.md").write_text(readme)
    git(checkout, "add", "-A")
    git(checkout, "commit", "-q", "-m", "test")


def ci(
    checkout: Path, *options: str, shared: str | None = None, installs: bool = False, **variables
) -> subprocess.CompletedProcess[str]:
    ours = ("AIOS_", "PYTEST_")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(ours)}
    environment |= {"TMPDIR": str(checkout.parent), "CI": "true" if installs else "false"}
    environment |= variables
    if shared is not None:
        environment["AIOS_SHARED"] = shared
    return subprocess.run(
        [str(checkout / ".ci" / "run"), *options],
        cwd=checkout.parent,
        env=environment,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


def copies(checkout: Path) -> list[Path]:
    return list(checkout.parent.glob("aios-ci.*"))


def test_the_line_runs_in_a_copy_of_the_commit(checkout: Path) -> None:
    commit(checkout, README.format("ls -A; pwd; echo vectors=${AIOS_SHARED-}; : pytest"))
    (checkout / "not-committed").touch()
    done = ci(checkout)
    assert done.returncode == 0, done.stderr
    listed = done.stdout.split()
    assert listed[:2] == [".ci", "README.md"]
    assert "not-committed" not in listed
    assert str(checkout) not in listed
    assert "vectors=" in listed
    assert copies(checkout) == []


def test_its_status_is_ours(checkout: Path) -> None:
    commit(checkout, README.format("exit 7 # pytest"))
    assert ci(checkout).returncode == 7
    assert copies(checkout) == []


@pytest.mark.parametrize(
    ("failing", "status"), [("quick", 1), ("rest", 1), ("alone", 1), ("none", 0)]
)
def test_each_part_runs_once_whichever_fails(checkout: Path, failing: str, status: int) -> None:
    commit(checkout, README.format(f"set -- --part quick; echo $2; [ $2 != {failing} ] # pytest"))
    done = ci(checkout)
    assert (done.returncode, done.stdout.split()) == (status, ["quick", "rest", "alone"])


def test_a_failing_first_line_of_several_is_not_passed_over(checkout: Path) -> None:
    commit(checkout, README.format("false\ntrue # pytest"))
    assert ci(checkout).returncode == 1


def test_vectors_beside_the_checkout_are_handed_on_as_an_absolute_path(checkout: Path) -> None:
    commit(checkout, README.format("echo vectors=$AIOS_SHARED # pytest"))
    (checkout.parent / "shared").mkdir()
    assert f"vectors={checkout.parent / 'shared'}" in ci(checkout).stdout
    (checkout.parent / "elsewhere").mkdir()
    assert f"vectors={checkout.parent / 'elsewhere'}" in ci(checkout, shared="elsewhere").stdout


def test_named_vectors_that_are_not_there_are_a_failure(checkout: Path) -> None:
    commit(checkout, README.format("true # pytest"))
    done = ci(checkout, shared="/nonexistent")
    assert done.returncode == 2
    assert "AIOS_SHARED" in done.stderr


@pytest.mark.parametrize(
    "readme",
    [
        "# nothing\n",
        "## Test it\n\nno block\n",
        "## Test it\n\n```sh\npytest\n",
        "## Test it\n\n```sh\n\n```\n",
        "## Test it\n\n```sh\necho done\n```\n",
        "## Test it\n\n## Use it\n\n```sh\npytest\n```\n",
        "## Test it all\n\n```sh\npytest\n```\n",
    ],
)
def test_a_readme_without_the_line_is_a_failure(checkout: Path, readme: str) -> None:
    commit(checkout, readme)
    done = ci(checkout)
    assert done.returncode == 2
    assert "Test it" in done.stderr


def with_installer(checkout: Path, failing: str = "", failures: int = 0) -> Path:
    """Give the checkout an installer that installs nothing. Returns the file with its calls."""
    calls = checkout.parent / "calls"
    script = checkout / ".ci" / "install"
    script.write_text(
        f"#!/bin/sh\necho $1 >> {calls}\n"
        f'[ $1 != "{failing}" ] || [ $(grep -c $1 {calls}) -gt {failures} ]\n'
    )
    script.chmod(0o755)
    return calls


@pytest.mark.parametrize("step", STEPS)
def test_an_installation_is_tried_twice_and_then_fails_the_run(checkout: Path, step: str) -> None:
    calls = with_installer(checkout, step, failures=2)
    commit(checkout, README.format(PRINTS_ITS_PART))
    done = ci(checkout, installs=True)
    assert done.returncode == 2
    assert "--part rest" not in done.stdout
    assert f"the second try to install {step} failed" in done.stderr
    assert calls.read_text().split().count(step) == 2
    assert copies(checkout) == []


def test_the_tests_get_what_was_installed_at_the_second_try(checkout: Path) -> None:
    calls = with_installer(checkout, "helia", failures=1)
    line = "basename -a ${PATH%%:*} ${AIOS_HELIA-} ${AIOS_WHEEL-} # pytest --part quick"
    commit(checkout, README.format(line))
    done = ci(checkout, installs=True)
    assert (done.returncode, done.stdout.split()) == (0, ["bin", *["bin", "helia", "wheel"] * 2])
    assert sorted(calls.read_text().split()) == sorted([*STEPS, "helia"])


@pytest.mark.parametrize(
    ("reason", "status"),
    [
        ("PyTorch is not installed", 2),
        ("Chromium is not installed", 2),
        ("database_missing: MariaDB is not installed: install the package mariadb-server", 2),
        ("AIOS_HELIA names no folder with Helia", 2),
        ("AIOS_WHEEL names no folder", 2),
        ("AIOS_PRETRAINED names no folder", 2),
        ("AIOS_SEAWEEDFS names no folder", 2),
        ("AIOS_JS_CLIENTS names no folder", 2),
        ("needs the extra `transformers`", 2),
        ("git has no commit a583132: set AIOS_RELEASES to a folder that holds it", 2),
        ("byzfl is not installed", 0),
    ],
)
def test_no_test_is_skipped_for_lack_of_what_was_installed(
    checkout: Path, reason: str, status: int
) -> None:
    with_installer(checkout)
    (checkout / "test_it.py").write_text(f"import pytest\ndef test_it(): pytest.skip({reason!r})")
    plain = "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1"
    commit(checkout, README.format(f"{plain} {sys.executable} -m pytest -ra"))
    done = ci(checkout, installs=True)
    assert done.returncode == status, done.stderr
    assert "slowest 25 durations" in done.stdout


def passed_and_changed(checkout: Path, *paths: str, line: str = PRINTS_ITS_PART) -> None:
    """Three commits: one that has passed, one that records this, and one that writes the paths."""
    commit(checkout, README.format(line))
    (checkout / ".ci" / "passed").write_text(git(checkout, "rev-parse", "HEAD") + "\n")
    commit(checkout, README.format(line))
    for path in paths:
        write(checkout / path, "# changed\n")
        commit(checkout, README.format(line))


def write(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def selected(done: subprocess.CompletedProcess[str]) -> set[str]:
    """The subjects that pytest is asked for, beyond those that always run."""
    assert done.returncode == 0, done.stderr
    quick, rest, alone = done.stdout.splitlines()
    assert (quick, alone) == ("--part quick", rest.replace("--part rest", "--part alone"))
    names = set(rest.removeprefix("--part rest --subjects=").split(","))
    assert names == {"all"} or {"quick", "gate"} <= names
    return names - {"quick", "gate"}


@pytest.mark.parametrize(
    ("paths", "subjects"),
    [
        ((), set()),
        (("tests/ledger/test_new.py",), set()),
        (("docs/concepts/limits.md", "CHANGELOG.md"), {"manual"}),
        (("docs/start/a page with ε.md",), {"manual", "walkthroughs"}),
        (("tests/pump/test_new.py", "tests/hub/test_mcp.py"), {"pump", "hub"}),
        (("testnet/lab/simulate/world.py",), {"simulator", "lab", "commands", "wheel"}),
        (("docs/index.md", "p2p_aios/codec/cbor.py"), {"all"}),
        (("p2p_aios/crypto/keys.py",), {"all"}),
        (("pyproject.toml",), {"all"}),
        (("p2p_aios/pumpkin.py",), {"all"}),
        (("tests/pump/conftest.py",), {"all"}),
        (("tests/new/test_new.py",), {"all"}),
    ],
)
def test_changes_select_subjects(checkout: Path, paths: tuple[str], subjects: set[str]) -> None:
    passed_and_changed(checkout, *paths)
    done = ci(checkout)
    assert selected(done) == subjects
    for name in subjects:
        (told,) = [line for line in done.stderr.splitlines() if f"selected {name}: " in line]
        assert told.endswith(paths)


def test_a_changed_test_selects_those_that_import_it(checkout: Path) -> None:
    write(checkout / "tests/rpc/world.py", "from tests.ledger import test_jobs")
    write(checkout / "tests/hub/test_hub.py", "from tests.rpc.world import open_world")
    write(checkout / "tests/pump/conftest.py", "import tests.rpc.world")
    write(checkout / "tests/pump/test_mysql.py", "")
    write(checkout / "tests/sim/test_clocks.py", "")
    passed_and_changed(checkout, "tests/ledger/test_jobs.py")
    assert selected(ci(checkout)) == {"hub", "pump"}


def test_a_moved_file_counts_at_its_old_place_too(checkout: Path) -> None:
    write(checkout / "p2p_aios/codec/notes.md", "words\n" * 20)
    passed_and_changed(checkout, "docs/index.md")
    git(checkout, "mv", "p2p_aios/codec/notes.md", "docs")
    commit(checkout, README.format(PRINTS_ITS_PART))
    assert selected(ci(checkout)) == {"all"}


@pytest.mark.parametrize("named", [None, "", "0" * 40, "--quiet"])
def test_without_a_commit_that_has_passed_everything_runs(checkout: Path, named: str) -> None:
    if named is not None:
        write(checkout / ".ci" / "passed", f"{named}\n")
    commit(checkout, README.format(PRINTS_ITS_PART))
    assert selected(ci(checkout)) == {"all"}


def test_options_choose_the_gate_alone_or_everything(checkout: Path) -> None:
    passed_and_changed(checkout, "tests/pump/test_new.py")
    assert selected(ci(checkout, "--since", "HEAD")) == set()
    assert selected(ci(checkout, "--all")) == {"all"}
    done = ci(checkout, "--al")
    assert (done.returncode, done.stdout) == (2, "")
    assert "usage" in done.stderr


def test_a_subject_installs_only_what_it_needs(checkout: Path) -> None:
    calls = with_installer(checkout)
    passed_and_changed(checkout, "tests/pump/test_new.py")
    assert selected(ci(checkout, installs=True)) == {"pump"}
    assert calls.read_text().split() == ["python", "databases"]


@pytest.mark.parametrize(
    ("changed", "skip", "status"),
    [
        ("docs/index.md", "tests/releases/test_it.py:1: PyTorch is not installed", 0),
        ("tests/compute/models/test_it.py", "tests/releases/test_it.py:1: AIOS_WHEEL is unset", 0),
        ("tests/compute/models/test_it.py", "tests/releases/test_it.py: import .torch", 2),
        ("docs/index.md", "tests/releases/test_it.py:1: Chromium is not installed", 2),
    ],
)
def test_a_test_may_only_lack_what_its_unselected_subjects_install(
    checkout: Path, changed: str, skip: str, status: int
) -> None:
    with_installer(checkout)
    passed_and_changed(checkout, changed, line=f"echo 'SKIPPED [1] {skip}' # pytest")
    assert ci(checkout, installs=True).returncode == status


def test_only_a_whole_run_that_passes_offers_its_commit(checkout: Path) -> None:
    with_installer(checkout)
    passed_and_changed(checkout, line="true # pytest")
    offer = f"echo {git(checkout, 'rev-parse', 'HEAD')} > .ci/passed"
    assert offer in ci(checkout, "--all", installs=True).stderr
    assert git(checkout, "status", "--porcelain") == ""
    assert offer not in ci(checkout, "--all").stderr
    assert offer not in ci(checkout, installs=True).stderr
    assert offer not in ci(checkout, "--all", installs=True, PYTEST_ADDOPTS="-k few").stderr
    commit(checkout, README.format("false # pytest"))
    assert "> .ci/passed" not in ci(checkout, "--all", installs=True).stderr


def test_releases_are_unpacked_from_the_history(checkout: Path) -> None:
    commit(checkout, "released\n")
    git(checkout, "tag", "first")
    surfaces = checkout / "tests" / "releases"
    surfaces.mkdir(parents=True)
    (surfaces / "surface-first.txt").touch()
    commit(checkout, README.format("cat $AIOS_RELEASES/first/README.md # pytest"))
    assert ci(checkout).stdout == "released\n"
    assert copies(checkout) == []
    (surfaces / "surface-0000000.txt").touch()
    commit(checkout, README.format("true # pytest"))
    done = ci(checkout)
    assert done.returncode == 2
    assert "no release 0000000" in done.stderr


def test_our_own_readme_has_both_lines() -> None:
    text = (ROOT / "README.md").read_text()
    one_liners = [line for line in text.splitlines() if line.startswith("python3 -m venv .venv &&")]
    assert len(one_liners) == 2
    assert one_liners[0].endswith("aios testnet demo")
    command = one_liners[1].partition(" --extra test ")[2]
    assert command.startswith("pytest ")
    assert command.endswith(" --part quick")
    assert command.removesuffix(" --part quick") in (ROOT / "justfile").read_text()
    assert text.index("## Test it\n") < text.index(one_liners[1])


def test_one_worker_runs_all_tests_of_a_group(request: pytest.FixtureRequest) -> None:
    """xdist gets the groups by the ends of the names. With some versions of pytest it does not."""
    if not getattr(request.config.option, "loadgroup", False):
        pytest.skip("the tests do not run side by side in groups")
    for item in request.session.items:
        groups = sorted({marker.args[0] for marker in item.iter_markers("xdist_group")})
        assert not groups or item.nodeid.endswith(f"@{'_'.join(groups)}")


def test_a_run_that_dies_has_left_its_failures_and_times(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(
        "import os, trio, trio.testing\n"
        "async def wait():\n with trio.fail_after(8): await trio.sleep(6)\n"
        "def test_first():\n trio.run(wait, clock=trio.testing.MockClock(0, 0))\n"
        " assert 1 + 1 == 3\n"
        "def test_second(): os._exit(9)"
    )
    plugins = ("-p", "xdist.plugin", "-p", "tests.conftest")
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
