"""The chain changes its rules while tasks run and votes are open: nothing may break by that."""

from dataclasses import dataclass, replace
from typing import Any

import pytest

from p2p_aios.codec import schema
from p2p_aios.errors import InvariantBroken, Unavailable
from p2p_aios.ledger.activation.chapter import ACTIVATION
from p2p_aios.ledger.activation.records import ACTIVE, ActiveChapters
from p2p_aios.ledger.chapter import Chapter, Rule
from p2p_aios.ledger.chapters import CHAPTERS
from p2p_aios.ledger.learning.records import LearningParameters, TaskStatus
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.table import RECORD_BYTES_MAX
from p2p_aios.types.activation import (
    CHAPTERS_MAX,
    FOUNDING,
    PARAMETER_BYTES_MAX,
    AdoptChapter,
    DatedEdition,
    Edition,
)
from p2p_aios.types.learning_events import RoundOpened, TaskFinished, UpdateRefused
from p2p_aios.units import Amount, Epoch
from tests.ledger.world import (
    ALICE,
    FUNDS,
    PARAMS,
    VALIDATORS,
    WORKERS,
    Update,
    World,
    cid,
    list_tasks,
    make_task,
    reveal,
)
from tests.toy.greetings import TOY, Greet

EPOCH = PARAMS.epoch_blocks


def adopt(world: World, edition: Edition, epoch: int) -> None:
    ballot = AdoptChapter(edition, Epoch(epoch))
    receipts = world.block(*(world.free(each, ballot) for each in VALIDATORS[:3])).receipts
    assert {receipt.code for receipt in receipts} == {"ok"}


@pytest.mark.parametrize("price", [0, 1000 * PARAMS.work_price, 2**64 - 1])
def test_a_task_pays_the_price_at_which_it_was_submitted(price: int) -> None:
    """Its escrow holds no more. Each block counts the supply, and here every account, too."""
    world = World()
    world.register_workers()
    limits = (PARAMS.task_rounds_max, 256, PARAMS.reveal_blocks_min, PARAMS.attest_blocks_min)
    changed = schema.encode(LearningParameters(Amount(price), *limits))
    adopt(world, Edition("learning", 1, changed), 2)
    world.blocks(2 * EPOCH - 1 - world.height)
    world.last_id(ALICE, make_task(rounds=3, budget=Amount(0)))
    events = world.blocks(40)
    assert [each.status for each in list_tasks(world.state)] == [TaskStatus.FINISHED]
    opened = [event.price for event in events if isinstance(event, RoundOpened)]
    (finished,) = (event for event in events if isinstance(event, TaskFinished))
    assert len(opened) == 3
    assert len(set(opened)) == 1
    assert 0 < opened[0] < FUNDS
    assert finished.refunded == 0


def test_longer_windows_for_new_tasks_free_nobody_who_hides_an_update() -> None:
    world = World()
    world.register_workers()
    limits = (PARAMS.task_rounds_max, 256, 1000, PARAMS.attest_blocks_min)
    changed = schema.encode(LearningParameters(PARAMS.work_price, *limits))
    adopt(world, Edition("learning", 1, changed), 2)
    world.blocks(2 * EPOCH - 3 - world.height)
    task = world.last_id(ALICE, make_task())
    world.block()
    updates = [Update(worker, cid(worker.address.hex())) for worker in WORKERS]
    world.do(*((each.worker, world.commit(task, 0, each)) for each in updates))
    world.do(*((each.worker, reveal(task, 0, each)) for each in updates[:2]))
    hidden = UpdateRefused(task, 0, WORKERS[2].address, "update_unrevealed")
    assert hidden in world.blocks(4)


def test_a_vote_that_can_no_longer_count_is_replaced_for_free() -> None:
    """Validators need not hold coins: one that voted in vain could otherwise never vote again."""
    world = World()
    vote = AdoptChapter(Edition("money", 2), Epoch(2))
    world.block(world.free(VALIDATORS[0], vote))
    later = replace(vote, epoch=Epoch(9))
    assert [
        error.code for _, error in world.build([world.free(VALIDATORS[0], later)]).rejected
    ] == ["fee_too_low"]
    world.blocks(EPOCH - world.height)
    (receipt,) = world.block(world.free(VALIDATORS[0], later)).receipts
    assert receipt.code == "ok"


