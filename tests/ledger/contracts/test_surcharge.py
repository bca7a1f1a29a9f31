"""Version 2 of `contracts` charges for code that is slow to compile, also for earlier contracts."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.contracts.records import CONTRACTS
from p2p_aios.ledger.state import State
from p2p_aios.sdk.contracts import name_policies
from p2p_aios.types.activation import Edition
from p2p_aios.types.contracts import LOAD_BYTES_MAX, weight_of_gas
from p2p_aios.vm import engine, loading
from p2p_aios.vm.program import read_program
from testnet.lab.bench.ledger.worst_contracts import G, module
from tests.ledger.activation.test_changed_rules import adopt
from tests.ledger.contracts.deploying import (
    COUNTER,
    Deployed,
    call_of,
    deployment,
    new_world,
    preload,
    receipt_of,
)
from tests.ledger.contracts.test_policies import policy
from tests.ledger.world import PARAMS, World, make_task


def waiting(operands, between=""):
    return G * operands + between + "drop " * operands


CROWDED = waiting(100, f"{G} br_if 0 " * 100)
SLOW, TOO_SLOW = module(CROWDED), module(waiting(4000))


def old_world():
    editions = (replace(e, version=1) if e.chapter == "contracts" else e for e in FIRST_EDITIONS)
    return World(PARAMS, chapters=tuple(editions))


def upgrade(world):
    adopt(world, Edition("contracts", 2), 3)
    world.blocks(3 * PARAMS.epoch_blocks + 1 - world.height)


@pytest.mark.parametrize(
    ("body", "surcharge"),
    [
        (waiting(12, "loop end "), 0),
        (waiting(15), 10 * (1 + 2 + 3 + 2 + 1)),
        (waiting(13, f"{G} br_if 0 "), 10 * 4 + 1400),
        (waiting(13, "loop end "), 10 * 3 + 2 * 1400),
        (waiting(13, "memory.grow "), 10 * 2 + 2 * 1400),
        (waiting(13, f"block {G} br_table 0 1 end "), 10 * 6 + 4 * 1400),
        (f"(local {'i32 ' * 13})" + waiting(1, "memory.grow "), 3 * 500),
        (f"(local {'i32 ' * 30})" + f"{G} br_if 0 " * 64, 0),
        (f"(local {'i32 ' * 30})" + f"{G} br_if 0 " * 74, (32 * 10) ** 2 // 2),
        ("nop " * 2047, 0),
        ("nop " * 3047, 1000**2),
        ("call $nothing " * 512, 0),
        ("call $nothing " * 612, 4 * 100**2),
    ],
    ids=lambda value: str(value)[-12:],
)
def test_the_surcharge_is_pinned(body, surcharge):
    assert read_program(module(body)).surcharge == surcharge


def test_earlier_contracts_go_on_at_the_new_price():
    world = old_world()
    counter, slow, slowest = (Deployed(world, wasm) for wasm in (COUNTER, SLOW, TOO_SLOW))
    before = counter.simulate()
    assert slow.simulate().preloads == (preload(SLOW),)
    assert receipt_of(world, call_of(slow.address, SLOW)).code == "ok"
    upgrade(world)
    assert counter.simulate() == before
    assert slow.simulate().preloads[0].weight == weight_of_gas(read_program(SLOW).full_load_gas)
    assert slowest.simulate().preloads[0].weight == LOAD_BYTES_MAX
    assert {contract.call().code for contract in (counter, slow, slowest)} == {"ok"}
    assert receipt_of(world, call_of(slow.address, SLOW)).code == "out_of_gas"
    assert receipt_of(world, deployment(TOO_SLOW)).code == "code_too_complex"


def test_nothing_is_compiled_before_the_surcharge_is_paid(monkeypatch):
    world = old_world()
    slow = Deployed(world, SLOW)
    upgrade(world)
    loading.forget()
    monkeypatch.delattr(engine, "compile_program")
    for action in (call_of(slow.address, SLOW), deployment(SLOW)):
        assert receipt_of(world, action).code == "out_of_gas"


def test_a_new_record_has_the_whole_price():
    world = new_world()
    slow = Deployed(world, SLOW, gas=20_000_000)
    record = State(world.state).require(CONTRACTS, slow.address)
    assert record.load_gas == read_program(SLOW).full_load_gas


async def test_a_client_preloads_an_earlier_policy_at_the_price_of_the_day():
    world = old_world()
    gate = Deployed(world, policy(CROWDED))

    async def read(query, asked):
        return query.answer(world.state, world.params, asked)

    client = SimpleNamespace(read=read, trusted=None)
    with pytest.raises(Invalid, match="needs version 2 of contracts"):
        await name_policies(client, [gate.address])
    upgrade(world)
    named = await name_policies(client, [gate.address])
    earlier = replace(named, preloads=(preload(gate.wasm),))
    assert receipt_of(world, make_task(policies=earlier)).code == "out_of_gas"
    assert receipt_of(world, make_task(policies=named)).code == "ok"
