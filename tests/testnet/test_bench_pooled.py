"""The benchmark of a study's network beside pooled training."""

import pytest

from testnet.lab.bench.flower import pooled
from tests.studies.trained import PATIENTS, patients


def test_all_trainings_beat_a_constant(monkeypatch, tmp_path):
    pytest.importorskip("sklearn")
    work = pooled.Work([own[:80] for own in PATIENTS], patients(300, 9), "ill", {"hidden": [8]})
    monkeypatch.setitem(pooled.WORKS, "patients", lambda *_: work)
    monkeypatch.setattr(pooled, "SEEDS", (0,))
    figures, peers = pooled.measure_pooled(tmp_path, lambda _: None, ["patients"])
    assert peers.pop("constant_patients_percent") == 50
    assert min(figures["patients_percent"], *peers.values()) > 65
    best = max(peers[f"pooled_{way}_patients_percent"] for way in ("adam", "sgd"))
    assert figures["patients_below_pooled_points"] == best - figures["patients_percent"]
