"""A training on real processes gives the hash of the local run, whatever one of its workers does.

The validator and the first worker are those of `aios testnet up`, on Ray. Others are standalone.
"""

from dataclasses import replace

import pyarrow.csv
import pytest
import trio

from compute.sdk.trainings import open_training
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.ledger.compute.queries import ListJobs
from p2p_aios.ledger.compute.trainings.queries import list_trainings
from p2p_aios.params import PRESETS
from p2p_aios.types.compute import JobKind
from p2p_aios.units import AIOS
from testnet.ensemble.guests import joined
from testnet.folder.creation import Wish
from testnet.network import addresses_of
from testnet.standalone import make_batch_worker
from tests.compute.contributor.planned_parts import OPTIONS, PART_MS, TABLE
from tests.live.standing_testnet import QUICK_BLOCKS, standing_testnet
from tests.live.training_network import KEYS

pytestmark = [pytest.mark.slow, pytest.mark.large]

WAIT_S_MAX = 240


async def until_seated(client, guest):
    while not any(
        training.seat_of(guest.key.address)
        for training in await client.read(list_trainings, ListJobs())
    ):
        await trio.sleep(0.1)


async def train_with_faults(net, training, events):
    """A liar gets a seat. Its successor is killed at work, and starts again."""

    async def disturb():
        await until_seated(client, liar)
        async with joined(client, [successor]):
            await until_seated(client, successor)
            successor.kill()
            successor.service.spec.hold.unlink()
            await trio.sleep_forever()

    liar, successor = (
        make_batch_worker(net.layout, net.plan, n, KEYS[n], faked, kinds=(JobKind.EVALUATE,))
        for n, faked in enumerate((1, 0))
    )
    key = load_keystore(net.layout.wallet("alice"), None)
    with trio.fail_after(WAIT_S_MAX):
        async with net.client() as client, joined(client, [liar]), trio.open_nursery() as nursery:
            nursery.start_soon(disturb)
            summary = await training.run(client, key, on_progress=events.append)
            bonded = {worker.address for worker in await client.workers() if worker.bond}
            nursery.cancel_scope.cancel()
    assert successor.service.restarts == 1
    return summary, bonded


def test_a_liar_alone_loses_its_bond_and_a_killed_worker_goes_on(tmp_path):
    pyarrow.csv.write_csv(TABLE, source := tmp_path / "rows.csv")
    with open_training(source, tmp_path / "local", OPTIONS, part_ms=PART_MS) as training:
        local, events = training.run_here(), []
    wish = Wish(
        nodes=1,
        workers=1,
        funds=tuple((key.address, 1000 * AIOS) for key in KEYS),
        # Within the first epoch, no missed standing work can take a worker out of the draw.
        params=replace(PRESETS["testnet"], block_interval_ms=QUICK_BLOCKS),
        batches=(),
    )
    with (
        standing_testnet(tmp_path / ".testnet", wish) as net,
        open_training(source, tmp_path / "bought", OPTIONS, part_ms=PART_MS) as training,
    ):
        summary, bonded = trio.run(train_with_faults, net, training, events)
    assert (summary.state, summary.struck) == (local.state, (KEYS[0].address,))
    assert set(summary.workers) == bonded == {*addresses_of(net.layout, net.plan), KEYS[1].address}
    assert [news.event for news in events].count("struck") == 1
    assert net.layout.log(net.plan.workers[0].name).read_text().count("passed and paid") >= 1
    assert "has lost its bond" in net.layout.log("batch-0").read_text()
