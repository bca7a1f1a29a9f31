"""`aios bench batch --part scale` with a few workers. No time is judged."""

from dataclasses import replace

import pytest
import trio
import typer

from compute.sdk.batches import BatchTerms, Confidentiality
from p2p_aios.cli.bench.catalogue import BENCHES
from testnet.lab.bench.api import run_bench
from testnet.lab.bench.batch import scale, timed_validator
from testnet.lab.bench.batch.crowd import CORES


def test_a_few_workers_stay_busy_and_only_public_parts_need_reports(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(scale, "WORKERS", 3)
    monkeypatch.setattr(scale, "BUYERS", 5)

    result, table = run_bench("batch.parts", {"part": ["scale"], "validators": 2}, print, None)

    figures, peers = result["figures"], result["peers"]
    for task in ("chat", "embed"):
        assert figures[f"{task}_busy_cores"] == pytest.approx(3 * CORES, rel=0.15)
        assert figures[f"{task}_part_transactions"] == pytest.approx(3, rel=0.15)
        assert peers[f"public_{task}_part_transactions"] == pytest.approx(2 + 2, rel=0.15)
    assert (figures["chat_part_rows"], peers["public_chat_part_rows"]) == (17, 10)
    assert figures["embed_part_rows"] == pytest.approx((4 << 20) / 1616, rel=0.01)
    assert [column.header for column in table.columns] == ["figure", "AIOS", "public"]


def test_full_blocks_keep_out_orders_but_no_payments(monkeypatch: pytest.MonkeyPatch) -> None:
    """At this rate, a whole block is enough for 10,000 cores that chat."""
    eighth = replace(scale.PARAMS, block_bytes_max=scale.PARAMS.block_bytes_max // 8)
    monkeypatch.setattr(timed_validator, "PARAMS", eighth)
    monkeypatch.setattr(scale, "WORKERS", 40)
    monkeypatch.setattr(scale, "BUYERS", 200)

    figures = trio.run(scale._run, 1, scale.WORKS[1], BatchTerms(confidential=Confidentiality()))

    assert figures["part_transactions"] == pytest.approx(3, abs=0.1)
    assert 226 <= 8 * figures["parts_per_s"] <= 240


def test_only_this_part_needs_no_data() -> None:
    BENCHES["batch"].check({"part": ["scale"]})
    for given in ({}, {"part": ["scale", "texts"]}):
        with pytest.raises(typer.BadParameter):
            BENCHES["batch"].check(given)
