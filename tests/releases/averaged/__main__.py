"""Freezes studies that average neural networks: `python -m tests.releases.averaged FOLDER`.

It writes `averaged.tar.xz` into FOLDER, and `sites` says what is in it. Run it with the source of
the release. $AIOS_WHEEL must name an environment with Flower.
"""

import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

from tests.compute.flower.apps import write_app
from tests.releases.averaged.sites import ARCHIVE, OPEN_STEP, STUDIES, running_site
from tests.releases.studied import founding, network
from tests.releases.studied.network import (
    EAST,
    RESEARCHER,
    SITES,
    SOUTH,
    WEST,
    aios,
    approve,
    collect,
    submit,
    wait_for,
)


def freeze_studies(target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary, network.working_in(Path(temporary).resolve()):
        write_app(Path("app"))
        said = {"rpc": founding.found_network()}
        with network.running_node():
            founding.invite_members()
            with ExitStack() as stack:
                sites = {site: stack.enter_context(running_site(site)) for site in SITES}
                wait_for(_all_have_apps)
                said |= _finish_studies()
                said["open"] = _leave_twins_open(sites)
            said["printed"] = network.read_sites()
        founding.pack_network(said, target / ARCHIVE)


def _all_have_apps() -> bool:
    return all("flower" in str(site) for site in aios(RESEARCHER, "worker list --sites"))


def _finish_studies() -> dict:
    done = {name: submit(question) for name, question in STUDIES.items()}
    _approve(SITES, done.values())
    return {"done": done, "results": {name: collect(done[name], f"done/{name}") for name in done}}


def _leave_twins_open(sites: dict[str, subprocess.Popen]) -> dict[str, str]:
    """Sites run in turns, so each stops at a known step."""
    twins = {name: submit(question) for name, question in STUDIES.items()}

    def wait_until(*progress) -> None:
        wait_for(lambda: all(network.read_progress(it) == progress for it in twins.values()))

    _approve([WEST], twins.values())
    wait_until("joining", 0, 2)
    sites[WEST].send_signal(signal.SIGSTOP)
    _approve([EAST, SOUTH], twins.values())
    wait_until("running", 0, 1)
    turns = [EAST, SOUTH], [WEST]
    for step in range(1, OPEN_STEP + 1):
        going, waiting = turns[step % 2], turns[1 - step % 2]
        for site in waiting:
            sites[site].send_signal(signal.SIGSTOP)
        for site in going:
            sites[site].send_signal(signal.SIGCONT)
        wait_until("running", step, len(waiting))
    return twins


def _approve(sites: Iterable[str], studies: Iterable[str]) -> None:
    for site in sites:
        for study in studies:
            approve(site, study)


if __name__ == "__main__":
    freeze_studies(Path(sys.argv[1]).absolute())
