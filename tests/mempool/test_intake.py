"""When gossip must wait for the backlog, and whose messages go first."""

from itertools import count

from p2p_aios.mempool.backlog import COUNT_MIN, NEW_BLOCKS, Backlog
from p2p_aios.mempool.intake import (
    DEFERRED_BYTES_MAX,
    MESSAGE_BYTES_MIN,
    ORIGIN_WASTE_MAX,
    PEER_WASTE_MAX,
    Intake,
    Source,
)
from p2p_aios.types.learning import CommitUpdate
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import BATCH_TRANSACTIONS_MAX, TransactionBody, sign_transaction
from p2p_aios.units import ZERO_HASH
from tests.mempool.pool_world import transaction
from tests.node.founders import ALICE, BOB

INTERVAL_MS = 500
FEE = 100
BYTES = 200
"""Of one transaction in a message."""
FLOODER = Source(b"flooder", b"flooder")
NEIGHBOUR = Source(b"neighbour", b"neighbour")


class Node:
    """Takes messages of valid transactions. Its blocks are final one block after their proposal."""

    def __init__(self):
        self.backlog = Backlog(INTERVAL_MS)
        self.intake = Intake(self.backlog, {CommitUpdate.TAG})
        self.checked = []
        """The source and the number of transactions of each message."""
        self._accounts = count()
        self._height, self._waiting, self._proposed = 0, [], []

    def receive(self, source, size=100):
        if self.intake.is_turn(source):
            self._check(source, size)
        else:
            self.intake.defer(source, (source, size), size * BYTES)

    def finalize(self, capacity=100):
        """Returns the number of transactions in the final block."""
        final = self._proposed
        self._height += 1
        del self._waiting[: len(final)]
        self.backlog.note_block(self._height * INTERVAL_MS, final)
        self.backlog.forget(self._height, {each.id for each in self._waiting}.__contains__)
        self.intake.note_block()
        while (message := self.intake.take_next()) is not None:
            self._check(*message)
        self._proposed = self._waiting[:capacity]
        return len(final)

    def count_of(self, source):
        return sum(size for sender, size in self.checked if sender == source)

    def _check(self, source, size):
        with self.intake.turn(source, size):
            self.checked.append((source, size))
            for _ in range(size):
                self._waiting.append(transaction(next(self._accounts), 0, FEE))
                self.backlog.add(self._waiting[-1], self._height)


def flooded(*sources):
    """A node that has got more from these sources than it can check or keep, for some blocks."""
    node = Node()
    for _ in range(NEW_BLOCKS):
        for _ in range(200 // len(sources)):
            for source in sources:
                node.receive(source)
        node.finalize()
    assert node.intake.dropped
    return node


def test_a_flood_fills_the_blocks_and_little_more_is_checked():
    node, finals = Node(), []
    for _ in range(30):
        for _ in range(100):
            node.receive(FLOODER)
        finals.append(node.finalize(capacity=1000))
    assert set(finals[20:]) == {1000}
    assert node.count_of(FLOODER) - sum(finals) == 3000
    assert node.intake.deferred_bytes <= DEFERRED_BYTES_MAX


def test_a_burst_is_deferred_in_order_and_nothing_of_it_is_lost():
    node, sizes = Node(), range(100, 120)
    for size in sizes:
        node.receive(NEIGHBOUR, size)
    assert len(node.checked) == 3
    for _ in range(20):
        node.finalize(capacity=1000)
    assert node.checked == [(NEIGHBOUR, size) for size in sizes]
    assert (node.intake.dropped, node.intake.deferred_bytes) == (0, 0)
    assert node.intake.is_turn(NEIGHBOUR)


def test_another_peer_goes_before_a_flood_however_many_origins_it_invents():
    node = flooded(*(Source(b"flooder", bytes([origin])) for origin in range(200)))
    for _ in range(10):
        node.receive(NEIGHBOUR, 1)
    node.finalize()
    assert node.count_of(NEIGHBOUR) == 10


def test_a_relay_of_a_flood_still_brings_the_messages_of_others():
    node, other = flooded(Source(b"relay", b"flooder")), Source(b"relay", b"other")
    for _ in range(10):
        node.receive(other, 1)
    node.finalize()
    assert node.count_of(other) == 10


def test_peers_share_by_transactions_and_not_by_messages():
    node = Node()
    for _ in range(40):
        for _ in range(4):
            node.receive(FLOODER, 200)
        for _ in range(40):
            node.receive(NEIGHBOUR, 20)
        node.finalize(capacity=400)
    assert 0.8 < node.count_of(FLOODER) / node.count_of(NEIGHBOUR) < 1.25


def test_only_the_peer_that_takes_the_most_space_loses_messages():
    intake = flooded(FLOODER).intake
    assert not intake.defer(NEIGHBOUR, "message", DEFERRED_BYTES_MAX // 4)
    assert intake.defer(Source(FLOODER.peer, b"invented"), "message", DEFERRED_BYTES_MAX // 4)


def test_small_messages_have_a_bound_too():
    node, room = Node(), DEFERRED_BYTES_MAX // MESSAGE_BYTES_MIN
    for _ in range(room + 5):
        node.intake.defer(FLOODER, "message", 1)
    assert node.intake.dropped == 5


def test_what_is_being_checked_has_its_place_already():
    intake = Node().intake
    with intake.turn(FLOODER, COUNT_MIN):
        assert not intake.is_turn(NEIGHBOUR)
    assert intake.is_turn(NEIGHBOUR)


def test_useless_transactions_hold_up_only_their_source_and_not_for_long():
    node = Node()
    node.intake.note_waste(FLOODER, ORIGIN_WASTE_MAX - 1 + BATCH_TRANSACTIONS_MAX, is_express=False)
    behind_it = Source(FLOODER.peer, b"other")
    for source in (FLOODER, NEIGHBOUR, behind_it):
        node.receive(source, 1)
    assert node.checked == [(NEIGHBOUR, 1), (behind_it, 1)]
    for _ in range(4):
        assert not node.count_of(FLOODER)
        node.finalize()
    assert node.count_of(FLOODER)


def test_new_origins_give_a_peer_no_more_room_for_useless_transactions():
    intake = Node().intake
    for origin in range(PEER_WASTE_MAX // 100):
        intake.note_waste(Source(b"flooder", bytes([origin])), 100, is_express=False)
    assert not intake.is_turn(FLOODER)
    assert intake.is_turn(NEIGHBOUR)


def test_what_a_client_could_submit_under_overload_is_express_until_it_is_abused():
    def signed(action, fee):
        body = TransactionBody(bytes(32), ALICE.public_key, 0, fee, 9, action)
        return sign_transaction(ALICE, body).raw

    pay, commit = Transfer(BOB.address, 7), CommitUpdate(ZERO_HASH, 0, ZERO_HASH)
    express = [signed(pay, 0), signed(pay, 110), signed(commit, FEE)]
    raws, intake = [signed(pay, FEE), *express, signed(pay, 109)], flooded(FLOODER).intake
    intake.note_waste(FLOODER, PEER_WASTE_MAX, is_express=False)
    assert intake.find_express(FLOODER, raws) == express
    intake.note_waste(FLOODER, ORIGIN_WASTE_MAX, is_express=True)
    assert intake.find_express(FLOODER, raws) == []
    assert intake.find_express(NEIGHBOUR, raws) == express
