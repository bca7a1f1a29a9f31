"""A network of release 0.1.0 is upgraded while it runs, and both programs work together.

The validators are replaced one by one under load. Halfway, two of four run each program, so neither
side can finalize a block or settle a round alone, and each contributor is served by a node of the
other program. At the end, the validators adopt the new chapters. The release made all folders.
"""

import json
import os
import subprocess
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import trio

from p2p_aios import __version__
from p2p_aios.crypto.keystore import generate_key, load_keystore
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.sdk.adoption import active_versions, read_chapters
from p2p_aios.system.children import python_command
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.learning import Verdict
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS
from testnet import faults
from testnet.ensemble.control import start_supervisor, take_down, wait_ready
from testnet.ensemble.processes import command_of, find_processes
from testnet.folder.layout import EXAMINING, layout_at, read_plan
from testnet.health.inspection import compare_nodes, wait_height
from testnet.rolling import check_undisturbed, wait_voting
from tests.live.standing_testnet import Standing
from tests.releases.old_program import TODAY, Program, refusals, share_release
from tests.releases.packing import missing
from tests.sources import PACKAGES

pytestmark = [pytest.mark.slow, pytest.mark.large]

OLD_NODES, NEW_NODES = (0, 2), (1, 3)
NEW_SERVICES = ("node-1", "node-3", "worker-0")
"""The home of worker-0 is node-0, and that of worker-1 is node-1."""
SUPERVISOR = ("-m", "tests.live.mixed_testnet")
CHAIN_S_MAX = 120
PAYING_S = 0.2
"""Between two transfers, so that each block has some."""
WAITING_MAX = 40
"""Transfers. A node takes only 64 of one account, however slow the machine is."""
LOST_VIEWS_MAX = 6
"""In a row. A stopped leader costs one, and a busy machine some more until Δ has grown."""


