"""A network of two chunks, trained by three sites that are each at another node."""

import signal
import time

import pytest

from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import save_keystore
from tests.live.aios_here import AiosHere
from tests.live.test_study_sites import ANALYST, SITES, SiteProcess, testnet  # noqa: F401
from tests.studies.trained import PATIENTS

pytestmark = pytest.mark.slow

ALLOWING = "--allow-study=fedavg", "--allow-averaging", "--allow-absences=1", "--allow-two-sites"
NETWORK = "--label=ill", "--model=mlp", "--hidden=520,520", "--optimizer=adam", "--patience=0"


@pytest.fixture
def sites(testnet, tmp_path):  # noqa: F811
    nodes = testnet.plan.nodes
    started = [
        SiteProcess(tmp_path, place, nodes, PATIENTS[place], (*ALLOWING, "--approve-all"))
        for place in range(3)
    ]
    yield started
    for site in started:
        site.kill()


def wait_for(condition):
    deadline = time.monotonic() + 240
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def test_rounds_outlast_a_killed_site_and_a_second_study_goes_on_after_a_cancel(
    testnet,  # noqa: F811
    sites,
    tmp_path,
):
    save_keystore(tmp_path / "keys" / "default.pem", ANALYST, None)
    aios = AiosHere({"AIOS_HOME": str(tmp_path), "AIOS_RPC": testnet.plan.nodes[0].url})
    named = [f"--site={site.name}={format_address(site.address)}" for site in SITES]
    asked = "study", "train", *named, *NETWORK
    wait_for(lambda: all("registered" in (site.home / "output").read_text() for site in sites))
    id = aios(*asked, "--rounds=200", "--quorum=2", "--wait=5s", "--detach")["study"]

    def record():
        return aios("study", "show", id)["record"]

    def is_left_out():
        """Between its upload and its seed, all wait for a site. Then it may take one more step."""
        shown = record()
        awaits_seed = shown["role"] == "plain" and sum(map(bool, shown["messages"])) == 2
        sites[2].process.send_signal(signal.SIGCONT if awaits_seed else signal.SIGSTOP)
        return shown["absent"] == [2]

    wait_for(lambda: record()["kept_from"])
    wait_for(is_left_out)
    sites[2].kill()
    missed = record()["kept_from"]
    wait_for(lambda: record()["kept_from"] > missed + 4)
    sites[2].start()
    wait_for(lambda: not record()["absent"])
    aios("study", "cancel", id)
    status, *printed = aios.run("study", "follow", id, "-o", first := tmp_path / "first")
    assert status != 0
    assert f"--start-from {first}" in "".join(printed)
    assert "site-2" in (first / "absences.csv").read_text()
    rows = sites[0].home / "rows.csv"
    assert aios("model", "score", first, rows)["metrics"]["auc"] > 0.6

    aios(*asked, "--rounds=1", "--start-from", first, "-o", second := tmp_path / "second")
    assert "have signed" in aios.run("verify", "model", second)[1]
    wait_for(lambda: not [*testnet.layout.root.glob("nodes/*/**/rounds/*/[0-9]*/*")])
