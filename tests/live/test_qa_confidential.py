"""`aios testnet qa confidential`, in its small size."""

import pytest

from tests.live.test_qa_hosts import own_network_stays as own_network_stays
from tests.live.test_qa_workers import pass_trial

pytestmark = [pytest.mark.slow, pytest.mark.large]


def test_batches_stay_secret_and_right_through_crashes_a_cut_and_a_liar(tmp_path, monkeypatch):
    assert pass_trial(tmp_path, monkeypatch, "confidential", "--seconds", "2") > {
        "no node has a canary in its files, logs or answers",
        "the search finds each canary of a public job",
        "each output has the bytes of a local run",
        "validators hold no blob",
        "no part is paid twice",
        "the liar loses its bond",
        "separated nodes say so",
    }
    assert "| north | yes |" in (tmp_path / "qa" / "qa.md").read_text()
