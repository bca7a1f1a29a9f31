"""What proposals do: exactly what was shown, or nothing."""

from dataclasses import replace

import pytest

from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.governance import parameters, queries
from p2p_aios.ledger.learning.records import TASKS, TaskStatus
from p2p_aios.ledger.lookup import read_task
from p2p_aios.ledger.state import State
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.contracts import ContractEmitted
from p2p_aios.types.governance import TreasuryFunded
from p2p_aios.types.learning_events import RoundOpened, TaskFinished
from p2p_aios.types.money import Transfer, Transferred
from p2p_aios.types.proposals import (
    DAO_ADDRESS,
    CallAsDao,
    DaoCalled,
    ModelPromoted,
    ModelRetired,
    ModelRolledBack,
    ParameterChanged,
    PromoteModel,
    PromotionGate,
    RetireModel,
    RollBackModel,
    SetGate,
    SetParameter,
    SpendTreasury,
    StopTask,
    TreasurySpent,
)
from p2p_aios.types.standards import FairnessFinding, GateLimits, OrderAudit
from p2p_aios.units import AIOS, FIXED_ONE, ZERO_HASH
from testnet.lab.bench.ledger.worst_contracts import module
from tests.ledger.contracts.deploying import COUNTER, READ_INPUT, Deployed, data, host
from tests.ledger.fairness.test_gate import LIMITS, NOBODY, group
from tests.ledger.fairness.test_standards import FAIR, MODEL, STANDARD, UNFAIR, report, seal
from tests.ledger.governance.voting import DaoWorld
from tests.ledger.world import (
    ALICE,
    BOB,
    VALIDATORS,
    WORKERS,
    Update,
    attest,
    cid,
    inspect,
    make_task,
    reveal,
)

GATE = PromotionGate(1, LIMITS)
OPEN = SetGate("loans", GATE)
SMALL = FairnessFinding((group(5000, 2400), group(10, 5), NOBODY))


def promote(model, *policies):
    return PromoteModel("loans", model, policies)


def audited(*findings):
    """Model n has the n-th finding under standard 1, and one more model has none."""
    world = DaoWorld()
    world.do((ALICE, MODEL), (BOB, STANDARD))
    for number, finding in enumerate(findings, start=1):
        world.last_id(ALICE, MODEL)
        audit = world.last_id(ALICE, OrderAudit(number, 1))
        for step in (seal, report):
            world.block(*(step(world, audit, seat, finding) for seat in range(3)))
    return world


def channel(world):
    return world.read(queries.get_channel, queries.GetChannel("loans"))


def rich():
    world = DaoWorld(epoch_blocks=10)
    world.blocks(10)
    assert world.supply.treasury > 10 * AIOS
    return world


def current(world):
    return RULEBOOK.rules(State(world.state)).params(world.params)


def test_two_proposals_for_one_chapter_add_up_and_begin_with_the_next_epoch():
    world = DaoWorld(epoch_blocks=40)
    world.propose(SetParameter("work_price", 7))
    world.propose(SetParameter("task_seats_max", 9), SetParameter("value.updates", 5))
    world.accept(1, 2)
    assert (world.carry_out(2), world.carry_out(1)) == ("ok", "ok")
    world.blocks(39 - world.height)
    assert current(world) == world.params
    assert world.parameters()["work_price"] == (world.params.work_price, 7)
    world.block()
    terms = list(world.params.contributions)
    terms[3] = replace(terms[3], value=5)
    changed = replace(world.params, work_price=7, task_seats_max=9, contributions=tuple(terms))
    assert current(world) == changed
    editions = [dated.edition for dated in world.read(list_chapters).active]
    assert RULEBOOK.current_params(world.params, editions) == changed, "clients see them"
    assert world.do((ALICE, make_task(seats=10))) == ("task_malformed",)


@pytest.mark.parametrize("epoch_blocks", [10, 1200])
def test_of_two_proposals_for_one_parameter_the_second_fails(epoch_blocks):
    world = DaoWorld(epoch_blocks=epoch_blocks)
    world.propose(SetParameter("work_price", 7))
    world.propose(SetParameter("task_seats_max", 9), SetParameter("work_price", 8))
    world.accept(1, 2)
    assert world.carry_out(1) == "ok"
    world.blocks(10)
    assert world.carry_out(2) == "effects_changed"
    values = parameters.next_values(State(world.state), world.params)
    assert (values["work_price"], values["task_seats_max"]) == (7, 256)
    assert world.trial(SetParameter("work_price", 8)).effects == (
        ParameterChanged("work_price", 7, 8),
    )


