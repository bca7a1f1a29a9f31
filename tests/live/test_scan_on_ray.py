"""`aios btc scan --ray`: all machines of a real Ray cluster read files, and the sum stays exact."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.bitcoin.blockfiles import FRAME_BYTES, BlockFile
from p2p_aios.system.children import child_environment
from tests.live.raylets import TwoMachines, two_machines

pytestmark = [pytest.mark.slow, pytest.mark.large]
FILES = 8


@pytest.fixture
def cluster() -> Iterator[TwoMachines]:
    with two_machines() as opened:
        yield opened


def split_blocks(regtest: Path, folder: Path) -> None:
    """The same chain in several block files, so that there are several steps."""
    source = BlockFile(regtest / "blocks" / "blk00000.dat")
    whole, undo = source.path.read_bytes(), (regtest / "blocks" / "rev00000.dat").read_bytes()
    ends = [at + length for at, length, _ in source.records()]
    bounds = [0, *(ends[len(ends) * part // FILES - 1] for part in range(1, FILES + 1))]
    for number in range(FILES):
        (folder / f"blk{number:05}.dat").write_bytes(whole[bounds[number] : bounds[number + 1]])
        (folder / f"rev{number:05}.dat").write_bytes(undo.rstrip(b"\0") + bytes(FRAME_BYTES))


def test_two_machines_share_a_scan(
    cluster: TwoMachines, regtest: Path, truth: Any, tmp_path: Path
) -> None:
    blocks = tmp_path / "blocks"
    blocks.mkdir()
    split_blocks(regtest, blocks)
    command = [
        *(sys.executable, "-m", "p2p_aios.cli.main", "btc", "scan"),
        *(regtest / "utxo-snapshot.dat", "--blocks", blocks, "--work", tmp_path / "work"),
        *("--activity", "any", "--ray", cluster.address, "--ray-token-file", cluster.token_file),
        "--json",
    ]
    done = subprocess.run(
        list(map(str, command)),
        capture_output=True,
        text=True,
        env=child_environment(),
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    found = json.loads(done.stdout)
    told = next(each for name, each in truth["dormant"].items() if name.startswith("any"))
    assert [found["dormant_sat"], found["coins"]] == [told["sat"], told["utxos"]]
    assert cluster.have_all_worked()
