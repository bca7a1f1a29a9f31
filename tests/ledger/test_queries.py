"""What the ledger's queries answer, in every phase."""

from typing import Any

import pytest

from p2p_aios.codec import cbor
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.agents import queries as agents
from p2p_aios.ledger.chapters import FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.compute.queries import (
    GetJob,
    ListJobs,
    ListWorkers,
    get_job,
    list_jobs,
    list_workers,
)
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.ledger.compute.trainings.lineage import get_training_model
from p2p_aios.ledger.compute.trainings.progress import get_training_progress
from p2p_aios.ledger.compute.trainings.queries import get_training
from p2p_aios.ledger.contracts import queries as contracts
from p2p_aios.ledger.datasets.checks import get_check
from p2p_aios.ledger.datasets.queries import GetDataset, GetLineage, get_dataset, get_lineage
from p2p_aios.ledger.fairness import queries as fairness
from p2p_aios.ledger.governance import queries as governance
from p2p_aios.ledger.learning.approvals import list_task_sites
from p2p_aios.ledger.learning.budgets import GetBudget, get_budget
from p2p_aios.ledger.learning.models import FindModel, GetModel, find_model, get_model
from p2p_aios.ledger.learning.queries import (
    GetRound,
    GetRowOffer,
    GetTask,
    ListRounds,
    RoundView,
    TaskView,
    get_round,
    get_row_offer,
    get_task,
    list_rounds,
    list_tasks,
)
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.money.queries import get_supply
from p2p_aios.ledger.oracle.queries import get_oracle
from p2p_aios.ledger.query import NoParameters, Query
from p2p_aios.ledger.registry.queries import (
    GetCommittee,
    ListValidators,
    get_committee,
    list_validators,
)
from p2p_aios.ledger.scores.queries import GetRewards, get_rewards
from p2p_aios.ledger.storage.queries import (
    FindDeal,
    GetDeal,
    GetProvider,
    find_deal,
    get_deal,
    get_provider,
)
from p2p_aios.ledger.studies import queries as studies
from p2p_aios.types.compute import JobKind, RetireWorker, SubmitJob
from p2p_aios.types.learning import Verdict
from p2p_aios.units import AIOS, Amount, Epoch, Hash
from tests.ledger.world import (
    ALICE,
    PARAMS,
    SCORE,
    WORKER_BOND,
    WORKERS,
    Update,
    World,
    attest,
    cid,
    inspect,
    make_task,
    result,
    reveal,
)

UPDATES = [Update(worker, cid(f"update {i}")) for i, worker in enumerate(WORKERS)]


def read[P, V](world: World, query: Query[P, V], asked: P) -> V:
    return query.require(query.answer(world.state, PARAMS, asked), asked)


def task_of(world: World, id: Hash) -> TaskView:
    return read(world, get_task, GetTask(id))


def round_of(world: World, id: Hash, number: int = 0) -> RoundView:
    return read(world, get_round, GetRound(id, number))


def test_a_round_through_its_phases() -> None:
    world = World()
    task = world.last_id(ALICE, make_task())
    assert task_of(world, task).phase is RoundPhase.OPEN, "nobody can be seated yet"
    world.register_workers()
    while task_of(world, task).phase is RoundPhase.OPEN:
        world.block()
        assert world.height < 50
    seen = round_of(world, task)
    assert (seen.phase, seen.base, len(seen.seats)) == (RoundPhase.COMMIT, cid("base"), 3)
    assert seen.deadline is not None
    assert seen.closed is None
    world.do(*((u.worker, world.commit(task, 0, u)) for u in UPDATES))
    seen = round_of(world, task)
    assert seen.phase is RoundPhase.REVEAL
    assert all(seat.has_committed and seat.update is None for seat in seen.seats)
    world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES))
    seen = round_of(world, task)
    assert seen.phase is RoundPhase.INSPECT
    assert {seat.update for seat in seen.seats} == {update.cid for update in UPDATES}
    assert task_of(world, task).score is None
    world.say(inspect(task), 0, 1, 2)
    world.block()
    seen = round_of(world, task)
    assert (seen.phase, seen.best, seen.previous) == (RoundPhase.SEAL, cid("base"), None)
    assert seen.seed is not None
    assert [member.has_inspected for member in seen.members] == [True] * 3
    world.settle(task)
    seen = round_of(world, task)
    assert (seen.phase, seen.closed, seen.deadline) == (RoundPhase.SETTLED, world.height, None)
    assert (seen.aggregate, seen.score) == (cid("aggregate"), SCORE)
    income = 90 * AIOS // 3 // 3
    assert {(seat.verdict, seat.impact, seat.paid) for seat in seen.seats} == {
        (Verdict.ACCEPTED, 10, income)
    }
    assert [member.has_attested for member in seen.members] == [True] * 3
    after = task_of(world, task)
    assert (after.model, after.score) == (cid("aggregate"), SCORE)