def test_a_running_task_keeps_its_price():
    world = DaoWorld(epoch_blocks=30)
    world.register_workers()
    task = world.last_id(ALICE, make_task(commit_blocks=40, rounds=2))
    world.enact(SetParameter("work_price", 2**64 - 1), SetParameter("worker_bond_min", 2**64 - 1))
    prices = [event.price for event in world.blocks(70) if isinstance(event, RoundOpened)]
    assert read_task(world.state, task).round == 1
    assert all(price < AIOS for price in prices)


def test_a_waiting_edition_of_the_validators_is_not_lost():
    world = DaoWorld(epoch_blocks=20)
    vote = AdoptChapter(Edition("unknown", 1), 9)
    world.say(vote, 0, 1, 2)
    world.enact(SetParameter("work_price", 7))
    world.blocks(20)
    assert [dated.edition for dated in world.read(list_chapters).coming] == [vote.edition]


def test_calling_an_upgrade_off_does_not_undo_a_change():
    world = DaoWorld(epoch_blocks=20)
    world.say(AdoptChapter(Edition("learning", 99), 3), 0, 1, 2)
    world.say(AdoptChapter(Edition("learning", 6), 3), 0, 1, 2)
    world.enact(SetParameter("work_price", 7))
    world.blocks(60)
    assert (world.read(list_chapters).coming, current(world).work_price) == ((), 7)


def test_a_value_of_the_genesis_that_no_edition_can_hold_must_be_changed_too():
    world, price = DaoWorld(task_seats_max=1000), SetParameter("work_price", 7)
    assert world.try_propose(price) == "params_out_of_range"
    assert world.try_propose(price, SetParameter("task_seats_max", 256)) == "ok"


@pytest.mark.parametrize("phase", ["inspect", "seal", "attest"])
def test_a_round_ends_although_a_shorter_window_has_removed_its_panel(phase):
    world = DaoWorld(epoch_blocks=10)
    world.register_workers()
    task = world.last_id(ALICE, make_task(attest_blocks=120, rounds=1))
    world.block()
    updates = [Update(worker, cid(worker.address.hex())) for worker in WORKERS]
    world.do(*((u.worker, world.commit(task, 0, u)) for u in updates))
    world.do(*((u.worker, reveal(task, 0, u)) for u in updates))
    world.say(inspect(task), *((0,) if phase == "inspect" else (0, 1, 2)))
    world.block()
    if phase != "inspect":
        world.block(
            *(world.seal(seat, attest(task)) for seat in range(1 if phase == "seal" else 3))
        )
    if phase == "attest":
        world.say(attest(task), 0)
    world.audit_each_block = False
    world.enact(SetParameter("window_blocks_max", 2))
    world.blocks(260)
    assert read_task(world.state, task).status is TaskStatus.FINISHED


def test_shares_that_fit_alone_but_not_together_fail():
    world = DaoWorld()
    world.propose(SetParameter("share.data", 150_000_000))
    world.propose(SetParameter("share.storage", 150_000_000))
    world.accept(1, 2)
    assert (world.carry_out(1), world.carry_out(2)) == ("ok", "params_out_of_range")


