"""Seeded worlds: the invariants of `tests.sim.buyer.invariants` hold in every one of them.

After a change of the buyer, try more: `python -m tests.sim.buyer --first 1000 --worlds 5000`.
The second half of this file puts faults back into the buyer, and shows that the worlds find them.
"""

from dataclasses import replace

import pytest

from compute.sdk.buying.core import messages as m
from compute.sdk.buying.core import pricing, results, settling, step
from compute.sdk.buying.core.book import OrderBook
from compute.sdk.buying.core.records import Order
from p2p_aios.errors import Invalid
from tests.sim.buyer import toy
from tests.sim.buyer.chain import small_limits
from tests.sim.buyer.conditions import Bound, Character, Conditions, Faults, Kind, draw_conditions
from tests.sim.buyer.invariants import Violation
from tests.sim.buyer.world import run_world

WORLDS_TOGETHER = 50
SEARCHED_WORLDS = 10_000
"""A fault that is put back must show in so many worlds."""


@pytest.fixture(autouse=True)
def limits():
    with small_limits():
        yield


@pytest.mark.parametrize("first", range(0, 300, WORLDS_TOGETHER))
def test_drawn_worlds_keep_every_promise(first):
    for seed in range(first, first + WORLDS_TOGETHER):
        run_world(draw_conditions(seed))


@pytest.mark.parametrize("kind", Kind)
def test_without_faults_one_run_does_the_job_for_its_quote(kind):
    honest = (Character.HONEST,) * 3
    assert run_world(Conditions(0, kind, (3, 2), honest, bound=Bound.QUOTE)).ends == [""]


@pytest.mark.parametrize("seed", range(5))
def test_a_seed_repeats_its_world(seed):
    first, second = [], []
    run_world(draw_conditions(seed), first.append)
    run_world(draw_conditions(seed), second.append)
    assert first == second
    assert any("< Submit" in line for line in first)


def find_violation(invariant, is_likely=lambda _conditions: True):
    """Run the drawn worlds until one breaks this invariant, and say how. Empty if none does.

    is_likely: the other worlds are skipped, to save time.
    """
    for conditions in filter(is_likely, map(draw_conditions, range(SEARCHED_WORLDS))):
        try:
            run_world(conditions)
        except Violation as violation:
            if violation.invariant == invariant:
                return "\n".join([str(violation), *violation.__notes__])
    return ""


def test_the_worlds_find_a_check_that_crashes_on_a_malformed_result(monkeypatch):
    """The real mend lies outside the core: `RowTask.find_failed` counts such a row as unsound.

    So this puts the fault into the toy check. It shows that the worlds notice what follows from it,
    and does not test that mend.
    """
    read_output = toy.read_output

    def read_or_crash(job, output):
        if (results := read_output(job, output)) is None:
            raise Invalid("internal_error", "int too large to convert to float")
        return results

    monkeypatch.setattr(toy, "read_output", read_or_crash)
    assert "ends with internal_error" in find_violation("ending")


def test_the_worlds_find_an_output_that_is_too_large_to_be_accused(monkeypatch):
    """The buyer takes it, and the node's refusal of the evidence ends each run.

    The node has a mend of its own. That of the worlds lacks it, as one of AIOS 0.14.0 does.
    """
    hear = step._hear

    def end_on_refusal(buyer, event):
        if isinstance(event, m.OutputRefused):
            return buyer.finish(Invalid("blob_too_large", "the node refuses the evidence"))
        return hear(buyer, event)

    monkeypatch.setattr(Order, "admits", lambda *_: True)
    monkeypatch.setattr(step, "_hear", end_on_refusal)
    assert "ends with blob_too_large" in find_violation("ending")


def test_the_worlds_find_a_bound_that_reserves_only_one_dispute(monkeypatch):
    both_fees = pricing._defending_fee

    def one_fee(buyer, order):
        higher_fee = max(buyer.encryption.accusing_fee, buyer.tariff.demanding_fee)
        return min(both_fees(buyer, order), higher_fee)

    def is_tight(conditions):
        is_bound = conditions.kind.is_confidential and conditions.bound is Bound.QUOTE
        return is_bound and Character.SHY_LIAR in conditions.workers and len(conditions.rows) == 1

    monkeypatch.setattr(pricing, "_defending_fee", one_fee)
    assert "has passed unused" in find_violation("accusation", is_tight)


def test_the_worlds_find_a_part_that_is_paid_twice(monkeypatch):
    """A run that goes on from the journal overlooks the orders that are still open."""

    def list_own_copies(book, number):
        return [order for order in list_copies(book, number) if order.job not in book.inherited]

    def load(book, *arguments, **keywords):
        load_all(book, *arguments, **keywords)
        book.inherited = set(book.orders)

    list_copies, load_all = OrderBook.list_copies, OrderBook.__init__
    monkeypatch.setattr(OrderBook, "__init__", load)
    monkeypatch.setattr(OrderBook, "list_copies", list_own_copies)
    assert "python -m tests.sim.buyer --seed " in find_violation("paid twice")


def test_the_worlds_find_an_order_that_is_given_up_while_it_can_still_come(monkeypatch):
    hear = step._hear

    def give_up_early(buyer, event):
        if isinstance(event, m.Seen):
            void = dict.fromkeys(event.lacking, m.Outcome(is_included=False))
            event = replace(event, outcomes={**event.outcomes, **void}, lacking=())
        return hear(buyer, event)

    monkeypatch.setattr(step, "_hear", give_up_early)
    assert "is spent, but the journal has" in find_violation("cost")


def test_the_worlds_find_an_accusation_of_a_right_row(monkeypatch):
    accuse = settling.accuse

    def accuse_first_row(buyer, action):
        accuse(buyer, replace(action, accusation=replace(action.accusation, row=0)))

    monkeypatch.setattr(settling, "accuse", accuse_first_row)
    assert "is accused of a right row" in find_violation("accusation")


def test_the_worlds_find_the_results_of_a_liar_that_are_kept(monkeypatch):
    monkeypatch.setattr(results, "_drop_liar", lambda buyer, liar: buyer.known_liars.add(liar))
    assert "results that were found wrong" in find_violation("rows")


def test_a_node_that_is_behind_does_not_make_the_buyer_pay_again():
    """It shows paid parts as open. The chain would refuse each further payment, and end the run."""
    honest, faults = (Character.HONEST,), Faults(old_height=0.5)
    for seed in range(20):
        batch = Conditions(seed, Kind.CONFIDENTIAL_BATCH, (2,), honest, looks_often=True)
        trace = []
        run_world(replace(batch, faults=faults, calm_height=60), trace.append)
        _, paid, later = "\n".join(trace).partition("Outcome(is_included=True)")
        assert paid
        assert later.count("< Sign(") == 0
