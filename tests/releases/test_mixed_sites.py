"""A site that still runs release 0.13.1 takes part in studies beside two sites of today."""

import os
from contextlib import ExitStack

import pytest

from tests.releases.old_program import share_release
from tests.releases.studied import network
from tests.releases.studied.network import EAST, QUESTIONS, RESEARCHER, SOUTH, WEST, aios, collect
from tests.releases.test_stored_network import nearly

RELEASE = "381bba5"

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return share_release(RELEASE, tmp_path_factory)


def test_all_sign_the_results_that_the_release_gave(old, tmp_path):
    with ExitStack() as stack:
        said = stack.enter_context(network.unpacked(RELEASE, tmp_path))
        stack.enter_context(network.running_node())
        stack.enter_context(network.running_sites(EAST, SOUTH))
        with pytest.MonkeyPatch.context() as patch:
            clock = str(tmp_path / "clock")
            patch.setenv("PYTHONPATH", clock + os.pathsep + old.variables["PYTHONPATH"])
            stack.enter_context(network.running_sites(WEST))
        assert collect(said["studies"]["open"], "repeated") == nearly(said["results"]["odds"])
        # All sites have joined anew by now, so only the old one can lower the version.
        study = network.submit(QUESTIONS["by a rule"])
        assert collect(study, "again") == nearly(said["results"]["cohort"])
        kind = aios(RESEARCHER, f"study show {study}")["agreement"]["spec"]["kind"]
        assert kind == {"name": "describe", "version": 2}
        assert aios(RESEARCHER, "verify study again")["verified"]
