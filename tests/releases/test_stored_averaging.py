"""The MLP study and the Flower study that a release has left open end with today's program.

Today's node and three sites are real processes. In one run, `west` still has the release. Then
the chain adopts rounds, and both studies run anew: with rounds unless `west` lacks them.
"""

import os
import re
import shlex
from collections.abc import Sequence
from contextlib import ExitStack, nullcontext
from pathlib import Path
from unittest import mock

import numpy as np
import pytest
import safetensors.numpy
import trio

from compute.sdk.sites import find_older_sites
from compute.sdk.studies import find_sites
from p2p_aios.sdk.profiles import open_profile
from p2p_aios.types.studies import StudyKind
from tests.compute.flower.apps import needs_flower
from tests.live.aios_here import AiosHere
from tests.releases.averaged.sites import ARCHIVE, OPEN_STEP, RELEASES, STUDIES, running_site
from tests.releases.old_program import share_release
from tests.releases.packing import missing
from tests.releases.studied import network
from tests.releases.studied.network import (
    EAST,
    FOUNDER,
    RESEARCHER,
    SITES,
    SOUTH,
    WEST,
    aios,
    collect,
)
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
        adopt_rounds([EAST, SOUTH] if is_mixed else SITES)
        versions, notes = zip(*map(run_anew, STUDIES), strict=True)
        assert versions == ((3, 2) if is_mixed else (4, 3))
        assert all(("which has the earlier training" in said) == is_mixed for said in notes)
        for name, values in read_weights("done/flower").items():
            np.testing.assert_allclose(read_weights("new/flower")[name], values, rtol=1e-6)
        for site in SITES:
            check = aios(site, "worker log --check")["check"]
            assert (check["is_complete"], check["studies"]["confirmed"]) == (True, 6), check
        assert aios(FOUNDER, "db replay --config node/node.toml")["verdict"] == "same"


def adopt_rounds(upgraded: Sequence[str]) -> None:
    """Sites of today offer the versions with rounds without a restart."""
    epoch = aios(FOUNDER, "node status")["epoch"] + 4
    aios(FOUNDER, f"chapter upgrade --epoch {epoch}")

    async def count_older() -> int:
        client, _ = open_profile()
        async with client:
            sites = await find_sites(client, upgraded)
            return len(await find_older_sites(client, sites, StudyKind("flower", 3)))

    with mock.patch.dict(os.environ, network._home_of(RESEARCHER)):
        network.wait_for(lambda: not trio.run(count_older))


def run_anew(name: str) -> tuple[int, str]:
    """Returns the version that the study has used, and what its submitter was told."""
    sites = " ".join(f"--site {site}" for site in SITES)
    line = f"study {STUDIES[name]} {sites} --purpose 'A test' --detach"
    status, printed, notes = AiosHere(network._home_of(RESEARCHER)).run(*shlex.split(line))
    assert status == 0, notes
    study = re.search("[0-9a-f]{64}", printed)[0]
    for site in SITES:
        network.approve(site, study)
    collect(study, f"new/{name}")
    assert aios(RESEARCHER, f"verify study new/{name}")["verified"]
    kind = aios(RESEARCHER, f"study show {study}")["agreement"]["spec"]["kind"]
    return kind["version"], " ".join(notes.split())


def read_weights(folder: str) -> dict[str, list]:
    arrays = safetensors.numpy.load_file(Path(folder, "model.safetensors"))
    return {name: array.tolist() for name, array in arrays.items()}
