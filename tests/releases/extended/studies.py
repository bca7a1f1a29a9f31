"""Runs studies in rounds, and stops their network in the middle of two more."""

import signal
import subprocess
import tempfile
from collections.abc import Iterable
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from itertools import cycle
from pathlib import Path
from unittest.mock import patch

from p2p_aios.params import PRESETS
from tests.compute.flower.apps import write_app
from tests.releases.extended.stored import NETWORK, ROUNDS, STUDIES, running_site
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

FLOWER_STEP = 5
"""The open Flower study stops here, after its first round."""
SLOWER = {"fast": replace(PRESETS["fast"], block_interval_ms=1000)}
"""Each block adds to the archive, also an empty one."""


def freeze(target: Path) -> None:
    with (
        tempfile.TemporaryDirectory() as temporary,
        network.working_in(Path(temporary).resolve()),
        patch.object(network, "WAIT_S_MAX", 600),
    ):
        write_app(Path("app"))
        with patch.dict(PRESETS, SLOWER):
            said = {"rpc": founding.found_network()}
        with network.running_node():
            founding.invite_members()
            with ExitStack() as stack:
                sites = {site: stack.enter_context(running_site(site)) for site in SITES}
                wait_for(_all_have_apps)
                done = {name: submit(question) for name, question in STUDIES.items()}
                _approve(SITES, done.values())
                said["done"] = done | {"cancelled": _cancel_after_absence(sites[WEST])}
                said["results"] = {name: collect(done[name], f"done/{name}") for name in done}
                said["open"] = _leave_twins_open(sites)
            said["records"] = {name: _read_record(study) for name, study in said["open"].items()}
            said["printed"] = network.read_sites()
        founding.pack_network(said, target / ROUNDS)


def _all_have_apps() -> bool:
    return all("flower" in str(site) for site in aios(RESEARCHER, "worker list --sites"))


def _approve(sites: Iterable[str], studies: Iterable[str]) -> None:
    for site in sites:
        for study in studies:
            approve(site, study)


def _read_record(study: str) -> dict:
    return aios(RESEARCHER, f"study show {study}")["record"]


def _cancel_after_absence(west: subprocess.Popen) -> str:
    """Its folder has the last round, and names the site that has missed one."""

    def is_left_out() -> bool:
        """Between its upload and its seed, all wait for a site."""
        record = _read_record(study)
        awaits_seed = record["role"] == "plain" and sum(map(bool, record["messages"])) == 2
        west.send_signal(signal.SIGCONT if awaits_seed else signal.SIGSTOP)
        return record["absent"] == [SITES.index(WEST)]

    study = submit(f"{NETWORK} --rounds 200 --quorum 2 --wait 5s")
    _approve(SITES, [study])
    first = wait_for(lambda: _read_record(study)["kept_from"])
    wait_for(lambda: _read_record(study)["kept_from"] > first)
    wait_for(is_left_out)
    missed = _read_record(study)["kept_from"]
    wait_for(lambda: _read_record(study)["kept_from"] > missed)
    west.send_signal(signal.SIGCONT)
    wait_for(lambda: not _read_record(study)["absent"])
    aios(RESEARCHER, f"study cancel {study}")
    assert not network.succeeds(RESEARCHER, f"study follow {study} -o done/cancelled")
    assert WEST in Path("done/cancelled/absences.csv").read_text()
    return study


def _leave_twins_open(sites: dict[str, subprocess.Popen]) -> dict[str, str]:
    """The app begins when the network is in its rounds. Then sites run in turns, a step each."""
    twins = {name: submit(question) for name, question in STUDIES.items()}
    _approve(SITES, [twins["mlp"]])
    _approve([EAST, SOUTH], [twins["flower"]])
    wait_for(lambda: _read_record(twins["mlp"])["kept_from"])
    approve(WEST, twins["flower"])
    wait_for(lambda: _read_record(twins["flower"])["status"] == "running")

    def have_answered(going: list[str]) -> bool:
        records = map(_read_record, twins.values())
        return all(record["messages"][SITES.index(site)] for record in records for site in going)

    for going in cycle(([EAST, SOUTH], [WEST])):
        for site in sorted(SITES, key=going.__contains__):
            sites[site].send_signal(signal.SIGCONT if site in going else signal.SIGSTOP)
        wait_for(partial(have_answered, going))
        if _read_record(twins["flower"])["step"] >= FLOWER_STEP:
            break
    assert all(_read_record(study)["status"] == "running" for study in twins.values())
    return twins