def test_a_voided_round_says_why() -> None:
    world = World()
    world.register_workers()
    task = world.last_id(ALICE, make_task(commit_blocks=1))
    world.blocks(4)
    seen = round_of(world, task)
    assert seen.phase is RoundPhase.VOIDED
    assert seen.code is not None
    assert seen.aggregate is None
    assert seen.closed is not None


def test_a_job_through_its_states() -> None:
    world = World()
    order = SubmitJob(JobKind.EVALUATE, (cid("m"), cid("s")), cbor.encode([]), Amount(AIOS), 1)
    id = world.last_id(ALICE, order)

    def seen() -> tuple[JobStatus, bool, str | None]:
        view = read(world, get_job, GetJob(id))
        assert view.specification == order
        is_open = view.state in (JobStatus.QUEUED, JobStatus.ASSIGNED)
        assert read(world, list_jobs, ListJobs(limit=9)) == ((view,) if is_open else ())
        return view.state, view.deadline is not None, view.code

    assert seen() == (JobStatus.QUEUED, False, None)
    world.register_workers()
    world.block()
    assert seen() == (JobStatus.ASSIGNED, True, None)
    while seen()[0] is not JobStatus.REFUNDED:
        world.block()
        assert world.height < 2000
    assert seen() == (JobStatus.REFUNDED, False, "deadline_missed")


def test_workers_validators_and_supply() -> None:
    world = World()
    world.register_workers()
    world.do((WORKERS[0], RetireWorker()))
    workers = read(world, list_workers, ListWorkers())
    assert [view.address for view in workers] == sorted(worker.address for worker in WORKERS[1:])
    assert {view.bond for view in workers} == {WORKER_BOND}
    views = read(world, list_validators, ListValidators())
    assert [view.seat for view in views] == [0, 1, 2, 3]
    assert sum(view.blocks for view in views) == world.height
    supply = read(world, get_supply, NoParameters())
    assert (supply.is_balanced, supply.height) == (True, world.height)
    assert supply.circulating + supply.reserve - supply.burn_debt == supply.target


def test_who_attested_otherwise_is_counted() -> None:
    world = World()
    world.register_workers()
    task = world.last_id(ALICE, make_task())
    while round_of_or_none(world, task) is None:
        world.block()
    world.train(task, 0, UPDATES)
    world.open_attest(task)
    world.say(attest(task, 0, result("another")), 3)
    world.say(attest(task), 0, 1, 2)
    views = read(world, list_validators, ListValidators())
    assert [view.wrong_attestations for view in views] == [0, 0, 0, 1]


def round_of_or_none(world: World, id: Hash) -> RoundView | None:
    return get_round.answer(world.state, PARAMS, GetRound(id, 0))


def test_listings_come_in_pages() -> None:
    world = World()
    world.register_workers()
    for _ in range(3):
        world.last_id(ALICE, make_task())
        order = SubmitJob(JobKind.EVALUATE, (cid("m"), cid("s")), cbor.encode([]), Amount(1), 1)
        world.last_id(ALICE, order)
    task = world.last_id(ALICE, make_task(commit_blocks=1))
    listings: list[Query[Any, Any]] = [list_workers, list_validators, list_jobs, list_tasks]
    for query in listings:

        def listing(after: Any, limit: int, query: Query[Any, Any] = query) -> tuple[Any, ...]:
            found: tuple[Any, ...] = read(world, query, query.parameters(after, limit))
            return found

        everything = listing(None, 99)
        assert len(everything) >= 3
        keys = [getattr(view, "id", None) or view.address for view in everything]
        assert keys == sorted(keys)
        assert listing(keys[0], 1) == everything[1:2]
        assert listing(keys[-1], 99) == ()
    world.blocks(4)
    rounds = read(world, list_rounds, ListRounds(task))
    assert len(rounds) > 1
    assert read(world, list_rounds, ListRounds(task, 1, 1)) == rounds[1:2]


