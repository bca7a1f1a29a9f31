"""The overlay, its tables, and draws."""

from dataclasses import replace

import pytest

from p2p_aios.codec import schema
from p2p_aios.errors import Corrupt
from p2p_aios.ledger.activation.chapter import ACTIVATION
from p2p_aios.ledger.chapters import CHAPTERS, FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.compute.records import MISSED_BEFORE
from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.ledger.marks import keep_marks
from p2p_aios.ledger.money.records import ACCOUNTS, Account, account_key
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.schedule import Due, overdue, with_due, without_due
from p2p_aios.ledger.shares.records import INFLUENCE_UNITS
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import FAILED_BEFORE
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.agents import FundDeposit
from p2p_aios.types.compute import CancelJob, JobKind, SubmitJob
from p2p_aios.types.datasets import DataUse, Purpose
from p2p_aios.types.engines import ListEngines
from p2p_aios.types.governance import DelegateVotes, Support
from p2p_aios.types.grants import WRAPPED_BYTES, Grant, GrantFile
from p2p_aios.types.masking import MaskStep
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.pretrained import AcceptBases, AcceptedBases
from p2p_aios.types.proposals import CallAsDao, RetireModel
from p2p_aios.types.registry import RetireValidator
from p2p_aios.units import Amount, Epoch, Hash, Height
from tests.ledger.agents.entries import disputing, entry
from tests.ledger.compute.confidential import Market
from tests.ledger.compute.test_absent_and_cancelled import BASE, OFFER, world_of_one
from tests.ledger.compute.test_audits import finish_job
from tests.ledger.compute.test_declined_jobs import assigned, decline
from tests.ledger.compute.test_engines import TOY, engine_order
from tests.ledger.compute.test_training_lineage import publishing
from tests.ledger.compute.trainings import Played, right, training_world
from tests.ledger.contracts.deploying import COUNTER, Deployed
from tests.ledger.datasets.test_checks import order as order_check
from tests.ledger.datasets.test_datasets import register
from tests.ledger.fairness import test_standards
from tests.ledger.governance import test_changes
from tests.ledger.learning import test_approvals
from tests.ledger.learning.masked_round import MaskedRound
from tests.ledger.learning.test_examiners import offer
from tests.ledger.membership import test_membership, test_private
from tests.ledger.oracle.test_oracle import open_oracle
from tests.ledger.storage.columns import PROVIDERS_HERE, Cloud
from tests.ledger.studies.test_studies import Consortium
from tests.ledger.world import (
    ALICE,
    BOB,
    PARAMS,
    VALIDATORS,
    WORKERS,
    Update,
    World,
    attest,
    cid,
    make_task,
    result,
)

KEY = b"k" * 20
ONE, TWO = Account(Amount(1), 0), Account(Amount(2), 7)


def test_reads_fall_through_and_writes_shadow() -> None:
    base = {account_key(KEY): ACCOUNTS.encode(ONE)}
    state = State(base)
    assert state.get(ACCOUNTS, KEY) == ONE
    state.put(ACCOUNTS, KEY, TWO)
    assert state.get(ACCOUNTS, KEY) == TWO
    assert state.writes() == {account_key(KEY): ACCOUNTS.encode(TWO)}
    assert base == {account_key(KEY): ACCOUNTS.encode(ONE)}


def test_deleting_writes_none_once_there_is_something_to_delete() -> None:
    state = State({account_key(KEY): ACCOUNTS.encode(ONE)})
    state.put(ACCOUNTS, KEY, None)
    state.put(ACCOUNTS, b"nobody", None)
    assert state.get(ACCOUNTS, KEY) is None
    assert state.writes() == {account_key(KEY): None}


def test_savepoints_nest() -> None:
    state = State({})
    outer = state.savepoint()
    state.put(ACCOUNTS, KEY, ONE)
    inner = state.savepoint()
    state.put(ACCOUNTS, KEY, TWO)
    state.rollback(inner)
    assert state.get(ACCOUNTS, KEY) == ONE
    state.rollback(outer)
    assert state.get(ACCOUNTS, KEY) is None
    assert state.writes() == {}


def test_writing_back_what_was_there_is_no_write() -> None:
    state = State({account_key(KEY): ACCOUNTS.encode(ONE)})
    state.put(ACCOUNTS, KEY, TWO)
    state.put(ACCOUNTS, KEY, ONE)
    assert state.writes() == {}


def test_a_missing_or_mangled_record_is_our_own_fault() -> None:
    with pytest.raises(Corrupt, match="state_missing"):
        State({}).require(CHAIN)
    for value in (b"\xff", b"\x01", b"\x83\x01\x02\x03"):
        with pytest.raises(Corrupt, match="state_corrupt"):
            State({account_key(KEY): value}).get(ACCOUNTS, KEY)
        with pytest.raises(Corrupt, match="state_corrupt"):
            State({CHAIN.prefix: value}).get(CHAIN)


def check_records(world: World) -> set[bytes]:
    """Every record in the state against the schema's own bytes; the tables that have some."""
    for key, value in world.state.items():
        table = RULEBOOK.tables[key[:1]]
        record = table.decode(value)
        assert table.encode(record) == value == schema.encode(record)
        assert schema.decode(type(record), value) == record
    return {key[:1] for key in world.state}


def check_trainings() -> set[bytes]:
    """One training is published, and another is in its audit."""
    world = training_world()
    passed = Played(world, data=DataUse((register(world, BOB, "data"),), Purpose.RESEARCH))
    for _ in range(3):
        passed.pass_part()
    world.last_id(ALICE, publishing(passed.id))
    Played(world, attempt=1).deliver(right(0), right(0))
    return check_records(world)


