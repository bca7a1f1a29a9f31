"""Founds the private network that `network` describes, and stops it in the middle of its work."""

import json
import tempfile
import time
from pathlib import Path
from unittest.mock import patch

from compute.contributor.config_file import write_site_config
from testnet.folder.ports import choose_ports
from tests.releases.packing import pack
from tests.releases.studied import network
from tests.releases.studied.network import (
    EAST,
    FOUNDER,
    OPEN_STEP,
    QUESTIONS,
    RESEARCHER,
    SITE_FILE,
    SITES,
    SOUTH,
    WEST,
    aios,
    approve,
    collect,
    find_request,
    running,
    running_sites,
    submit,
    wait_for,
)
from tests.releases.trained.stored import ELSEWHERE
from tests.releases.trained.tables import people, write_csv

RULE = (
    f"worker allow --submitter {RESEARCHER} --kind describe --column age --column sex --masked "
    "--cohort 'age >= 30' --cohort 'age >= 32' --derive 'old = age >= 65' --uses 9"
)
OTHER_RULE = f"worker allow --submitter {RESEARCHER} --kind train --table main --epsilon 1"


def freeze_network(target: Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary).resolve()
        with network.working_in(folder):
            make_network()
        pack(folder, target / network.ARCHIVE)


def make_network() -> None:
    _write_inputs()
    rpc = _found()
    with network.running_node():
        _invite()
        _write_site_file()
        with running_sites(*SITES):
            studies, results = _decide_studies()
            studies["open"] = submit(QUESTIONS["open"])
            approve(WEST, studies["open"])
            wait_for(lambda: _progress(studies["open"]) == ("joining", 0, 2))
        _leave_work_open(studies["open"])
        printed = network.read_sites()
    said = {"rpc": rpc, "studies": studies, "results": results, "printed": printed}
    network.SAID.write_text(json.dumps(said | {"stopped_ns": time.time_ns()}))
    network.replace_paths(Path.cwd(), ELSEWHERE)


def _write_inputs() -> None:
    for seed, site in enumerate(SITES, 1):
        Path(site).mkdir()
        write_csv(Path(site, "people.csv"), people(120, seed))


def _found() -> str:
    """Without TLS, because a certificate expires. Returns where the node listens."""
    rpc, peers = (f"127.0.0.1:{port}" for port in choose_ports(2))
    terms = f"--name clinics --private --founder {FOUNDER} --preset fast --announce {peers}"
    places = f"--listen /ip4/127.0.0.1/tcp/0 --rpc-listen {rpc} --rpc-url http://{rpc}"
    aios(FOUNDER, f"network found node {terms} {places}")
    aios(FOUNDER, "network join node")
    return rpc


def _invite() -> None:
    roles = dict.fromkeys(SITES, "site") | {RESEARCHER: "researcher", "ministry": "auditor"}
    for member, role in roles.items():
        aios(FOUNDER, f"network invite {member} --role {role} -o {member}.invite")
    aios(RESEARCHER, f"init --invite {RESEARCHER}.invite")
    for count, site in enumerate(SITES, 1):
        with running(site, f"worker join --invite {site}.invite --data {site}/people.csv"):
            wait_for(lambda count=count: len(aios(RESEARCHER, "worker list --sites")) == count)
    for member in (*SITES, RESEARCHER):
        Path(f"{member}.invite").unlink()


def _write_site_file() -> None:
    """With the settings that the site's options and its invitation give."""
    with patch("p2p_aios.cli.worker.joining._run") as run:
        assert network.succeeds(SOUTH, f"worker join --data {Path.cwd()}/{SOUTH}/people.csv")
    write_site_config(Path.cwd() / SOUTH / SITE_FILE, run.call_args.args[0], Path.cwd())


def _decide_studies() -> tuple[dict[str, str], dict]:
    """Their ids, and the results of those that end."""
    studies = {"by a person": submit(QUESTIONS["by a person"])}
    for site in SITES:
        approve(site, studies["by a person"])
        aios(site, RULE)
    aios(EAST, OTHER_RULE)
    results = {"odds": collect(studies["by a person"], "odds")}
    studies |= {name: submit(QUESTIONS[name]) for name in ("by a rule", "rejected", "waiting")}
    results["cohort"] = collect(studies["by a rule"], "cohort")
    for site in SITES:
        find_request(site, studies["rejected"])
        find_request(site, studies["waiting"])
    aios(EAST, f"worker reject {find_request(EAST, studies['rejected'])['id']}")
    return studies, results


def _leave_work_open(study: str) -> None:
    """Sites run in turns, so each stops at a known step."""
    with running_sites(EAST, SOUTH):
        approve(EAST, study)
        approve(SOUTH, study)
        wait_for(lambda: _progress(study) == ("running", 0, 1))
    with running_sites(WEST):
        wait_for(lambda: _progress(study) == ("running", 1, 2))
    with running_sites(EAST, SOUTH):
        wait_for(lambda: _progress(study) == ("running", OPEN_STEP, 1))


def _progress(study: str) -> tuple[str, int, int]:
    """Its status, its step, and for how many sites it waits."""
    shown = aios(RESEARCHER, f"study show {study}")
    return shown["record"]["status"], shown["record"]["step"], len(shown["awaited"])
