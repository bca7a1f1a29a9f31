"""What a node does with the gossip of a peer that sends more than the chain finalizes."""

from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing

from p2p_aios.codec import schema
from p2p_aios.mempool import backlog, checked, intake
from p2p_aios.network.gossip import Messages
from p2p_aios.network.topics import GossipMessage, Topic, ValidationResult
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.rpc.chain.running import Submission
from p2p_aios.types.learning import CommitUpdate
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import TransactionBatch
from p2p_aios.units import ZERO_HASH
from tests.node.founders import ALICE, BOB, FEE, POOR, Founders

FOUNDERS = Founders()
PAY = Transfer(BOB.address, 7)
ACCEPT, IGNORE, REJECT = ValidationResult
LIMIT = 3


class Node:
    """A pool on a real chain. This object is also its gossip."""

    def __init__(self, chain):
        self.chain, self.pool = chain, TransactionPool(chain, self)
        self._report_verdict, self.late_verdicts = trio.open_memory_channel(9)
        self._report_batch, self.published = trio.open_memory_channel(9)

    async def join(self, _topic, validate):
        self._validate = validate
        return Messages()

    async def reconsider(self, message, validate):
        await self._report_verdict.send(await validate(message))

    async def publish(self, _topic, data):
        await self._report_batch.send(schema.decode_as(TransactionBatch, data))

    def sign(self, sender, nonces, action=PAY, **changes):
        sign = FOUNDERS.transaction
        return [sign(self.chain, sender, action, nonce=n, **changes).raw for n in nonces]

    async def hear(self, raws, peer=b"flooder"):
        data = schema.encode_as(TransactionBatch, tuple(raws))
        return await self._validate(GossipMessage(Topic.TRANSACTIONS, peer, peer, data))

    async def finalize(self):
        waiting = self.pool.mempool.select(1 << 20, 99, {})
        block = await FOUNDERS.build(self.chain, self.chain.tip.hash, *waiting)
        certificate = FOUNDERS.certify(self.chain, block)
        self.pool.forget_finalized(await self.chain.finalize([block.hash], certificate))


@asynccontextmanager
async def open_node(folder):
    async with FOUNDERS.open_chain(folder) as chain, trio.open_nursery() as nursery:
        node = Node(chain)
        nursery.start_soon(node.pool.run)
        await trio.testing.wait_all_tasks_blocked()
        with trio.fail_after(60):
            yield node
        nursery.cancel_scope.cancel()


@pytest.fixture(autouse=True)
def decoded(monkeypatch):
    """Makes the limits small, and lists the transactions that the node decodes."""
    monkeypatch.setattr(backlog, "COUNT_MIN", LIMIT)
    monkeypatch.setattr("p2p_aios.node.pool.transactions.GOSSIP_NODES", 1)
    monkeypatch.setattr(intake, "ORIGIN_WASTE_MAX", LIMIT)
    seen, check = [], checked.check_transactions

    def note(raws, *more):
        seen.extend(raws)
        return check(raws, *more)

    monkeypatch.setattr(checked, "check_transactions", note)
    return seen


async def test_the_excess_is_not_decoded_before_a_block_has_made_room(tmp_path, decoded):
    async with open_node(tmp_path / "chain") as node:
        first, second = node.sign(ALICE, range(3)), node.sign(ALICE, range(3, 6))
        assert [await node.hear(first), await node.hear(second)] == [ACCEPT, IGNORE]
        await trio.testing.wait_all_tasks_blocked()
        assert decoded == first
        await node.finalize()
        assert await node.late_verdicts.receive() is ACCEPT
        assert node.pool.next_nonce(ALICE.address) == 6


async def test_a_flood_by_gossip_does_not_close_the_node_to_its_clients(tmp_path):
    async with open_node(tmp_path / "chain") as node:
        await node.hear(node.sign(ALICE, range(9)))
        (id,) = await node.pool.submit_all([Submission(*node.sign(BOB, [0]))])
        assert node.pool.mempool.contains(id)


async def test_what_cannot_wait_is_taken_out_of_a_deferred_message(tmp_path, decoded):
    async with open_node(tmp_path / "chain") as node:
        await node.hear(node.sign(ALICE, range(3)))
        decoded.clear()
        dear = node.sign(BOB, [0], fee=2 * FEE)
        commit = node.sign(BOB, [1], CommitUpdate(ZERO_HASH, 0, ZERO_HASH))
        assert await node.hear([*node.sign(ALICE, range(3, 6)), *dear, *commit]) is IGNORE
        assert decoded == dear + commit
        assert [each.raw for each in node.pool.early] == commit
        assert list(await node.published.receive()) == dear
        assert await node.hear(node.sign(BOB, [1], fee=3 * FEE)) is ACCEPT


async def test_only_a_peer_that_loses_messages_is_read_slowly(tmp_path, monkeypatch, mock_clock):
    monkeypatch.setattr(intake, "DEFERRED_BYTES_MAX", 3 * intake.MESSAGE_BYTES_MIN)
    async with open_node(tmp_path / "chain") as node, trio.open_nursery() as nursery:
        for low in range(0, 12, 3):
            await node.hear(node.sign(ALICE, range(low, low + 3)))
        nursery.start_soon(node.hear, node.sign(ALICE, range(12, 15)))
        await trio.testing.wait_all_tasks_blocked()
        assert await node.hear(node.sign(BOB, [0]), b"neighbour") is IGNORE
        assert (len(nursery.child_tasks), node.pool.intake.dropped) == (1, 2)
        mock_clock.jump(1)


async def test_a_false_signature_is_still_blamed_when_its_turn_comes(tmp_path):
    async with open_node(tmp_path / "chain") as node:
        await node.hear(node.sign(ALICE, range(3)))
        (raw,) = node.sign(ALICE, [3])
        assert await node.hear([raw[:-1] + bytes([raw[-1] ^ 1])]) is IGNORE
        await node.finalize()
        assert await node.late_verdicts.receive() is REJECT


@pytest.mark.parametrize("fee", [0, FEE, 1000 * FEE])
async def test_no_fee_lets_a_flood_of_unpaid_transactions_pass(tmp_path, decoded, fee):
    async with open_node(tmp_path / "chain") as node:
        for low in range(0, 30, LIMIT):
            assert await node.hear(node.sign(POOR, range(low, low + LIMIT), fee=fee)) is IGNORE
        assert len(decoded) <= 2 * LIMIT
        assert await node.hear(node.sign(BOB, [0]), b"neighbour") is ACCEPT


async def test_a_relay_is_not_held_up_for_what_an_honest_node_passes_on(tmp_path):
    """That is a message of which half is useless, or one that was late and is final by now."""
    async with open_node(tmp_path / "chain") as node:
        good = node.sign(ALICE, range(4))
        assert await node.hear(good + node.sign(POOR, range(4)), b"relay") is ACCEPT
        await node.finalize()
        assert await node.hear(good, b"relay") is IGNORE
        assert await node.hear(node.sign(BOB, [0]), b"relay") is ACCEPT
