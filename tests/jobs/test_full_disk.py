"""A buyer whose disk fills up learns the file and the cause, and later pays nothing twice."""

import os
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from compute.sdk.batches import BatchTerms, open_batch
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.sdk import Client
from tests.jobs.buying import WAIT_S_MAX, account

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker", "table_model")]
MOUNT = 'mount -t tmpfs -o size=2m none small && exec "$@"'
ON_SMALL_DISK = ("unshare", "--map-root-user", "--mount", "sh", "-c", MOUNT, "sh")
BALLAST = Path("small/ballast")


def test_a_batch_goes_on_after_spool_journal_and_output_met_a_full_disk(net, aios):
    Path("small").mkdir()
    if not shutil.which("unshare") or subprocess.call([*ON_SMALL_DISK, "true"]):
        pytest.skip("this user cannot mount a disk in a namespace")
    before, root = account(net), str(Path(__file__).parents[2])
    command = [*ON_SMALL_DISK, sys.executable, "-m", "tests.jobs.test_full_disk"]
    spent = subprocess.check_output(
        command, env=os.environ | {"PYTHONPATH": root}, timeout=WAIT_S_MAX
    )
    after = account(net)
    assert (after.nonce - before.nonce, before.balance - after.balance) == (6, int(spent))
    aios("job", "run", "predict", "new.csv", "--model", "model", "--local", "-o", "local.csv")
    assert Path("out.csv").read_bytes() == Path("local.csv").read_bytes()


def fill_disk():
    with suppress(OSError), BALLAST.open("ab") as file:
        file.write(bytes(2 << 20))


async def buy(full_at=None):
    def approve(payment, _fee):
        orders.append(payment)
        if full_at == "third order" and len(orders) == 3:
            fill_disk()

    def on_rows(done, total):
        if full_at == "last result" and done == total:
            fill_disk()

    orders = []
    BALLAST.unlink(missing_ok=True)
    key, terms = (
        load_keystore(Path(os.environ["AIOS_KEY"]), None),
        BatchTerms(part_rows=20, confidential=False),
    )
    with open_batch("predict", "new.csv", "model", "small/out.csv") as batch:
        async with Client(os.environ["AIOS_RPC"]) as client:
            if full_at == "spool":
                fill_disk()
            return await batch.run(client, key, terms, on_rows, approve)


def main():
    """Be the buyer, in the namespace."""
    for full_at, words in (
        ("spool", "copy of the rows in .*small: the disk is full"),
        ("third order", r"small/out\.csv\.parts: the disk is full.*pays nothing twice"),
        ("last result", r"small/out\.csv.*the disk is full"),
    ):
        with pytest.raises(Unavailable, match=words):
            trio.run(buy, full_at)
        assert not Path("small/out.csv").exists()
    summary = trio.run(buy)
    shutil.copy(summary.out, ".")
    print(summary.paid + summary.fees)


if __name__ == "__main__":
    main()
