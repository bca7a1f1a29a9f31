"""Seeded walks over members, tasks and studies. `World` audits the supply after each block."""

from random import Random

import pytest

from p2p_aios.ledger.compute.workers import registered_workers
from p2p_aios.ledger.governance import power
from p2p_aios.ledger.governance.records import dao_of
from p2p_aios.ledger.learning.approvals import TASK_APPROVALS, list_task_sites
from p2p_aios.ledger.learning.queries import GetTask
from p2p_aios.ledger.learning.records import TASKS, TaskStatus
from p2p_aios.ledger.membership import naming, records
from p2p_aios.ledger.membership.queries import list_invitations, list_members
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import lists
from p2p_aios.ledger.studies.records import SITE_OFFERS, SITE_PRESENCES, STUDIES
from p2p_aios.types import learning, membership
from p2p_aios.types.compute import JobKind, RegisterWorker, RetireWorker
from p2p_aios.types.governance import DelegateVotes
from p2p_aios.types.learning_events import RoundOpened
from p2p_aios.types.sites import DescribeSite, ReportPresence
from tests.ledger.membership.test_private import NORTH, RESEARCHER, SITE, WEST, with_sites
from tests.ledger.studies import sites
from tests.ledger.world import ALICE, BOB, VALIDATORS, WORKER_BOND, WORKERS, list_tasks, make_task

GUESTS = (ALICE, BOB, WEST, *WORKERS)
EVERYBODY = (*GUESTS, *VALIDATORS[:3])


def list_studies(state):
    numbers = range(1, lists.count_of(state, lists.ALL) + 1)
    return [state.require(STUDIES, lists.listed(state, lists.ALL, number)) for number in numbers]


def choose_moves(world, random):
    """Each is a list of actions with their senders. Many of them fail."""
    pick, is_yes = random.choice, random.random() < 0.6
    guest, site, name = pick(GUESTS), pick(WORKERS), pick("ABCDEF")
    yield [(it, membership.DecideMembership((guest.address,), is_yes)) for it in VALIDATORS[:3]]
    yield [(pick(VALIDATORS), world.terms(name, pick((SITE, RESEARCHER)), blocks=8))]
    yield [(guest, pick((membership.NameMember(name), DelegateVotes(pick(EVERYBODY).address))))]
    yield [(site, RegisterWorker(NORTH.address, 2, (JobKind.TRAIN,), WORKER_BOND))]
    yield [(site, pick((RetireWorker(), ReportPresence(), *[DescribeSite((), is_yes)] * 4)))]
    yield [(ALICE, pick((make_task(), sites.request(blocks=pick((2, 40))))))]
    terms = world.read(list_invitations)[-1].terms
    yield [(guest, world.acceptance(guest, terms))]
    for task in list_tasks(world.state)[:2]:
        refusal = None if is_yes else learning.SeatRefusal("no", "", pick((True, False)))
        yield [(site, learning.DecideTask(task.id, refusal))]
        yield [(site, learning.CommitUpdate(task.id, task.round, task.id))]
    for study in list_studies(State(world.state))[-1:]:
        yield [(it, sites.join(study.id)) for it in WORKERS]
        yield [(it, sites.sign(world.chain_id, study, it)) for it in WORKERS]


def check_members(world, state):
    view = world.read(list_members)
    names = [naming.name_key(it.name, it.roles) for it in view.named if not it.is_removed]
    assert len(names) == len(set(names))
    assert list(view.members) == sorted(set(view.members))
    assert {worker.address for worker in registered_workers(state)} <= set(view.members)
    for key in EVERYBODY:
        if key.address not in view.members:
            assert world.reads(key) != view.is_private
            assert not power.own_influence(state, key.address)
    total = sum(power.power_now(state, key.address) for key in EVERYBODY)
    assert total == int.from_bytes(dao_of(state).total)


def check_work(world, before, state):
    for opened in world.found(RoundOpened):
        task, approved = before.require(TASKS, opened.task), before.get(TASK_APPROVALS, opened.task)
        assert records.may_submit(before, task.submitter)
        for site in opened.seats:
            seen = before.get(SITE_PRESENCES, site)
            assert site not in task.declined
            assert not (seen and seen.needs_approval) or site in approved.sites
    for task in list_tasks(world.state):
        list_task_sites.answer(world.state, world.params, GetTask(task.id))
        assert task.status is not TaskStatus.FINISHED or not state.get(TASK_APPROVALS, task.id)
    running = [study for study in list_studies(state) if study.status.is_open]
    assert all(study.deadline > world.height for study in running)
    for site in WORKERS:
        assert state.require(SITE_OFFERS, site.address).open == tuple(it.id for it in running)
        assert world.reads(site) or not running


@pytest.mark.parametrize("seed", range(3))
def test_no_order_of_actions_stops_the_chain_or_breaks_a_rule(seed):
    world, random = with_sites(is_private=seed % 3 > 0), Random(seed)
    for _ in range(80):
        moves = random.sample(list(choose_moves(world, random)), 3)
        actions = dict(pair for move in moves for pair in move)
        before = State(dict(world.state))
        world.block(*world.build([world.transaction(*it) for it in actions.items()]).transactions)
        check_members(world, State(world.state))
        check_work(world, before, State(world.state))
