"""Deploying and calling: what lasts, what a failure leaves, and contracts that call each other."""

from dataclasses import replace
from struct import pack

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt, Trait, Unavailable
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.contracts import queries
from p2p_aios.ledger.contracts.records import CONTRACT_VALUES, value_key
from p2p_aios.types.contracts import (
    CAUSES,
    ContractEmitted,
    ContractFailed,
    ContractFrame,
    DeployContract,
    Preload,
)
from p2p_aios.types.money import Transfer, Transferred
from p2p_aios.types.proof import StateKey
from p2p_aios.vm import loading
from p2p_aios.vm.program import read_program
from testnet.lab.bench.ledger.worst_contracts import module
from tests.ledger.contracts.deploying import (
    COUNTER,
    GAS,
    READ_INPUT,
    Deployed,
    call_of,
    data,
    deployment,
    host,
    new_world,
    receipt_of,
)
from tests.ledger.world import ALICE, BOB, PARAMS

NAME = data(5000, b"run")
RELAY = module(
    f"(local.set 0 {host('input', 0, 4096)})"
    + host("storage_write", 0, 0, 5000, 3)
    + "(if (local.get 0) (then "
    + host(
        "output",
        6000,
        host(
            "call",
            0,
            5000,
            3,
            20,
            "(i32.sub (local.get 0) (i32.const 20))",
            "(call $value )",
            6000,
            99,
        ),
    )
    + "))",
    more=NAME,
)
"""Passes its coins and the rest of its arguments to the contract with which they begin."""
FAILURES = {
    "contract_refused": host("fail", 5000, 3),
    "out_of_gas": "(loop br 0)",
    "stack_exhausted": "call $again",
    "memory_out_of_bounds": "(drop (i32.load (i32.const 65533)))",
    "division_undefined": "(drop (i32.div_s (i32.const 0x80000000) (i32.const -1)))",
    "indirect_call_wrong": "(call_indirect (type $plain) (i32.const 2))",
    "unreachable_reached": "unreachable",
    "host_argument_wrong": host("storage_write", 0, 65, 0, 1),
    "funds_insufficient": host("transfer", 0, "8L"),
}


def stored(world):
    return {key: value for key, value in world.state.items() if key[:1] == CONTRACT_VALUES.prefix}


def test_storage_lasts_and_belongs_to_one_contract_and_memory_does_not():
    world = new_world()
    first, second = Deployed(world, COUNTER), Deployed(world, COUNTER)
    assert [each.output()[0] for each in (first, first, second, first)] == [1, 2, 1, 3]
    bump = "(i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (global.get $g)))"
    fresh = Deployed(
        world, module(f"{bump} (global.set $g (i32.const 9)) {host('output', 0, 1)}", salt=1)
    )
    assert fresh.output() == fresh.output() == b"\x01"
    listed = queries.list_contracts.answer(world.state, PARAMS, queries.ListContracts(3))
    assert [each.address for each in listed] == [second.address, first.address]


@pytest.mark.parametrize("cause", FAILURES)
def test_a_failure_leaves_only_the_fee_and_names_the_calls(cause):
    world = new_world()
    before = (
        f"(drop (call $value )) {host('storage_write', 0, 1, 0, 1)} {host('emit', 5000, 3, 0, 0)}"
    )
    wasm = module(before + FAILURES[cause], more=f"{NAME} (func $again call $again)")
    failing, relay = Deployed(world, wasm), Deployed(world, RELAY)
    balance = world.balance(ALICE.address)
    receipt = relay.call("run", failing.address, value=7)
    calls = (ContractFrame(relay.address, "run"), ContractFrame(failing.address, "run"))
    message = "run" if cause == "contract_refused" else ""
    assert (receipt.code, receipt.events) == (cause, (ContractFailed(calls, cause, message),))
    assert (stored(world), world.balance(ALICE.address)) == ({}, balance - receipt.fee)


def test_each_cause_is_tested():
    others = {"unknown_contract", "method_missing", "reentrancy", "calls_too_deep"}
    assert {*FAILURES, *others, "value_unread", "read_only"} == set(CAUSES)


def test_no_contract_runs_twice_at_a_time_and_at_most_eight_do():
    world = new_world()
    first, *relays = (Deployed(world, RELAY) for _ in range(9))
    way = [relay.address for relay in relays]
    assert first.call("run", first.address).code == "reentrancy"
    assert first.call("run", way[0] + way[1] + way[0]).code == "reentrancy"
    assert first.call("run", b"".join(way)).code == "calls_too_deep"
    assert first.output(b"".join(way[:6]) + Deployed(world, COUNTER).address) == pack("<I", 1)
    assert first.call("run", BOB.address).code == "unknown_contract"


def test_one_after_the_other_is_no_reentrancy():
    world = new_world()
    counter, once = (
        Deployed(world, COUNTER),
        f"(drop {host('call', 0, 5000, 3, 0, 0, '0L', 99, 4)})",
    )
    twice = Deployed(world, module(READ_INPUT + once * 2 + host("output", 99, 4), more=NAME))
    assert twice.output(counter.address) == pack("<I", 2)
    assert world.events[-1].gas_used == 1_276_542


