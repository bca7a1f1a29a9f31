"""What clients submit, on its way through the RPC process."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.rpc.chain import submissions as module
from p2p_aios.rpc.chain.running import Submission
from p2p_aios.rpc.chain.submissions import Submissions
from p2p_aios.types.money import Transfer
from p2p_aios.units import Amount, Hash
from tests.node.founders import ALICE, BOB, Founders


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
