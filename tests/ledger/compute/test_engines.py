"""Version 5 of `compute`: parts that name an engine, and those who list it."""

import re
from dataclasses import replace
from itertools import product
from random import Random

import pytest

from p2p_aios.codec import schema
from p2p_aios.codec.versions import version_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.engines import audited_engines, listing_of
from p2p_aios.ledger.compute.fitting import FittingWorkers
from p2p_aios.ledger.compute.parts import decode_part, encode_part, part_of
from p2p_aios.ledger.compute.queries import GetOffers, get_offers, view_worker
from p2p_aios.ledger.compute.records import (
    ABSENCES,
    WORKER_CLAIMS,
    WORKER_TERMS,
    JobStatus,
    Worker,
    WorkerTerms,
)
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.ledger.state import State
from p2p_aios.types.batches import AVOIDED_MAX
from p2p_aios.types.compute import JobKind, RetireWorker
from p2p_aios.types.engines import (
    MODEL_BLOBS_MAX,
    SETTINGS_BYTES_MAX,
    EngineId,
    EnginePart,
    EngineSpec,
    ListEngines,
)
from p2p_aios.types.pretrained import AcceptBases
from p2p_aios.units import ZERO_HASH
from tests.ledger.compute.test_absent_and_cancelled import OFFER, listed, worker_for, world_of_one
from tests.ledger.compute.test_batch_parts import (
    BASE,
    CHAT,
    FIRST,
    MAKERS,
    PRICE,
    RIGHT,
    ROWS,
    SECOND,
    batch_world,
    deliver,
    part_order,
    trained,
)
from tests.ledger.compute.test_jobs import job_of
from tests.ledger.world import ALICE, PARAMS, VALIDATORS, WORKERS, cid
from tests.sources import ROOT

TOY = EngineId("count/abacus", 2, 2)
SPEC = EngineSpec(TOY, b"\xff is no CBOR", (cid("beads"),))
TOY_OFFER = replace(OFFER, engines=(TOY,))
RELEASED = part_of(part_order()).spec


def engine_order(spec=SPEC, avoided=(), **changes):
    arguments = schema.encode(EnginePart(spec, 100, ZERO_HASH, 0, avoided))
    return replace(part_order(arguments=arguments, inputs=(ROWS, *spec.blobs)), **changes)


def toy(task_version=2, format_version=2, name=TOY.name):
    return replace(SPEC, engine=EngineId(name, task_version, format_version))


def offers_of(world, base=None):
    return get_offers.answer(world.state, PARAMS, GetOffers(base))


def test_an_engine_that_the_ledger_has_never_heard_of_needs_no_vote():
    world = batch_world(arithmetic=255)
    id = world.last_id(ALICE, engine_order())
    world.blocks(2)
    assert job_of(world, id).status is JobStatus.QUEUED
    world.do((WORKERS[1], TOY_OFFER))
    audit, before = deliver(world, id), world.balance(SECOND)
    world.say(audit.report(RIGHT), 0, 1, 2)
    assert world.balance(SECOND) == before + PRICE


def test_only_the_module_of_released_parts_names_a_task():
    names = re.compile(
        r"Batch(Task|Model|Arguments)|legacy_batches|(?<!Objective\.)\b(EMBED|PREDICT|CHAT|RERANK)\b"
        r"|\"(embed|predict|chat|rerank)[/\"]"
    )
    files = (ROOT / "p2p_aios/ledger").rglob("*.py")
    assert [file.name for file in files if names.search(file.read_text())] == ["legacy_parts.py"]


@pytest.mark.parametrize(
    "order",
    [
        part_order(),
        part_order(trained(), avoided=(FIRST,)),
        part_order(replace(CHAT, arithmetic=2, answers=3)),
        engine_order(),
        engine_order(replace(RELEASED, engine=replace(RELEASED.engine, task_version=4))),
    ],
)
def test_a_part_keeps_its_bytes_and_a_cut_one_has_one_code(order):
    assert encode_part(part_of(order)) == order.arguments
    for length in range(len(order.arguments)):
        with pytest.raises(Invalid, match="arguments_malformed"):
            decode_part(order.arguments[:length])