def test_a_chain_does_not_go_back_to_an_earlier_version() -> None:
    """Its first records would replace those in use."""
    later = Chapter("greetings", version=2)
    book = Rulebook(ACTIVATION, (*CHAPTERS, TOY, later))
    editions = sorted((*FOUNDING, Edition("greetings", 2)), key=lambda each: each.chapter)
    world = World(rulebook=book, chapters=tuple(editions))
    vote = AdoptChapter(Edition("greetings", 1), Epoch(2))
    rejected = world.build([world.free(VALIDATORS[0], vote)]).rejected
    assert [error.code for _, error in rejected] == ["version_passed"]


def test_the_largest_list_of_chapters_can_be_read_again() -> None:
    largest = [
        Edition(f"{number:032}", 2**32, bytes(PARAMETER_BYTES_MAX))
        for number in range(CHAPTERS_MAX)
    ]
    active = tuple(DatedEdition(edition, Epoch(2**64 - 1)) for edition in largest)
    votes = tuple(AdoptChapter(edition, Epoch(2**64 - 1)) for edition in largest)
    record = ACTIVE.encode(ActiveChapters(active, votes))
    assert len(record) <= RECORD_BYTES_MAX
    assert ACTIVE.decode(record).coming == votes


def _too_early(*_: Any) -> Any:
    raise Unavailable("too_early", "the guest is not there yet")


@pytest.mark.parametrize(
    ("rule", "included", "rejected"),
    [
        (Rule(Greet, _too_early), ["too_early"], []),
        (Rule(Greet, _too_early, is_free=_too_early), [], ["too_early"]),
    ],
)
def test_a_rule_that_finds_an_action_too_early_stops_no_block(
    rule: Rule[Greet], included: list[str], rejected: list[str]
) -> None:
    """A rule may use its own `check`, which raises Unavailable."""
    book = Rulebook(ACTIVATION, (*CHAPTERS, Chapter("greetings", version=1, rules=(rule,))))
    editions = sorted((*FOUNDING, Edition("greetings", 1)), key=lambda each: each.chapter)
    world = World(rulebook=book, chapters=tuple(editions))
    sign = world.free if rejected else world.transaction
    built = world.build([sign(ALICE, Greet("hello"))])
    assert [receipt.code for receipt in built.execution.receipts] == included
    assert [error.code for _, error in built.rejected] == rejected


@dataclass(frozen=True, slots=True)
class _LongerEpochs:
    epoch_blocks: int


@dataclass(frozen=True, slots=True)
class _OwnPrice:
    work_price: Amount


@pytest.mark.parametrize("parameters", [_LongerEpochs, _OwnPrice])
def test_a_chapter_changes_no_parameter_of_others(parameters: type) -> None:
    """Consensus reads the first one from the genesis, the second one is the learning chapter's."""
    rival = Chapter("rival", version=1, parameters=parameters, adjusts_genesis=True)
    with pytest.raises(InvariantBroken):
        Rulebook(ACTIVATION, (*CHAPTERS, rival))


@pytest.mark.parametrize(
    ("mistake", "cure"),
    [
        (Edition("money", 2), AdoptChapter(Edition("money", 1), Epoch(2))),
        (Edition("mony", 1), AdoptChapter(Edition("mony", 1), Epoch(2**64 - 1))),
    ],
)
def test_validators_can_take_back_an_edition_that_nobody_has(
    mistake: Edition, cure: AdoptChapter
) -> None:
    """Every node would stop in its first block, and no later block could change that."""
    world = World()
    adopt(world, mistake, 2)
    adopt(world, cure.edition, cure.epoch)
    world.blocks(2 * EPOCH + 1 - world.height)
    assert world.state[ACTIVE.prefix]
