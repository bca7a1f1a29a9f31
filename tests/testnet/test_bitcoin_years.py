"""A testnet follows a small bitcoin chain: dates, snapshots and what the genesis says."""

from pathlib import Path

import pytest

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.oracle.records import OracleParameters
from testnet.bitcoin import years
from testnet.bitcoin.years import YEAR_S, write_years
from tests.bitcoin.history import dormant_after, snapshot_after, told_blocks


def test_both_dates_have_a_snapshot_and_old_coins(regtest: Path, tmp_path: Path) -> None:
    found, told = write_years(regtest, tmp_path), told_blocks(regtest)
    heights = sorted(int(path.stem.removeprefix("utxo-")) for path in tmp_path.iterdir())
    for height in heights:
        assert (tmp_path / f"utxo-{height}.dat").read_bytes() == snapshot_after(told, height)
    oracle = next(each for each in found.chapters if each.chapter == "oracle")
    schedule = schema.decode(OracleParameters, oracle.parameters)
    medians = [told[height]["mediantime"] for height in heights]
    assert schedule.first_date_s <= medians[0] < schedule.first_date_s + YEAR_S == medians[1]
    first, second = (dormant_after(told, height) for height in heights)
    assert first < found.dormant_sat, "the first report burns"
    assert first < second, "the second one mints"


@pytest.mark.parametrize(
    ("code", "limit", "value"),
    [
        ("bitcoin_chain_large", "BYTES_MAX", 1000),
        ("bitcoin_chain_young", "OLD_SAT_MIN", 21 * 10**14),
    ],
)
def test_other_chains_are_refused(
    regtest: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    code: str,
    limit: str,
    value: int,
) -> None:
    monkeypatch.setattr(years, limit, value)
    with pytest.raises(Invalid) as caught:
        write_years(regtest, tmp_path)
    assert caught.value.code == code


def test_a_damaged_block_is_named(regtest: Path, tmp_path: Path) -> None:
    spent = told_blocks(regtest)[480]["tx"][1]["vin"][0]["txid"]
    data = (regtest / "blocks" / "blk00000.dat").read_bytes()[:400_000]
    (tmp_path / "blocks").mkdir()
    damaged = data.replace(bytes.fromhex(spent)[::-1], b"\1" * 32)
    (tmp_path / "blocks" / "blk00000.dat").write_bytes(damaged)
    with pytest.raises(Invalid, match="is damaged, or spends a coin"):
        write_years(tmp_path / "blocks", tmp_path / "snapshots")
