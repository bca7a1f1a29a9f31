"""Four real nodes through what long runs bring: clocks that are set, stalls, full disks, strangers
that hold every connection, and kills at random moments.

One network for the whole file. What is random follows from a seed, which is printed.
"""

import contextlib
import os
import random
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from pathlib import Path

import httpx
import pytest
import trio

from p2p_aios.crypto.keystore import generate_key, load_keystore
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.network.swarm import HANDSHAKES_MAX
from p2p_aios.node.doctor.examination import judge
from p2p_aios.types.money import Transfer
from p2p_aios.types.views import SeatState
from p2p_aios.units import Amount
from testnet import faults
from testnet.folder.creation import Wish
from testnet.folder.layout import Layout
from testnet.health.inspection import check_nothing_lost, compare_nodes, fetch_chain, wait_height
from tests.live.changed_testnet import supervisor_with
from tests.live.shifting_node import CLOCK
from tests.live.standing_testnet import Standing, standing_testnet

pytestmark = pytest.mark.slow

SHIFTING = supervisor_with("shifting_node", 0, 1, 2, 3)
RETURN_S_MAX = 120.0
SMALL_DISK_BYTES = 64 << 20
CROWD = HANDSHAKES_MAX + 44
"""Silent sockets at each node: more than it waits for. As many again hang up at once."""
CROWD_ADDRESSES = 24
STALLS_S = (0.5, 1.5, 2.5, 4.0)
"""One for each node."""
KILLS = 10


@contextmanager
def small_disk(folder: Path) -> Iterator[bool]:
    """A file system of its own at `folder`; False where this machine does not let us mount one."""
    folder.mkdir(parents=True, exist_ok=True)
    mount = ["mount", "-t", "tmpfs", "-o", f"size={SMALL_DISK_BYTES}", "tmpfs", str(folder)]
    done = subprocess.run(mount, capture_output=True, check=False) if os.geteuid() == 0 else None
    is_mounted = done is not None and done.returncode == 0
    try:
        yield is_mounted
    finally:
        if is_mounted:
            subprocess.run(["umount", "--lazy", str(folder)], check=True)


@pytest.fixture(scope="module")
def disk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path | None]:
    folder = tmp_path_factory.mktemp("disk") / "small"
    with small_disk(folder) as is_mounted:
        yield folder if is_mounted else None


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory, disk: Path | None) -> Iterator[Standing]:
    def prepare(layout: Layout) -> None:
        if disk is not None:
            data = layout.node("node-3") / "data"
            shutil.move(data / "journal", disk)
            data.rmdir()
            data.symlink_to(disk)

    root = tmp_path_factory.mktemp("endurance") / "net"
    wish = Wish(nodes=4, workers=0, has_ray=False)
    with standing_testnet(root, wish, SHIFTING, prepare) as standing:
        yield standing


def dice_of(name: str) -> random.Random:
    seed = int(os.environ.get("AIOS_SEED") or random.randrange(2**32))
    print(f"{name}: AIOS_SEED={seed}")
    return random.Random(seed)


async def everybody_reaches(network: Standing, more: int) -> None:
    """Blocks go on at every node, `more` of them from now."""
    heights = [await height_at(network, number) for number in range(4)]
    await network.reach(max(heights) + more, RETURN_S_MAX)


async def height_at(network: Standing, number: int) -> int:
    try:
        async with network.client(number) as client:
            return int((await client.status()).height)
    except AiosError:
        return 0


@asynccontextmanager
async def nothing_lost(network: Standing) -> AsyncIterator[None]:
    """What was final before is final after, the same everywhere, and everybody votes again."""
    async with network.client() as client:
        before = await fetch_chain(client)
    yield
    await everybody_reaches(network, 4)
    for number in range(4):
        async with network.client(number) as client:
            assert check_nothing_lost(before, await fetch_chain(client)) == ()
            assert (await client.status()).seat is SeatState.VOTING
    assert await compare_nodes(network.plan.nodes) == ()


def set_clocks(network: Standing, *shifts_s: int) -> None:
    for node, shift_s in zip(network.plan.nodes, shifts_s, strict=True):
        (network.layout.node(node.name) / CLOCK).write_text(str(1000 * shift_s))


async def test_clocks_that_are_set_stop_nothing_and_are_told_of(network: Standing) -> None:
    async with nothing_lost(network), network.client() as client:
        for shifts_s in ((0, 0, 0, -3600), (0, 0, 0, 3600), (-100, -100, -100, -100)):
            set_clocks(network, *shifts_s)
            await everybody_reaches(network, 8)
        status = await client.status()
        assert status.clock_behind_ms > 50_000
        now_s = status.timestamp_ms / 1000
        assert [f.subject for f in judge(status, "x", now_s) if f.state == "fault"] == ["clock"]
        log = network.layout.log("node-0").read_text()
        assert "clock was set back by 100" in log
        assert "ahead of this machine's clock" in log
        set_clocks(network, 0, 0, 0, 0)