def test_contracts_share_the_stack():
    """Each of them alone would fit."""
    descend = """(func $descend (param i32) (if (local.get 0)
        (then (call $descend (i32.sub (local.get 0) (i32.const 1))))
        (else (if (i32.load (i32.const 0)) (then (drop {})))))) """
    onward = host("call", 0, 5000, 3, 0, 0, "0L", 0, 0)
    wasm = module(
        READ_INPUT + "(call $descend (i32.const 400))", more=NAME + descend.format(onward)
    )
    world = new_world()
    outer, inner = Deployed(world, wasm), Deployed(world, wasm)
    assert outer.call().code == "ok"
    assert outer.call("run", inner.address).code == "stack_exhausted"


def test_coins_go_only_where_they_are_noticed():
    world = new_world()
    assert Deployed(world, COUNTER).call(value=5).code == "value_unread"
    assert receipt_of(world, deployment(COUNTER, value=5)).code == "value_unread"
    half = host("transfer", 0, "(i64.div_u (call $value ) (i64.const 2))")
    sharer = Deployed(world, module(READ_INPUT + half))
    assert sharer.call("run", BOB.address, value=10).events[:2] == (
        Transferred(ALICE.address, sharer.address, 10),
        Transferred(sharer.address, BOB.address, 5),
    )
    assert world.balance(sharer.address) == 5
    assert sharer.simulate("run", BOB.address, 2**64 - 1).failure.cause == "funds_insufficient"


def test_init_runs_once_and_its_failure_leaves_no_contract():
    world = new_world()
    body = f"(if {host('input', 0, 0)} (then unreachable)) {host('emit', 5000, 3, 0, 1)}"
    wasm = module("", more=f'{NAME} (func (export "init") {body})')
    assert receipt_of(world, deployment(wasm, arguments=b"x")).code == "unreachable_reached"
    assert queries.list_contracts.answer(world.state, PARAMS, queries.ListContracts()) == ()
    contract = Deployed(world, wasm)
    assert world.found(ContractEmitted) == [ContractEmitted(contract.address, "run", b"\0")]
    assert [contract.call(name).code for name in ("init", "nothing")] == ["method_missing"] * 2


def test_the_estimate_is_just_enough():
    counter = Deployed(new_world(), COUNTER)
    needed = counter.simulate().gas_used
    assert [counter.call(gas=gas).code for gas in (needed - 1, needed)] == ["out_of_gas", "ok"]


def test_results_do_not_depend_on_what_a_node_has_compiled():
    world = new_world()
    counter = Deployed(world, COUNTER)
    transaction = world.transaction(ALICE, call_of(counter.address, COUNTER, preloads=()))
    warm = world.execute([transaction])
    loading.forget()
    assert world.execute([transaction]) == warm
    assert warm.receipts[0].events[0].gas_used > loading.check(COUNTER).load_gas


def test_a_bad_module_costs_its_fee_and_is_not_even_read_unless_that_is_paid(monkeypatch):
    world, wasm = new_world(), module("(drop (f32.const 1))")
    paid = DeployContract(wasm, b"", 0, GAS, (Preload(sha256(wasm), 10_000),))
    assert receipt_of(world, paid).code == "code_forbidden"
    monkeypatch.delattr(loading, "check")
    assert receipt_of(world, DeployContract(wasm, b"", 0, 500_000, ())).code == "out_of_gas"


def test_a_call_of_nothing_waits_outside_the_mempool():
    world = new_world()
    transaction = world.transaction(ALICE, call_of(BOB.address, COUNTER))
    with pytest.raises(Unavailable, match="unknown_contract"):
        check_admission(RULEBOOK, world.state, PARAMS, 0, transaction)


def test_an_error_of_the_node_is_never_the_result_of_a_call():
    world = new_world()
    counter = Deployed(world, COUNTER)
    world.state[CONTRACT_VALUES.prefix + value_key(counter.address, b"")] = b"\xff"
    with pytest.raises(Corrupt, match="state_corrupt"):
        world.execute([world.transaction(ALICE, call_of(counter.address, COUNTER))])


def test_a_failure_of_wasmtime_is_never_recorded(monkeypatch, request):
    """Another machine might succeed, and the chain could not be replayed there."""
    world = new_world()
    counter = Deployed(world, COUNTER)
    failing = world.transaction(ALICE, call_of(counter.address, COUNTER))
    other = world.transaction(BOB, Transfer(counter.address, 1))
    loading.forget()
    request.addfinalizer(loading.forget)  # It remembers the broken program.
    monkeypatch.setattr(
        loading, "check", lambda _: replace(read_program(COUNTER), metered=b"\0asm")
    )
    built = world.build([failing, other])
    assert [(each, error.code) for each, error in built.rejected] == [(failing, "engine_failed")]
    assert built.rejected[0][1].has(Trait.EARLY), "it stays in the mempool"
    with pytest.raises(Unavailable, match="engine_failed"):
        world.execute([failing])
    assert world.block(other) == built.execution


def test_the_longest_key_fits_into_a_proof():
    world = new_world()
    Deployed(world, module(host("storage_write", 0, 64, 0, 1))).output()
    (key,) = stored(world)
    assert schema.decode(StateKey, schema.encode_as(StateKey, key)) == key
