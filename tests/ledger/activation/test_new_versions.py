"""A running chain moves to the next version of a chapter. Nothing is lost, or begins early."""

from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Annotated

import pytest

from p2p_aios.codec import schema
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.errors import Invalid, InvariantBroken
from p2p_aios.ledger.activation.chapter import ACTIVATION
from p2p_aios.ledger.activation.records import ACTIVE, active_version, read_parameters
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapter import Chapter, Rule
from p2p_aios.ledger.chapters import CHAPTERS, RULEBOOK
from p2p_aios.ledger.inclusion import least_fee
from p2p_aios.ledger.learning.queries import GetTask, get_task
from p2p_aios.ledger.learning.records import TASKS, LearningParameters, TaskStatus
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import table
from p2p_aios.types.action import Action
from p2p_aios.types.activation import FOUNDING, ChapterActivated, ChapterDropped, Edition
from p2p_aios.units import Amount, Height
from tests.ledger.activation.test_changed_rules import EPOCH, adopt
from tests.ledger.world import ALICE, PARAMS, WORKERS, Update, World, cid, make_task
from tests.toy.tallies import (
    BEFORE,
    NEXT,
    TALLY,
    TALLY_BOOK,
    TALLYING,
    ResetTally,
    Tally,
    get_tally,
)

UPDATES = [Update(worker, cid(worker.address.hex())) for worker in WORKERS]


def book(*chapters: Chapter) -> Rulebook:
    return Rulebook(ACTIVATION, (*CHAPTERS, *chapters))


def activate(world: World, edition: Edition) -> None:
    """Adopt it, and execute the first block that follows it."""
    epoch = world.height // EPOCH + 2
    adopt(world, edition, epoch)
    world.blocks(epoch * EPOCH + 1 - world.height)


def play(world: World, task: bytes, number: int) -> None:
    world.train(task, number, UPDATES)
    world.settle(task, number)
    world.block()


def with_open_task(rulebook: Rulebook) -> tuple[World, bytes]:
    """The next block is the first one of NEXT. The task's first round waits for commits."""
    world = World(rulebook=rulebook)
    world.register_workers()
    adopt(world, NEXT, 2)
    world.blocks(2 * EPOCH - 2 - world.height)
    task = world.last_id(ALICE, make_task())
    world.block()
    return world, task


@pytest.mark.parametrize(
    "rulebook",
    [TALLY_BOOK, book(replace(BEFORE, version=NEXT.version))],
    ids=["changed", "equal"],
)
def test_an_open_task_ends_as_it_would_have_without_the_new_version(rulebook: Rulebook) -> None:
    world, task = with_open_task(rulebook)
    before = [world.balance(worker.address) for worker in WORKERS]
    for number in range(3):
        play(world, task, number)
    state = State(world.state)
    assert active_version(state, "learning") == NEXT.version
    ended = state.require(TASKS, task)
    assert (ended.status, ended.version, world.escrow) == (TaskStatus.FINISHED, 1, 0)
    gains = [
        world.balance(worker.address) - had for worker, had in zip(WORKERS, before, strict=True)
    ]
    assert min(gains) > make_task().budget // 3 * 99 // 100


def test_each_task_keeps_the_rules_with_which_it_began() -> None:
    world, old = with_open_task(TALLY_BOOK)
    for number in range(3):
        play(world, old, number)
    assert State(world.state).require(TALLY) == Tally(since=2 * EPOCH + 1, commits=0)
    new = world.last_id(ALICE, make_task())
    world.block()
    play(world, new, 0)
    assert State(world.state).require(TASKS, new).version == NEXT.version
    assert State(world.state).require(TALLY).commits == len(WORKERS)


def test_a_program_with_a_later_version_writes_the_same_state_until_it_is_active() -> None:
    (ours, _), (theirs, _) = with_open_task(TALLY_BOOK), with_open_task(RULEBOOK)
    assert ours.state == theirs.state


def test_a_chain_that_begins_with_the_later_version_gets_its_first_records() -> None:
    editions = tuple(NEXT if each.chapter == "learning" else each for each in FOUNDING)
    world = World(rulebook=TALLY_BOOK, chapters=editions)
    assert State(world.state).require(TALLY) == Tally(since=0, commits=0)
    assert world.do((ALICE, ResetTally())) == ("ok",)


def test_voted_parameters_carry_over_unless_the_vote_names_others() -> None:
    limits = (PARAMS.task_rounds_max, 256, PARAMS.reveal_blocks_min, PARAMS.attest_blocks_min)
    seven, nine = (schema.encode(LearningParameters(Amount(price), *limits)) for price in (7, 9))
    for named, price in ((b"", 7), (nine, 9)):
        world = World(rulebook=TALLY_BOOK)
        activate(world, Edition("learning", 1, seven))
        activate(world, replace(NEXT, parameters=named))
        assert world.found(ChapterActivated) == [
            ChapterActivated(replace(NEXT, parameters=named or seven))
        ]
        assert TALLY_BOOK.rules(State(world.state)).params(PARAMS).work_price == price


def test_fees_follow_the_active_version() -> None:
    world = World(rulebook=TALLY_BOOK)
    transaction = world.transaction(ALICE, make_task())
    quotes = []
    for _ in range(2):
        state = State(world.state)
        rule = TALLY_BOOK.rules(state).find(make_task())
        quote = TALLY_BOOK.least_fee(PARAMS, transaction, state.require(ACTIVE).editions)
        assert quote == least_fee(PARAMS, rule, transaction)
        quotes.append(quote)
        if active_version(state, "learning") != NEXT.version:
            activate(world, NEXT)
    assert quotes[0] > quotes[1]
    assert TALLY_BOOK.least_fee(PARAMS, transaction) == max(quotes), "enough without asking"


