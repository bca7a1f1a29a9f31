"""Rule 2 of the paper: a contract that a task names can refuse it."""

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.lookup import read_task
from p2p_aios.types.contracts import ContractFrame, Policies
from p2p_aios.units import AIOS
from testnet.lab.bench.ledger.worst_contracts import module
from tests.ledger.contracts.deploying import (
    COUNTER,
    READ_INPUT,
    Deployed,
    data,
    host,
    new_world,
    preload,
    receipt_of,
)
from tests.ledger.world import ALICE, BOB, PARAMS, make_task


def policy(body, method="allow_task"):
    return module("", more=f'{data(5000, b"no")} (func (export "{method}") {body})')


FRUGAL = policy(
    f"{READ_INPUT} (drop {host('read_task', 0, 100)})"
    f"(if (i64.gt_u (i64.load (i32.const 124)) (i64.const {50 * AIOS}))"
    f"(then {host('fail', 5000, 2)}))"
)


def task_under(*policies, gas=4_000_000, **changes):
    preloads = tuple(preload(each.wasm) for each in policies)
    named = Policies(tuple(each.address for each in policies), gas, preloads)
    return make_task(policies=named, **changes)


def test_each_policy_sees_the_task_and_can_refuse_it():
    world = new_world()
    policies = Deployed(world, policy("unreachable", "allow_model")), Deployed(world, FRUGAL)
    balance = world.balance(BOB.address)
    receipt = receipt_of(world, task_under(*policies), BOB)
    (failure,) = receipt.events
    assert (receipt.code, failure.message) == ("contract_refused", "no")
    assert failure.calls == (ContractFrame(policies[1].address, "allow_task"),)
    assert read_task(world.state, receipt.transaction) is None
    assert world.balance(BOB.address) == balance - receipt.fee
    task = task_under(*policies, budget=50 * AIOS)
    assert read_task(world.state, receipt_of(world, task, BOB).transaction).spec == task


@pytest.mark.parametrize(
    ("wasm", "cause"),
    [
        (policy(host("storage_write", 0, 0, 0, 1)), "read_only"),
        (policy(host("emit", 5000, 2, 0, 0)), "read_only"),
        (policy(host("transfer", 0, "1L")), "read_only"),
        (policy("(loop br 0)"), "out_of_gas"),
        (COUNTER, "method_missing"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_policy_that_does_not_decide_refuses(wasm, cause):
    world = new_world()
    assert receipt_of(world, task_under(Deployed(world, wasm))).code == cause


def test_policies_must_exist_and_their_work_is_weighed():
    world = new_world()
    task = task_under(Deployed(world, FRUGAL))
    plain, named = (
        check_admission(RULEBOOK, world.state, PARAMS, 1, world.transaction(ALICE, each))
        for each in (make_task(), task)
    )
    assert named.weight > plain.weight + 10_000
    assert (
        named.cost > plain.cost + (10_000 + preload(FRUGAL).weight - 1) * PARAMS.fee_per_byte // 2
    )
    other = new_world()
    with pytest.raises(Invalid, match="unknown_contract"):
        check_admission(RULEBOOK, other.state, PARAMS, 0, other.transaction(ALICE, task))
