"""Drawn validators check data cards. The owner cannot choose them, or hide what they have found."""

from collections.abc import Sequence

import pytest

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.datasets import checks
from p2p_aios.ledger.datasets.checks import (
    CHECK_PRICE,
    CHECKERS,
    CHECKS,
    CardCheck,
    CardChecker,
    CheckPhase,
    price_of_check,
)
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.scores.formula import NEWCOMER
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import DEALS
from p2p_aios.types.cardchecks import (
    SEALED_SALT_BYTES,
    CardFinding,
    CheckEnded,
    CheckersDrawn,
    OrderCheck,
    ReportCard,
    SealCard,
    card_seal,
)
from p2p_aios.types.contribution import Kind
from p2p_aios.units import ZERO_HASH, Amount, Hash
from tests.ledger.datasets.test_datasets import register
from tests.ledger.storage.columns import Cloud
from tests.ledger.storage.test_deals import start
from tests.ledger.world import ALICE, BOB, VALIDATORS

TRAIL = Hash(b"t" * 32)


@pytest.fixture(autouse=True)
def draw_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checks, "DRAWING_BLOCKS", 0)


def order(cloud: Cloud, dataset: Hash, deal: Hash, surcharge: int = CHECK_PRICE) -> str:
    action = OrderCheck(dataset, deal, bytes(SEALED_SALT_BYTES), Amount(surcharge))
    (code,) = cloud.world.do((ALICE, action))
    return code


def check_of(cloud: Cloud, dataset: Hash) -> CardCheck:
    return State(cloud.world.state).require(CHECKS, dataset)


def drawn(cloud: Cloud, dataset: Hash) -> list[KeyPair]:
    named = [each.validator for each in check_of(cloud, dataset).drawn]
    return [each for each in VALIDATORS if each.address in named]


def seal(cloud: Cloud, key: KeyPair, report: ReportCard) -> SealCard:
    found = (report.finding, report.trail, report.salt)
    dataset = report.dataset
    return SealCard(dataset, card_seal(cloud.world.chain_id, dataset, key.address, *found))


def refusals(cloud: Cloud, *said: tuple[KeyPair, SealCard | ReportCard]) -> list[str]:
    """One block with what validators say for free. Returns the codes of what is not allowed."""
    built = cloud.world.build([cloud.world.free(key, action) for key, action in said])
    cloud.world.block(*built.transactions)
    return [error.code for _, error in built.rejected]


def start_check(count: int = 1) -> tuple[Cloud, list[Hash], Hash]:
    """Some datasets in one file, and a check of the first one."""
    cloud = start()
    datasets = [register(cloud.world, ALICE, f"data {number}") for number in range(count)]
    deal = cloud.order(ALICE, epochs=900)
    assert order(cloud, datasets[0], deal) == "ok"
    return cloud, datasets, deal


def reputations(cloud: Cloud, keys: Sequence[KeyPair]) -> list[int]:
    state = State(cloud.world.state)
    found = [contribution_of(state, key.address).reputations for key in keys]
    return [next((r.level for r in each if r.kind is Kind.DECISIONS), -1) for each in found]


def is_credited(cloud: Cloud, key: KeyPair) -> bool:
    """Whether it has earned Pash for a decision, in this epoch or in the last one."""
    found = contribution_of(State(cloud.world.state), key.address)
    scores = (*found.scores, *(found.payout.scores if found.payout else ()))
    return any(each.kind is Kind.DECISIONS for each in scores)


def test_only_the_owner_orders_a_check_and_the_chain_draws_the_validators() -> None:
    cloud, (dataset,), deal = start_check()
    assert check_of(cloud, dataset).drawn == ()
    assert order(cloud, register(cloud.world, BOB, "foreign"), deal) == "not_the_owner"
    assert order(cloud, dataset, deal) == "check_open"
    assert len(drawn(cloud, dataset)) == CHECKERS
    outside = next(each for each in VALIDATORS if each not in drawn(cloud, dataset))
    assert refusals(cloud, (outside, SealCard(dataset, ZERO_HASH))) == ["not_drawn"]


def test_a_check_costs_as_much_as_there_is_to_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """One AIOS for each 256 MiB that is begun. Here, for a part of the file."""
    assert [price_of_check(leaves, 4) for leaves in (1, 1 << 16, (1 << 16) + 1)] == [
        *(CHECK_PRICE, CHECK_PRICE, 2 * CHECK_PRICE)
    ]
    cloud = start()
    dataset, deal = register(cloud.world, ALICE, "large"), cloud.order(ALICE, epochs=900)
    size = State(cloud.world.state).require(DEALS, deal)
    monkeypatch.setattr(checks, "PRICED_KIB", size.leaves * size.needed - 1)
    assert order(cloud, dataset, deal) == "surcharge_too_low"
    assert order(cloud, dataset, deal, 2 * CHECK_PRICE) == "ok"


