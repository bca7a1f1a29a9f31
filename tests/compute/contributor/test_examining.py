"""An examiner that watches the chain by itself reveals its rows in time, and never earlier."""

import time
from dataclasses import replace
from functools import partial
from pathlib import Path

import numpy as np
import pytest
import trio

from compute.contributor.api import run_examiner
from compute.contributor.data.slices import OFFERED, SliceStore, divide_rows
from compute.contributor.log.listing import read_entries
from compute.contributor.log.store import SiteLog
from compute.contributor.standalone import watch
from compute.contributor.trust import ChainSource
from compute.exact.shard import read_shard
from compute.models.local_data import LocalData
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.solo.rounds import find_round, open_round
from p2p_aios.types.learning import CommitUpdate
from p2p_aios.types.money import Transfer
from p2p_aios.types.rows import OfferRows, RowShape
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Hash, Millis
from tests.ledger.world import WORKER_BOND
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, GENESIS, TASK, VALIDATOR, WORKER, register_worker

OWNERS = [KeyPair.from_secret(bytes((number,)) * 32) for number in (41, 42, 43)]
ROWS = 40


async def offer(solo: Solo, owner: KeyPair, folder: Path) -> Hash:
    await solo.act((ALICE, Transfer(owner.address, Amount(50 * AIOS))))
    random = np.random.default_rng(owner.address[0])
    data = LocalData(random.random((2 * ROWS, 64), np.float32), np.arange(2 * ROWS) % 10)
    root = SliceStore(folder / OFFERED).save(divide_rows(data, ROWS))
    SiteLog(folder, owner.address).note(root, rows=ROWS)
    terms = OfferRows(root, 2, RowShape(ROWS, 64, 10), Amount(AIOS), WORKER_BOND)
    (id,) = await solo.act((owner, terms))
    return id


@pytest.mark.parametrize("trusts_events", [False, True])
async def test_slices_are_revealed_after_the_commitments(tmp_path, monkeypatch, trusts_events):
    monkeypatch.setattr(watch, "SEATLESS_LOOK_S", 3600)
    # Nobody trusts the committee of an old chain.
    genesis = replace(GENESIS, timestamp_ms=Millis(time.time_ns() // 10**6))
    async with (
        open_solo(genesis, VALIDATOR) as solo,
        serving(backend=solo) as served,
        trio.open_nursery() as nursery,
    ):
        await register_worker(solo)
        folders = [tmp_path / str(number) for number in range(3)]
        offers = [await offer(solo, *pair) for pair in zip(OWNERS, folders, strict=True)]
        examined = replace(TASK, test_shard=None, test_rows=3 * ROWS, examiners=tuple(offers))
        (task,) = await solo.act((ALICE, replace(examined, rounds=2)))
        opened = await open_round(solo, task, 0)
        assert opened.phase is RoundPhase.COMMIT
        # Two watch from the beginning. The third one starts when its rows are already due.
        sources = [ChainSource(served.url, None, solo.chain.chain_id, each) for each in folders]
        runs = [
            partial(run_examiner, owner, source, Amount(AIOS), trusts_events=trusts_events)
            for owner, source in zip(OWNERS, sources, strict=True)
        ]
        for run in runs[:2]:
            nursery.start_soon(run)
        for _ in range(4):
            await solo.finalize()
            await trio.sleep(0.05)
        assert not solo.waiting
        await solo.act((WORKER, CommitUpdate(task, 0, ZERO_HASH)))
        nursery.start_soon(runs[2])
        with trio.fail_after(30):
            while None in [seat.rows for seat in find_round(solo, task, 0).rows]:  # type: ignore[union-attr]
                if solo.waiting:
                    await solo.finalize()
                await trio.sleep(0.02)
        for seat in find_round(solo, task, 0).rows:  # type: ignore[union-attr]
            assert seat.rows is not None
            blob = solo.blobs.get(seat.rows)
            assert blob is not None
            assert len(read_shard(blob, 64, 10).labels) == ROWS
        (entry,) = read_entries(SiteLog(folders[0]), task.hex())
        assert (entry.what, entry.rows, entry.epsilon) == ("test rows", ROWS, "no ε holds")
        assert entry.submitter == format_address(ALICE.address)
        nursery.cancel_scope.cancel()
