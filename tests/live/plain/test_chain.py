"""Four real nodes finalize a transfer, agree on every block, and bear a killed or stopped one."""

import signal

import pytest
import trio

from compute.verify.supply import audit_supply
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Amount
from testnet import faults
from testnet.health.inspection import (
    check_intervals,
    check_nothing_lost,
    compare_nodes,
    fetch_chain,
    wait_height,
)
from tests.live.standing_testnet import GAP_MS_MAX, Standing, longest_gap_ms

pytestmark = [pytest.mark.slow, pytest.mark.alone]

FAULT_S_MAX = 120.0


async def test_a_transfer_is_final_everywhere_and_every_unit_is_found(testnet: Standing) -> None:
    layout, plan = testnet.layout, testnet.plan
    alice, bob = (load_keystore(layout.wallet(name), None) for name in ("alice", "bob"))
    async with Client(plan.nodes[0].url) as client:
        before = await client.account(bob.address)
        status = await client.send_and_wait(alice, Transfer(bob.address, Amount(5 * AIOS)))
        assert status.height is not None
        after = await client.account(bob.address)
        assert after.balance - before.balance == 5 * AIOS
    for node in plan.nodes:
        async with Client(node.url) as client:
            await wait_height(client, status.height, limit_s=10)
            seen = await client.account(bob.address)
            assert seen.balance == after.balance
    async with Client(plan.nodes[3].url) as client:
        with pytest.raises(Invalid) as refusal:
            await client.send_and_wait(bob, Transfer(alice.address, Amount(2**62)))
        assert refusal.value.code == "funds_insufficient"
        assert (await audit_supply(client)).differences == ()
        summaries = await client.blocks(1)  # type: ignore[arg-type]
        assert check_intervals([s.header.timestamp_ms for s in summaries], least_ms=500) == ()
    assert await compare_nodes(plan.nodes) == ()


async def test_a_killed_node_comes_back_and_nothing_is_lost(testnet: Standing) -> None:
    layout, plan = testnet.layout, testnet.plan
    victim = plan.nodes[2]
    async with Client(victim.url) as client, Client(plan.nodes[0].url) as other:
        await wait_height(other, 6, limit_s=FAULT_S_MAX)
        before = await fetch_chain(client)
        killed = faults.kill(layout, victim.name)
        height = await wait_height(other, max(before) + 6, limit_s=FAULT_S_MAX)
        await faults.wait_restarted(layout, victim.name, killed)
        await wait_height(client, height, limit_s=FAULT_S_MAX)
        assert check_nothing_lost(before, await fetch_chain(client)) == ()
        assert await longest_gap_ms(other, max(before)) <= GAP_MS_MAX, "two time-outs at most"
    assert await compare_nodes(plan.nodes) == ()


async def test_a_stopped_node_is_passed_over_and_catches_up(testnet: Standing) -> None:
    layout, plan = testnet.layout, testnet.plan
    victim = plan.nodes[1]
    faults.send_signal(layout, victim.name, signal.SIGSTOP)
    async with Client(plan.nodes[0].url) as other, Client(victim.url) as client:
        start = (await other.status()).height
        height = await wait_height(other, start + 10, limit_s=FAULT_S_MAX)
        faults.send_signal(layout, victim.name, signal.SIGCONT)
        await wait_height(client, height, limit_s=FAULT_S_MAX)
    assert await compare_nodes(plan.nodes) == ()


async def test_two_dead_of_four_halt_the_chain_and_their_return_revives_it(
    testnet: Standing,
) -> None:
    layout, plan = testnet.layout, testnet.plan
    for node in plan.nodes[2:]:
        faults.send_signal(layout, node.name, signal.SIGSTOP)
    async with Client(plan.nodes[0].url) as client:
        await trio.sleep(2)
        halted = (await client.status()).height
        await trio.sleep(3)
        assert (await client.status()).height == halted, "no quorum, no block"
        for node in plan.nodes[2:]:
            faults.send_signal(layout, node.name, signal.SIGCONT)
        await wait_height(client, halted + 4, limit_s=FAULT_S_MAX)
    assert await compare_nodes(plan.nodes) == ()
