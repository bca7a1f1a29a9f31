"""A private network of a release, stopped in the middle of its work, and unpacked for a test.

    node/                 of the founder, which is the only validator
    north/                $AIOS_HOME of the founder
    east/ south/ west/    $AIOS_HOME of each site, with its table. From 0.13.1 on, `south`
                          runs from its `site.json`
    university/           $AIOS_HOME of the researcher
    ministry.invite       an invitation that nobody has used
    odds/, cohort/        the results of its first two studies
    said.json             the ids of the studies, and what the release has printed

Each site has a standing rule, and has seen the studies of `QUESTIONS`. Two sites have sent their
sums of step `OPEN_STEP` of the open one, and `west` has not.

In the network of 0.13.0, `west` also runs two batches of `rows.csv` with `model/`. `done.csv` is
written. Of the five parts of `open.csv`, two are in its journal, two are assigned, and one is not
ordered yet. `bought` has the batches of later releases.
"""

import json
import os
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, chdir, contextmanager
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest
import trio

from compute.sdk.sites import check_upgraded
from compute.sdk.studies import find_sites
from compute.studies.registry import KINDS
from p2p_aios.errors import Invalid
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.sdk.invitation import encode_invitation, read_invitation
from p2p_aios.sdk.profiles import open_profile
from p2p_aios.system.children import python_command
from testnet.folder.ports import choose_ports
from tests.live.aios_here import AiosHere
from tests.releases.packing import extract
from tests.releases.trained.stored import DATA, ELSEWHERE, replace_path

ARCHIVE, SAID, INVITATION = "private.tar.xz", Path("said.json"), Path("ministry.invite")
RELEASES = sorted(archive.parent.name for archive in DATA.glob(f"*/{ARCHIVE}"))
SITE_FILE = "site.json"
FOUNDER, RESEARCHER = "north", "university"
SITES = EAST, SOUTH, WEST = ("east", "south", "west")
REGRESSION = "regress --derive 'decades = age / 10' --formula 'credit ~ decades + C(sex)' --robust"
QUESTIONS = {
    "by a person": REGRESSION,
    "by a rule": "describe --columns age,sex --where 'age >= 30'",
    "rejected": "describe --columns credit",
    "waiting": "describe --columns grade",
    "open": REGRESSION,
}
"""The open study repeats the first one, so its result is known."""
OPEN_STEP = 2
READING = ("rules", "requests --all", "log")
BATCH = "job run predict rows.csv --model model --part-rows 10 --window 1200 --yes"
WAIT_S_MAX = 180
SHIFTED_CLOCK = """\
import time
real_ns = time.time_ns
time.time_ns = lambda: real_ns() + {shift_ns}
time.time = lambda: time.time_ns() / 1e9
"""


@contextmanager
def unpacked(release: str, folder: Path, archive: str = ARCHIVE) -> Iterator[dict]:
    """What the release has said. Meanwhile, its files are in the working folder, with a free port.

    An invitation lasts 90 days at most. So for new processes, no time has passed since.
    """
    extract(DATA / release / archive, folder)
    with working_in(folder) as patch:
        said = json.loads(SAID.read_text())
        _move_node(said["rpc"], f"127.0.0.1:{choose_ports(1)[0]}")
        replace_paths(ELSEWHERE, folder.resolve())
        (clock := folder / "clock").mkdir()
        shift_ns = said["stopped_ns"] - time.clock_gettime_ns(time.CLOCK_REALTIME)
        (clock / "sitecustomize.py").write_text(SHIFTED_CLOCK.format(shift_ns=shift_ns))
        patch.setenv("PYTHONPATH", str(clock), prepend=os.pathsep)
        yield said


@contextmanager
def working_in(folder: Path) -> Iterator[pytest.MonkeyPatch]:
    """Only the profiles say where the node is, and which key signs."""
    with chdir(folder), pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("AIOS_")]:
            patch.delenv(name)
        yield patch


def replace_paths(old: Path, new: Path) -> None:
    for pattern in ("*/config.toml", "*/privacy/accounts.json", "*.job.json"):
        for file in Path().glob(pattern):
            replace_path(file, old, new)


def aios(member: str, line: str):
    """The last value that a command prints as JSON. It runs in this process, and must succeed."""
    return AiosHere(_home_of(member))(*shlex.split(line))


def succeeds(member: str, line: str) -> bool:
    return AiosHere(_home_of(member)).run(*shlex.split(line))[0] == 0


