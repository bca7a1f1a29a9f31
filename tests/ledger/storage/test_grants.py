"""Who may read a file: the owner decides, and delegates only serve workers that were drawn."""

from dataclasses import replace

import pytest

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.grants import GetGrants, GrantsView, get_grants
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.grants import (
    GRANTS_MAX,
    WRAPPED_BYTES,
    FileGranted,
    Grant,
    GrantFile,
    PassKey,
    RevokeGrants,
)
from p2p_aios.types.storage import EndStorage
from p2p_aios.units import AIOS, Amount, Hash, Height
from tests.ledger.storage.columns import Cloud
from tests.ledger.storage.test_deals import start
from tests.ledger.world import ALICE, BOB, OWNERS, PARAMS, WORKERS, cid, key, make_task

CAROL, DAVE = OWNERS[0], OWNERS[1]


def grant(reader: KeyPair, work: Hash | None = None, fill: int = 0) -> Grant:
    return Grant(reader.public_key, bytes([fill]) * WRAPPED_BYTES, work)


def grants_of(cloud: Cloud) -> GrantsView | None:
    """What ALICE's file `file` has."""
    asked = GetGrants(ALICE.address, cid("map of file"))
    found = get_grants.answer(cloud.world.state, PARAMS, asked)
    return found if found and found.deal else None


def test_only_the_owner_grants_and_everything_ends_with_the_deal() -> None:
    cloud = start()
    deal, copied = cloud.order(ALICE, epochs=90), cloud.order(BOB, epochs=90)
    assert cloud.world.do((BOB, GrantFile(deal, (grant(BOB),)))) == ("not_the_owner",)
    assert cloud.world.do((ALICE, GrantFile(deal, (grant(CAROL), grant(DAVE))))) == ("ok",)
    told = [(event.giver, event.reader) for event in cloud.world.found(FileGranted)]
    assert told == [(ALICE.address, each.address) for each in (CAROL, DAVE)]
    assert cloud.world.do((BOB, GrantFile(copied, (grant(CAROL, fill=9),)))) == ("ok",)
    found = grants_of(cloud)
    assert found is not None
    assert found.given == (grant(CAROL), grant(DAVE)), "a deal for the same map changes nothing"
    assert cloud.world.do((ALICE, GrantFile(deal, (grant(CAROL, fill=1),)))) == ("ok",)
    assert cloud.world.do((ALICE, RevokeGrants(deal, (DAVE.public_key,)))) == ("ok",)
    assert cloud.world.do((ALICE, RevokeGrants(deal, (DAVE.public_key,)))) == ("no_grants",)
    found = grants_of(cloud)
    assert found is not None
    assert found.given == (grant(CAROL, fill=1),)
    assert cloud.world.do((ALICE, EndStorage(deal))) == ("ok",)
    assert grants_of(cloud) is None


def test_a_file_has_a_limited_number_of_readers() -> None:
    cloud = start()
    deal = cloud.order(ALICE, epochs=90)
    all_ = tuple(grant(key(f"reader {i}")) for i in range(GRANTS_MAX))
    for first in range(0, GRANTS_MAX, 16):
        part = all_[first : first + 16]
        assert cloud.world.do((ALICE, GrantFile(deal, part))) == ("ok",)
    assert cloud.world.do((ALICE, GrantFile(deal, (grant(CAROL),)))) == ("grants_full",)
    assert cloud.world.do((ALICE, GrantFile(deal, all_[:1]))) == ("ok",)


