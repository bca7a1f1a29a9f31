"""A validator tells the chain its engines once, as soon as the chain takes them."""

from contextlib import asynccontextmanager
from dataclasses import replace

import trio
from trio.testing import wait_all_tasks_blocked, wait_all_threads_completed

from p2p_aios.ledger.compute.engines import listing_of
from p2p_aios.ledger.state import State
from p2p_aios.node.work.engines import EngineListing
from p2p_aios.solo.chain import open_solo
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.engines import EngineId
from tests.rpc.world import ALICE, GENESIS, VALIDATOR, open_world

FIRST, SECOND = ((EngineId("count/toy", version, 1),) for version in (1, 2))


@asynccontextmanager
async def listing(solo, engines, key=VALIDATOR):
    async with trio.open_nursery() as nursery:
        work = EngineListing(key, solo.chain, solo.transactions, engines)
        nursery.start_soon(work.run, solo.finality)
        yield
        nursery.cancel_scope.cancel()


async def after_blocks(solo, count):
    """Returns the validator's list, and how many transactions these blocks have."""
    sent = 0
    for _ in range(count):
        await wait_all_tasks_blocked()
        await wait_all_threads_completed()
        await wait_all_tasks_blocked()
        sent += len((await solo.finalize()).block.transactions)
    with solo.chain.state() as state:
        return listing_of(State(state), VALIDATOR.address).engines, sent


async def test_only_a_changed_list_of_a_validator_is_sent(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.engines.LISTING_PAUSE_BLOCKS", 10)
    async with open_world() as solo, listing(solo, FIRST, ALICE):
        for sent in (1, 0):
            async with listing(solo, FIRST):
                assert await after_blocks(solo, 3) == (FIRST, sent)
        async with listing(solo, SECOND):
            assert await after_blocks(solo, 3) == (FIRST, 0)
            assert await after_blocks(solo, 6) == (SECOND, 1)


async def test_it_follows_the_adoption_without_a_restart():
    (newest,) = (edition for edition in GENESIS.chapters if edition.chapter == "compute")
    older = tuple(Edition("compute", 4) if it == newest else it for it in GENESIS.chapters)
    async with open_solo(replace(GENESIS, chapters=older), VALIDATOR) as solo, listing(solo, FIRST):
        await solo.act((VALIDATOR, AdoptChapter(newest, 2)))
        assert await after_blocks(solo, 2 * GENESIS.params.epoch_blocks - 2) == ((), 0)
        assert await after_blocks(solo, 5) == (FIRST, 1)
