"""What became of a transaction, and when it is told of again."""

from p2p_aios.mempool.outcomes import RENEW_BLOCKS, Outcomes, Renewals
from p2p_aios.units import Height
from tests.mempool.pool_world import BYTES, transaction


def test_it_is_void_once_its_nonce_went_to_another() -> None:
    outcomes, ours, rival = Outcomes(), transaction(1, 0), transaction(1, 0, salt=1)
    for each in (ours, rival, transaction(1, 1), transaction(2, 0)):
        outcomes.watch(each)
    outcomes.settle([rival])
    assert outcomes.find(rival.id) is None, "the chain tells of that"
    found = outcomes.find(ours.id)
    assert found is not None
    assert (found.replaced_by, found.is_void(Height(0))) == (rival.id, True)
    others = [outcomes.find(each.id) for each in (transaction(1, 1), transaction(2, 0))]
    assert [each is not None and each.is_void(Height(0)) for each in others] == [False, False]


def test_it_is_void_after_its_last_height() -> None:
    outcomes, item = Outcomes(), transaction(1, 0, expires=20)
    outcomes.watch(item)
    found = outcomes.find(item.id)
    assert found is not None
    assert [found.is_void(Height(height)) for height in (19, 20)] == [False, True]


def test_the_oldest_are_forgotten_first() -> None:
    for outcomes in (Outcomes(count_max=2), Outcomes(bytes_max=2 * BYTES)):
        items = [transaction(1, 0, salt=salt) for salt in range(4)]
        for each in items:
            outcomes.watch(each)
        assert [outcomes.find(each.id) is not None for each in items] == [False, False, True, True]
        outcomes.settle([items[3]])
        outcomes.settle([transaction(1, 0, salt=9)])
        assert len(outcomes) == 1


def test_renewals_come_due_after_their_pause_and_once() -> None:
    renewals, items = Renewals(), [transaction(sender, 0).id for sender in range(3)]
    for number, id in enumerate(items):
        renewals.watch(id, Height(number))
    renewals.watch(items[0], Height(5))
    assert renewals.take_due(Height(RENEW_BLOCKS - 1)) == {}
    assert list(renewals.take_due(Height(RENEW_BLOCKS + 1))) == items[:2]
    assert renewals.take_due(Height(10**6)) == {items[2]: RENEW_BLOCKS, items[0]: RENEW_BLOCKS}
    assert len(renewals) == 0
