"""Standards and their audits on the chain, and with them the jury."""

from dataclasses import replace

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.fairness.chapter import AUDIT_BLOCKS
from p2p_aios.ledger.fairness.queries import (
    AuditStatus,
    GetVerdict,
    ListStandards,
    get_verdict,
    list_standards,
)
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.ledger.scores.scoring import contribution_of, reputation_of
from p2p_aios.ledger.state import State
from p2p_aios.types.contribution import Kind
from p2p_aios.types.fairness import FairnessTerms, SensitiveColumn
from p2p_aios.types.model import ModelKind, ModelSpec, Objective
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.standards import (
    AuditEnded,
    AuditOrdered,
    FairnessFinding,
    GateLimits,
    OrderAudit,
    PublishStandard,
    ReportAudit,
    SealAudit,
)
from p2p_aios.units import ZERO_HASH
from tests.ledger.fairness.test_gate import LIMITS, NOBODY, TERMS, group
from tests.ledger.learning.test_version_2 import RECIPE, REGRESSION
from tests.ledger.world import ALICE, BOB, PARAMS, VALIDATORS, World, cid

STANDARD = PublishStandard(
    "loans", cid("rows"), 10_000, 200_000, Objective.CLASSIFICATION, TERMS, 30, LIMITS
)
MODEL = ImportModel("loans", ModelSpec(ModelKind.LINEAR, (8, 2)), cid("weights"), cid("features"))
FAIR = FairnessFinding((group(5000, 2400), group(5000, 2450), NOBODY))
UNFAIR = FairnessFinding((group(5000, 1500), group(5000, 2450), NOBODY))
ORDER = OrderAudit(1, 1)


def new_world(model=MODEL, standard=STANDARD):
    world = World(replace(PARAMS, epoch_blocks=1200), chapters=FIRST_EDITIONS)
    assert world.do((ALICE, model), (BOB, standard)) == ("ok", "ok")
    return world


def seal(world, audit, seat, finding=FAIR):
    sealed = answer_seal(world.chain_id, audit, VALIDATORS[seat].address, finding, ZERO_HASH)
    return world.free(VALIDATORS[seat], SealAudit(audit, sealed))


def report(world, audit, seat, finding=FAIR):
    return world.free(VALIDATORS[seat], ReportAudit(audit, finding, ZERO_HASH))


def settle(world, finding):
    audit = world.last_id(ALICE, ORDER)
    for step in (seal, report):
        world.block(*(step(world, audit, seat, finding) for seat in range(3)))
    return audit


def verdict(world):
    return get_verdict.answer(world.state, PARAMS, GetVerdict(1, 1))


def standing(world, seat):
    """Pash and reputation for decisions."""
    own = contribution_of(State(world.state), VALIDATORS[seat].address)
    pash = sum(score.pash for score in own.scores if score.kind is Kind.DECISIONS)
    return pash, reputation_of(own, Kind.DECISIONS)


@pytest.mark.parametrize(
    ("finding", "status"), [(FAIR, AuditStatus.PASSED), (UNFAIR, AuditStatus.REFUSED)]
)
def test_a_quorum_gives_a_verdict_that_stays(finding, status):
    world = new_world()
    assert verdict(world) is None
    audit = world.last_id(ALICE, ORDER)
    assert world.found(AuditOrdered)[0].price > 0
    world.block(*(seal(world, audit, seat, finding) for seat in range(3)))
    world.block(*(report(world, audit, seat, finding) for seat in range(2)))
    assert (verdict(world).status, world.do((BOB, ORDER))) == (AuditStatus.OPEN, ("audit_open",))
    world.block(report(world, audit, 2, finding))
    assert world.found(AuditEnded) == [AuditEnded(audit, 1, 1, is_settled=True)]
    assert (verdict(world).status, verdict(world).finding) == (status, finding)
    assert world.do((ALICE, ORDER)) == ("already_audited",)


def test_nobody_reports_early_twice_or_something_else_than_was_sealed():
    world = new_world()
    audit = world.last_id(ALICE, ORDER)

    def refused(code, transaction):
        with pytest.raises(Invalid, match=code):
            world.execute([transaction])

    world.block(seal(world, audit, 0), seal(world, audit, 1))
    refused("seals_awaited", report(world, audit, 0))
    refused("already_sealed", seal(world, audit, 0, UNFAIR))
    refused("not_on_panel", world.free(BOB, SealAudit(audit, ZERO_HASH)))
    refused("unknown_audit", seal(world, ZERO_HASH, 2))
    copied = seal(world, audit, 0).body.action
    world.block(world.free(VALIDATORS[2], copied))
    refused("seal_mismatch", report(world, audit, 2))
    refused("seal_mismatch", report(world, audit, 0, UNFAIR))
    impossible = replace(FAIR.tallies[0], true_positives=4000)
    for wrong in (
        FairnessFinding(FAIR.tallies[:2]),
        FairnessFinding((impossible, *FAIR.tallies[1:])),
        FairnessFinding((NOBODY,) * 3),
        replace(FAIR, unfit="column_missing"),
    ):
        refused("tallies_malformed", report(world, audit, 3, wrong))
    world.block(report(world, audit, 0))
    refused("already_reported", report(world, audit, 0))