def test_reads_follow_the_active_version() -> None:
    world, task = with_open_task(TALLY_BOOK)
    read_task, read_tally = TALLY_BOOK.query(get_task), TALLY_BOOK.query(get_tally)
    assert read_task.answer(world.state, PARAMS, GetTask(task)).remaining > 0
    with pytest.raises(Invalid, match="chapter_inactive"):
        read_tally.answer(world.state, PARAMS, NoParameters())
    world.block()
    assert read_task.answer(world.state, PARAMS, GetTask(task)).remaining == 0
    assert read_tally.answer(world.state, PARAMS, NoParameters()).commits == 0
    assert [query.name for query in TALLY_BOOK.queries].count("learn.get") == 1


@members_since(2, "LOUD")
class Voice(IntEnum):
    SOFT = 1
    LOUD = 2


@dataclass(frozen=True, slots=True)
class Call(Action, tag=1200):
    voice: Voice
    times: Annotated[int, Since(2)] = 1


@dataclass(frozen=True, slots=True)
class Shout(Action, tag=1201, since=2):
    pass


@dataclass(frozen=True, slots=True)
class CallParameters:
    price: int
    echo: Annotated[int, Since(2)] = 0


def nothing(*_: object) -> None:
    pass


CALLS = Chapter("calls", 1, rules=(Rule(Call, nothing),), parameters=CallParameters)
CALLS_2 = replace(CALLS, version=2, schema=2, rules=(*CALLS.rules, Rule(Shout, nothing)))
PRICED = Edition("calls", 1, schema.encode(CallParameters(5)))


@pytest.mark.parametrize("action", [Call(Voice.LOUD), Call(Voice.SOFT, times=2), Shout()])
def test_a_block_with_an_addition_is_invalid_before_its_version(action: Action) -> None:
    """A failed receipt would not do: nodes without the addition refuse the block."""
    world = World(rulebook=book(CALLS, CALLS_2))
    activate(world, PRICED)
    assert world.do((ALICE, Call(Voice.SOFT))) == ("ok",)
    early = world.transaction(ALICE, action)
    with pytest.raises(Invalid, match="unknown_action"):
        world.execute([early])
    with pytest.raises(Invalid, match="unknown_action"):
        check_admission(world.rulebook, world.state, PARAMS, Height(world.height), early)
    assert world.build([early]).transactions == ()
    activate(world, Edition("calls", 2))
    assert world.do((ALICE, action)) == ("ok",)
    assert read_parameters(State(world.state), "calls", CallParameters) == CallParameters(5)


def test_an_added_parameter_is_refused_before_its_version() -> None:
    world = World(rulebook=book(CALLS, CALLS_2))
    early = Edition("calls", 1, schema.encode(CallParameters(5, echo=1)))
    activate(world, early)
    assert world.found(ChapterDropped) == [ChapterDropped(early)]


def test_what_began_earlier_takes_no_addition() -> None:
    continuing = (Rule(Call, nothing, began=lambda *_: 1),)
    versions = (replace(CALLS, rules=continuing), replace(CALLS_2, rules=continuing))
    world = World(rulebook=book(*versions))
    activate(world, replace(PRICED, version=2))
    assert world.do((ALICE, Call(Voice.SOFT))) == ("ok",)
    assert world.do((ALICE, Call(Voice.LOUD))) == ("action_too_new",)


def test_a_vote_that_skips_versions_runs_every_step_once() -> None:
    done: list[str] = []
    first = Chapter("steps", 1, first_records=lambda _: done.append("first"))
    second = replace(first, version=2, upgrade=lambda _: done.append("to 2"))
    third = replace(first, version=3, first_records=lambda _: done.append("own records of 3"))
    fourth = replace(third, version=4)
    world = World(rulebook=book(first, second, third, fourth))
    activate(world, Edition("steps", 1))
    activate(world, Edition("steps", 4))
    assert done == ["first", "to 2", "own records of 3"]


def test_a_later_version_of_the_kernel_replaces_the_first() -> None:
    upgraded: list[int] = []
    kernel = replace(ACTIVATION, version=2, upgrade=lambda env: upgraded.append(env.context.height))
    world = World(rulebook=book(kernel))
    activate(world, Edition("activation", 2))
    active = world.rulebook.rules(State(world.state)).chapters
    assert [chapter for chapter in active if chapter.name == "activation"] == [kernel]
    assert upgraded == [world.height]


@pytest.mark.parametrize(
    ("later", "why"),
    [
        (replace(TALLYING, version=NEXT.version + 1), "is missing, and with it its upgrade step"),
        (replace(TALLYING, version=NEXT.version - 1), "listed twice"),
        (replace(TALLYING, schema=1), "need a later schema version"),
        (replace(TALLYING, rules=TALLYING.rules[:1]), "for what is still open"),
        (replace(TALLYING, tables=(table(TASKS.prefix, Tally),)), "changes its record type"),
        (replace(TALLYING, queries=(replace(get_tally, name="learn.get"),)), "changes its types"),
    ],
)
def test_a_version_that_cannot_follow_fails_at_import(later: Chapter, why: str) -> None:
    with pytest.raises(InvariantBroken, match=why):
        book(later)


def test_every_later_version_of_ours_names_its_upgrade_step() -> None:
    assert not [each.name for each in RULEBOOK.chapters if each.version > 1 and not each.upgrade]
