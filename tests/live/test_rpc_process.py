"""A real node beside its RPC process: whatever befalls one, and what becomes of the other."""

import os
import signal
from collections.abc import Callable, Iterator
from itertools import pairwise
from pathlib import Path

import httpx
import pytest
import trio

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.units import Amount
from testnet.ensemble.processes import children_of, command_of, read_process
from tests.live.test_node_process import NodeProcess, read_until
from tests.node.founders import ALICE, BOB, FUNDS

pytestmark = pytest.mark.slow
TOKEN = "a token that nobody else may read"
BLOB_BYTES = 32 << 20
SPARE_BYTES = 20 << 20
"""What memory may grow by while several blobs come and go."""


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    made = NodeProcess(tmp_path)
    made.configure(more=f'token = "{TOKEN}"\n')
    yield made
    for process in made.running:
        if process.poll() is None:
            process.kill()
            process.communicate()


class Running:
    """The node's two processes."""

    def __init__(self, node: NodeProcess) -> None:
        self.process = node.start()
        self.url = read_until(self.process, "rpc=http").split("rpc=")[1].strip()
        read_until(self.process, " serves")

    @property
    def child(self) -> int:
        """Process id of the RPC; 0 while there is none."""
        return next(iter(children_of(self.process.pid)), 0)


async def until(condition: Callable[[], bool]) -> None:
    with trio.fail_after(60):
        while not condition():
            await trio.sleep(0.02)


@pytest.mark.alone
async def test_a_killed_rpc_costs_the_node_nothing_and_its_clients_a_moment(
    node: NodeProcess,
) -> None:
    node.configure(more=f'token = "{TOKEN}"\n', is_nice=True)
    running = Running(node)
    first = running.child
    assert os.getpriority(os.PRIO_PROCESS, first) == min(19, os.nice(0) + 10)
    assert TOKEN not in " ".join(command_of(first))
    assert TOKEN.encode() not in Path(f"/proc/{first}/environ").read_bytes()
    async with Client(running.url, token=TOKEN, tries=50) as client:
        async with client.subscribe_blocks() as blocks:
            heights = [(await anext(blocks)).header.height for _ in range(3)]
            os.kill(first, signal.SIGKILL)
            # As if nothing had happened: no block is missing, none comes twice.
            with trio.fail_after(100):
                heights += [(await anext(blocks)).header.height for _ in range(60)]
        assert all(later == earlier + 1 for earlier, later in pairwise(heights))
        assert running.child not in (0, first)
        sent = await client.send_and_wait(ALICE, Transfer(BOB.address, Amount(7)))
        assert (await client.account(BOB.address)).balance == FUNDS + 7
        assert (await client.account(ALICE.address)).next_nonce == 1
        assert sent.receipt is not None
        blocks_seen = await client.blocks(heights[0], 60)
    gaps_ms = [b.header.timestamp_ms - a.header.timestamp_ms for a, b in pairwise(blocks_seen)]
    assert max(gaps_ms) < 5000, "the node went on alone"


@pytest.mark.parametrize("name", ["SIGKILL", "SIGTERM"])
async def test_the_rpc_can_have_its_node_s_priority_and_ends_with_it(
    node: NodeProcess, name: str
) -> None:
    running = Running(node)
    assert os.getpriority(os.PRIO_PROCESS, running.child) == os.nice(0)
    child = read_process(running.child)
    assert child is not None
    running.process.send_signal(getattr(signal, name))
    running.process.communicate()
    await until(lambda: read_process(child.id.pid) is None)


async def test_blobs_pass_neither_process_s_memory(node: NodeProcess) -> None:
    running = Running(node)
    pids = (running.process.pid, running.child)
    headers = {"authorization": f"Bearer {TOKEN}"}
    async with httpx.AsyncClient(base_url=running.url, timeout=None, trust_env=False) as http:
        await http.put("/blob", content=b"first", headers=headers)
        before = [peak_bytes(pid) for pid in pids]

        async def carry(number: int) -> None:
            data = bytes([number]) * BLOB_BYTES
            stored = await http.put("/blob", content=data, headers=headers)
            assert stored.json() == {"cid": format_cid(cid_of(data)), "bytes": BLOB_BYTES}
            async with http.stream("GET", f"/blob/{stored.json()['cid']}") as answer:
                assert sum([len(piece) async for piece in answer.aiter_raw()]) == BLOB_BYTES

        async with trio.open_nursery() as nursery:
            for number in range(3):
                nursery.start_soon(carry, number)
        after = [peak_bytes(pid) for pid in pids]
    for early, late in zip(before, after, strict=True):
        assert late - early < SPARE_BYTES
    assert list((node.folder / "data" / "blobs" / "uploads").iterdir()) == []


def peak_bytes(pid: int) -> int:
    """Largest resident size so far."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) * 1024 for line in lines if line.startswith("VmHWM:"))