@dataclass(frozen=True)
class Mixed(Standing):
    old: Program

    def link(self, service, program):
        link = self.layout.root / "programs" / service
        link.parent.mkdir(exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(program.source)

    def ask(self, program, node, errand, **named):
        return program.ask(errand, self.layout.root, self.plan.nodes[node].url, **named)

    def validator(self, node):
        return load_keystore(self.layout.node(f"node-{node}") / "validator.pem", None).address

    def sources(self, service):
        """Where each process of a service looks for our packages, by the module that it runs."""
        sources = {}
        for process in find_processes(self.plan.id, service):
            command = command_of(process.id.pid)
            if command[1:3] == ("-P", "-m") and command[3].startswith(PACKAGES):
                variables = Path(f"/proc/{process.id.pid}/environ").read_text().split("\0")
                search = dict(text.partition("=")[::2] for text in variables)["PYTHONPATH"]
                sources[command[3]] = Path(search.split(os.pathsep)[0]).resolve()
        return sources


@pytest.fixture(scope="module")
def mixed(tmp_path_factory):
    old = share_release("023ca4c", tmp_path_factory)
    layout = layout_at(tmp_path_factory.mktemp("mixed") / "net")
    # Or else all its processes would compile the same modules at once.
    old.run("-m", "compileall", "-q", old.source / "p2p_aios", old.source / "compute")
    old.run(*SUPERVISOR, layout.root)
    mixed = Mixed(layout, read_plan(layout), old)
    for service in mixed.plan.service_names():
        mixed.link(service, TODAY if service == "worker-0" else old)
    reader, writer = os.pipe()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", old.variables["PYTHONPATH"])
        supervisor = start_supervisor(layout, reader, SUPERVISOR)
    os.close(reader)
    try:
        trio.run(wait_ready, layout, supervisor)
        yield mixed
    finally:
        os.close(writer)
        trio.run(take_down, layout)
        supervisor.wait(30)
    assert find_processes(mixed.plan.id) == ()


def test_a_network_is_upgraded_while_it_runs(mixed):
    """The steps depend on each other."""
    trio.run(replace_validators, mixed, NEW_NODES)
    trio.run(check_programs, mixed)
    paid = pay_across(mixed)
    work = mixed.ask(mixed.old, NEW_NODES[0], "order_work")
    trio.run(check_round, mixed, bytes.fromhex(work["task"]))
    height = trio.run(check_chain, mixed)
    check_clients(mixed, height=height, payment=paid["payment"], **work)
    # Contributors of the release cannot read the records of the new rules.
    trio.run(replace_program, mixed, "worker-1")
    trio.run(replace_validators, mixed, OLD_NODES)
    trio.run(adopt_new_chapters, mixed)
    trio.run(check_end, mixed)
    replaced = {"node-0", "node-1", "node-2", "node-3", "worker-1"}
    assert {name: n for name, n in mixed.restarts().items() if n} == dict.fromkeys(replaced, 1)


async def check_programs(mixed):
    for service in set(mixed.plan.service_names()) - {EXAMINING}:
        sources = mixed.sources(service)
        program = TODAY if service in NEW_SERVICES else mixed.old
        assert set(sources.values()) == {program.source.resolve()}, service
        assert len(sources) >= 2, f"{service} has children: {sources}"
    for nodes, version in ((OLD_NODES, "0.1.0"), (NEW_NODES, __version__)):
        for node in nodes:
            async with mixed.client(node) as client:
                assert (await client.status()).version == version


def pay_across(mixed):
    """Each program's client pays through a node of the other one, and all nodes see the money."""
    bob = load_keystore(mixed.layout.wallet("bob"), None).address
    (before,) = trio.run(mixed.accounts, bob)
    for program, node in ((mixed.old, NEW_NODES[0]), (TODAY, OLD_NODES[0])):
        paid = mixed.ask(program, node, "pay")
        trio.run(mixed.reach, paid["height"], CHAIN_S_MAX)
    for node in (*OLD_NODES, *NEW_NODES):
        (after,) = trio.run(lambda node=node: mixed.accounts(bob, node=node))
        assert after.balance == before.balance + 20
    return paid


async def check_round(mixed, task):
    async with mixed.client(NEW_NODES[0]) as client:
        settled = await client.round(task, 0)
    assert settled.phase is RoundPhase.SETTLED, settled.code
    assert [seat.verdict for seat in settled.seats] == [Verdict.ACCEPTED] * 2
    assert settled.score.correct > settled.score.rows // 2
    attested = {member.validator for member in settled.members if member.has_attested}
    for side in (OLD_NODES, NEW_NODES):
        assert attested & set(map(mixed.validator, side))


async def check_chain(mixed):
    """All have the same blocks, also after the first epoch was paid. Returns such a height."""
    async with mixed.client(NEW_NODES[0]) as client:
        epoch_blocks = (await client.params()).epoch_blocks
        height = max((await client.status()).height, epoch_blocks + 8)
        await mixed.reach(height, CHAIN_S_MAX)
        now = (await client.block()).header.epoch
        for epoch in (now, now + 1):
            weights = {
                seat.address: seat.weight for seat in (await client.committee(epoch)).members
            }
            for side in (OLD_NODES, NEW_NODES):
                own = sum(weights[mixed.validator(node)] for node in side)
                assert not is_quorum(own, sum(weights.values()))
        validators = await client.validators()
    assert [validator.wrong_attestations for validator in validators] == [0] * 4
    assert await compare_nodes(mixed.plan.nodes) == ()
    return height


def check_clients(mixed, **named):
    """The old client cannot tell today's node from its own, and today's client learns no less."""
    released = mixed.ask(mixed.old, OLD_NODES[0], "read", **named)
    assert not {"learn.get", "learn.round", "job.get", "pash.epoch"} & refusals(released).keys()
    assert mixed.ask(mixed.old, NEW_NODES[0], "read", **named) == released
    assert missing(released, mixed.ask(TODAY, OLD_NODES[0], "read", **named)) == []
    printed = mixed.ask(mixed.old, NEW_NODES[0], "commands", **named)
    today = mixed.ask(TODAY, OLD_NODES[0], "commands", **named)
    assert missing(printed, today, are_values_compared=False) == []


@asynccontextmanager
async def under_load(mixed, node):
    """A client of this node pays all the time. Each transfer must become final exactly once."""
    payer, payee = load_keystore(mixed.layout.wallet("treasury"), None), generate_key().address
    sent, is_over = [], trio.Event()

    async def pay(client):
        while not is_over.is_set():
            sent.append(await client.send(payer, Transfer(payee, AIOS)))
            if len(sent) > WAITING_MAX:
                await client.wait(sent[-WAITING_MAX], CHAIN_S_MAX)
            await trio.sleep(PAYING_S)

    async with mixed.client(node) as client:
        first = await wait_height(client, 1, CHAIN_S_MAX)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pay, client)
            yield client
            is_over.set()
        last = await client.wait(sent[-1], CHAIN_S_MAX)
        await wait_height(client, last.height, CHAIN_S_MAX)
        assert await check_undisturbed(client, first, sent, LOST_VIEWS_MAX) == ()
        assert (await client.account(payee)).balance == len(sent) * AIOS