def test_every_parameter_can_be_set_to_its_limits_or_is_refused():
    """No value may stop the chain: it must close two epochs with them."""
    for end in ("least", "most"):
        world = DaoWorld(epoch_blocks=40)
        changes = [SetParameter(n, getattr(r, end)) for n, r in parameters._RANGES.items()]
        assert {change.name for change in changes} == world.parameters().keys()
        sound = [change for change in changes if world.trial(change).refusal is None]
        assert len(sound) > 10
        numbers = [world.propose(*sound[at : at + 16]) for at in range(0, len(sound), 16)]
        world.accept(*numbers)
        assert {world.carry_out(number) for number in numbers} == {"ok"}
        world.audit_each_block = False  # the books know only the shares of the genesis
        world.blocks(80)
        values = world.parameters()
        assert all(values[change.name] == (change.value, None) for change in sound)


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (SetParameter("epoch_blocks", 5), "unknown_parameter"),
        (SetParameter("task_seats_max", 256), "no_change"),
        (SetParameter("task_seats_max", 257), "params_out_of_range"),
        (SetParameter("quorum", FIXED_ONE), "params_out_of_range"),
        (SetParameter("value.updates", FIXED_ONE), "params_out_of_range"),
        (SetParameter("value.data", 2**64 - 1), "params_out_of_range"),
        (SetParameter("window_blocks_max", 1), "params_out_of_range"),
        (SpendTreasury(BOB.address, 1), "treasury_insufficient"),
        (SpendTreasury(BOB.address, 0), "no_change"),
        (SetGate("Loans", GATE), "name_malformed"),
        (SetGate("loans", replace(GATE, standard=2)), "unknown_standard"),
        (SetGate("loans", replace(GATE, limits=GateLimits())), "limits_missing"),
        (SetGate("loans", replace(GATE, policies=(BOB.address,))), "unknown_contract"),
        (promote(1), "unknown_channel"),
        (RollBackModel("loans"), "unknown_channel"),
        (StopTask(ZERO_HASH), "unknown_task"),
        (CallAsDao(BOB.address, "run", b"", 0), "unknown_contract"),
    ],
)
def test_what_would_fail_cannot_be_proposed(change, code):
    world = audited()
    assert world.try_propose(SetParameter("work_price", 7), change) == code
    assert world.read(queries.get_dao).proposals == 0
    assert world.parameters()["work_price"][1] is None


def test_the_treasury_pays_once_and_takes_gifts():
    world = rich()
    before = world.balance(ALICE.address)
    assert world.enact(SpendTreasury(ALICE.address, AIOS)) == (TreasurySpent(ALICE.address, AIOS),)
    assert world.balance(ALICE.address) == before + AIOS
    world.last_id(BOB, Transfer(DAO_ADDRESS, 5))
    assert TreasuryFunded(DAO_ADDRESS, 5) in [*world.events, *world.blocks(10)]
    assert world.balance(DAO_ADDRESS) == 0


def test_the_same_coins_cannot_be_spent_twice():
    world = DaoWorld(epoch_blocks=50)
    world.blocks(50)
    everything = SpendTreasury(BOB.address, world.supply.treasury)
    world.accept(world.propose(everything), world.propose(everything))
    assert (world.carry_out(1), world.carry_out(2)) == ("ok", "treasury_insufficient")


def test_the_gate_goes_by_the_audit_and_the_limits_that_the_dao_names():
    world = audited(UNFAIR, FAIR, SMALL)
    world.enact(OPEN)
    codes = [world.try_propose(promote(number)) for number in (1, 3, 4, 5)]
    assert codes == ["gate_refused", "gate_refused", "audit_missing", "unknown_model"]
    assert "parity gap may be as large as 0.2" in world.trial(promote(1)).refusal.message
    assert world.enact(promote(2)) == (ModelPromoted("loans", None, 2, GATE),)
    lenient = replace(GATE, limits=GateLimits(parity_difference=300_000))
    assert world.enact(SetGate("loans", lenient), promote(1))[1].gate == lenient
    assert world.try_propose(promote(3)) == "gate_refused", "no limit excuses a small group"


def test_a_promotion_fails_if_gate_or_model_have_changed_meanwhile():
    world = audited(FAIR, FAIR)
    world.enact(OPEN)
    other = replace(GATE, limits=GateLimits(parity_difference=900_000))
    world.accept(world.propose(promote(1)), world.propose(promote(2)))
    assert (world.carry_out(2), world.carry_out(3)) == ("ok", "effects_changed")
    world.accept(world.propose(SetGate("loans", other)), world.propose(promote(2)))
    assert (world.carry_out(4), world.carry_out(5)) == ("ok", "effects_changed")
    assert (channel(world).gate, channel(world).model) == (other, 1)


def test_a_rollback_never_reaches_a_retired_model():
    world = audited(FAIR, FAIR, FAIR)
    world.enact(OPEN, promote(1), promote(2), promote(3))
    assert world.enact(RetireModel("loans", 2)) == (ModelRetired("loans", 2, 3),)
    assert world.try_propose(promote(2)) == "model_retired"
    world.accept(world.propose(RollBackModel("loans")), world.propose(RollBackModel("loans")))
    assert world.carry_out(3) == "ok"
    assert world.found(ModelRolledBack) == [ModelRolledBack("loans", 3, 1)]
    assert world.carry_out(4) == "effects_changed", "it was to go back from model 3"
    assert world.enact(RetireModel("loans", 1)) == (ModelRetired("loans", 1, None),)
    assert world.try_propose(RollBackModel("loans")) == "no_change"


