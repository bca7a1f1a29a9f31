"""Contributors and examiners of other organisations, with the commands of the manual.

The nodes have TLS, and a token that nobody gets. Everybody begins with the first node, through a
relay that is cut in the middle of the task.
"""

import os
import signal
import subprocess
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial

import numpy as np
import psutil
import pytest
import tomlkit
import trio

from compute.sdk.contributing import examine
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.params import PRESETS
from p2p_aios.sdk import Client
from p2p_aios.system.children import PYTHON
from p2p_aios.types.learning import Verdict
from p2p_aios.units import AIOS, Amount
from testnet.demo.submission import offer_digits, submit_digits
from testnet.folder.creation import Wish
from testnet.folder.digits import digits_task, divide_among, write_digits
from testnet.folder.layout import EXAMINERS, read_plan
from testnet.lab.bench.learning.contributors import CountingRelay
from tests.live.aios_here import AiosHere
from tests.live.raylets import two_machines
from tests.live.standing_testnet import QUICK_BLOCKS, standing_testnet
from tests.rpc.test_rpc_tls import secured

pytestmark = [pytest.mark.slow, pytest.mark.large]

KEYS = {name: generate_key() for name in ("alone", "with-ray", *EXAMINERS)}
TOKEN = "a token that only the operator has"
ROUNDS = 2
WINDOWS = {"commit_blocks": 400, "reveal_blocks": 400, "attest_blocks": 400}
WAIT_S_MAX = 150


def open_to_others(layout):
    plan, tls = read_plan(layout), secured(layout.root / "tls")
    for node in plan.nodes:
        file = layout.node(node.name) / "config.toml"
        config = tomlkit.parse(file.read_text())
        config["rpc"].update(token=TOKEN, tls_certificate=tls.tls_certificate, tls_key=tls.tls_key)
        file.write_text(tomlkit.dumps(config))
    write_digits(layout, plan)
    for name in EXAMINERS:
        save_keystore(layout.examiner(name) / "key.pem", KEYS[name], None)


@pytest.fixture
def testnet(tmp_path):
    wish = Wish(
        nodes=2,
        workers=0,
        has_ray=False,
        funds=tuple((key.address, Amount(50 * AIOS)) for key in KEYS.values()),
        params=replace(PRESETS["fast"], block_interval_ms=QUICK_BLOCKS),
    )
    with standing_testnet(tmp_path / "net", wish, prepare=open_to_others) as standing:
        yield standing


@contextmanager
def running(home, name, *words):
    """`aios worker …`, until Ctrl-C. It gets no variable but its home."""
    save_keystore(home / "keys" / f"{name}.pem", KEYS[name], None)
    plain = {name: value for name, value in os.environ.items() if not name.startswith("AIOS_")}
    process = subprocess.Popen(
        [*PYTHON, "-m", "p2p_aios.cli.worker.commands", *map(str, words), "--key", name],
        env=plain | {"AIOS_HOME": str(home)},
        stdout=subprocess.DEVNULL,
    )
    try:
        yield process
    finally:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(60)
        finally:
            process.kill()


def write_table(file, rows):
    header = ",".join([*(f"pixel{n}" for n in range(64)), "digit"])
    np.savetxt(file, np.column_stack((rows.x, rows.y)), "%g", ",", header=header, comments="")
    return ("--data", file, "--label", "digit")


async def serve_relay(relay, task_status):
    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, relay.serve, 0, host="127.0.0.1"))
        task_status.started((nursery.cancel_scope, listener.socket.getsockname()[1]))


async def until(condition, processes):
    with trio.fail_after(WAIT_S_MAX):
        while not await condition():
            assert [each.poll() for each in processes] == [None] * len(processes)
            await trio.sleep(0.1)


async def test_they_are_paid_without_a_secret_also_when_their_node_fails(
    testnet, tmp_path, nursery
):
    layout, (first, second) = testnet.layout, testnet.plan.nodes
    home, ca_file, relay = (
        tmp_path / "home",
        layout.root / "tls/rpc.crt",
        CountingRelay(first.rpc_port),
    )
    relaying, port = await nursery.start(serve_relay, relay)
    urls = [f"https://127.0.0.1:{port}" for port in (port, second.rpc_port)]
    nodes = [f"--rpc={url}" for url in urls]
    aios = AiosHere({"AIOS_HOME": str(home)})
    profile = ("init", "partner", nodes[1], "--ca-file", ca_file, "--no-passphrase")
    await trio.to_thread.run_sync(aios, *profile)
    tables = [write_table(tmp_path / f"{n}.csv", rows) for n, rows in enumerate(divide_among(2))]
    join = ("join", *nodes, "--protection=noise", "--allow-submitter", layout.wallet("treasury"))
    with ExitStack() as stack:
        alone = stack.enter_context(running(home, "alone", *join, *tables[0]))
        folder = ("--folder", layout.examiner(EXAMINERS[0]))
        examiner = stack.enter_context(running(home, EXAMINERS[0], "examine", *nodes, *folder))
        ray = await trio.to_thread.run_sync(stack.enter_context, two_machines())
        own = ("--ray", ray.address, "--ray-token-file", ray.token_file)
        processes = [
            alone,
            examiner,
            stack.enter_context(running(home, "with-ray", *join, *tables[1], *own)),
        ]
        async with Client(second.url, TOKEN) as client:

            async def have_registered():
                return len(await client.workers()) == 2

            async def is_one_settled():
                return any(each.phase is RoundPhase.SETTLED for each in await client.rounds(id))

            async def is_finished():
                return (await client.task(id)).is_finished

            task = digits_task(
                layout, testnet.plan, ROUNDS, await offer_digits(layout, client, ROUNDS)
            )
            for name in EXAMINERS[1:]:
                nursery.start_soon(
                    partial(examine, urls, KEYS[name], layout.examiner(name), ca_file=ca_file)
                )
            await until(have_registered, processes)
            id = await submit_digits(
                layout, client, replace(task, seats=2, updates_min=2, **WINDOWS)
            )
            await until(is_one_settled, processes)
            for process in processes:
                sockets = psutil.Process(process.pid).net_connections()
                assert psutil.CONN_LISTEN not in {each.status for each in sockets}
                assert {each.raddr.port for each in sockets if each.raddr} <= {
                    port,
                    second.rpc_port,
                }
            assert psutil.Process(alone.pid).children() == []
            assert relay.sent > layout.base_model.stat().st_size
            relaying.cancel()
            await until(is_finished, processes)
            rounds = await client.rounds(id)
        assert any(file for each in ray.folders for file in each.rglob("worker-*.out"))
    assert [each.returncode for each in processes] == [0, 0, 0]
    assert [each.phase for each in rounds] == [RoundPhase.SETTLED] * ROUNDS
    assert all(seat.verdict is Verdict.ACCEPTED for each in rounds for seat in each.seats)
    assert all(seat.rows is not None for each in rounds for seat in each.rows)
    paid = {seat.worker for each in rounds for seat in each.seats if seat.paid}
    assert paid == {KEYS["alone"].address, KEYS["with-ray"].address}