def test_the_ledger_checks_only_the_form_of_a_part():
    world = batch_world()
    largest = EngineSpec(TOY, bytes(SETTINGS_BYTES_MAX), (ROWS,) * MODEL_BLOBS_MAX, BASE)
    for order, code in (
        (engine_order(largest, (FIRST,) * AVOIDED_MAX), "ok"),
        (
            engine_order(replace(SPEC, settings=bytes(SETTINGS_BYTES_MAX + 1))),
            "arguments_malformed",
        ),
        (engine_order(toy(name="count")), "engine_malformed"),
        (engine_order(toy(name="count/abacus\n")), "engine_malformed"),
        (engine_order(inputs=(ROWS,)), "job_inputs"),
        (engine_order(EngineSpec(TOY), inputs=()), "job_inputs"),
        (engine_order(replace(SPEC, base=replace(BASE, name="../x"))), "model_malformed"),
    ):
        assert world.do((ALICE, order)) == (code,)


@pytest.mark.parametrize("version", [3, 4])
def test_older_versions_refuse_engines_as_their_programs_do(version):
    world = world_of_one(version=version)
    for order in (engine_order(), engine_order(toy(name="count")), engine_order(inputs=())):
        assert world.do((ALICE, order)) == ("arguments_malformed",)
    for action in (TOY_OFFER, replace(OFFER, price_min=1), ListEngines((TOY,))):
        with pytest.raises(Invalid, match="action"):
            world.do((ALICE, action))


def test_only_a_part_with_an_engine_may_name_a_gguf_file():
    def typed(kind):
        return replace(BASE, name=BASE.name.replace("@", f":{kind}@"))

    spec = EngineSpec(EngineId("chat/gguf", 3, 3), RELEASED.settings, (), typed("Q4_K_M"))
    for version, code in (3, "arguments_malformed"), (4, "arguments_malformed"), (5, "ok"):
        world = world_of_one(version=version)
        assert world.do((ALICE, engine_order(spec))) == (code,)
        released = part_order(replace(CHAT, pretrained=spec.base))
        assert world.do((ALICE, released)) == ("model_malformed",)
    for kind in "", "../x", "a:b", "x.gguf", "Q" * 33:
        order = engine_order(replace(spec, base=typed(kind)))
        assert world.do((ALICE, order)) == ("model_malformed",)
    assert encode_part(part_of(engine_order(spec))) == engine_order(spec).arguments
    assert worker_for(batch_world(arithmetic=3), engine_order(spec)) is None


def test_released_work_in_the_new_form_goes_only_to_a_worker_that_lists_it():
    world = batch_world(arithmetic=2)
    assert worker_for(world, engine_order(RELEASED)) is None
    assert worker_for(world, part_order()) == FIRST


@pytest.mark.parametrize(
    ("spec", "runs"),
    [
        (toy(), True),
        (toy(1, 1), True),
        (toy(3, 1), False),
        (toy(1, 3), False),
        (toy(name="count/slate"), False),
        (RELEASED, True),
        (part_of(part_order(replace(trained(), answers=3))).spec, False),
    ],
)
def test_an_offer_foretells_the_draw(spec, runs):
    world = world_of_one(TOY_OFFER, 5)
    order = engine_order(spec, arguments=encode_part(EnginePart(spec, 1, ZERO_HASH, 0)))
    assert offers_of(world).workers[0].runs(spec) == (worker_for(world, order) == FIRST) == runs


@pytest.mark.parametrize("order", [part_order(), engine_order()])
def test_a_worker_gets_no_part_below_its_price(order):
    world = world_of_one(replace(TOY_OFFER, price_min=PRICE), 5)
    assert worker_for(world, replace(order, payment=PRICE - 1)) is None
    assert worker_for(world, order) == FIRST


