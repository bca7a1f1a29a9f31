"""Each transaction pays for compiling, and a block counts it once for each code."""

from dataclasses import replace

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.mempool.mempool import Mempool
from p2p_aios.mempool.queue import MISFITS_MAX
from p2p_aios.types.contracts import LOAD_BYTES_MAX, Preload
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, ZERO_HASH
from tests.ledger.contracts.deploying import (
    COUNTER,
    Deployed,
    call_of,
    new_world,
    preload,
    receipt_of,
)
from tests.ledger.world import ALICE, BOB, PARAMS, WORKERS, key

HALF = PARAMS.block_bytes_max // 2


def heavy(world, address, sender, weight, nonce=0):
    action = call_of(address, COUNTER, preloads=(Preload(preload(COUNTER).code, weight),))
    return world.transaction(sender, action, fee=AIOS, nonce=nonce)


def test_equal_preloads_count_once_and_others_do_not():
    world = new_world()
    address = Deployed(world, COUNTER).address
    equal = [heavy(world, address, sender, HALF) for sender in WORKERS]
    assert world.build(equal).transactions == tuple(equal)
    assert {receipt.code for receipt in world.execute(equal).receipts} == {"ok"}
    with pytest.raises(Invalid, match="block_too_large"):
        world.execute([*equal, heavy(world, address, BOB, HALF - 1)])


def test_a_preload_that_does_not_fit_keeps_nobody_else_out():
    world = new_world()
    address = Deployed(world, COUNTER).address
    first, second = heavy(world, address, WORKERS[0], HALF), heavy(world, address, BOB, HALF + 1)
    later = world.transaction(BOB, Transfer(address, 1), nonce=1)
    other = world.transaction(WORKERS[1], Transfer(address, 1))
    built = world.build([first, second, later, other])
    assert built.transactions == (first, other)
    assert [(each, error.code) for each, error in built.rejected] == [(later, "nonce_too_high")]
    assert world.block(first, other) == built.execution


@pytest.mark.parametrize(
    ("block", "weight"), [(900 << 10, LOAD_BYTES_MAX // 2 + 1), (1 << 16, 1 << 15)]
)
def test_what_no_block_can_hold_never_waits_for_one(block, weight):
    world = new_world(replace(PARAMS, block_bytes_max=block))
    preloads = (Preload(ZERO_HASH, weight),) * 2
    action = call_of(Deployed(world, COUNTER).address, COUNTER, preloads=preloads)
    transaction = world.transaction(ALICE, action, fee=AIOS)
    with pytest.raises(Invalid, match="too_large"):
        check_admission(RULEBOOK, world.state, world.params, world.height, transaction)
    with pytest.raises(Invalid, match="too_large"):
        world.execute([transaction])


def test_each_pays_the_fee_for_its_preloads():
    bare, loaded = (
        call_of(BOB.address, COUNTER, preloads=given) for given in ((), (preload(COUNTER),))
    )
    more = RULEBOOK.fee_min(PARAMS, 0, loaded) - RULEBOOK.fee_min(PARAMS, 0, bare)
    assert more == preload(COUNTER).weight * PARAMS.fee_per_byte


def test_gas_pays_what_a_preload_leaves():
    world = new_world()
    counter, whole = Deployed(world, COUNTER), preload(COUNTER)
    used = [
        receipt_of(world, call_of(counter.address, COUNTER, preloads=(given,))).events[0].gas_used
        for given in (whole, replace(whole, weight=whole.weight - 1000))
    ]
    assert 399_600 < used[1] - used[0] <= 400_000


def selected(world, transactions):
    pool = Mempool()
    for transaction in transactions:
        found = check_admission(RULEBOOK, world.state, PARAMS, world.height, transaction)
        pool.add(transaction, 0, world.height, weight=found.weight, preloads=found.preloads)
    return pool.select(PARAMS.block_bytes_max, 1000, {})


def test_the_mempool_counts_preloads_as_a_block_does():
    """Also many that do not fit leave the rest of the block to others."""
    world, senders = new_world(), [key(f"sender {n}") for n in range(MISFITS_MAX + 3)]
    world.block(
        *(
            world.transaction(ALICE, Transfer(each.address, 2 * AIOS), nonce=n)
            for n, each in enumerate(senders)
        )
    )
    address = Deployed(world, COUNTER).address
    calls = [
        heavy(world, address, sender, HALF + max(0, n - 1)) for n, sender in enumerate(senders)
    ]
    cheap = world.transaction(BOB, Transfer(address, 1), fee=0)
    cheap = world.transaction(
        BOB, Transfer(address, 1), fee=RULEBOOK.least_fee(PARAMS, cheap) + 800
    )
    order = selected(world, [*calls, cheap])
    assert order == (cheap, *calls[:2]), "the fee of a preload buys no better place"
    last = world.transaction(
        BOB, call_of(address, COUNTER), fee=RULEBOOK.fee_min(PARAMS, 400, call_of(address, COUNTER))
    )
    assert world.build(selected(world, [*calls, last])).transactions == (*calls[:2], last)
