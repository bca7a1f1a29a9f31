"""A worker with a real Ray follows its host to a new address, as after DHCP."""

import json
import subprocess
from tempfile import TemporaryDirectory

import pytest

from p2p_aios.system.children import PYTHON
from testnet.lab.qa.isolation import UNSHARE, trial_environment
from tests.live.test_qa_hosts import own_network_stays as own_network_stays
from tests.sources import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.large]


def test_a_worker_follows_its_host_to_a_new_address(tmp_path):
    with TemporaryDirectory(dir="/tmp") as ray:  # Its sockets need a short path.
        printed = subprocess.check_output(
            (*UNSHARE, *PYTHON, ROOT / "tests/live/new_address.py"),
            cwd=tmp_path,
            env=trial_environment() | {"HOME": str(tmp_path), "TMPDIR": ray, "RAY": f"{ray}/ray"},
        )
    seen = json.loads(printed)
    print("seconds after the new address:", seen["seconds"])
    before, after = (tmp_path / "host" / name for name in ("before.csv", "after.csv"))
    assert after.read_bytes() == before.read_bytes()

    cause = f"this machine no longer has the address {seen['old']}"
    assert cause in seen["without"]["notes"][0]
    log = (tmp_path / "box.log").read_text()
    assert cause in log
    assert "head_unreachable" not in log
    assert "missed its window" not in log

    status = seen["after"]
    assert status["ray"] == seen["without"]["ray"].replace(seen["old"], seen["new"])
    (machine,) = (machine for machine in status["machines"] if machine["is_on"])
    assert machine["ip"] == seen["new"]
    assert machine["rows"] > 0
