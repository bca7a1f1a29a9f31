"""The MLP study and the Flower study that a release has left open end with today's program.

Today's node and three sites are real processes. The sites decline both studies, whose versions are
superseded. Then the chain adopts rounds, and both studies run anew.
"""

import re
import shlex
from contextlib import ExitStack
from pathlib import Path

import numpy as np
import pytest
import safetensors.numpy

from tests.compute.flower.apps import needs_flower
from tests.live.aios_here import AiosHere
from tests.releases.averaged.sites import ARCHIVE, OPEN_STEP, RELEASES, STUDIES, running_site
from tests.releases.packing import missing
from tests.releases.studied import network
from tests.releases.studied.network import (
    FOUNDER,
    RESEARCHER,
    SITES,
    aios,
    collect,
)

pytestmark = [pytest.mark.slow, needs_flower]


def test_the_archives_are_there():
    assert "4f8ecd7" in RELEASES


@pytest.mark.parametrize("release", RELEASES)
def test_both_studies_are_declined_and_run_anew(release, tmp_path):
    with ExitStack() as stack:
        said = stack.enter_context(network.unpacked(release, tmp_path, ARCHIVE))
        stack.enter_context(network.running_node())
        assert missing(said["printed"], network.read_sites()) == []
        for study in said["open"].values():
            assert network.read_progress(study) == ("running", OPEN_STEP, 1)
        for site in SITES:
            stack.enter_context(running_site(site))
        for name in STUDIES:
            network.check_declined(said["open"][name])
            assert aios(RESEARCHER, f"verify study done/{name}")["verified"]
        network.adopt_newest()
        assert [*map(run_anew, STUDIES)] == [5, 4]
        then, now = read_weights("done/flower"), read_weights("new/flower")
        np.testing.assert_allclose(now["weight"], then["weight"], rtol=1e-6)
        # In each of six rounds, the dither may round the counter's mean up.
        assert then["batches"] <= now["batches"] <= then["batches"] + 6
        for site in SITES:
            check = aios(site, "worker log --check")["check"]
            assert (check["is_complete"], check["studies"]["confirmed"]) == (True, 6), check
        assert aios(FOUNDER, "db replay --config node/node.toml")["verdict"] == "same"


def run_anew(name: str) -> int:
    """Returns the version that the study has used."""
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
    return kind["version"]


def read_weights(folder: str) -> dict[str, list]:
    arrays = safetensors.numpy.load_file(Path(folder, "model.safetensors"))
    return {name: array.tolist() for name, array in arrays.items()}
