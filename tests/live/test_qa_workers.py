"""`aios testnet qa workers`. It starts Ray, so it is apart from the trials of `test_qa_hosts`."""

import json

import pytest

from tests.compute.pretrained.tiny import real_cache
from tests.live.test_qa_hosts import own_network_stays as own_network_stays
from tests.live.test_qa_hosts import remains, start_qa

pytestmark = [pytest.mark.slow, pytest.mark.large]


def pass_trial(tmp_path, monkeypatch, *words):
    """Run a trial that needs the real model. Returns its invariants, which all hold."""
    monkeypatch.setenv("HF_HUB_CACHE", real_cache())
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    with start_qa(tmp_path, *words) as qa:
        try:
            (trial,) = json.loads(qa.communicate()[0])["trials"]
        finally:
            qa.kill()
    assert {name: how for name, how in trial["checks"].items() if how} == {}
    assert remains(tmp_path) == []
    return set(trial["checks"])


def test_invited_workers_share_a_batch_while_a_machine_comes_and_goes(tmp_path, monkeypatch):
    assert pass_trial(tmp_path, monkeypatch, "workers") > {
        "other machines reach only the RPC",
        "a worker opens no port unasked",
        "every machine calculates rows",
        "the output has the bytes of a local run",
    }
