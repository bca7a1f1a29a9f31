"""What a transaction reveals is at hand before its block."""

from pathlib import Path

import trio

from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.node.work.revealed import WaitingReveals
from tests.node.founders import ALICE, BOB
from tests.node.scripted_gateway import update_of
from tests.node.work.test_dispatcher import open_workshop


async def test_updates_are_passed_on_while_their_transactions_wait(tmp_path: Path) -> None:
    async with open_workshop(tmp_path) as shop, trio.open_nursery() as nursery:
        nursery.start_soon(WaitingReveals(shop.tools).run)
        await shop.register()
        task = await shop.open_task()

        def phase() -> RoundPhase | None:
            found = shop.round(task, 0)
            return None if found is None else found.phase

        await shop.until(lambda: phase() is RoundPhase.REVEAL)
        child = shop.tools.gateway._child
        assert child is not None
        with trio.fail_after(20):
            for worker in (ALICE, BOB):
                while cid_of(update_of(worker.address)) not in child.stored:
                    await trio.sleep(0.01)
        assert phase() is RoundPhase.REVEAL, "no block was made"
        nursery.cancel_scope.cancel()
