"""The MLP study and the Flower study that a release has left open end with today's program.

Today's node and three sites are real processes. In one run, `west` still has the release.
"""

import shlex
from contextlib import ExitStack, nullcontext
from pathlib import Path

import pytest
import safetensors.numpy

from tests.compute.flower.apps import needs_flower
from tests.live.aios_here import AiosHere
from tests.releases.averaged.sites import ARCHIVE, OPEN_STEP, RELEASES, STUDIES, running_site
from tests.releases.old_program import share_release
from tests.releases.packing import missing
from tests.releases.studied import network
from tests.releases.studied.network import FOUNDER, RESEARCHER, SITES, WEST, aios, collect
from tests.releases.test_stored_network import nearly

pytestmark = [pytest.mark.slow, needs_flower]

IN_PLACE = """
from dataclasses import replace
from pathlib import Path
from compute.contributor.studies.journal import _read, _write
from compute.contributor.studies.restoring import WitnessNote, _identify

for file in Path().glob("*/workers/*/studies/open/*/witness"):
    note = _read(file, WitnessNote)
    _write(file, replace(note, identity=_identify(file.parent / note.name)))
"""
"""A site ends these studies if its folder is a copy, as an unpacked one is. An upgrade leaves the
folder in place, so the release notes the inodes of its witnesses anew."""


def test_the_archives_are_there():
    assert "4f8ecd7" in RELEASES


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("is_mixed", [False, True])
def test_both_studies_end_as_their_twins(release, is_mixed, tmp_path, tmp_path_factory):
    old = share_release(release, tmp_path_factory)
    with ExitStack() as stack:
        said = stack.enter_context(network.unpacked(release, tmp_path, ARCHIVE))
        old.run("-c", IN_PLACE)
        stack.enter_context(network.running_node())
        assert missing(said["printed"], network.read_sites()) == []
        for study in said["open"].values():
            assert network.read_progress(study) == ("running", OPEN_STEP, 1)
        for site in SITES:
            with network.starting(old) if is_mixed and site == WEST else nullcontext():
                stack.enter_context(running_site(site))
        for name in STUDIES:
            assert collect(said["open"][name], f"open/{name}") == nearly(said["results"][name])
            assert read_weights(f"open/{name}") == read_weights(f"done/{name}")
            for folder in ("open", "done"):
                assert aios(RESEARCHER, f"verify study {folder}/{name}")["verified"]
        for site in SITES:
            check = aios(site, "worker log --check")["check"]
            assert (check["is_complete"], check["studies"]["confirmed"]) == (True, 4), check
        if is_mixed:
            check_new_orders_fall_back()
        assert aios(FOUNDER, "db replay --config node/node.toml")["verdict"] == "same"


def check_new_orders_fall_back() -> None:
    """The chain has no rounds, and one site has none either."""
    sites = " ".join(f"--site {site}" for site in SITES)
    for name, version in (("mlp", 3), ("flower", 2)):
        line = f"study {STUDIES[name]} {sites} --purpose 'A test' --quorum 2 --detach"
        status, _, notes = AiosHere(network._home_of(RESEARCHER)).run(*shlex.split(line))
        said = " ".join(notes.split())
        assert status == 0, notes
        assert f"This study uses version {version}, which has the earlier training" in said
        assert "every round waits for all sites" in said


def read_weights(folder: str) -> dict[str, list]:
    arrays = safetensors.numpy.load_file(Path(folder, "model.safetensors"))
    return {name: array.tolist() for name, array in arrays.items()}
