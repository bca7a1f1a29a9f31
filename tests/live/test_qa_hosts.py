"""`aios testnet qa` with real hosts: its links, a trial, and what remains when it is stopped."""

import json
import os
import re
import signal
import socket
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import pytest

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import PYTHON, child_environment
from testnet.ensemble.roster import AIOS
from testnet.lab.qa.isolation import UNSHARE, require_namespaces, trial_environment
from testnet.lab.qa.proxy import SQUID
from testnet.lab.qa.testbed import PATIENCE_S
from tests.live.manual import first_missing, steps_of, text_of
from tests.releases import last
from tests.releases.old_program import unpack_release

pytestmark = pytest.mark.slow
PINGING = """
import json, pathlib, subprocess
from testnet.lab.qa.logs import read_echoes
from testnet.lab.qa.topology import Topology

def ping(source, target, wait_s):
    words = source.command("ping", "-n", "-c", "1", "-W", str(wait_s), target.ip)
    return read_echoes(subprocess.run(words, capture_output=True, text=True).stdout)[0]

net = Topology(pathlib.Path("namespaces").resolve())
a, b, c, home = *map(net.add_host, "abc"), net.add_host_at_home("home")
net.delay(20)
found = {"public": ping(a, b, 60), "out of the NAT": ping(home, a, 60)}
found["into the NAT"] = ping(a, home, 0.3)
net.cut_off([a])
found |= {"across the cut": ping(a, b, 0.3), "beside the cut": ping(b, c, 60)}
net.heal()
found["healed"] = ping(a, b, 60)
net.lose(99)
found["lossy"] = ping(a, b, 0.2) and ping(a, b, 0.2) and ping(a, b, 0.2)  # one in 10^12
print(json.dumps(found))
"""


@pytest.fixture(autouse=True)
def own_network_stays():
    try:
        require_namespaces()
    except Unavailable as refusal:
        pytest.skip(refusal.message)
    before = own_network()
    yield
    assert own_network() == before


def own_network():
    files = ("/proc/net/route", "/proc/sys/net/ipv4/ip_forward", "/etc/hosts")
    return socket.if_nameindex(), [Path(file).read_text() for file in files]


def start_qa(folder, *words):
    """All that it starts works in `folder/tmp`."""
    (folder / "tmp").mkdir()
    return subprocess.Popen(
        (*AIOS, "testnet", "qa", *words, "--json"),
        stdout=subprocess.PIPE,
        cwd=folder,
        env=child_environment() | {"TMPDIR": str(folder / "tmp")},
        start_new_session=True,
    )


def remains(folder):
    """Files, and command lines of processes."""
    found = [file.name for file in (folder / "tmp").iterdir()]
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (process / "cwd").readlink().is_relative_to(folder / "tmp"):
                found.append((process / "cmdline").read_text().replace("\0", " "))
    return found


def wait_until(is_true):
    deadline_s = time.monotonic() + PATIENCE_S
    while not is_true():
        assert time.monotonic() < deadline_s
        time.sleep(0.1)


def test_links_delay_lose_and_block(tmp_path) -> None:
    ended = subprocess.run(
        (*UNSHARE, *PYTHON, "-c", PINGING),
        cwd=tmp_path,
        env=trial_environment(),
        capture_output=True,
        text=True,
    )
    if "qa_network_refused" in ended.stderr and not os.access("/dev/net/tun", os.W_OK):
        pytest.skip("this kernel cannot delay packets")
    assert ended.returncode == 0, ended.stderr
    found = json.loads(ended.stdout)
    assert [way for way, ms in found.items() if not ms] == [
        *("into the NAT", "across the cut", "lossy")
    ]
    assert all(ms >= 40 for each in found.values() for ms in each)


def test_a_chain_outlasts_partitions(tmp_path) -> None:
    with start_qa(tmp_path, "partition", "--seconds", "2") as qa:
        try:
            (trial,) = json.loads(qa.communicate()[0])["trials"]
        finally:
            qa.kill()
    assert {name: how for name, how in trial["checks"].items() if how} == {}
    assert {"nothing becomes final without a quorum", "three of four go on"} < set(trial["checks"])
    assert len({host for host, *_ in trial["series"]["blocks"]}) == 4
    assert trial["figures"]["transfers"] > 0
    assert qa.returncode == 0
    page = (tmp_path / "qa" / "qa.md").read_text()
    assert "(qa-partition.png)" in page
    assert (tmp_path / "qa" / "qa-partition.png").is_file()
    assert str(tmp_path) not in page
    assert remains(tmp_path) == []


@pytest.mark.skipif(not SQUID, reason="squid is not installed")
def test_the_private_story_follows_the_page_for_clinics(tmp_path) -> None:
    with start_qa(tmp_path, "private") as qa:
        try:
            (trial,) = json.loads(qa.communicate()[0])["trials"]
        finally:
            qa.kill()
    assert {name: how for name, how in trial["checks"].items() if how} == {}
    assert set(trial["checks"]) > {
        "the report has the figures of the pooled rows",
        "the site behind the proxy has no direct way",
        "a study waits beyond its deadline",
        "a stranger gets only `/health` and a refusal",
        "a stranger's node gets no block",
        "a removed site reads nothing",
    }
    log = (tmp_path / "qa" / "qa-logs" / "private" / "commands.log").read_text()
    log = re.sub(r"approve [0-9a-f]{12}", "approve ID", log)
    log = re.sub(r" --deadline \d+s", "", log)  # no test can outwait the default

    def typed(host):
        """Without the two queries by which the trial observes."""
        lines = re.findall(rf"^{host}\$ (.*)", log, re.M)
        return [line for line in lines if not line.endswith(("study list", "network members"))]

    steps = steps_of("start/clinics.md")
    found, invite, join, ask, decide, verify, check = (s.commands.splitlines() for s in steps)
    assert (len(found), len(join + decide), len(ask)) == (3, 3, 2)
    assert typed("north") == [*found, *invite, 'aios network remove "West Clinic"']
    assert typed("east") == join + decide + check
    assert typed("university") == ask + verify
    assert "Does each read you exactly this fingerprint?" in log
    (request,) = re.findall(r"```text\n(.*?)```", text_of("start/clinics.md"), re.S)
    assert first_missing(request, log.split("east$ aios worker requests")[1].split("$")[0]) is None
    assert remains(tmp_path) == []


@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGKILL])
def test_nothing_remains_of_an_interrupted_trial(tmp_path, signum) -> None:
    with start_qa(tmp_path, "finality-4", "--seconds", "120") as qa:
        try:
            wait_until(lambda: any("node run" in each for each in remains(tmp_path)))
            os.killpg(qa.pid, signum)
            assert qa.wait(PATIENCE_S) != 0
        finally:
            qa.kill()
    wait_until(lambda: not remains(tmp_path))


@pytest.mark.alone  # The votes must arrive within an epoch of 20 s.
def test_this_version_takes_over_the_chain_of_the_last_release(tmp_path) -> None:
    source = unpack_release(last.COMMIT, tmp_path)
    with start_qa(tmp_path, "upgrade", "--release", source, "--seconds", "2") as qa:
        try:
            (trial,) = json.loads(qa.communicate()[0])["trials"]
        finally:
            qa.kill()
    assert {name: how for name, how in trial["checks"].items() if how} == {}
    assert trial["figures"]["version_before"] == "0.15.0"
    assert qa.returncode == 0
    assert remains(tmp_path) == []