@contextmanager
def running(member: str, line: str) -> Iterator[subprocess.Popen]:
    """Afterwards the command is killed, as by a crash."""
    command, variables = python_command("p2p_aios.cli.main", *shlex.split(line)), _home_of(member)
    with subprocess.Popen(command, env=os.environ | variables, stdin=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


@contextmanager
def running_node() -> Iterator[None]:
    with running(FOUNDER, "node run --config node/node.toml") as node:
        wait_for(lambda: succeeds(FOUNDER, "network members"))
        yield
        node.terminate()
        node.wait(WAIT_S_MAX)


@contextmanager
def running_sites(*sites: str) -> Iterator[None]:
    with ExitStack() as stack:
        for site in sites:
            file = Path(site, SITE_FILE)
            options = f"--config {file}" if file.exists() else f"--data {site}/people.csv"
            if site == WEST and has_batches():
                options += " --allow-batch tables --capacity 2"
            stack.enter_context(running(site, f"worker join {options}"))
        yield


def adopt_newest() -> None:
    """Upgrade the chain's rules, and wait until a new study can be submitted to the sites."""

    async def is_ready(sites: tuple[str, ...]) -> bool:
        client, _ = open_profile()
        async with client:
            try:
                await require_newest(client, "a study", "studies")
                named = await find_sites(client, sites) if sites else ()
                for kind in KINDS:
                    await check_upgraded(client, named, kind.versions[-1])
            except Invalid:
                return False
        return True

    with mock.patch.dict(os.environ, _home_of(RESEARCHER)):
        if not trio.run(is_ready, ()):
            aios(FOUNDER, f"chapter upgrade --epoch {aios(FOUNDER, 'node status')['epoch'] + 4}")
        wait_for(lambda: trio.run(is_ready, SITES))


def check_declined(study: str) -> None:
    """The study has a superseded version, so an upgraded site must end it, and say why."""
    wait_for_end(study)
    record = aios(RESEARCHER, f"study show {study}")["record"]
    assert (record["status"], record["stop"]["cause"]) == ("stopped", "declined")
    assert int(record["locked"]) == 0
    status, _, notes = AiosHere(_home_of(RESEARCHER)).run("study", "follow", study, "-o", "none")
    assert status == 1
    assert "has stopped the study: it serves only version" in " ".join(notes.split())
    assert not Path("none").exists()


def has_batches() -> bool:
    return Path("done.csv").exists()


def read_sites() -> dict:
    """What the owners see of their folders."""
    return {site: {line: aios(site, f"worker {line}") for line in READING} for site in SITES}


def submit(question: str) -> str:
    """Returns the id of the study."""
    sites = " ".join(f"--site {site}" for site in SITES)
    return aios(RESEARCHER, f"study {question} {sites} --purpose 'A test' --detach")["study"]


def find_request(site: str, study: str) -> dict:
    """The latest request of a study. It waits until the site has filed one."""

    def filed() -> list[dict]:
        return [it for it in aios(site, "worker requests --all") if it["work"] == study]

    return wait_for(filed)[-1]


def approve(site: str, study: str) -> None:
    request = find_request(site, study)
    aios(site, f"worker approve {request['id']} --fingerprint '{request['fingerprint']}'")


def collect(study: str, folder: str) -> dict:
    """Save the result, and return its figures. `study follow` alone would wait for days."""
    wait_for_end(study)
    saved = aios(RESEARCHER, f"study follow {study} -o {folder}")
    return {"tables": saved["tables"], "facts": saved["facts"]}


def read_progress(study: str) -> tuple[str, int, int]:
    """Its status, its step, and for how many sites it waits."""
    shown = aios(RESEARCHER, f"study show {study}")
    return shown["record"]["status"], shown["record"]["step"], len(shown["awaited"])


def wait_for_end(study: str) -> None:
    """Only a study that stands still fails. How long all of its steps take depends on the load."""
    seen = read_progress(study)
    while seen[-1]:
        seen = wait_for(lambda before=seen: (now := read_progress(study)) != before and now)


def wait_for(find: Callable):
    """The first of its results that is true."""
    deadline = time.monotonic() + WAIT_S_MAX
    while not (found := find()):
        assert time.monotonic() < deadline, f"not reached in {WAIT_S_MAX} s"
        time.sleep(0.25)
    return found


def _home_of(member: str) -> dict[str, str]:
    return {"AIOS_HOME": str(Path(member).absolute())}


def _move_node(old: str, new: str) -> None:
    for pattern in ("node/node.toml", "*/config.toml", "*/members/*/nodes.json", f"*/{SITE_FILE}"):
        for file in Path().glob(pattern):
            file.write_text(file.read_text().replace(old, new))
    invitation = read_invitation(INVITATION)
    nodes = tuple(replace(node, url=node.url.replace(old, new)) for node in invitation.nodes)
    INVITATION.write_bytes(encode_invitation(replace(invitation, nodes=nodes)))
