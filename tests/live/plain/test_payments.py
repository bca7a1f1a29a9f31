"""Many programs pay from one account at once: what arrives is what ended with status 0.

Real nodes, and real processes of the command line as people and their scripts start them.
"""

import os
import sys
from pathlib import Path

import pytest
import trio

from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.crypto.keystore import generate_key, load_keystore, save_keystore
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.sdk import Client
from p2p_aios.sdk.transport import Transport
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Amount
from testnet import faults
from testnet.health.inspection import wait_height
from testnet.validators import send_as_validator
from tests.live.standing_testnet import Standing

pytestmark = pytest.mark.slow

PROGRAMS = 8
"""Processes under way together."""


def alice(testnet: Standing) -> KeyPair:
    return load_keystore(testnet.layout.wallet("alice"), None)


async def settled_balance(testnet: Standing, payee: KeyPair) -> int:
    """Once nothing of alice's waits anywhere, and the node that is asked has caught up."""
    highest = 0
    for number in range(len(testnet.plan.nodes)):
        async with testnet.client(number) as client:
            with trio.fail_after(60):
                while await is_waiting_there(client, alice(testnet)):
                    await trio.sleep(0.1)
            highest = max(highest, (await client.status()).height)
    # Nothing waits at a node that has just started again, although it lacks the last blocks.
    async with testnet.client(0) as client:
        await wait_height(client, highest, 60)
    (paid,) = await testnet.accounts(payee.address)
    return int(paid.balance)


async def is_waiting_there(client: Client, sender: KeyPair) -> bool:
    """Also while the node starts again."""
    try:
        account = await client.account(sender.address)
    except Unavailable:
        return True
    return account.next_nonce != account.nonce


@pytest.mark.parametrize("is_waiting", [True, False], ids=["waiting", "no-wait"])
async def test_what_arrives_is_what_ended_well(
    testnet: Standing, tmp_path: Path, is_waiting: bool
) -> None:
    """Half of them offer the same fee, half another each; every node is asked by some. The machine
    is one, so that even those that do not wait know of each other."""
    payee = generate_key()
    home = tmp_path / "home"
    (home / "keys").mkdir(parents=True)
    save_keystore(home / "keys" / "alice.pem", alice(testnet), None)
    codes: list[int] = []

    async def pay(number: int) -> None:
        fee = "0.01" if number % 2 else f"0.{10 + number}"
        command = [*(sys.executable, "-m", "p2p_aios.cli.main"), "tx", "send"]
        command += [format_address(payee.address), "1", "--key", "alice", "--fee", fee]
        command += [] if is_waiting else ["--no-wait"]
        environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("AIOS_")},
            "AIOS_HOME": str(home),
            "AIOS_RPC": testnet.plan.nodes[number % 4].url,
        }
        done = await trio.run_process(
            command, env=environment, check=False, capture_stdout=True, capture_stderr=True
        )
        codes.append(done.returncode)

    async with trio.open_nursery() as nursery:
        for number in range(PROGRAMS):
            nursery.start_soon(pay, number)
    assert codes == [0] * PROGRAMS
    assert await settled_balance(testnet, payee) == PROGRAMS * AIOS


async def test_programs_on_different_machines_learn_what_was_not_paid(testnet: Standing) -> None:
    """They share the key and nothing else, and ask different nodes at the same instant."""
    payee, paid = generate_key(), []
    faults_told: set[str] = set()

    async def pay(number: int) -> None:
        async with testnet.client(number % 4) as client:
            for _ in range(4):
                try:
                    await client.send_and_wait(
                        alice(testnet), Transfer(payee.address, Amount(AIOS))
                    )
                    paid.append(number)
                except AiosError as fault:
                    faults_told.add(fault.code)

    async with trio.open_nursery() as nursery:
        for number in range(8):
            nursery.start_soon(pay, number)
    assert paid, "of those that take one nonce, one is paid"
    assert faults_told <= {"transaction_replaced"}
    assert await settled_balance(testnet, payee) == len(paid) * AIOS


async def test_a_validator_acts_beside_the_duties_of_its_node(testnet, monkeypatch) -> None:
    """Gossip usually wins the race for a nonce, so this also looks at who gets the transactions."""
    call, receivers = Transport.call, set()

    async def note(transport, method, params):
        if method == "tx.submit":
            receivers.add(transport._url)
        return await call(transport, method, params)

    monkeypatch.setattr(Transport, "call", note)
    payee, node = generate_key(), testnet.plan.nodes[2]
    key = load_keystore(testnet.layout.node(node.name) / "validator.pem", None)
    transfer = Transfer(payee.address, Amount(AIOS))
    async with testnet.client(0) as reader, testnet.client(2) as own:
        await own.send_and_wait(alice(testnet), Transfer(key.address, Amount(9 * AIOS)))
        await testnet.catch_up()
        async with trio.open_nursery() as nursery:
            for _ in range(4):
                nursery.start_soon(own.send_and_wait, key, transfer)
                nursery.start_soon(send_as_validator, testnet.layout, node, transfer, reader)
        await testnet.catch_up()
        assert (await reader.account(payee.address)).balance == 8 * AIOS
    assert receivers == {node.url}


async def test_a_killed_node_takes_no_payment_with_it(testnet: Standing) -> None:
    """A client goes on with the next node, and brings it what the first had taken in."""
    payee, victim, key = generate_key(), testnet.plan.nodes[0], alice(testnet)
    urls = [node.url for node in testnet.plan.nodes]
    async with Client(urls) as client:
        ids = []
        for number in range(20):
            ids.append(await client.send(key, Transfer(payee.address, Amount(AIOS))))
            if number == 9:
                killed = faults.kill(testnet.layout, victim.name)
        for id in ids:
            await client.wait(id, 60)
        await faults.wait_restarted(testnet.layout, victim.name, killed)
    assert await settled_balance(testnet, payee) == len(ids) * AIOS
