"""Scans of a regtest chain find the dormant bitcoin that was computed independently."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from p2p_aios.bitcoin import scan, snapshot
from p2p_aios.bitcoin.blockfiles import SEARCH_BYTES, remove_key
from p2p_aios.bitcoin.order import Activity
from p2p_aios.bitcoin.scan import BitcoinScan, scan_dormant
from p2p_aios.bitcoin.snapshot import open_snapshot
from p2p_aios.bitcoin.steps import FindActive, ReadOldCoins
from p2p_aios.errors import Invalid, Unavailable
from tests.bitcoin.core_server import PASSWORD, serve_core
from tests.bitcoin.plain import as_version_1

KEY = bytes.fromhex("5ee1c0de00d1ce77")
RULES = {Activity.SPEND: "variant spends only", Activity.ANY: "any"}


@contextmanager
def silent(_title: str) -> Iterator[Any]:
    yield lambda _share: None


def found(wanted: BitcoinScan) -> tuple[int, int, int]:
    result = scan_dormant(wanted, silent, pytest.fail)
    for parts in (result.ages, result.types):
        assert sum(part.dormant_sat for part in parts) == result.dormant_sat
        assert sum(part.coins for part in parts) == result.coins
    assert not any(wanted.folder.iterdir())
    return result.dormant_sat, result.coins, result.addresses


def expected(truth: Any, activity: Activity) -> tuple[int, int, int]:
    told = next(each for name, each in truth["dormant"].items() if name.startswith(RULES[activity]))
    return told["sat"], told["utxos"], told["scripts"]


@pytest.fixture
def files(regtest: Path, tmp_path: Path) -> Path:
    """A copy of the chain that a test may damage, without the space that Core has reserved."""
    folder = tmp_path / "chain"
    (folder / "blocks").mkdir(parents=True)
    shutil.copy(regtest / "utxo-snapshot.dat", folder)
    for name in ("blk00000.dat", "rev00000.dat"):
        data = (regtest / "blocks" / name).read_bytes()
        (folder / "blocks" / name).write_bytes(data[:400_000])
    return folder


def scan_of(files: Path, **options: Any) -> BitcoinScan:
    return BitcoinScan(
        files / "utxo-snapshot.dat", str(files / "blocks"), files.parent / "work", **options
    )


def obfuscate(files: Path) -> None:
    """XOR what Core has written. The space that it has reserved stays zero."""
    for path in (files / "blocks").glob("*.dat"):
        data = np.frombuffer(path.read_bytes().rstrip(b"\0"), np.uint8)
        hidden = data ^ np.resize(np.frombuffer(KEY, np.uint8), len(data))
        path.write_bytes(hidden.tobytes() + bytes(9_999))


@pytest.mark.parametrize("activity", Activity)
def test_the_sum_is_exact(regtest: Path, truth: Any, tmp_path: Path, activity: Activity) -> None:
    wanted = BitcoinScan(
        regtest / "utxo-snapshot.dat", str(regtest / "blocks"), tmp_path, activity, height=480
    )
    assert found(wanted) == expected(truth, activity)


def test_an_obfuscated_folder_gives_the_same_sum(files: Path, truth: Any) -> None:
    obfuscate(files)
    (files / "blocks" / "xor.dat").write_bytes(KEY)
    assert found(scan_of(files, activity=Activity.ANY)) == expected(truth, Activity.ANY)


def test_remains_of_a_crash_are_skipped(files: Path, truth: Any) -> None:
    """As Bitcoin Core skips them: between two records, and behind the last one."""
    remains = bytes(range(1, 200))
    for name, second in (("blk00000.dat", 293), ("rev00000.dat", 41)):
        path = files / "blocks" / name
        data = path.read_bytes().rstrip(b"\0")
        assert data[second : second + 4] == data[:4]
        path.write_bytes(data[:second] + remains + data[second:] + remains)
    assert found(scan_of(files)) == expected(truth, Activity.SPEND)


@pytest.mark.parametrize("key", [bytes(8), KEY])
@pytest.mark.parametrize("gap", [3, 8, 293, SEARCH_BYTES - 1])
def test_zeros_between_records_are_skipped(files: Path, truth: Any, key: bytes, gap: int) -> None:
    """Also at the beginning. Zeros that nobody has written are not XORed."""
    (files / "blocks" / "xor.dat").write_bytes(key)
    for name, second in (("blk00000.dat", 293), ("rev00000.dat", 41)):
        path = files / "blocks" / name
        data = path.read_bytes()
        first = bytes(8) + remove_key(data[:second], key, 8) + bytes(gap)
        path.write_bytes(first + remove_key(data[second:], key, len(first)))
    assert found(scan_of(files)) == expected(truth, Activity.SPEND)


def test_the_network_is_named_and_compared(files: Path) -> None:
    assert scan_dormant(scan_of(files), silent, pytest.fail).network == "regtest"
    replace(files / "utxo-snapshot.dat", 7, bytes.fromhex("f9beb4d9"))
    with pytest.raises(Invalid, match="of the network main, and the blocks are of regtest"):
        found(scan_of(files))
    replace(files / "blocks/blk00000.dat", 0, b"mine")
    with pytest.raises(Invalid, match="custom signet"):
        found(scan_of(files))


def test_a_snapshot_of_version_1_gives_the_same_sum(files: Path, truth: Any) -> None:
    path = files / "utxo-snapshot.dat"
    path.write_bytes(as_version_1(path.read_bytes()))
    assert found(scan_of(files)) == expected(truth, Activity.SPEND)


def test_processes_share_the_work(files: Path, truth: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scan, "PART_BYTES", 10_000)
    monkeypatch.setattr(snapshot, "SETTLING_BYTES", 1_000)
    wanted = scan_of(files, processes=2)
    assert len(list(scan._coin_steps(wanted, open_snapshot(wanted.snapshot)))) > 2
    assert found(wanted) == expected(truth, Activity.SPEND)


def test_an_interrupted_scan_goes_on(
    files: Path, truth: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(FindActive, "run", lambda *_: 1 // 0)
        with pytest.raises(ZeroDivisionError):
            found(scan_of(files))
    monkeypatch.setattr(ReadOldCoins, "run", lambda *_: pytest.fail("it has read this before"))
    assert found(scan_of(files)) == expected(truth, Activity.SPEND)


def cut(path: Path, length: int) -> None:
    path.write_bytes(path.read_bytes()[:length])


def replace(path: Path, at: int, data: bytes) -> None:
    content = bytearray(path.read_bytes())
    content[at : at + len(data)] = data
    path.write_bytes(content)


def lose_key(files: Path) -> None:
    obfuscate(files)


def blank_key(files: Path) -> None:
    obfuscate(files)
    (files / "blocks" / "xor.dat").write_bytes(bytes(8))


def cut_key(files: Path) -> None:
    obfuscate(files)
    (files / "blocks" / "xor.dat").write_bytes(KEY[:5])


@pytest.mark.parametrize(
    ("code", "damage"),
    [
        ("xor_key_wrong", lose_key),
        ("xor_key_wrong", blank_key),
        ("xor_key_malformed", cut_key),
        ("bitcoin_file_truncated", lambda files: cut(files / "blocks/blk00000.dat", 150_000)),
        ("bitcoin_file_truncated", lambda files: cut(files / "blocks/rev00000.dat", 9_000)),
        (
            "bitcoin_file_foreign",
            lambda files: (files / "blocks/blk00000.dat").write_text("no block" * 99),
        ),
        ("bitcoin_blocks_missing", lambda files: (files / "blocks/blk00000.dat").unlink()),
        (
            "undo_missing",
            lambda files: (files / "blocks/rev00000.dat").write_bytes(bytes(9_000)),
        ),
        ("undo_missing", lambda files: (files / "blocks/rev00000.dat").unlink()),
        ("snapshot_foreign", lambda files: cut(files / "utxo-snapshot.dat", 0)),
        ("snapshot_damaged", lambda files: cut(files / "utxo-snapshot.dat", 30_000)),
        ("snapshot_damaged", lambda files: replace(files / "utxo-snapshot.dat", 43, b"\x4e")),
        ("snapshot_foreign", lambda files: replace(files / "utxo-snapshot.dat", 5, b"\3")),
        ("snapshot_foreign", lambda files: replace(files / "utxo-snapshot.dat", 7, b"\0")),
        ("unknown_bitcoin_block", lambda files: replace(files / "utxo-snapshot.dat", 11, b"\0")),
        (
            "unknown_bitcoin_block",
            lambda files: (files / "utxo-snapshot.dat").write_text("no snapshot" * 99),
        ),
    ],
)
def test_damaged_files_have_errors_of_their_own(files: Path, code: str, damage: Any) -> None:
    damage(files)
    with pytest.raises(Invalid) as caught:
        found(scan_of(files))
    assert caught.value.code == code


def test_a_snapshot_of_another_height_is_refused(files: Path) -> None:
    with pytest.raises(Invalid) as caught:
        found(scan_of(files, height=479))
    assert caught.value.code == "snapshot_height_wrong"


@pytest.mark.parametrize("activity", Activity)
def test_a_running_core_gives_the_same_sum(
    regtest: Path, truth: Any, tmp_path: Path, activity: Activity
) -> None:
    with serve_core(regtest) as url:
        wanted = BitcoinScan(
            regtest / "utxo-snapshot.dat", url, tmp_path / "work", activity, processes=1
        )
        assert found(wanted) == expected(truth, activity)


def test_an_old_core_needs_its_cookie_and_much_time(
    regtest: Path, truth: Any, tmp_path: Path
) -> None:
    cookie, told = tmp_path / ".cookie", list[str]()
    cookie.write_bytes(PASSWORD)
    with serve_core(regtest, is_old=True) as url:
        wanted = BitcoinScan(
            regtest / "utxo-snapshot.dat", url, tmp_path / "work", cookie=str(cookie), processes=1
        )
        result = scan_dormant(wanted, silent, told.append)
        with pytest.raises(Invalid) as caught:
            found(BitcoinScan(regtest / "utxo-snapshot.dat", url, tmp_path / "work"))
    assert result.dormant_sat == expected(truth, Activity.SPEND)[0]
    assert "hours" in told[0]
    assert caught.value.code == "bitcoin_core_old"


def test_a_core_that_does_not_run_is_unavailable(regtest: Path, tmp_path: Path) -> None:
    with pytest.raises(Unavailable) as caught:
        found(BitcoinScan(regtest / "utxo-snapshot.dat", "http://127.0.0.1:1", tmp_path / "work"))
    assert caught.value.code == "bitcoin_core_silent"
