"""What clients submit, on its way through the RPC process."""

from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.mempool import backlog
from p2p_aios.rpc.chain import submissions as module
from p2p_aios.rpc.chain.running import Submission
from p2p_aios.rpc.chain.submissions import Submissions
from p2p_aios.types.money import Transfer
from p2p_aios.units import Amount, Hash
from tests.node.founders import ALICE, BOB, Founders
from tests.node.quiet import open_transactions


class MoodyNode:
    def __init__(self) -> None:
        self.is_full = True
        self.asked = 0

    async def submit_all(self, submissions: Sequence[Submission]) -> list[Hash | AiosError]:
        self.asked += len(submissions)
        if self.is_full:
            return [Unavailable("mempool_full", "later")] * len(submissions)
        return [sha256(each.raw) for each in submissions]


@pytest.mark.parametrize("is_late", [False, True])
async def test_a_refusal_that_nobody_waited_for_is_not_told_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_late: bool
) -> None:
    """The client of a batch left before it was answered, and sends again."""
    founders, node = Founders(), MoodyNode()
    async with founders.open_chain(tmp_path / "chain") as chain:
        running: Any = node
        handed = Submissions(chain.snapshot, chain.params, chain.chain_id, RULEBOOK, running)
        pay = founders.transaction(chain, ALICE, Transfer(BOB.address, Amount(7)))
        await handed.submit_ahead([Submission(pay.raw)])
        node.is_full = False
        if is_late:
            monkeypatch.setattr(module, "EARLY_S_MAX", 0.0)
            assert await handed.submit(Submission(pay.raw)) == sha256(pay.raw)
        else:
            with pytest.raises(Unavailable, match="mempool_full"):
                await handed.submit(Submission(pay.raw))
        assert node.asked == 1 + is_late


class GatedPool:
    """A node's pool, which answers when the gate is open."""

    def __init__(self, pool):
        self.pool, self.gate, self.seen = pool, trio.Event(), []

    async def submit_all(self, submissions):
        self.seen += submissions
        if submissions:
            await self.gate.wait()
        return await self.pool.submit_all(submissions)


@pytest.mark.parametrize("leaves", [False, True])
async def test_only_one_bad_batch_reaches_the_node(tmp_path, leaves):
    founders = Founders()
    async with founders.open_chain(tmp_path / "chain") as chain, open_transactions(chain) as pool:
        node = GatedPool(pool)
        handed = Submissions(chain.snapshot, chain.params, chain.chain_id, RULEBOOK, node)
        pay = founders.transaction(chain, ALICE, Transfer(BOB.address, Amount(7)))
        forged = [Submission(pay.raw[:-1] + bytes([pay.raw[-1] ^ bit])) for bit in (1, 2, 4)]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(handed.submit_ahead, forged[:1])
            await wait_all_tasks_blocked()
            if leaves:
                nursery.cancel_scope.cancel()
            else:
                await handed.submit_ahead(forged[1:2])
            node.gate.set()
        await handed.submit_ahead([forged[2], Submission(pay.raw)])
        assert await handed.submit(Submission(pay.raw)) == pay.id
        for each in forged:
            with pytest.raises(Invalid, match="signature_invalid"):
                await handed.submit(each)
        assert node.seen == [forged[0], Submission(pay.raw)]


async def test_an_overloaded_node_is_spared_for_the_pause_that_it_asks_for(tmp_path, monkeypatch):
    monkeypatch.setattr(backlog, "COUNT_MIN", 1)
    monkeypatch.setattr(module, "trio", clock := SimpleNamespace(**vars(trio)))
    clock.current_time = lambda: 0.0
    founders = Founders()
    async with founders.open_chain(tmp_path / "chain") as chain, open_transactions(chain) as pool:
        node = GatedPool(pool)
        node.gate.set()
        handed = Submissions(chain.snapshot, chain.params, chain.chain_id, RULEBOOK, node)
        pay = Transfer(BOB.address, Amount(7))
        first, second = (founders.transaction(chain, ALICE, pay, nonce=n).raw for n in range(2))
        await handed.submit(Submission(first))
        # Its answer shows that nobody has spent time on its signature.
        forged = Submission(second[:-1] + bytes([second[-1] ^ 1]))
        for now_s, times_asked in ((0.0, 1), (0.001, 1), (1.0, 2)):
            clock.current_time = lambda now_s=now_s: now_s
            refusal = await handed.submit_ahead([forged])
            assert (refusal is not None) == (now_s == 0.001)
            with pytest.raises(Unavailable, match="overloaded"):
                await handed.submit(forged)
            assert node.seen.count(forged) == times_asked
