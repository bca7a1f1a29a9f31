"""`aios testnet qa soak`, for a few minutes."""

import json

import pytest

from tests.live.test_qa_hosts import own_network_stays as own_network_stays
from tests.live.test_qa_hosts import remains, start_qa

pytestmark = [pytest.mark.slow, pytest.mark.large]


def test_a_short_soak_loses_nothing(tmp_path):
    with start_qa(tmp_path, "soak", "--seconds", "180") as qa:
        try:
            (trial,) = json.loads(qa.communicate()[0])["trials"]
        finally:
            qa.kill()
    assert {name: how for name, how in trial["checks"].items() if how} == {}
    assert list(trial["figures"]["losses"].values()) == [0, 0, 0, 0]
    assert {"node-2", "bob", "west"} & {fault["host"] for fault in trial["series"]["faults"]}
    kinds = {kind for _, _, kind, *_ in trial["series"]["processes"]}
    assert kinds > {"validator", "RPC", "worker", "pool", "raylet", "GCS", "site", "hub", "buyer"}
    assert "qa-soak-workers.png" in (tmp_path / "qa" / "qa.md").read_text()
    assert remains(tmp_path) == []
