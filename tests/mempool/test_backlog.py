"""When a node is overloaded, and which transactions it then refuses."""

import random

from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.mempool.backlog import COUNT_MIN, NEW_BLOCKS, Backlog, is_ordinary, is_overload
from p2p_aios.types.learning import CommitUpdate
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import TransactionBody, encoded_fee_and_tag, sign_transaction
from tests.mempool.pool_world import transaction
from tests.node.founders import ALICE, BOB

INTERVAL_MS = 500
PAY = Transfer(BOB.address, 7)


def signed(fee, nonce=0, expires=9):
    body = TransactionBody(bytes(32), ALICE.public_key, nonce, fee, expires, PAY)
    return sign_transaction(ALICE, body).raw


def full_backlog(fee=100):
    backlog = Backlog(INTERVAL_MS)
    for account in range(COUNT_MIN):
        assert backlog.overload() is None
        backlog.add(transaction(account, 0, fee), 0)
    return backlog


def flood(capacities):
    """Offer without end to a chain whose blocks hold so many, and are final one block later.

    Returns the size of each block, and the backlog before it.
    """
    backlog, waiting, proposed, found = Backlog(INTERVAL_MS), [], [], []
    for height, capacity in enumerate(capacities):
        while backlog.overload() is None:
            waiting.append(transaction(len(waiting), height, 100))
            backlog.add(waiting[-1], height)
        found.append((len(proposed), len(waiting)))
        del waiting[: len(proposed)]
        backlog.note_block(height * INTERVAL_MS, proposed)
        backlog.forget(height + 1, {each.id for each in waiting}.__contains__)
        proposed = waiting[:capacity]
    return found


def test_the_backlog_follows_what_the_chain_can_finalize():
    found = flood([1000] * 20 + [400] * 20)
    assert set(found[17:20]) == {(1000, 3000)}
    assert set(found[35:]) == {(400, 1200)}


def test_the_backlog_of_several_nodes_begins_with_the_room_of_all():
    assert Backlog(INTERVAL_MS, nodes=4).room() == 4 * Backlog(INTERVAL_MS).room()


def test_transactions_that_are_stuck_do_not_close_a_node_for_long():
    backlog = full_backlog()
    backlog.forget(NEW_BLOCKS - 1, lambda _: True)
    assert is_overload(backlog.overload())
    backlog.forget(NEW_BLOCKS, lambda _: True)
    assert backlog.overload() is None


def test_a_flood_locks_out_neither_a_higher_fee_nor_free_or_urgent_work():
    least, tags = full_backlog(fee=100).least_fee(), RULEBOOK.urgent_tags
    refused = [fee for fee in (0, 1, 109, 110) if is_ordinary(signed(fee), least, tags)]
    assert refused == [1, 109]
    assert not is_ordinary(signed(100), least, {Transfer.TAG})
    assert CommitUpdate.TAG in tags


def test_a_flood_that_pays_more_raises_the_fee():
    backlog = full_backlog(fee=100)
    for account in range(COUNT_MIN):
        backlog.add(transaction(account, 1, 110), 0)
    assert backlog.overload().details["least"] == 121


def test_fee_and_tag_are_read_at_any_size_and_any_bytes_are_borne():
    chance, least = random.Random(78), full_backlog().least_fee()
    for _ in range(300):
        fee, nonce, expires = (chance.getrandbits(chance.randint(1, 63)) for _ in range(3))
        assert encoded_fee_and_tag(signed(fee, nonce, expires)) == (fee, Transfer.TAG)
        assert is_ordinary(chance.randbytes(chance.randrange(200)), least, ()) in (True, False)
    assert not is_ordinary(b"garbage", least, ())
