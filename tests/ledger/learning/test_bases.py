"""Pretrained bases: who accepts them, who gets a seat, and what a round may cost."""

from dataclasses import replace

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import Worker
from p2p_aios.ledger.learning.bases import PAUSE_BLOCKS, list_bases
from p2p_aios.ledger.learning.seating import obstacle_of
from p2p_aios.ledger.learning.tasks import check_task
from p2p_aios.ledger.query import NoParameters
from p2p_aios.types.compute import JobKind
from p2p_aios.types.model import ModelKind, ModelSpec, Objective, RecipeTerms
from p2p_aios.types.pretrained import NO_BASES, AcceptBases, AcceptedBases, PretrainedBase
from p2p_aios.types.protection import NO_PROTECTION
from p2p_aios.types.workload import round_work, valued_rows
from p2p_aios.units import AIOS
from tests.ledger.learning.test_version_2 import new_world
from tests.ledger.world import ALICE, PARAMS, VALIDATORS, cid, make_task

BASE = PretrainedBase("acme/small@" + "0" * 40, b"b" * 32, 22_000_000)
TERMS = RecipeTerms(cid("recipe"), 33_000_000, True, BASE, 140_000_000)
MODEL = ModelSpec(ModelKind.RECIPE, (128, 77), size=140_000, recipe=TERMS)
TASK = replace(make_task(), model=MODEL, test_rows=180, seats=4, bond=AIOS)


def test_a_validator_states_its_bases_but_not_again_and_again():
    world, bases = new_world(), AcceptedBases((BASE.id,))
    world.fund(VALIDATORS[0])
    assert world.do((ALICE, AcceptBases(bases))) == ("unknown_validator",)
    assert world.do((VALIDATORS[0], AcceptBases(NO_BASES))) == ("bases_unchanged",)
    world.block(world.free(VALIDATORS[0], AcceptBases(bases)))
    with pytest.raises(Invalid, match="bases_too_soon"):
        world.block(world.free(VALIDATORS[0], AcceptBases(NO_BASES)))
    members = list_bases.answer(world.state, PARAMS, NoParameters())
    assert [m.validator for m in members if m.bases.covers(BASE)] == [VALIDATORS[0].address]
    assert world.do((VALIDATORS[0], AcceptBases(NO_BASES))) == ("bases_too_soon",)
    for _ in range(PAUSE_BLOCKS):
        world.do()
    assert world.do((VALIDATORS[0], AcceptBases(NO_BASES))) == ("ok",)


@pytest.mark.parametrize(
    ("bases", "obstacle"),
    [
        (None, "base_not_allowed"),
        (AcceptedBases((BASE.id,)), None),
        (AcceptedBases((), ("acme",), BASE.parameters), None),
        (AcceptedBases((b"c" * 32,), ("acme",), BASE.parameters - 1), "base_not_allowed"),
    ],
)
def test_only_who_accepts_the_base_gets_a_seat(bases, obstacle):
    address = ALICE.address
    worker = Worker(address, address, 1, (JobKind.TRAIN,), 0, 0, AIOS, protection=NO_PROTECTION)
    assert obstacle_of(replace(worker, bases=bases), address, TASK) == obstacle


def test_frozen_layers_are_paid_once_and_all_rows_are_valued():
    check_task(PARAMS, TASK)
    thawed = replace(MODEL, recipe=replace(TERMS, frozen_work=0))
    assert round_work(TASK) - round_work(replace(TASK, model=thawed)) == 180 * 140_000_000 // 32
    assert valued_rows(MODEL, 180, 4) == 180


@pytest.mark.parametrize(
    ("model", "code"),
    [
        (replace(MODEL, recipe=replace(TERMS, frozen_work=1 << 40)), "evaluation_too_large"),
        (replace(MODEL, layers=(128, 100_000)), "evaluation_too_large"),
        (replace(MODEL, objective=Objective.CHAT), "model_malformed"),
        (ModelSpec(ModelKind.LINEAR, (8, 1), objective=Objective.CHAT), "model_malformed"),
        *(
            (replace(MODEL, recipe=replace(TERMS, pretrained=replace(BASE, name=name))), "model_m")
            for name in ("/etc", "acme/small", "../x@" + "0" * 40, "acme/small:Q8_0@" + "0" * 40)
        ),
    ],
)
def test_impossible_fine_tunings_are_refused(model, code):
    with pytest.raises(Invalid, match=code):
        check_task(PARAMS, replace(TASK, model=model))