async def replace_program(mixed, service):
    with faults.kept_down(mixed.layout, service) as killed:
        mixed.link(service, TODAY)
    await faults.wait_restarted(mixed.layout, service, killed)


async def replace_validators(mixed, nodes):
    """Today's program goes on with the folder of an old validator, which then votes again."""
    async with under_load(mixed, min(set(range(4)) - set(nodes))) as witness:
        await mixed.reach(8, CHAIN_S_MAX)  # a founder that came late listens for some blocks
        for node in nodes:
            await replace_program(mixed, f"node-{node}")
            async with mixed.client(node) as upgraded:
                await wait_height(upgraded, (await witness.status()).height, CHAIN_S_MAX)
                assert (await upgraded.status()).version == __version__
            await wait_voting(witness, mixed.validator(node))


async def aios(mixed, node, *words):
    """A command of the operator of a node, who has a home of its own."""
    home = {"AIOS_HOME": str(mixed.layout.node(f"node-{node}") / "home")}
    command = python_command("p2p_aios.cli.main", "--json", "--rpc", mixed.plan.nodes[node].url)
    done = await trio.run_process(
        [*command, *map(str, words)],
        env=os.environ | home,
        stdin=subprocess.DEVNULL,
        capture_stdout=True,
        check=False,
    )
    return json.loads(done.stdout)


async def adopt_new_chapters(mixed):
    """Each operator runs one command. If the agreed epoch was too early, they do so again."""

    async def vote(node, epoch):
        key = mixed.layout.node(f"node-{node}") / "validator.pem"
        told = await aios(mixed, node, "chapter", "upgrade", "--epoch", epoch, "--key", key)
        if "error" in told:
            assert told["error"]["code"] == "activation_too_soon", told
            late.append(node)

    async with under_load(mixed, 0) as client:
        assert active_versions(await read_chapters(client))["learning"] == 1
        late = [0]
        while late:
            late.clear()
            epoch = (await read_chapters(client)).epoch_min + 2
            async with trio.open_nursery() as nursery:
                for node in range(4):
                    nursery.start_soon(vote, node, epoch)
        await mixed.reach(epoch * (await client.params()).epoch_blocks + 3, CHAIN_S_MAX)
        active = active_versions(await read_chapters(client))
    active.pop("activation", None)
    assert active == {edition.chapter: edition.version for edition in FIRST_EDITIONS}
    assert "membership" not in active


async def check_end(mixed):
    assert await compare_nodes(mixed.plan.nodes) == ()
    for node in mixed.plan.nodes:
        assert "voted twice" not in mixed.layout.log(node.name).read_text()
    config = mixed.layout.node("node-0") / "config.toml"
    replayed = await aios(mixed, 0, "db", "replay", "--config", config)
    async with mixed.client(1) as client:
        await wait_height(client, replayed["height"], CHAIN_S_MAX)
        assert (await client.block(replayed["height"])).hash.hex() == replayed["block"]
        assert sum(validator.seat is not None for validator in await client.validators()) == 4
