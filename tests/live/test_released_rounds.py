"""The finished studies in rounds of 0.15.0 verify, and upgraded sites end its open ones.

Today's node and three sites run in the folders of `tests.releases.extended.stored`.
"""

import json
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from compute.contributor.studies.journal import list_journals
from compute.contributor.studies.restoring import NOTE, WitnessNote, _identify
from tests.compute.flower.apps import needs_flower
from tests.releases.extended.stored import RELEASE, ROUNDS, STUDIES, running_site
from tests.releases.packing import missing
from tests.releases.studied import network
from tests.releases.studied.network import FOUNDER, RESEARCHER, SITES, aios

pytestmark = pytest.mark.slow

REPLAY = "db replay --config node/node.toml"


@pytest.fixture
def said(tmp_path):
    with network.unpacked(RELEASE, tmp_path, ROUNDS) as said:
        yield said


@pytest.mark.usefixtures("said")
def test_the_chain_follows_the_newest_chapters_of_the_release_and_replays():
    chapters = json.loads(Path("node/genesis.json").read_text())["chapters"]
    versions = {edition["chapter"]: edition["version"] for edition in chapters}
    assert missing({"learning": 6, "agents": 5, "studies": 2}, versions) == []
    assert aios(FOUNDER, REPLAY)["verdict"] == "same"


@pytest.mark.usefixtures("said")
def test_the_folders_verify_and_their_models_predict():
    for name in STUDIES:
        assert aios(RESEARCHER, f"verify study done/{name}")["verified"], name
    for name in ("mlp", "cancelled"):
        assert aios(RESEARCHER, f"model score done/{name} east/people.csv")["metrics"]["auc"] > 0.6


@needs_flower
def test_a_last_round_is_handed_over_and_both_open_studies_are_declined(said):
    note_witnesses()
    with ExitStack() as stack:
        stack.enter_context(network.running_node())
        assert missing(said["printed"], network.read_sites()) == []
        for name, study in said["open"].items():
            record = aios(RESEARCHER, f"study show {study}")["record"]
            assert missing(said["records"][name], record) == []
            assert record["kept_from"], "it is in its rounds"
        cancelled = said["done"]["cancelled"]
        assert not network.succeeds(RESEARCHER, f"study follow {cancelled} -o again")
        assert read_weights("again") == read_weights("done/cancelled")
        for site in SITES:
            stack.enter_context(running_site(site))
        for name in STUDIES:
            network.check_declined(said["open"][name])
        for site in SITES:
            check = aios(site, "worker log --check")["check"]
            assert check["is_complete"], check
        assert aios(FOUNDER, REPLAY)["verdict"] == "same"


def note_witnesses() -> None:
    """A site ends these studies if its folder is a copy, as an unpacked one is. An upgrade leaves
    the folder in place, so the inodes of its witnesses are noted anew."""
    for folder in Path().glob("*/workers/*"):
        for journal in list_journals(folder):
            if note := journal.read(NOTE, WitnessNote):
                journal.write(NOTE, replace(note, identity=_identify(journal.place / note.name)))


def read_weights(folder: str) -> bytes:
    return Path(folder, "model.safetensors").read_bytes()
