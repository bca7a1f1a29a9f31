"""A validator finds what it has to report, for any date, and only once."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.bitcoin import reporter
from p2p_aios.bitcoin.order import ReportOrder
from p2p_aios.bitcoin.reporter import find_report
from p2p_aios.errors import Invalid, Unavailable
from tests.bitcoin.core_server import PASSWORD, serve_core
from tests.bitcoin.history import dormant_after, snapshot_after, told_blocks


def order_of(regtest: Path, folder: Path, date_s: int) -> ReportOrder:
    blocks = str(regtest / "blocks")
    return ReportOrder(date_s, 5, str(folder), str(folder), blocks, "", "", processes=1)


def test_the_snapshots_of_the_tests_are_those_of_core(regtest: Path, truth: Any) -> None:
    blocks = told_blocks(regtest)
    assert snapshot_after(blocks, 480) == (regtest / "utxo-snapshot.dat").read_bytes()
    assert dormant_after(blocks, 480) == truth["dormant"][SPEND]["sat"]


SPEND = (
    "variant spends only: script not spent from in window (dusting does not wake it) and coin "
    "created before cutoff"
)


def test_reports_are_right_at_every_date(regtest: Path, tmp_path: Path) -> None:
    blocks = told_blocks(regtest)
    for height in (400, 430, 471):
        (tmp_path / f"utxo-{height}.dat").write_bytes(snapshot_after(blocks, height))
        found = find_report(order_of(regtest, tmp_path, blocks[height]["mediantime"]))
        assert found.height == height
        assert found.block_hash == blocks[height]["hash"]
        assert found.dormant_sat == dormant_after(blocks, height) > 0


def test_a_report_is_found_once(
    regtest: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    blocks = told_blocks(regtest)
    order = order_of(regtest, tmp_path, blocks[420]["mediantime"])
    with pytest.raises(Unavailable, match="rollback=420") as caught:
        find_report(order)
    assert caught.value.code == "snapshot_missing"
    (tmp_path / "utxo-420.dat").write_bytes(snapshot_after(blocks, 420))
    found = find_report(order)
    monkeypatch.setattr(reporter, "scan_dormant", lambda *_: pytest.fail("it was found before"))
    assert find_report(order) == found


def test_a_block_that_is_not_deep_enough_is_not_reported(regtest: Path, tmp_path: Path) -> None:
    order = order_of(regtest, tmp_path, told_blocks(regtest)[476]["mediantime"])
    with pytest.raises(Unavailable) as caught:
        find_report(order)
    assert caught.value.code == "bitcoin_block_early"
    (tmp_path / "utxo-476.dat").write_bytes(snapshot_after(told_blocks(regtest), 476))
    assert find_report(replace(order, depth_blocks=4)).height == 476


def test_a_running_core_writes_the_snapshot(regtest: Path, tmp_path: Path) -> None:
    blocks = told_blocks(regtest)
    (tmp_path / ".cookie").write_bytes(PASSWORD)
    order = order_of(regtest, tmp_path, blocks[450]["mediantime"])
    with serve_core(regtest) as url:
        found = find_report(replace(order, blocks="", core=url, cookie=str(tmp_path / ".cookie")))
    assert (found.height, found.dormant_sat) == (450, dormant_after(blocks, 450))


def test_no_second_snapshot_is_begun_beside_an_incomplete_one(
    regtest: Path, tmp_path: Path
) -> None:
    (tmp_path / ".cookie").write_bytes(PASSWORD)
    (tmp_path / "utxo-450.dat.incomplete").touch()
    alone = order_of(regtest, tmp_path, told_blocks(regtest)[450]["mediantime"])
    running = b'{"result": {"active_commands": [{"method": "%s"}]}}'
    replies = {
        "getrpcinfo": [(running % b"dumptxoutset", 200), (b"", 403), (running % b"getrpcinfo", 200)]
    }
    with serve_core(regtest, replies=replies) as url:
        order = replace(alone, core=url, cookie=str(tmp_path / ".cookie"))
        for waiting in (alone, order, order):
            with pytest.raises(Unavailable, match="snapshot_pending"):
                find_report(waiting)
        assert find_report(order).height == 450, "the file was left by a dump that has ended"


def test_data_of_another_network_is_not_reported(regtest: Path, tmp_path: Path, capsys) -> None:
    order = order_of(regtest, tmp_path, told_blocks(regtest)[450]["mediantime"])
    with pytest.raises(Invalid, match="bitcoin_network_wrong"):
        find_report(replace(order, network="main"))
    with pytest.raises(Unavailable, match="snapshot_missing"):
        find_report(order)
    assert "regtest, not main" in capsys.readouterr().err