async def pay_without_end(network: Standing) -> None:
    """Gossip under load: transfers at every node."""
    keys = [load_keystore(network.layout.wallet(name), None) for name in ("alice", "bob")]
    while True:
        for number, key in enumerate(keys):
            try:
                async with network.client(number) as client:
                    transfers = [Transfer(generate_key().address, Amount(1))] * 32
                    await client.sender(key).send_all(transfers)
            except AiosError:
                await trio.sleep(0.2)


async def count_bans(network: Standing) -> int:
    total = 0
    async with httpx.AsyncClient() as client:
        for node in network.plan.nodes:
            text = (await client.get(f"{node.url}/metrics", timeout=20)).text
            line = next(line for line in text.splitlines() if line.startswith("aios_network_bans"))
            total += int(float(line.split()[1]))
    return total


async def test_stalls_under_load_ban_nobody(network: Standing) -> None:
    """Nodes that stop for seconds, and a machine without a processor to spare."""
    dice = dice_of("stalls")
    burn = [sys.executable, "-c", "while True: pass"]
    burners = [subprocess.Popen(burn) for _ in range(2 * (os.cpu_count() or 1))]
    try:
        async with nothing_lost(network), trio.open_nursery() as nursery:
            nursery.start_soon(pay_without_end, network)
            victims = dice.sample([node.name for node in network.plan.nodes], len(STALLS_S))
            for victim, stall_s in zip(victims, STALLS_S, strict=True):
                faults.send_signal(network.layout, victim, signal.SIGSTOP)
                await trio.sleep(stall_s)
                faults.send_signal(network.layout, victim, signal.SIGCONT)
                await trio.sleep(dice.uniform(0, 1))
            nursery.cancel_scope.cancel()
            for burner in burners:
                burner.kill()
        assert await count_bans(network) == 0
    finally:
        for burner in burners:
            burner.kill()
            burner.wait()


@asynccontextmanager
async def crowd(port: int) -> AsyncIterator[None]:
    """Strangers at many addresses, who open more connections than a node takes, and say nothing."""

    async def hold(source: str, hangs_up: bool) -> None:
        while True:
            with contextlib.suppress(OSError, trio.BrokenResourceError):
                stream = await trio.open_tcp_stream("127.0.0.1", port, local_address=source)
                async with stream:
                    # The node speaks first.
                    while await stream.receive_some() and not hangs_up:
                        pass
            await trio.sleep(5)

    async with trio.open_nursery() as nursery:
        for index in range(2 * CROWD):
            nursery.start_soon(hold, f"127.0.0.{100 + index % CROWD_ADDRESSES}", index >= CROWD)
        yield
        nursery.cancel_scope.cancel()


async def test_a_validator_gets_back_in_while_strangers_hold_every_connection(
    network: Standing,
) -> None:
    victim = network.plan.nodes[2]
    async with nothing_lost(network), AsyncExitStack() as stack:
        for node in network.plan.nodes:
            await stack.enter_async_context(crowd(node.p2p_port))
        await trio.sleep(1)
        killed = faults.kill(network.layout, victim.name)
        await faults.wait_restarted(network.layout, victim.name, killed)
        await everybody_reaches(network, 4)


def fill(disk: Path) -> None:
    with open(disk / "filler", "wb", buffering=0) as filler, contextlib.suppress(OSError):
        while True:
            filler.write(bytes(4096))


async def test_a_full_disk_ends_one_node_cleanly_until_there_is_room(
    network: Standing, disk: Path | None
) -> None:
    if disk is None:
        pytest.skip("only root may mount the small disk that this test fills")
    log = network.layout.log("node-3")
    async with nothing_lost(network), network.client() as client:
        told = len(log.read_bytes())
        fill(disk)
        with trio.fail_after(RETURN_S_MAX):
            while b"error" not in log.read_bytes()[told:]:
                await trio.sleep(0.2)
        await wait_height(client, (await client.status()).height + 6, limit_s=RETURN_S_MAX)
        said = log.read_text()[told:]
        assert "Traceback" not in said
        (disk / "filler").unlink()


async def test_random_kills_and_all_four_at_once_lose_nothing(network: Standing) -> None:
    dice = dice_of("kills")
    async with nothing_lost(network):
        for _ in range(KILLS):
            name = dice.choice(network.plan.nodes).name
            with contextlib.suppress(Unavailable):  # it may be down from the last time
                faults.kill(network.layout, name)
            await trio.sleep(dice.uniform(0.1, 1.5))
        await everybody_reaches(network, 2)
        for node in network.plan.nodes:
            faults.kill(network.layout, node.name)
