"""Founds the private network that `network` describes, and stops it in the middle of its work."""

import json
import tempfile
import time
from pathlib import Path
from unittest.mock import patch

import tomlkit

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
    read_progress,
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
    with tempfile.TemporaryDirectory() as temporary, network.working_in(Path(temporary).resolve()):
        pack_network(_make_network(), target / network.ARCHIVE)


def pack_network(said: dict, archive: Path) -> None:
    network.SAID.write_text(json.dumps(said | {"stopped_ns": time.time_ns()}))
    network.replace_paths(Path.cwd(), ELSEWHERE)
    pack(Path.cwd(), archive)


def _make_network() -> dict:
    rpc = found_network()
    with network.running_node():
        invite_members()
        _write_site_file()
        with running_sites(*SITES):
            studies, results = _decide_studies()
            studies["open"] = submit(QUESTIONS["open"])
            approve(WEST, studies["open"])
            wait_for(lambda: read_progress(studies["open"]) == ("joining", 0, 2))
        _leave_work_open(studies["open"])
        printed = network.read_sites()
    return {"rpc": rpc, "studies": studies, "results": results, "printed": printed}


def _write_inputs() -> None:
    for seed, site in enumerate(SITES, 1):
        Path(site).mkdir()
        write_csv(Path(site, "people.csv"), people(120, seed))


def found_network() -> str:
    """Without TLS, because a certificate expires. Returns where the node listens."""
    _write_inputs()
    rpc, peers = (f"127.0.0.1:{port}" for port in choose_ports(2))
    terms = f"--name clinics --private --founder {FOUNDER} --preset fast --announce {peers}"
    places = f"--listen /ip4/127.0.0.1/tcp/0 --rpc-listen {rpc} --rpc-url http://{rpc}"
    aios(FOUNDER, f"network found node {terms} {places}")
    join_network()
    return rpc


def join_network() -> None:
    """As the founder."""
    aios(FOUNDER, "network join node")
    config = tomlkit.parse((file := Path("node/node.toml")).read_text())
    config["rpc"]["niceness"] = 0  # Or else a busy machine starves its clients.
    file.write_text(tomlkit.dumps(config))


def invite_members() -> None:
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
        wait_for(lambda: read_progress(study) == ("running", 0, 1))
    with running_sites(WEST):
        wait_for(lambda: read_progress(study) == ("running", 1, 2))
    with running_sites(EAST, SOUTH):
        wait_for(lambda: read_progress(study) == ("running", OPEN_STEP, 1))
