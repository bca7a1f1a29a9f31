"""A testnet of real processes that stands for one test or for many: starting one takes seconds."""

import os
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path

import tomlkit
import trio

from p2p_aios.ledger.money.queries import AccountView
from p2p_aios.params import PRESETS
from p2p_aios.sdk import Client
from p2p_aios.units import Address, Height, Millis
from testnet.ensemble.control import PROGRAM, start_supervisor, take_down, wait_ready
from testnet.ensemble.processes import find_processes
from testnet.ensemble.state import read_state
from testnet.folder.creation import Wish, create
from testnet.folder.digits import write_digits
from testnet.folder.layout import Layout, Plan, layout_at, read_plan, variables
from testnet.folder.sites import site_of, write_site
from testnet.health.inspection import check_nothing_lost, compare_nodes, fetch_chain, wait_height
from tests.live.aios_here import AiosHere

CHAIN_S_MAX = 120.0
"""On a busy machine, a killed node can need most of a minute until it answers again."""
GAP_MS_MAX = 2_500
"""Longest distance of two blocks that still counts as undisturbed: two time-outs."""
SHORT_EPOCHS = replace(PRESETS["fast"], epoch_blocks=12)
"""What happens once in an epoch happens every six seconds."""
QUICK_BLOCKS = Millis(250)
"""Half of the usual interval. With it, a test needs windows of twice as many blocks."""


def add_digits(layout: Layout) -> None:
    """Before the first start of a testnet without Ray: the files of the demo's task."""
    write_digits(layout, plan := read_plan(layout))
    for worker in plan.workers:
        write_site(layout, site_of(layout, plan, worker))


def remove_section(layout: Layout, section: str, *nodes: str) -> None:
    """From the configuration of these nodes, before their first start."""
    for name in nodes:
        file = layout.node(name) / "config.toml"
        config = tomlkit.parse(file.read_text())
        del config[section]
        file.write_text(tomlkit.dumps(config))


@dataclass(frozen=True)
class Standing:
    """A testnet that runs, and what its chain was when the test began."""

    layout: Layout
    plan: Plan

    def client(self, node: int = 0) -> Client:
        return Client(self.plan.nodes[node].url)

    def aios(self, home: Path, wallet: str = "alice") -> AiosHere:
        """The command line of a user of its first node."""
        own = {"AIOS_HOME": str(home), "AIOS_KEY": str(self.layout.wallet(wallet))}
        return AiosHere(variables(self.layout, self.plan) | own)

    def restarts(self) -> dict[str, int]:
        """How often each of its processes was started again."""
        state = read_state(self.layout)
        assert state is not None
        return {service.name: service.restarts for service in state.services}

    async def accounts(self, *addresses: Address, node: int = 0) -> list[AccountView]:
        async with self.client(node) as client:
            return [await client.account(address) for address in addresses]

    async def height(self) -> int:
        async with self.client() as client:
            return int((await client.status()).height)

    async def reach(self, height: int, limit_s: float = CHAIN_S_MAX) -> int:
        """Wait until each node has this height. Returns that of the one that is furthest."""
        heights = []
        for node in range(len(self.plan.nodes)):
            async with self.client(node) as client:
                heights.append(await wait_height(client, height, limit_s))
        return max(heights)

    async def catch_up(self) -> None:
        """Wait until each node has what is final at any of them now."""
        await self.reach(1)
        heights = []
        for node in range(len(self.plan.nodes)):
            # A node's status names a new block a moment later than its other answers do.
            async with self.client(node) as client:
                heights.append((await client.block()).header.height)
        await self.reach(max(heights))


@contextmanager
def standing_testnet(
    root: Path,
    wish: Wish,
    program: Sequence[str] = PROGRAM,
    prepare: Callable[[Layout], None] = lambda _: None,
) -> Iterator[Standing]:
    """Up and ready; down, with nothing left, at the end. `prepare` may change its folder before."""
    layout = layout_at(root)
    create(layout, wish)
    prepare(layout)
    plan = read_plan(layout)
    reader, writer = os.pipe()
    supervisor: subprocess.Popen[bytes] | None = None
    try:
        supervisor = start_supervisor(layout, reader, program)
        os.close(reader)
        trio.run(wait_ready, layout, supervisor)
        yield Standing(layout, plan)
    finally:
        os.close(writer)
        trio.run(take_down, layout)
        if supervisor is not None:
            supervisor.wait(30)
    assert find_processes(plan.id) == ()


class Watch:
    """The chain while something hostile goes on: nothing that was final may change, blocks keep
    coming everywhere, and no process may end."""

    def __init__(self, standing: Standing) -> None:
        self._standing = standing
        self._restarts = standing.restarts()
        self._before: dict[int, bytes] = {}

    async def __aenter__(self) -> "Watch":
        async with self._standing.client() as client:
            self._before = dict(await fetch_chain(client))
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        if kind is None:
            await self._check()

    async def _check(self) -> None:
        nodes = self._standing.plan.nodes
        first = max(self._before)
        async with self._standing.client() as client:
            await self._standing.reach((await client.status()).height + 4)
            after = await fetch_chain(client)
            gap_ms = await longest_gap_ms(client, first)
        assert check_nothing_lost(self._before, after) == ()  # type: ignore[arg-type]
        assert await compare_nodes(nodes) == ()
        assert gap_ms <= GAP_MS_MAX, "blocks stood still"
        assert self._standing.restarts() == self._restarts, "a process ended"


async def longest_gap_ms(client: Client, first: int) -> int:
    """Between two consecutive blocks from height `first` on; of the first hundred."""
    blocks = await client.blocks(Height(first))
    times = [block.header.timestamp_ms for block in blocks]
    return max(later - earlier for earlier, later in pairwise(times))
