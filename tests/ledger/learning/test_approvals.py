"""Version 3 of `learning`: tasks wait for the approval of sites, but not for sites that are off."""

from dataclasses import replace

import pytest

from p2p_aios.codec.versions import version_of
from p2p_aios.ledger.learning import tasks
from p2p_aios.ledger.learning.approvals import list_task_sites
from p2p_aios.ledger.learning.queries import GetTask
from p2p_aios.ledger.learning.records import TASK_INDEX, TASKS, RoundPhase
from p2p_aios.ledger.state import State
from p2p_aios.types.learning import CancelTask, DecideTask, DeclineSeat, is_plain_training
from p2p_aios.types.sites import DescribeSite, OfferedTable, ReportPresence
from tests.ledger.learning.test_version_2 import (
    NO_COLUMN,
    UPDATES,
    named,
    new_world,
    seated,
    start,
    view,
)
from tests.ledger.world import ALICE, BOB, PARAMS, WORKERS, make_task

FIRST, SECOND, THIRD = WORKERS
ALL = {worker.address for worker in WORKERS}
LATER = replace(NO_COLUMN, is_final=False)


def with_sites(*sites, needs_approval=True):
    world = new_world()
    assert set(
        world.do(
            *((site, DescribeSite((OfferedTable("labs", ()),), needs_approval)) for site in sites)
        )
    ) == {"ok"}
    return world


def decide(world, task, site, refusal=None):
    world.last_id(site, DecideTask(task, refusal))
    world.block()


def awaited(world, task):
    sites = list_task_sites.answer(world.state, PARAMS, GetTask(task))
    return {site.site for site in sites if site.is_awaited}


def skip_round(world, task, number):
    seats = (w for w in WORKERS if w.address in seated(world, task, number))
    world.do(*((worker, DeclineSeat(task, number, LATER)) for worker in seats))
    world.block()


def test_a_task_waits_for_all_named_sites_at_no_cost():
    world = with_sites(SECOND, THIRD)
    task = start(world, contributors=named(0, 0, 0))
    before, index = view(world, task), State(world.state).get(TASK_INDEX)
    world.blocks(20)
    assert State(world.state).get(TASK_INDEX) == index
    world.blocks(tasks.WAIT_BLOCKS_MAX)
    decide(world, task, SECOND)
    assert (view(world, task), before.phase) == (before, RoundPhase.OPEN)
    assert awaited(world, task) == {THIRD.address}
    decide(world, task, THIRD, NO_COLUMN)
    assert seated(world, task) == ALL - {THIRD.address}


@pytest.mark.parametrize(("needed", "ending"), [(2, None), (3, "too_few_workers")])
def test_after_the_last_day_it_goes_on_or_ends(monkeypatch, needed, ending):
    world = with_sites(THIRD)
    task = start(world, contributors=named(0, 0, 0), updates_min=needed)
    monkeypatch.setattr(tasks, "APPROVAL_DAYS", 0)
    world.blocks(tasks.WAIT_BLOCKS_MAX + 1)
    assert (view(world, task).ending, awaited(world, task)) == (ending, set())


def test_a_stranger_holds_up_only_a_task_that_needs_it():
    world = with_sites(THIRD)
    assert seated(world, start(world)) == ALL - {THIRD.address}
    task = start(world, BOB, updates_min=3)
    assert awaited(world, task) == {THIRD.address}
    balance, locked = world.balance(BOB.address), view(world, task).remaining
    cancel = world.transaction(BOB, CancelTask(task))
    world.block(cancel)
    assert world.balance(BOB.address) == balance + locked - cancel.body.fee


def test_a_site_joins_late_pauses_and_withdraws_for_good():
    world = with_sites(THIRD)
    task = start(world, rounds=6)
    steps = [(None, True), (LATER, False), (None, True), (NO_COLUMN, False), (None, False)]
    for number, (refusal, has_seat) in enumerate(steps):
        decide(world, task, THIRD, refusal)
        skip_round(world, task, number)
        assert (THIRD.address in seated(world, task, number + 1)) == has_seat


def test_only_who_could_get_a_seat_decides():
    world = with_sites(SECOND, THIRD)
    task = start(world, contributors=named(0, 0))
    bad, good = DecideTask(task, replace(LATER, code="No!")), DecideTask(task, None)
    codes = world.do((THIRD, good), (BOB, good), (SECOND, bad))
    assert codes == ("not_seated", "not_seated", "refusal_malformed")
    assert world.do((ALICE, CancelTask(task)), (SECOND, good)) == ("ok", "task_over")


def test_a_task_ends_as_soon_as_all_have_declined():
    world = new_world()
    task = start(world)
    world.do(*((worker, DeclineSeat(task, 0, NO_COLUMN)) for worker in WORKERS))
    world.block()
    assert view(world, task).ending == "too_few_workers"


def test_only_one_round_waits_for_a_site_that_is_off():
    world = with_sites(*WORKERS, needs_approval=False)
    other, task = start(world, BOB, commit_blocks=30), start(world, rounds=4)
    world.do((FIRST, world.commit(task, 0, UPDATES[0])), (SECOND, DeclineSeat(task, 0, LATER)))
    world.blocks(6)
    skip_round(world, task, 1)
    assert seated(world, task, 1) == seated(world, task, 2) == ALL - {THIRD.address}
    skip_round(world, other, 0)
    assert seated(world, other, 1) == ALL, "it has answered in this task"
    world.last_id(THIRD, ReportPresence())
    skip_round(world, task, 2)
    assert seated(world, task, 3) == ALL


def test_older_contributors_read_every_task_and_get_no_seat_for_a_table():
    world = with_sites(FIRST, SECOND, needs_approval=False)
    assert seated(world, start(world, purpose="Why")) == ALL
    task = start(world, purpose="Why", table="labs")
    assert seated(world, task) == ALL - {THIRD.address}
    assert version_of(State(world.state).get(TASKS, task)) == 2
    assert is_plain_training(make_task(purpose="Why"))
    assert not is_plain_training(make_task(table="labs"))
