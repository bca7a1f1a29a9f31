"""A chapter that no shared file knows: adopted by a running chain of real nodes, and used.

`tests/toy` has the chapter and its entry points. One node is down while the chapter becomes active,
and meets it first as a program that does not know it.
"""

import os
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from p2p_aios.cli.main import CORRUPT
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.documents import read_json
from p2p_aios.sdk import Client
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.genesis import Genesis, genesis_from_json
from p2p_aios.units import AIOS, Amount, Epoch
from testnet.folder.creation import Wish, create
from testnet.folder.layout import Layout, Plan, layout_at
from testnet.health.inspection import wait_height
from tests.live.standing_testnet import QUICK_BLOCKS, SHORT_EPOCHS, Standing
from tests.toy.greetings import (
    GREETINGS,
    NAME,
    GetGreeting,
    Greet,
    GreetingAnswered,
    GreetingParameters,
    get_greeting,
)
from tests.toy.program import BOOK

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parent.parent.parent
TOY = python_command("tests.toy.program")
AIOS_ITSELF = python_command("p2p_aios.cli.main", "node", "run", "--config")
FIRST = Edition(NAME, 1, schema.encode(GreetingParameters(Amount(AIOS))))
START_S_MAX = 90.0
PARAMS = replace(SHORT_EPOCHS, block_interval_ms=QUICK_BLOCKS)
EPOCH_BLOCKS = PARAMS.epoch_blocks


class Network:
    """Nodes in a folder, each started by whichever program a test names."""

    def __init__(self, folder: Path, nodes: int = 4) -> None:
        self.layout: Layout = layout_at(folder / "net")
        self.plan: Plan = create(self.layout, Wish(nodes, workers=0, has_ray=False, params=PARAMS))
        self.genesis = genesis_from_json(read_json(self.layout.genesis_file, 1 << 20))
        self.running: dict[int, subprocess.Popen[str]] = {}

    def start(self, node: int, program: tuple[str, ...] = TOY) -> subprocess.Popen[str]:
        folder = self.layout.node(self.plan.nodes[node].name)
        self.running[node] = subprocess.Popen(
            [*program, str(folder / "config.toml")],
            env=child_environment({**os.environ, "PYTHONPATH": str(ROOT)}),
            stderr=(folder / "log").open("a"),
            text=True,
            start_new_session=True,  # Linux shares the processors between sessions
        )
        return self.running[node]

    async def reach(self, height: int) -> int:
        return await Standing(self.layout, self.plan).reach(height, START_S_MAX)

    def stop(self, node: int) -> None:
        process = self.running.pop(node)
        process.terminate()
        process.wait(30)

    def validator(self, node: int) -> KeyPair:
        folder = self.layout.node(self.plan.nodes[node].name)
        return load_keystore(folder / "validator.pem", None)

    def log(self, node: int) -> str:
        return (self.layout.node(self.plan.nodes[node].name) / "log").read_text()

    def client(self, node: int, **options: Genesis) -> Client:
        return Client(self.plan.nodes[node].url, rulebook=BOOK, **options)


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    made = Network(tmp_path)
    yield made
    for process in made.running.values():
        process.kill()
        process.wait(30)


async def test_a_running_chain_adopts_a_chapter_that_no_shared_file_knows(
    network: Network,
) -> None:
    for node in range(4):
        network.start(node)
    async with network.client(0) as client:
        epoch = await network.reach(1) // EPOCH_BLOCKS + 4
        vote = AdoptChapter(FIRST, Epoch(epoch))

        async def vote_at(node):
            async with network.client(node) as own:
                await own.send_and_wait(network.validator(node), vote, fee=Amount(0))

        async with trio.open_nursery() as nursery:
            for node in range(3):
                nursery.start_soon(vote_at, node)
        network.stop(3)
        await wait_height(client, epoch * EPOCH_BLOCKS + 2, START_S_MAX)
        alice = load_keystore(network.layout.wallet("alice"), None)
        async with client.subscribe_events(("GreetingAnswered",)) as answers:
            await client.send_and_wait(alice, Greet("hello"))
            with trio.fail_after(START_S_MAX):
                notice = await anext(answers)
        answered = notice.event
        assert isinstance(answered, GreetingAnswered)
        assert answered.guest == alice.address
        described = await client.discover()
        assert "greeting.get" in {method["name"] for method in described["methods"]}

    outdated = network.start(3, AIOS_ITSELF)
    assert await trio.to_thread.run_sync(outdated.wait, START_S_MAX) == CORRUPT
    assert "[chapter_unknown]" in network.log(3)
    assert "version 1 of its chapter 'greetings'" in network.log(3)

    network.start(3)
    async with network.client(3, checked=network.genesis) as late:
        await wait_height(late, notice.height, START_S_MAX)
        found = await late.read(get_greeting, GetGreeting(alice.address))
        assert (found.words, found.host) == ("hello", answered.host)
        record = await late.record(GREETINGS, alice.address)
        assert record is not None
        assert record.deposit == 0