def test_what_does_not_exist_is_refused_with_a_reason() -> None:
    """A checking client says "it is proven that there is", and goes on with the reason."""
    editions = tuple(edition for edition in FIRST_EDITIONS if edition.chapter != "governance")
    world, none = World(chapters=editions), Hash(bytes(32))
    strange: dict[Query[Any, Any], tuple[Any, str]] = {
        get_committee: (GetCommittee(Epoch(99)), "unknown_committee"),
        get_job: (GetJob(none), "unknown_job"),
        get_task: (GetTask(none), "unknown_task"),
        list_task_sites: (GetTask(none), "unknown_task"),
        get_round: (GetRound(none, 0), "unknown_round"),
        get_budget: (GetBudget(ALICE.address), "unknown_budget"),
        get_row_offer: (GetRowOffer(none), "unknown_offer"),
        list_rounds: (ListRounds(none), "unknown_task"),
        get_model: (GetModel(1), "unknown_model"),
        find_model: (FindModel(ALICE.address, "none"), "unknown_model"),
        fairness.get_report: (GetModel(1), "unknown_report"),
        fairness.get_standard: (fairness.GetStandard(1), "unknown_standard"),
        fairness.get_verdict: (fairness.GetVerdict(1, 1), "unknown_audit"),
        contracts.get_contract: (contracts.GetContract(ALICE.address), "unknown_contract"),
        contracts.get_code: (contracts.GetContractCode(none), "unknown_code"),
        governance.get_dao: (NoParameters(), "unknown_dao"),
        governance.get_proposal: (governance.GetProposal(1), "unknown_proposal"),
        governance.list_votes: (governance.ListVotes(1), "unknown_proposal"),
        governance.get_channel: (governance.GetChannel("none"), "unknown_channel"),
        agents.get_agent: (agents.GetAgent(1), "unknown_agent"),
        agents.find_agent: (agents.FindAgent(ALICE.address, "none"), "unknown_agent"),
        agents.get_deposit: (agents.GetDeposit(1, ALICE.address), "unknown_deposit"),
        agents.get_dispute: (agents.GetDispute(none), "unknown_dispute"),
        studies.get_study: (studies.GetStudy(none), "unknown_study"),
        studies.list_steps: (studies.ListStudySteps(none), "unknown_study"),
        studies.get_tables: (studies.GetStudySite(ALICE.address), "unknown_site"),
        studies.get_site: (studies.GetStudySite(ALICE.address), "unknown_site"),
        get_training: (GetJob(none), "unknown_job"),
        get_training_progress: (GetJob(none), "unknown_job"),
        get_training_model: (GetJob(none), "unknown_model"),
        get_oracle: (NoParameters(), "oracle_absent"),
        get_rewards: (GetRewards(Epoch(99)), "unknown_rewards"),
        get_dataset: (GetDataset(none), "unknown_dataset"),
        get_check: (GetDataset(none), "unknown_check"),
        get_lineage: (GetLineage(none), "unknown_dataset"),
        get_provider: (GetProvider(ALICE.address), "unknown_provider"),
        get_deal: (GetDeal(none), "unknown_deal"),
        find_deal: (FindDeal(ALICE.address, cid_of(b"none")), "unknown_deal"),
    }
    assert {query.name for query in strange} == {
        query.name for query in RULEBOOK.queries if query.absent is not None
    }
    for query, (asked, code) in strange.items():
        with pytest.raises(Invalid) as caught:
            read(world, query, asked)
        assert caught.value.code == code
        assert caught.value.message.startswith("no ")


def test_each_query_has_a_name_and_a_summary_of_its_own() -> None:
    queries = RULEBOOK.queries
    assert len({query.name for query in queries}) == len(queries)
    assert len({query.summary for query in queries} - {""}) == len(queries)
