"""What a node thinks of a peer that sent it transactions."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast

import pytest
import trio
import trio.testing

from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Opaque
from p2p_aios.network.gossip import Gossip, Validate
from p2p_aios.network.topics import GossipMessage, Topic, ValidationResult
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import TransactionBatch
from p2p_aios.units import Amount
from tests.node.founders import ALICE, BOB, Founders

FOUNDERS = Founders()
PAY = Transfer(BOB.address, Amount(7))


@dataclass
class Listener:
    """Gossip that hands over the check of one topic."""

    validate: list[Validate] = field(default_factory=list)

    async def join(self, _: Topic, validate: Validate) -> AsyncIterator[Any]:
        self.validate.append(validate)
        return self._silence()

    async def _silence(self) -> AsyncIterator[Any]:
        await trio.sleep_forever()
        yield


@pytest.mark.parametrize(
    ("data", "verdict"),
    [
        (schema.encode(PAY), ValidationResult.ACCEPT),
        (b"\x00", ValidationResult.IGNORE),
        (schema.encode(PAY) + b"\x00", ValidationResult.IGNORE),
        (None, ValidationResult.REJECT),
    ],
)
async def test_a_peer_is_not_blamed_for_an_action_that_it_need_not_know(
    tmp_path: Path, data: bytes | None, verdict: ValidationResult
) -> None:
    """Nodes with and without a new chapter would otherwise part while the chain waits for it."""
    gossip = Listener()
    async with FOUNDERS.open_chain(tmp_path / "chain") as chain, trio.open_nursery() as nursery:
        nursery.start_soon(TransactionPool(chain, cast(Gossip, gossip)).run)
        await trio.testing.wait_all_tasks_blocked()
        action = Opaque(Transfer.TAG, data or b"")
        raw = FOUNDERS.transaction(chain, ALICE, cast(Any, action)).raw
        batch = schema.encode_as(TransactionBatch, (raw if data else raw[:-1] + b"\x00",))
        message = GossipMessage(Topic.TRANSACTIONS, b"peer", b"origin", batch)
        assert await gossip.validate[0](message) is verdict
        nursery.cancel_scope.cancel()
