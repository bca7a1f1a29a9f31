"""`aios bench contributors`, with few contributors and one round."""

import pytest

from testnet.lab.bench.learning import contributors

pytestmark = pytest.mark.slow


def test_it_counts_what_a_round_costs(monkeypatch):
    for name, value in {"VALIDATORS": 1, "ROUNDS": 1, "IDLE_S": 0.1}.items():
        monkeypatch.setattr(contributors, name, value)
    told = []
    figures, _ = contributors.measure(told.append, 2)
    assert (figures["contributors"], figures["accepted_percent"]) == (2, 100)
    assert figures["round_contributor_sent_bytes"] > figures["update_bytes"]
    assert figures["round_contributor_received_bytes"] > figures["update_bytes"]
    phases_s = sum(figures[f"{name}_s"] for name in contributors.PHASES.values())
    assert figures["round_median_s"] == pytest.approx(phases_s)
    assert told[-1].startswith("round 1 of 1")
