"""The choices of a confidential buyer, its draws, and its journal, without a network."""

import math
from dataclasses import replace
from random import Random

import pytest

from compute.sdk.batches import BatchTerms, Confidentiality
from compute.sdk.buying.core import draw, pricing, results, seats
from compute.sdk.buying.core.book import OrderBook
from compute.sdk.buying.core.course import Course
from compute.sdk.buying.core.records import Order, PartStart
from compute.sdk.buying.core.state import Buyer, Goal, Seating
from compute.sdk.buying.journal import BatchCost, PartEntry, open_part_journal
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.types.confidential import UNPAID_MAX

A = b"a" * 20


def offer(number, bond=1, **changes):
    return replace(BatchOffer(bytes([number]) * 20, A, 1, 0, 0, 0, 0, bond=bond), **changes)


@pytest.fixture
def lots():
    return draw.WorkerDraw(Random(1).random)


@pytest.mark.parametrize(
    "choices",
    [
        *({"check": check} for check in (-0.1, 1.1, math.nan, "1", True)),
        {"may_dispute": False},
        {"workers": (A, A), "twice": True},
        {"workers": ("aios1",)},
    ],
)
def test_unfit_choices_are_refused(choices):
    with pytest.raises(Invalid, match="arguments_malformed"):
        Confidentiality(**choices)


def test_a_sample_is_rounded_up():
    counts = [Confidentiality(check=it).count_sample(100) for it in (0, 1e-12, 1 / 64, 0.07, 1)]
    assert counts == [0, 1, 2, 7, 100]


@pytest.mark.parametrize("seed", range(20))
def test_the_sample_of_a_batch_is_shared_whole_and_evenly(seed):
    chance = Random(seed)
    rows = [chance.choice([1, 1, 7, 64, 1000]) for _ in range(chance.randint(1, 200))]
    sample = Confidentiality(check=chance.choice([None, 0, 0.3, 1])).count_sample(sum(rows))
    shares = draw.share_sample(rows, sample, bytes([seed]))
    assert sum(shares) == sample
    for share, size in zip(shares, rows, strict=True):
        assert abs(share - sample * size / sum(rows)) < 1


def test_each_part_of_one_row_is_as_likely_to_be_checked():
    drawn = [draw.share_sample([1] * 8, 1, secret.to_bytes(2)).index(1) for secret in range(4000)]
    assert all(430 < drawn.count(part) < 570 for part in range(8))


def test_free_workers_are_drawn_by_bond(lots):
    workers = [offer(0, 3), offer(1), offer(2, 99, held=1), offer(3, 99, unpaid=UNPAID_MAX)]
    drawn = [lots.draw_free(workers)[0] for _ in range(2000)]
    assert [round(drawn.count(worker) / 500) for worker in workers] == [3, 1, 0, 0]


def test_idle_accounts_get_both_copies_no_more_often_than_by_their_bonds(lots):
    workers = [offer(0), offer(1), offer(2, 9, held=1), offer(3, 9, held=1)]
    # Asking again changes nothing. By their bonds, they get 1 of 190 parts.
    won = {n for _ in range(10) for n in range(1900) if lots.draw_blindly(n, workers, 2, 0)}
    assert 3 < len(won) < 20


def test_no_part_waits_for_ever_for_a_worker_of_other_buyers(lots):
    workers = [offer(0), offer(1), offer(2, 10**9, held=1)]
    assert not any(lots.draw_blindly(0, workers, 2, now_s) for now_s in (0, 0, 1))
    assert set(lots.draw_blindly(0, workers, 2, draw.REDRAWING_S)) == set(workers[:2])


def test_the_first_worker_that_lets_a_trial_wait_loses_its_seat(lots, monkeypatch):
    def let_wait(number, prompt, busy):
        """One copy has come, and its time runs out. Returns the workers of the next part."""
        orders = [
            Order(bytes([number]) * 32, number, prompt.address, 1, 0, b"", output=b"cid"),
            Order(bytes([number + 9]) * 32, number, busy.address, 1, 0, b""),
        ]
        buyer.book = OrderBook([PartEntry(0, 1, 1)] * 3, orders, {}, 0, is_confidential=True)
        buyer.check = None
        results.check_more(buyer)
        assert buyer.check.sample_rows == 1
        present = pricing.list_present(buyer, workers)
        return set(seats.draw_seats(buyer, course, number + 1, present, may_queue=True))

    monkeypatch.setattr(Buyer, "is_urgent", lambda *_: True)
    first, second, third = workers = [offer(number) for number in range(3)]
    course = Course(b"id", [PartStart(part, 0, part, part or None) for part in range(3)], {}, 1)
    seating = Seating(9, workers=[first.address, second.address], draws=2)
    terms = BatchTerms(confidential=Confidentiality(check=0, twice=True))
    buyer = Buyer(None, terms, None, None, lots, Goal.BUY, course=course, seatings=[seating])
    assert let_wait(0, first, second) == {first, third}
    buyer.missed_s.clear()
    assert let_wait(1, first, third) == {first, third}


def test_joined_changes_are_stored_all_or_not_at_all(tmp_path):
    def change(journal):
        with journal.together():
            journal.add_cost(paid=1, fees=2, locked=3)
            journal.note(0, b"results", job=bytes(32))
            raise KeyboardInterrupt

    with open_part_journal(tmp_path / "parts") as journal:
        journal.begin(b"id", [PartEntry(0, 1, 1)])
        with pytest.raises(KeyboardInterrupt):
            change(journal)
        assert (journal.cost(), journal.fetched_parts) == (BatchCost(0, 0, 0), 0)
        assert not journal.read("results", 0)
