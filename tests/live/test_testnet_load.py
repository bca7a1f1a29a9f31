"""The load benchmarks on a real testnet, briefly: they tell the truth, whatever the figures."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from testnet.lab.bench.ledger.idle import measure_idle_store
from tests.live.aios_here import AiosHere

pytestmark = [pytest.mark.slow, pytest.mark.alone]

Bench = Callable[[str], dict[str, Any]]


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Bench:
    """Runs one for five seconds. A long warm-up would only improve the figures."""

    def run(name: str, seconds: int = 5) -> dict[str, Any]:
        monkeypatch.setattr(f"testnet.lab.bench.network.{name}.WARM_UP_S", 1.0)
        return AiosHere({"AIOS_HOME": str(tmp_path)})("bench", name, "--seconds", seconds)

    return run


def test_the_finality_bench_prints_one_object_last(bench: Bench) -> None:
    result = bench("finality")
    assert result["bench"] == "finality"
    assert {"block_interval_p50_ms", "finality_p50_ms", "finality_p99_ms"} <= set(result["figures"])
    assert result["figures"]["forks"] == 0
    assert result["machine"]["cores"] > 0


def test_transfers_are_taken_and_every_one_succeeds(bench: Bench, monkeypatch) -> None:
    monkeypatch.setattr("testnet.lab.bench.network.tx.RATES_PER_S", (200, 400))
    monkeypatch.setattr("testnet.lab.bench.network.tx.SUSTAINED_SHARE", 0)
    figures = bench("tx", seconds=1)["figures"]
    assert figures["saturation_per_s"] == 400
    assert figures["at_400_latency_p50_ms"] > 0
    assert figures["signature_ratio"] > 1
    assert figures["finalized_per_s"] > 0
    assert figures["block_interval_p50_ms"] >= 500
    assert {"rpc_flood_kept_share", "gossip_flood_kept_share"} <= set(figures)
    assert figures["gossip_flood_bystander_latency_p50_ms"] > 0
    assert (figures["refused"], figures["failed"], figures["forks"]) == (0, 0, 0)


def test_an_idle_testnet_makes_blocks_and_little_else(bench: Bench, monkeypatch) -> None:
    briefly = partial(measure_idle_store, days=0.1)
    monkeypatch.setattr("testnet.lab.bench.network.node.measure_idle_store", briefly)
    figures = bench("node")["figures"]
    assert figures["blocks_per_s"] > 0
    assert 0 < figures["idle_cpu_percent"] < 200
    assert 20 < figures["rss_mb"] < 400