def test_who_copies_or_guesses_a_finding_earns_nothing() -> None:
    cloud, (dataset,), _ = start_check()
    cloud.world.block()
    checkers = drawn(cloud, dataset)
    honest = ReportCard(dataset, CardFinding.WRONG_CARD, TRAIL, ZERO_HASH)
    guess = ReportCard(dataset, CardFinding.WRONG_CARD, ZERO_HASH, ZERO_HASH)
    reports = [*zip(checkers, (honest, honest, guess), strict=True)]
    assert refusals(cloud, reports[0]) == ["check_over"], "others could copy it"
    seals = [(key, seal(cloud, key, report)) for key, report in reports]
    assert refusals(cloud, *seals) == []
    assert refusals(cloud, (checkers[2], honest)) == ["seal_mismatch"]
    assert refusals(cloud, *reports) == []
    assert cloud.world.found(CheckEnded)[0].paid == CHECK_PRICE
    assert refusals(cloud, reports[0]) == ["check_over"]
    right, also, guessed = reputations(cloud, checkers)
    assert right == also > NEWCOMER
    assert guessed == -1, "two of three cannot harm the third one"
    assert [is_credited(cloud, key) for key in checkers] == [True, True, False]
    findings = [each.finding for each in check_of(cloud, dataset).checkers]
    assert findings == [CardFinding.WRONG_CARD] * 3


def test_what_everybody_can_guess_earns_nothing() -> None:
    """Else all validators could say without reading that the data is damaged."""
    cloud, (dataset,), _ = start_check()
    cloud.world.block()
    checkers = drawn(cloud, dataset)
    lazy = ReportCard(dataset, CardFinding.OTHER_DATA, ZERO_HASH, ZERO_HASH)
    assert refusals(cloud, *((key, seal(cloud, key, lazy)) for key in checkers)) == []
    assert refusals(cloud, *((key, lazy) for key in checkers)) == []
    assert check_of(cloud, dataset).phase is CheckPhase.OVER
    assert [is_credited(cloud, key) for key in checkers] == [False] * 3


def test_another_check_draws_others_and_forgets_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p_aios.ledger.datasets.checks.SEALING_BLOCKS", 5)
    monkeypatch.setattr("p2p_aios.ledger.datasets.checks.REPORTING_BLOCKS", 2)
    cloud, (dataset,), deal = start_check()
    cloud.live(1)
    first, (key, *_) = check_of(cloud, dataset), drawn(cloud, dataset)
    report = ReportCard(dataset, CardFinding.RIGHT, TRAIL, ZERO_HASH)
    assert refusals(cloud, (key, seal(cloud, key, report))) == []
    while check_of(cloud, dataset).phase is CheckPhase.SEALING:
        cloud.live(1)
    assert refusals(cloud, (key, report)) == [], "nobody waits for silent validators"
    assert check_of(cloud, dataset).phase is CheckPhase.OVER
    assert reputations(cloud, [key]) == [-1], "one of three is no majority"
    assert order(cloud, dataset, deal) == "ok"
    cloud.live(1)
    (event,) = cloud.world.found(CheckersDrawn)
    after = check_of(cloud, dataset)
    found = {each.validator: each.finding for each in after.checkers}
    assert len(found) == len(after.checkers) == len(VALIDATORS)
    assert found[key.address] is CardFinding.RIGHT
    assert after.drawn == tuple(map(CardChecker, event.validators))
    silent = tuple(each for each in first.silent if each != key.address)
    assert event.validators[1:] == silent, "only one of the four is new, so these are asked again"


def test_a_check_costs_nothing_if_all_validators_have_answered_before() -> None:
    cloud, (dataset,), deal = start_check()
    report = ReportCard(dataset, CardFinding.RIGHT, TRAIL, ZERO_HASH)
    for is_first in (True, False):
        assert is_first or order(cloud, dataset, deal) == "ok"
        cloud.world.block()
        checkers = drawn(cloud, dataset)
        assert refusals(cloud, *((key, seal(cloud, key, report)) for key in checkers)) == []
        assert refusals(cloud, *((key, report) for key in checkers)) == []
    assert len(check_of(cloud, dataset).checkers) == len(VALIDATORS)
    assert order(cloud, dataset, deal) == "ok"
    cloud.world.block()
    assert cloud.world.found(CheckEnded) == [
        CheckEnded(dataset, ALICE.address, refunded=CHECK_PRICE, paid=Amount(0))
    ]


def test_many_orders_keep_nobody_out_who_pays_more(monkeypatch: pytest.MonkeyPatch) -> None:
    """But somebody always pays for the work that has begun. Else the owner of all these orders
    could replace one with another, and validators would work for nothing."""
    monkeypatch.setattr("p2p_aios.ledger.datasets.checks.CHECKS_OPEN_MAX", 2)
    cloud, (first, second, third), deal = start_check(3)
    assert order(cloud, second, deal, 2 * CHECK_PRICE) == "ok"
    assert order(cloud, third, deal, 2 * CHECK_PRICE) == "checks_full"
    assert order(cloud, third, deal, 2 * CHECK_PRICE + 1) == "ok"
    assert cloud.world.found(CheckEnded) == [
        CheckEnded(first, ALICE.address, refunded=CHECK_PRICE, paid=CHECK_PRICE)
    ]
    assert check_of(cloud, first).phase is CheckPhase.OVER
    assert check_of(cloud, third).surcharge == CHECK_PRICE + 1
    assert len(drawn(cloud, second)) == CHECKERS