def test_a_rollback_does_not_keep_its_model_from_being_retired():
    world = audited(FAIR)
    world.enact(OPEN, promote(1))
    world.accept(world.propose(RollBackModel("loans")), world.propose(RetireModel("loans", 1)))
    assert (world.carry_out(2), world.carry_out(3)) == ("ok", "ok")


def test_policies_of_the_gate_and_of_the_promotion_are_asked_and_change_nothing():
    def policy(body):
        wasm = module("", more=f'(func (export "allow_model") {body})')
        return Deployed(world, wasm).address

    world = audited(FAIR, FAIR)
    refuse_second = "(if (i64.eq (i64.load (i32.const 0)) (i64.const 2)) (then unreachable))"
    picky = policy(f"(drop {host('input', 0, 8)}) {refuse_second}")
    writing = policy(host("storage_write", 0, 1, 0, 1))
    world.enact(SetGate("loans", replace(GATE, policies=(picky,))))
    assert world.try_propose(promote(2)) == "unreachable_reached"
    assert world.try_propose(promote(1, writing)) == "read_only"
    for_tasks = Deployed(world, module("", more='(func (export "allow_task"))')).address
    assert world.try_propose(promote(1, for_tasks)) == "method_missing"
    counter = CallAsDao(Deployed(world, COUNTER).address, "run", b"", 0)
    assert len(world.enact(promote(1, picky), counter)) == 2, "later calls may write again"


def test_a_call_comes_from_the_dao_with_coins_of_the_treasury():
    world = rich()
    body = f"(drop {host('value')}) {host('caller', 16)} {host('emit', 0, 4, 16, 20)}"
    contract = Deployed(world, module(body, more=data(0, b"Seen"))).address
    call = CallAsDao(contract, "run", b"", AIOS)
    assert world.enact(call) == (
        TreasurySpent(DAO_ADDRESS, AIOS),
        Transferred(DAO_ADDRESS, contract, AIOS),
        ContractEmitted(contract, "Seen", DAO_ADDRESS),
        DaoCalled(call, b""),
    )
    assert (world.balance(contract), world.balance(DAO_ADDRESS)) == (AIOS, 0)


def test_a_contract_that_answers_differently_undoes_the_whole_proposal():
    world = rich()
    counter, before = Deployed(world, COUNTER), world.balance(VALIDATORS[3].address)
    call = CallAsDao(counter.address, "run", b"", 0)
    world.accept(world.propose(SpendTreasury(VALIDATORS[3].address, AIOS), call))
    assert counter.output() == bytes([1, 0, 0, 0]), "the trial has left nothing behind"
    assert world.carry_out(1) == "effects_changed"
    assert counter.output() == bytes([2, 0, 0, 0])
    assert world.balance(VALIDATORS[3].address) < before


def test_two_proposals_do_not_overwrite_each_other_in_a_contract():
    world = DaoWorld()
    setter = Deployed(world, module(READ_INPUT + host("storage_write", 8, 1, 0, 1))).address
    world.accept(*(world.propose(CallAsDao(setter, "run", value, 0)) for value in (b"5", b"7")))
    assert (world.carry_out(2), world.carry_out(1)) == ("ok", "effects_changed")


def test_a_proposal_with_too_many_effects_is_refused():
    world = DaoWorld()
    loud = Deployed(world, module(host("emit", 0, 4, 0, 4096) * 5, more=data(0, b"Loud"))).address
    assert world.try_propose(CallAsDao(loud, "run", b"", 0)) == "effects_too_large"


def test_the_dao_cancels_a_task_of_another_and_its_budget_comes_back():
    world = DaoWorld()
    world.register_workers()
    task = world.last_id(ALICE, make_task(commit_blocks=100))
    assert world.try_propose(StopTask(task), StopTask(task)) == "task_over"
    world.enact(StopTask(task))
    assert world.found(TaskFinished)[0].refunded >= 90 * AIOS
    assert read_task(world.state, task).status is TaskStatus.FINISHED


def test_a_task_of_version_1_keeps_its_rules():
    world = DaoWorld()
    id = world.last_id(ALICE, make_task())
    task = replace(read_task(world.state, id), version=1)
    world.state[TASKS.prefix + id] = TASKS.encode(task)
    assert world.try_propose(StopTask(id)) == "action_too_new"
