"""What a part of a training pays beside workers with different bonds and lowest prices."""

from dataclasses import replace

import pytest

from compute.fitting.api import FitOptions
from compute.planning.training_job import plan_training
from compute.sdk.buying.prices import JobTariff
from compute.sdk.buying.trial_prices import (
    TrainingTerms,
    describe_narrow_draw,
    write_training_order,
)
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.params import MAINNET
from p2p_aios.units import AIOS, parse_amount


def offer(bond=10, capacity=3, price="0"):
    plain = BatchOffer(b"", b"", capacity, 0, 0, bond * AIOS // (2 * capacity), 0)
    return replace(plain, price_min=parse_amount(price))


@pytest.fixture(scope="module")
def pay(tmp_path_factory):
    file = tmp_path_factory.mktemp("rows") / "rows.csv"
    file.write_text("x,y\n" + "".join(f"{n % 17}.5,{n * 7 % 31}.5\n" for n in range(200)))
    plan, tariff = plan_training(file, FitOptions(label="y")), JobTariff(MAINNET, FIRST_EDITIONS)

    def choose(*workers, price=None):
        terms = TrainingTerms(price and parse_amount(price))
        return write_training_order(plan, plan.trials[0], terms, tariff, workers).payment

    return choose


@pytest.mark.parametrize("usual", [offer(), offer(capacity=64)])
def test_dear_strangers_do_not_change_the_default(pay, usual):
    assert pay(usual, usual, *3 * [offer(1000, price="1")]) == pay(usual, usual)


@pytest.mark.parametrize(
    ("asked", "price", "enough"),
    [
        (("0", "0.5", "1"), None, "0.5"),
        (("0.3", "0.4"), "0.35", "0.4"),
        (("0", "0"), "0", "0.01019201"),
    ],
)
def test_a_refusal_names_the_lowest_price_that_fills_both_seats(pay, asked, price, enough):
    workers = [offer(price=lowest) for lowest in asked]
    with pytest.raises(Invalid, match=f"price_too_low.*--price {enough} would do"):
        pay(*workers, price=price)
    assert pay(*workers, price=enough) == parse_amount(enough)


def test_more_workers_do_not_change_the_default(pay):
    assert pay(*1000 * [offer()]) == pay(offer(), offer())


def test_no_price_is_advised_that_a_bond_does_not_cover(pay):
    with pytest.raises(Invalid, match="no --price suits two workers"):
        pay(offer(), offer(100, price="5"))


def test_a_high_price_warns_that_it_leaves_small_bonds_with_few_places():
    workers = 2 * [offer(10, 1)] + 3 * [offer(32, 16)]
    warning = describe_narrow_draw(workers, parse_amount("1.5"))
    assert "83 % of the bonded coins" in warning
    assert "lower --price" in warning
    assert describe_narrow_draw(workers, AIOS) == ""


def test_a_low_price_warns_only_if_it_excludes_more_than_half():
    workers = [offer(12), offer(12), offer(24, price="1")]
    assert describe_narrow_draw(workers, AIOS // 2) == ""
    assert "higher --price" in describe_narrow_draw(workers[1:], AIOS // 2)
