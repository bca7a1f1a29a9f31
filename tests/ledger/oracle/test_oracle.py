"""Validators report dormant bitcoin, and the supply follows (paper eq. 10)."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.lookup import read_validator
from p2p_aios.ledger.money.queries import list_supply_steps
from p2p_aios.ledger.oracle.records import ORACLE, Oracle, OracleParameters, OraclePhase
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.state import State
from p2p_aios.types.activation import FOUNDING, Edition
from p2p_aios.types.oracle import (
    DormantAgreed,
    DormantRefused,
    DormantReport,
    OracleClosed,
    OracleOpened,
    ReportDormant,
    SealDormant,
    SupplyFollowed,
    dormant_seal,
)
from p2p_aios.units import ZERO_HASH, Epoch, Hash
from tests.ledger.world import DORMANT_SAT, PARAMS, VALIDATORS, World

ERA_BLOCKS = PARAMS.epoch_blocks * PARAMS.era_epochs
YEAR_S = 10
"""Two epochs of this chain."""
SCHEDULE = OracleParameters(
    first_date_s=8, period_s=YEAR_S, delay_s=2, depth_blocks=100, seal_blocks=4, report_blocks=3
)


def open_oracle() -> World:
    """A chain with the oracle, in the first block after the first date."""
    edition = Edition("oracle", 1, schema.encode(SCHEDULE))
    chapters = tuple(sorted((*FOUNDING, edition), key=lambda each: each.chapter))
    world = World(chapters=chapters)
    while not world.found(OracleOpened):
        world.block()
    return world


def oracle(world: World) -> Oracle:
    return State(world.state).require(ORACLE)


def report(dormant_sat: int, height: int = 900_000) -> DormantReport:
    return DormantReport(height, Hash(bytes([7]) * 32), dormant_sat)


def seal(world: World, seat: int, told: DormantReport) -> SealDormant:
    opened, address = oracle(world).opened, VALIDATORS[seat].address
    sealed = dormant_seal(world.chain_id, opened, address, told, ZERO_HASH)
    return SealDormant(opened, sealed)


def seal_all(world: World, reports: dict[int, DormantReport]) -> tuple[str, ...]:
    """One block in which these seats seal their reports."""
    pairs = [(VALIDATORS[seat], seal(world, seat, told)) for seat, told in reports.items()]
    return codes(world, pairs)


def publish(world: World, reports: dict[int, DormantReport]) -> tuple[str, ...]:
    opened = oracle(world).opened
    pairs = [
        (VALIDATORS[seat], ReportDormant(opened, told, ZERO_HASH)) for seat, told in reports.items()
    ]
    return codes(world, pairs)


def codes(world: World, pairs: Any) -> tuple[str, ...]:
    """What a block with these actions says. One that has no effect may not be in a block."""
    signed = [world.free(sender, action) for sender, action in pairs]
    try:
        return tuple(receipt.code for receipt in world.block(*signed).receipts)
    except Invalid as fault:
        return (fault.code,)


def update(world: World, dormant_sat: int) -> SupplyFollowed:
    """All validators report this amount, and the supply follows."""
    while oracle(world).phase is not OraclePhase.SEALING:
        world.block()
    everybody = dict.fromkeys(range(4), report(dormant_sat))
    assert {*seal_all(world, everybody), *publish(world, everybody)} == {"ok"}
    while True:
        reserve = world.supply.reserve
        world.block()
        if found := world.found(SupplyFollowed):
            break
    (followed,) = found
    left = ERA_BLOCKS - (world.height - 1) % ERA_BLOCKS
    reserve += followed.minted - followed.burned
    assert world.supply.reward == reserve // (left + ERA_BLOCKS)
    return followed


def test_the_window_opens_in_the_first_epoch_after_date_and_delay() -> None:
    world = open_oracle()
    assert world.height == 21
    assert (oracle(world).update, oracle(world).opened) == (0, 2)
    assert len({each.weight for each in oracle(world).reporters}) == 1


def test_more_dormant_bitcoin_mints_and_less_burns() -> None:
    world = open_oracle()
    before = world.supply
    more = update(world, DORMANT_SAT + 10**6)
    assert (more.update, more.minted, more.burned) == (0, 10**9, 0)
    assert world.supply.target == before.target + 10**9
    less = update(world, DORMANT_SAT - 10**6)
    assert (less.update, less.minted, less.burned, less.burn_debt) == (1, 0, 2 * 10**9, 0)
    assert world.supply.target == before.target - 10**9
    first, *later = list_supply_steps.project(State(world.state), PARAMS, NoParameters()) or ()
    assert (first.height, first.minted, first.burned) == (1, 0, 0)
    changes = [(each.minted, each.burned) for each in later if each.minted or each.burned]
    assert changes == [(more.minted, 0), (0, less.burned)]
    for each in (first, *later):
        assert each.circulating + each.reserve - each.burn_debt == 1000 * each.dormant_sat


def test_at_most_half_of_the_reserve_burns_at_once() -> None:
    world = open_oracle()
    reserve = world.supply.reserve
    less = update(world, DORMANT_SAT // 10)
    wanted = 900 * DORMANT_SAT
    assert reserve // 2 - ERA_BLOCKS * world.supply.reward < less.burned < wanted
    assert less.burned + less.burn_debt == wanted
    debt, accrued = world.supply.burn_debt, world.supply.accrued
    world.block()
    assert debt - world.supply.burn_debt == world.supply.reward // 2
    assert world.supply.accrued - accrued == world.supply.reward - world.supply.reward // 2
    debt = world.supply.burn_debt
    assert debt > 0
    more = update(world, DORMANT_SAT)
    assert more.minted + debt >= wanted > more.minted
    assert world.supply.burn_debt == 0


def test_three_of_four_are_enough_and_the_absent_one_loses_nothing() -> None:
    world = open_oracle()
    three = dict.fromkeys((0, 1, 3), report(5 * DORMANT_SAT))
    seal_all(world, three)
    publish(world, three)
    (agreed,) = world.found(DormantAgreed)
    assert agreed.report == report(5 * DORMANT_SAT)
    absent = read_validator(world.state, VALIDATORS[2].address)
    assert absent is not None
    assert absent.wrong_attestations == 0


def test_a_different_report_is_recorded() -> None:
    world = open_oracle()
    honest = dict.fromkeys((0, 1, 2), report(DORMANT_SAT + 1))
    wrong = {3: report(DORMANT_SAT + 1, height=899_999)}
    seal_all(world, honest | wrong)
    publish(world, wrong | honest)
    (refused,) = world.found(DormantRefused)
    assert refused.validator == VALIDATORS[3].address


def test_nobody_can_copy_a_report() -> None:
    """Who seals after reports are public does not count, but its transaction is valid."""
    world = open_oracle()
    told = report(DORMANT_SAT + 1)
    assert publish(world, {0: told}) == ("oracle_sealing",)
    seal_all(world, dict.fromkeys((0, 1, 2), told))
    assert publish(world, {2: report(DORMANT_SAT + 2)}) == ("seal_mismatch",)
    publish(world, dict.fromkeys((0, 1), told))
    assert seal_all(world, {3: told}) == ("ok",)
    assert publish(world, {3: told}) == ("ok",)
    assert oracle(world).phase is OraclePhase.REPORTING


def test_without_agreement_the_next_epoch_asks_again() -> None:
    world = open_oracle()
    before = world.supply.target
    events = world.blocks(PARAMS.epoch_blocks)
    assert [type(event) for event in events if isinstance(event, OracleClosed | OracleOpened)] == [
        OracleClosed,
        OracleOpened,
    ]
    torn = {seat: report(DORMANT_SAT + seat // 2) for seat in range(4)}
    seal_all(world, torn)
    publish(world, torn)
    events = world.blocks(PARAMS.epoch_blocks)
    assert OracleClosed(0) in events
    assert world.supply.target == before
    stale = SealDormant(Epoch(1), ZERO_HASH)
    assert codes(world, [(VALIDATORS[0], stale)]) == ("oracle_closed",)


@pytest.mark.parametrize("late", [False, True])
def test_each_step_can_be_done_once(late: bool) -> None:
    world = open_oracle()
    told = dict.fromkeys(range(4), report(DORMANT_SAT + 1))
    seal_all(world, told)
    assert seal_all(world, {0: told[0]}) == ("already_sealed",)
    publish(world, dict.fromkeys(range(3 + late), told[0]))
    assert publish(world, {3: told[3]}) == (("already_reported",) if late else ("ok",))


@settings(max_examples=4)
@given(st.lists(st.integers(0, 3 * DORMANT_SAT), min_size=2, max_size=4))
def test_eq_10_holds_after_any_updates(amounts: list[int]) -> None:
    """Eq. (10): every block checks that circulating + reserve − burn debt = 1000 × dormant."""
    world = open_oracle()
    for amount in amounts:
        followed = update(world, amount)
        assert followed.minted == 0 or followed.burned == 0
        assert world.supply.target == 1000 * amount
