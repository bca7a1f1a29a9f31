"""A private network that a release has left in the middle of its work goes on with today's program.

Its open studies have superseded versions, so the sites end them.
Its node and its three sites are real processes. The tests share them, and pass in any order.
"""

from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.releases.packing import missing
from tests.releases.studied import network
from tests.releases.studied.network import (
    BATCH,
    EAST,
    FOUNDER,
    OPEN_STEP,
    QUESTIONS,
    RESEARCHER,
    SITES,
    aios,
    collect,
    find_request,
    submit,
    succeeds,
    wait_for,
    wait_for_end,
)

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("stored network")]


@pytest.fixture(scope="module", params=network.RELEASES)
def said(request, tmp_path_factory):
    """With `thawed`: what today's commands print before a site runs. And with `again`: a new
    study, after the chain has adopted the newest rules."""
    with ExitStack() as stack:
        said = stack.enter_context(network.unpacked(request.param, tmp_path_factory.mktemp("net")))
        stack.enter_context(network.running_node())
        thawed = network.read_sites()
        thawed["open"] = aios(RESEARCHER, f"study show {said['studies']['open']}")
        thawed["jobs"] = aios(RESEARCHER, "job list")
        stack.enter_context(network.running_sites(*SITES))
        network.adopt_newest()
        yield said | {"thawed": thawed, "again": submit(QUESTIONS["by a rule"])}


def nearly(result):
    """Sites measure their rows in floating point, so another processor changes the last digits."""
    if isinstance(result, dict):
        return {name: nearly(value) for name, value in result.items()}
    if isinstance(result, list):
        return [nearly(value) for value in result]
    return pytest.approx(result, rel=1e-10, abs=0) if isinstance(result, float) else result


def test_the_archives_are_there():
    assert {"4e71361", "381bba5", "4f8ecd7"} <= set(network.RELEASES)


def test_rules_requests_and_logs_are_listed_as_they_were(said):
    """With their ids. A request that waits may be filed anew once its site runs."""
    assert missing(said["printed"], said["thawed"]) == []
    filed = {it["work"]: it for it in said["thawed"][EAST]["requests --all"]}
    deciders = {
        name: (filed[study]["status"], *(it["by"].split()[0] for it in filed[study]["decisions"]))
        for name, study in said["studies"].items()
    }
    assert deciders == {
        "by a person": ("approved", "user"),
        "by a rule": ("approved", "rule"),
        "rejected": ("rejected", "user"),
        "waiting": ("waiting",),
        "open": ("approved", "user"),
    }


@pytest.mark.usefixtures("said")
def test_the_invitation_works_once():
    aios("ministry", f"init --invite {network.INVITATION}")
    members = {it["name"]: it["roles"] for it in aios("ministry", "network members")["named"]}
    assert members["ministry"] == ["auditor"]
    assert not succeeds("latecomer", f"init --invite {network.INVITATION}")


def test_the_open_study_is_declined_and_the_finished_ones_stay(said):
    before = said["thawed"]["open"]
    assert (before["record"]["step"], len(before["awaited"])) == (OPEN_STEP, 1)
    network.check_declined(said["studies"]["open"])
    assert collect(said["studies"]["by a person"], "fetched") == said["results"]["odds"]
    for folder in ("fetched", "odds", "cohort"):
        assert aios(RESEARCHER, f"verify study {folder}")["verified"]


def test_the_open_batch_ends_and_pays_no_part_twice(said):
    assert len(said["thawed"]["jobs"]) == (2 if network.has_batches() else 0)
    if not network.has_batches():
        return  # `bought` has those of this release.
    summary = aios(RESEARCHER, f"{BATCH} -o open.csv")
    assert (summary["parts"], summary["audited_parts"], summary["repeated_parts"]) == (5, 5, 0)
    assert Path("open.csv").read_text() == Path("done.csv").read_text()
    for output in ("open.csv", "done.csv"):
        assert aios(RESEARCHER, f"verify job {output} --all")["verified"]


def test_the_rule_approves_an_ordinary_request(said):
    study = said["again"]
    assert missing(nearly(said["results"]["cohort"]), collect(study, "again")) == []
    for site in SITES:
        (decision,) = find_request(site, study)["decisions"]
        assert decision["by"].startswith(f"rule {said['printed'][site]['rules'][0]['id']}")


def test_the_memory_of_used_rows_raises_its_concern(said):
    """The rule covers this study, but its cohort has a few rows less than an earlier one."""
    study = submit(QUESTIONS["by a rule"].replace("30", "32"))
    for site in SITES:
        request = find_request(site, study)
        assert request["status"] == "waiting"
        assert said["studies"]["by a rule"][:8] in request["concerns"]
    aios(RESEARCHER, f"study cancel {study}")


def test_the_waiting_study_ends_and_no_owner_is_asked_any_longer(said):
    network.check_declined(study := said["studies"]["waiting"])
    for site in SITES:
        wait_for(lambda site=site: find_request(site, study)["status"] != "waiting")


def test_the_logs_agree_with_the_chain_which_replays(said):
    wait_for_end(said["studies"]["open"])
    wait_for_end(said["again"])
    for site in SITES:
        check = aios(site, "worker log --check")["check"]
        assert check["is_complete"], check
        assert check["studies"]["confirmed"] >= 3
    assert aios(FOUNDER, "db replay --config node/node.toml")["verdict"] == "same"