def test_a_delegate_serves_the_workers_of_its_task_and_nobody_else() -> None:
    cloud = start()
    world = cloud.world
    world.register_workers()
    deal = cloud.order(ALICE, epochs=90)
    task = world.last_id(ALICE, make_task(seats=2, commit_blocks=50))
    other = world.last_id(BOB, make_task())
    world.block()
    drawn = {seat.worker for seat in world.round(task).seats}
    assert len(drawn) == 2
    inside = next(each for each in WORKERS if each.address in drawn)
    outside = next(each for each in WORKERS if each.address not in drawn)
    assert world.do((ALICE, GrantFile(deal, (grant(CAROL, deal),)))) == ("unknown_work",)
    assert world.do((ALICE, GrantFile(deal, (grant(CAROL, task), grant(DAVE))))) == ("ok",)
    world.fund(CAROL, DAVE)
    served = PassKey(deal, (grant(inside, task),))
    assert world.do((DAVE, served)) == ("not_the_delegate",), "who may read may not pass it on"
    assert world.do((CAROL, PassKey(deal, (grant(outside, task),)))) == ("not_drawn",)
    assert world.do((CAROL, PassKey(deal, (grant(inside, other),)))) == ("not_the_delegate",)
    assert world.do((CAROL, PassKey(deal, (grant(DAVE),)))) == ("not_the_delegate",)
    assert world.do((CAROL, served)) == ("ok",)
    assert world.do((inside, PassKey(deal, (grant(inside, task),)))) == ("not_the_delegate",)
    found = grants_of(cloud)
    assert found is not None
    assert found.passed == (grant(inside, task),)
    assert world.do((ALICE, RevokeGrants(deal, (CAROL.public_key,)))) == ("ok",)
    assert grants_of(cloud) == replace(found, given=(grant(DAVE),), passed=())


def test_workers_of_two_tasks_do_not_take_the_keys_from_each_other(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("p2p_aios.ledger.storage.grants.PASSED_MAX", 2)
    cloud = start()
    world = cloud.world
    world.register_workers()
    world.fund(CAROL)
    deal = cloud.order(ALICE, epochs=90)
    tasks = [
        world.last_id(submitter, make_task(seats=2, rounds=1, commit_blocks=blocks))
        for submitter, blocks in ((ALICE, 5), (BOB, 12))
    ]
    assert world.do((ALICE, GrantFile(deal, tuple(grant(CAROL, each) for each in tasks)))) == (
        "ok",
    )
    first, second = (
        tuple(grant(each, task) for each in WORKERS if each.address in drawn)
        for task in tasks
        for drawn in [{seat.worker for seat in world.round(task).seats}]
    )
    assert world.do((CAROL, PassKey(deal, first))) == ("ok",)
    assert world.do((CAROL, PassKey(deal, second))) == ("keys_full",)
    found = grants_of(cloud)
    assert found is not None
    assert found.passed == first
    while world.round(tasks[0]).phase is RoundPhase.COMMIT:
        world.block()
    assert world.do((CAROL, PassKey(deal, second))) == ("ok",)


def test_a_delegate_serves_the_worker_of_a_job() -> None:
    cloud = start()
    world = cloud.world
    world.register_workers()
    world.fund(CAROL)
    deal = cloud.order(ALICE, epochs=90)
    order = SubmitJob(JobKind.EVALUATE, (cid("model"), cid("rows")), b"", Amount(AIOS), 10)
    job = world.last_id(BOB, order)
    world.block()
    worker = State(world.state).require(JOBS, job).worker
    inside, outside = (
        next(each for each in WORKERS if (each.address == worker) is is_drawn)
        for is_drawn in (True, False)
    )
    assert world.do((ALICE, GrantFile(deal, (grant(CAROL, job),)))) == ("ok",)
    assert world.do((CAROL, PassKey(deal, (grant(outside, job),)))) == ("not_drawn",)
    assert world.do((CAROL, PassKey(deal, (grant(inside, job),)))) == ("ok",)


def test_who_is_no_delegate_gets_no_place_in_the_mempool() -> None:
    """And a delegate gets no better one than others: everybody can be one, for an own file."""
    cloud = start()
    deal = cloud.order(ALICE, epochs=90)
    served = PassKey(deal, (grant(CAROL, deal),))
    cloud.world.fund(DAVE)
    waiting = cloud.world.transaction(DAVE, served)
    with pytest.raises(Invalid, match="not_the_delegate"):
        check_admission(RULEBOOK, cloud.world.state, PARAMS, Height(cloud.world.height), waiting)
    assert RULEBOOK.priority(served) == 1
