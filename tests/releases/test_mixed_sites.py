"""A site that still runs a release takes part in studies beside two sites of today."""

from contextlib import ExitStack

import pytest

from tests.releases.old_program import share_release
from tests.releases.studied import network
from tests.releases.studied.network import EAST, QUESTIONS, RESEARCHER, SOUTH, WEST, aios, collect
from tests.releases.test_stored_network import nearly

VERSIONS = {"381bba5": 2, "4f8ecd7": 3}
"""Of `describe`, by release."""

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("release", VERSIONS)
def test_all_sign_the_results_that_the_release_gave(release, tmp_path, tmp_path_factory):
    old = share_release(release, tmp_path_factory)
    with ExitStack() as stack:
        said = stack.enter_context(network.unpacked(release, tmp_path))
        stack.enter_context(network.running_node())
        stack.enter_context(network.running_sites(EAST, SOUTH))
        with network.starting(old):
            stack.enter_context(network.running_sites(WEST))
        assert collect(said["studies"]["open"], "repeated") == nearly(said["results"]["odds"])
        # All sites have joined anew by now, so only the old one can lower the version.
        study = network.submit(QUESTIONS["by a rule"])
        assert collect(study, "again") == nearly(said["results"]["cohort"])
        kind = aios(RESEARCHER, f"study show {study}")["agreement"]["spec"]["kind"]
        assert kind == {"name": "describe", "version": VERSIONS[release]}
        assert aios(RESEARCHER, "verify study again")["verified"]