def check_confidential_parts() -> set[bytes]:
    world = Market()
    world.accuse(world.delivered())
    return check_records(world)


def check_cancellations():
    world, id = assigned(engine_order())
    world.last_id(ALICE, CancelJob(id))
    return check_records(world)


def check_engines_and_declines() -> set[bytes]:
    world, id = assigned(engine_order())
    decline(world, id)
    world.say(ListEngines((TOY,)), 0)
    return check_records(world)


def test_every_record_is_written_as_the_schema_writes_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """Tables skip its checks; the bytes, which a state root commits to, must be the same."""
    world = World()
    world.register_workers()
    world.last_id(ALICE, SubmitJob(JobKind.EVALUATE, (cid("m"),), b"", Amount(5), 9))
    task = world.last_id(ALICE, make_task())
    world.block()
    updates = [Update(worker, cid(worker.address.hex())) for worker in WORKERS]
    world.train(task, 0, updates)
    world.open_attest(task)
    world.say(attest(task), 0, 1)
    world.block(world.free(VALIDATORS[0], AdoptChapter(Edition("new", 1), Epoch(9))))
    world.last_id(BOB, offer(BOB))
    world.fund(VALIDATORS[3])
    world.last_id(VALIDATORS[3], RetireValidator())
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.AUDITED_ONE_OF", 1)
    finish_job(world)
    world.block()
    without_debts = check_records(world)
    world.say(attest(task), 2)
    world.block()
    world.train(task, 1, updates)
    world.settle(task, 1, result(impacts=(10, 10, -10)))
    # The record of the units of influence is first written after years.
    found = without_debts | check_records(world) | check_records(open_oracle())
    cloud = Cloud(World(chapters=FIRST_EDITIONS), PROVIDERS_HERE[:2])
    cloud.world.last_id(BOB, ImportModel("model", make_task().model, cid("weights"), None))
    cloud.world.block(
        cloud.world.free(VALIDATORS[0], AcceptBases(AcceptedBases((Hash(bytes(32)),))))
    )
    cloud.offer()
    deal = cloud.order(ALICE, epochs=90)
    cloud.live(2 * PARAMS.epoch_blocks)
    cloud.world.last_id(ALICE, GrantFile(deal, (Grant(BOB.public_key, bytes(WRAPPED_BYTES)),)))
    assert order_check(cloud, register(cloud.world, ALICE, "data"), deal) == "ok"
    left = State(cloud.world.state)
    for table in (MISSED_BEFORE, FAILED_BEFORE):
        keep_marks(left, table, BOB.address, 2)
    cloud.world.state |= {key: value for key, value in left.writes().items() if value}
    audited = test_standards.new_world()
    test_standards.settle(audited, test_standards.FAIR)
    Deployed(audited, COUNTER).call("run")
    found |= check_records(cloud.world) | check_records(audited)
    governed = test_changes.audited(test_standards.FAIR, test_standards.FAIR)
    governed.do((VALIDATORS[3], DelegateVotes(VALIDATORS[0].address)))
    call = CallAsDao(Deployed(governed, COUNTER).address, "run", b"", 0)
    governed.propose(test_changes.OPEN, test_changes.promote(1), RetireModel("loans", 1), call)
    governed.do((VALIDATORS[3], DelegateVotes(None)))
    governed.blocks(1)
    governed.vote(1, Support.YES, VALIDATORS[0])
    governed.reach(1, ProposalState.READY)
    assert governed.carry_out(1) == "ok"
    governed.enact(test_changes.promote(2))
    governed.last_id(ALICE, entry(ALICE, model=None, channel="loans"))
    governed.do((BOB, FundDeposit(1, 1)), (ALICE, disputing(governed.chain_id, ALICE, model=2)))
    closed = test_private.Clinics()
    closed.join(ALICE, "Lake", test_private.SITE)
    closed.last_id(ALICE, closed.claim(ALICE, BOB))
    test_membership.vote(closed, [BOB], True, (0,))
    masked = MaskedRound(3, has_guarantee=True).play(until=MaskStep.INPUT).world
    found |= check_records(governed) | check_records(closed) | check_records(masked)
    asking = test_approvals.with_sites(*test_approvals.WORKERS)
    test_approvals.decide(asking, test_approvals.start(asking, table="labs"), test_approvals.FIRST)
    found |= check_records(asking)
    studied = Consortium()
    studied.advance(4)
    found |= check_records(studied) | check_records(world_of_one(replace(OFFER, models=(BASE,))))
    found |= check_trainings() | check_engines_and_declines() | check_cancellations()
    found |= check_confidential_parts()
    assert found | {INFLUENCE_UNITS.prefix} == RULEBOOK.tables.keys()


def test_prefixes_are_single_and_distinct() -> None:
    declared = {table for chapter in (ACTIVATION, *CHAPTERS) for table in chapter.tables}
    assert len(RULEBOOK.tables) == len(declared)
    assert all(len(prefix) == 1 for prefix in RULEBOOK.tables)


def test_what_is_due_stays_in_order() -> None:
    a, b, c = (Hash(bytes([i]) * 32) for i in range(3))
    entries: tuple[Due, ...] = ()
    for id, height in ((a, 9), (b, 3), (c, 3)):
        entries = with_due(entries, Due(Height(height), id, Amount(0)))
    assert [entry.id for entry in entries] == [b, c, a]
    assert [entry.id for entry in overdue(entries, Height(4))] == [b, c]
    assert overdue(entries, Height(3)) == ()
    assert [entry.id for entry in with_due(entries, Due(Height(20), b, Amount(0)))] == [c, a, b]
    assert [entry.id for entry in without_due(entries, c)] == [b, a]