@pytest.mark.parametrize("last", ["late but sealed", "copying", "wrong"])
def test_only_a_right_answer_that_was_sealed_in_time_is_paid(last):
    world = new_world()
    audit, before = world.last_id(ALICE, ORDER), standing(world, 3)
    own = UNFAIR if last == "wrong" else FAIR
    sealers = range(3 if last == "copying" else 4)
    world.block(*(seal(world, audit, seat, own if seat == 3 else FAIR) for seat in sealers))
    world.block(*(report(world, audit, seat) for seat in range(3)))
    if last == "copying":
        world.block(seal(world, audit, 3))
    world.block(report(world, audit, 3, own))
    pash, reputation = standing(world, 3)
    assert (verdict(world).finding, world.found(AuditEnded)) == (FAIR, [])
    assert standing(world, 0)[0] > 0
    assert (pash > 0, reputation < before[1]) == (last == "late but sealed", last == "wrong")


def test_an_audit_that_has_counted_nothing_never_passes_and_can_be_repeated():
    world = new_world()
    settle(world, FairnessFinding((), "column_missing"))
    assert verdict(world).status is AuditStatus.UNFIT
    audit = world.last_id(ALICE, ORDER)
    world.audit_each_block = False
    assert AuditEnded(audit, 1, 1, is_settled=False) in world.blocks(AUDIT_BLOCKS + 1)
    assert verdict(world).status is AuditStatus.EXPIRED
    world.last_id(ALICE, ORDER)
    assert verdict(world).status is AuditStatus.OPEN
    for step in (seal, report):
        world.block(*(step(world, audit, seat) for seat in range(3)))
    assert (verdict(world).status, verdict(world).audit) == (AuditStatus.PASSED, audit)


def test_the_places_for_audits_are_limited_and_come_back(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.fairness.chapter.AUDITS_OPEN_MAX", 1)
    world = new_world()
    world.last_id(ALICE, MODEL)
    settle(world, FAIR)
    world.last_id(BOB, STANDARD)
    assert world.do((ALICE, OrderAudit(2, 1)), (BOB, OrderAudit(2, 2))) == ("ok", "audits_full")


@pytest.mark.parametrize(
    ("model", "order", "code"),
    [
        (MODEL, OrderAudit(2, 1), "unknown_model"),
        (MODEL, OrderAudit(1, 2), "unknown_standard"),
        (replace(MODEL, features=None), ORDER, "audit_impossible"),
        (replace(MODEL, model=RECIPE), ORDER, "audit_impossible"),
        (replace(MODEL, model=REGRESSION), ORDER, "audit_impossible"),
        (
            replace(MODEL, model=ModelSpec(ModelKind.LINEAR, (8000, 2))),
            ORDER,
            "evaluation_too_large",
        ),
    ],
)
def test_what_cannot_be_audited_costs_only_the_fee(model, order, code):
    assert new_world(model).do((ALICE, order)) == (code,)


def test_standards_are_checked_and_numbered():
    world = new_world()
    many = SensitiveColumn("town", tuple(map(str, range(32))))
    for code, changes in (
        ("name_malformed", {"name": "No Name"}),
        ("limits_missing", {"limits": GateLimits()}),
        ("groups_malformed", {"objective": Objective.REGRESSION}),
        *(
            ("groups_malformed", {"terms": FairnessTerms(columns, "yes")})
            for columns in (
                (),
                (many,),
                TERMS.columns * 2,
                (SensitiveColumn("sex", ("a",)),),
                (SensitiveColumn("sex", ("a", "a")),),
                (SensitiveColumn("sex", ("a", "other or missing")),),
                (SensitiveColumn("age", ("50", "30"), has_bands=True),),
                (SensitiveColumn("age", ("1e9",), has_bands=True),),
            )
        ),
        ("ok", {"name": "second"}),
    ):
        assert world.do((BOB, replace(STANDARD, **changes))) == (code,), changes
    for before, names in ((None, ["second", "loans"]), (2, ["loans"]), (1, [])):
        listed = list_standards.answer(world.state, PARAMS, ListStandards(before))
        assert [standard.spec.name for standard in listed] == names
