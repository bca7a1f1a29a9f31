"""An owner cannot cheaply register the same data again, until the chain draws friends."""

import pytest

from p2p_aios.ledger.datasets import checks
from p2p_aios.ledger.datasets.checks import CHECK_DEPOSIT, CHECK_PRICE, CheckPhase
from p2p_aios.types.cardchecks import CardFinding, CheckEnded, ReportCard
from p2p_aios.units import ZERO_HASH, Hash
from tests.ledger.datasets.test_checks import TRAIL, check_of, drawn, order, refusals, seal
from tests.ledger.datasets.test_datasets import register
from tests.ledger.storage.columns import Cloud
from tests.ledger.world import ALICE, World

RIGHT, WRONG, OTHER = CardFinding


@pytest.fixture
def cloud(monkeypatch: pytest.MonkeyPatch) -> Cloud:
    monkeypatch.setattr(checks, "SEALING_BLOCKS", 2)
    monkeypatch.setattr(checks, "DRAWING_BLOCKS", 0)
    return Cloud(World(), ())


def answer(cloud: Cloud, dataset: Hash, *findings: CardFinding) -> None:
    """The first drawn validators find this. The others are silent."""
    cloud.world.block()
    reports = [
        (key, ReportCard(dataset, finding, TRAIL, ZERO_HASH))
        for key, finding in zip(drawn(cloud, dataset), findings, strict=False)
    ]
    assert refusals(cloud, *((key, seal(cloud, key, each)) for key, each in reports)) == []
    cloud.world.blocks(2)
    assert refusals(cloud, *reports) == []
    assert check_of(cloud, dataset).phase is CheckPhase.OVER


def spent_since(cloud: Cloud, balance: int) -> int:
    """Without the small change for fees."""
    return (balance - cloud.world.balance(ALICE.address)) // CHECK_PRICE * CHECK_PRICE


@pytest.mark.parametrize("friends", range(4))
@pytest.mark.parametrize("others", [(), (WRONG,) * 3, (OTHER,) * 3])
def test_each_draw_with_too_few_friends_costs_a_deposit(
    cloud: Cloud, friends: int, others: tuple[CardFinding, ...]
) -> None:
    deal = cloud.order(ALICE, epochs=900)
    balance = cloud.world.balance(ALICE.address)
    for _ in range(2):
        dataset = register(cloud.world, ALICE, "the same data")
        assert order(cloud, dataset, deal) == "ok"
        answer(cloud, dataset, *(RIGHT,) * friends, *others)
    assert spent_since(cloud, balance) == 2 * (CHECK_PRICE + CHECK_DEPOSIT * (friends < 2))


@pytest.mark.parametrize(("first", "lost"), [(0, CHECK_DEPOSIT), (1, 0), (3, 0)])
def test_a_further_check_needs_no_deposit_and_all_who_were_drawn_count(
    cloud: Cloud, first: int, lost: int
) -> None:
    """So silent validators do not rob an honest owner, and one late friend frees nothing."""
    deal, dataset = cloud.order(ALICE, epochs=900), register(cloud.world, ALICE, "data")
    balance = cloud.world.balance(ALICE.address)
    for confirming in (first, 1):
        assert order(cloud, dataset, deal) == "ok"
        answer(cloud, dataset, *(RIGHT,) * confirming)
    assert spent_since(cloud, balance) == 2 * CHECK_PRICE + lost


@pytest.mark.parametrize("checkers_max", [3, 15])
@pytest.mark.parametrize("failures", [1, 6])
@pytest.mark.parametrize("is_displaced", [False, True])
def test_checks_that_ended_without_an_answer_do_not_lose_the_deposit(
    cloud: Cloud,
    monkeypatch: pytest.MonkeyPatch,
    checkers_max: int,
    failures: int,
    is_displaced: bool,
) -> None:
    monkeypatch.setattr(checks, "CHECKS_OPEN_MAX", 1)
    monkeypatch.setattr(checks, "CHECKERS_MAX", checkers_max)
    dataset, other = (register(cloud.world, ALICE, name) for name in ("data", "other"))
    for number in range(failures):
        deal = cloud.order(ALICE, str(number), epochs=900)  # Without providers, it ends soon.
        assert order(cloud, dataset, deal) == "ok"
        if is_displaced:
            assert order(cloud, other, deal, 3 * CHECK_PRICE) == "ok"
        answer(cloud, dataset)
    assert check_of(cloud, dataset).deposit == CHECK_DEPOSIT
    assert order(cloud, dataset, deal) == "ok"
    answer(cloud, dataset, RIGHT, RIGHT, RIGHT)
    assert [ended.refunded for ended in cloud.world.found(CheckEnded)] == [CHECK_DEPOSIT]


def test_an_owner_cannot_free_the_deposit_by_displacing_the_check(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(checks, "CHECKS_OPEN_MAX", 1)
    deal = cloud.order(ALICE, epochs=900)
    first, second = (register(cloud.world, ALICE, "the same data") for _ in range(2))
    balance = cloud.world.balance(ALICE.address)
    assert order(cloud, first, deal) == order(cloud, second, deal, 3 * CHECK_PRICE) == "ok"
    assert check_of(cloud, first).phase is CheckPhase.OVER
    assert spent_since(cloud, balance) == 3 * CHECK_PRICE + 2 * CHECK_DEPOSIT


def test_friends_who_lead_some_blocks_cannot_foresee_the_draw() -> None:
    """Else the owner would register many copies, and pay only for the one with the best draw."""
    seeds = set()
    for stranger_at in (None, 0, 10):
        cloud = Cloud(World(), ())
        dataset = register(cloud.world, ALICE, "data")
        assert order(cloud, dataset, cloud.order(ALICE, epochs=900)) == "ok"
        for number in range(checks.DRAWING_BLOCKS + 1):
            cloud.world.block(proposer=int(number == stranger_at))
        seeds.add(check_of(cloud, dataset).seed)
    assert len(seeds) == 3