def test_terms_lie_beside_the_released_records_and_go_with_the_worker():
    world = world_of_one(replace(TOY_OFFER, price_min=7, cores=2), 5)
    state, worker = State(world.state), read_worker(world.state, FIRST)
    claims, terms = state.get(WORKER_CLAIMS, FIRST), state.get(WORKER_TERMS, FIRST)
    assert max(version_of(worker), version_of(claims)) < 5
    assert listed(world) == view_worker(worker, state.get(ABSENCES), claims, terms)
    assert (listed(world).engines, offers_of(world).workers[0].price_min) == ((TOY,), 7)
    for other in (toy(3).engine, toy(name="a/b").engine, toy(name="z/../b").engine):
        assert world.do((WORKERS[0], replace(OFFER, engines=(TOY, other)))) == ("engine_malformed",)
    for action in (OFFER, RetireWorker()):
        world.last_id(WORKERS[0], TOY_OFFER)
        world.last_id(WORKERS[0], action)
        assert State(world.state).get(WORKER_TERMS, FIRST) is None


def test_the_masks_find_the_engines_and_prices_that_a_plain_search_finds():
    world, pick = batch_world(0), Random(0).choice
    job, state = job_of(world, world.last_id(ALICE, engine_order())), State(world.state)
    workers, wanted = [], []
    for number in range(200):
        engine = EngineId(pick([TOY.name, "a/b"]), pick([1, 2, 3]), pick([1, 2, 3]))
        address, price = bytes([number]) * 20, PRICE + pick([-1, 0, 1])
        state.put(WORKER_TERMS, address, WorkerTerms((engine,), price))
        workers.append(Worker(address, FIRST, 1, (JobKind.BATCH,), 0, 0, 2 * PRICE))
        if engine.covers(TOY) and price <= PRICE:
            wanted.append(address)
    assert FittingWorkers(state, workers).candidates(job) == wanted != []


def test_a_validator_lists_its_engines_for_free_but_seldom(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.engines.LISTING_PAUSE_BLOCKS", 3)
    world = batch_world()
    assert world.do((ALICE, ListEngines((TOY,)))) == ("unknown_validator",)
    world.say(ListEngines((TOY,)), 0)
    assert listing_of(State(world.state), VALIDATORS[0].address).engines == (TOY,)
    for count, code in enumerate(("engines_too_soon", "engines_unchanged", "engine_malformed")):
        with pytest.raises(Invalid, match=code):
            world.say(ListEngines((TOY,) * count), 0)
    world.blocks(3)
    assert world.say(ListEngines(()), 0) == ("ok",)


def test_a_part_is_audited_if_the_same_quorum_has_its_engine_and_its_base():
    world, with_base = batch_world(), replace(SPEC, base=BASE)
    world.say(ListEngines((TOY,)), 0, 1)
    assert not offers_of(world).audits(SPEC)
    assert not offers_of(world, BASE).audits(RELEASED)
    world.say(ListEngines((TOY,)), 2)
    world.say(AcceptBases(MAKERS), 1, 2, 3)
    assert offers_of(world).audits(SPEC)
    assert offers_of(world, BASE).audits(RELEASED)
    assert not offers_of(world, BASE).audits(with_base)
    world.say(AcceptBases(MAKERS), 0)
    assert offers_of(world, BASE).audits(with_base)


def test_the_audited_versions_are_those_that_a_plain_count_finds():
    dice, versions = Random(0), [toy(*pair).engine for pair in product((1, 2, 3), repeat=2)]
    for _ in range(200):
        lists = [((dice.choice(versions),), dice.randint(1, 5)) for _ in range(6)]
        total = sum(weight for _, weight in lists) + dice.randrange(4)
        audited = audited_engines(lists, total)
        for wanted in versions:
            able = sum(weight for (engine,), weight in lists if engine.covers(wanted))
            assert any(engine.covers(wanted) for engine in audited) == (3 * able > 2 * total)
