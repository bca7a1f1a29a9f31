"""Blocks are executed and their transactions checked, although strangers use all threads."""

from pathlib import Path

import trio

from p2p_aios.node.pool.checks import SharedChecks
from p2p_aios.types.money import Transfer
from p2p_aios.units import Amount
from tests.node.founders import ALICE, BOB, Founders


async def test_votes_do_not_wait_for_a_thread(tmp_path: Path) -> None:
    founders = Founders()
    async with (
        founders.open_chain(tmp_path / "one") as chain,
        founders.open_chain(tmp_path / "other") as other,
    ):
        threads = trio.to_thread.current_default_thread_limiter()
        strangers = [object() for _ in range(int(threads.total_tokens))]
        for each in strangers:
            threads.acquire_on_behalf_of_nowait(each)
        pay = Transfer(BOB.address, Amount(7))
        sent = [founders.transaction(chain, ALICE, pay, nonce=nonce) for nonce in range(3)]
        with trio.fail_after(30):
            raws = [each.raw for each in sent]
            found = await SharedChecks(chain.chain_id, chain.rulebook.vocabulary).check(raws)
            built = await founders.build(chain, chain.tip.hash, *found)
            assert (await other.execute(built.block, built.transactions)).hash == built.hash
        for each in strangers:
            threads.release_on_behalf_of(each)
