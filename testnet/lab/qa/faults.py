"""Trials with faults under load: partitions, killed validators, and a wiped disk."""

import shutil
import signal
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import trio

from p2p_aios.sdk.checkpoint import encode_checkpoint
from testnet.lab.qa.load import TransferLoad
from testnet.lab.qa.nodes import HostedNode, start_fleet, until_progress, until_voting
from testnet.lab.qa.testbed import Testbed

LOAD_PER_S: Final = 100
QUIET_SHARE: Final = 0.15
"""Of the seconds of a phase: the time before and after each fault."""
IN_FLIGHT_S: Final = 1.0
"""A block that is dated more than this after the start of a fault was not proposed before it."""


async def partition(testbed: Testbed) -> None:
    """Two against two stops the chain, and three against one does not."""
    async with under_load(testbed) as nodes:
        for name, cut_off, majority in (("2|2", nodes[2:], []), ("3|1", nodes[3:], nodes[:3])):
            testbed.topology.cut_off([node.process.host for node in cut_off])
            cut_s = testbed.mark(f"cut {name}")
            await trio.sleep(IN_FLIGHT_S + testbed.order.seconds)
            if majority:
                await until_progress(testbed, majority)
                testbed.result.check("three of four go on")
            _check_stopped(testbed, cut_off if majority else nodes, cut_s)
            testbed.topology.heal()
            await _recover(testbed, nodes, f"the partition {name}", testbed.mark("heal"))


async def kills(testbed: Testbed) -> None:
    """SIGKILL for one validator, then for two, then for all."""
    async with under_load(testbed) as nodes:
        for count in (1, 2, 4):
            killed, living = nodes[-count:], nodes[:-count]
            for node in killed:
                await node.process.stop(signal.SIGKILL)
            killed_s = testbed.mark(f"kill {count}")
            await trio.sleep(IN_FLIGHT_S + QUIET_SHARE * testbed.order.seconds)
            if count == 1:
                await until_progress(testbed, living)
                testbed.result.check("three of four go on")
            else:
                _check_stopped(testbed, living, killed_s)
            for node in killed:
                node.process.start()
            await _recover(testbed, nodes, f"the kill of {count}", testbed.mark("start"))


async def wipe(testbed: Testbed, *, from_checkpoint: bool) -> None:
    """A validator keeps only its keys and its configuration. Later, the quorum needs its vote."""
    async with under_load(testbed, "fast" if from_checkpoint else "testnet") as nodes:
        first, *_, other, wiped = nodes
        await trio.sleep(QUIET_SHARE * testbed.order.seconds)
        if from_checkpoint:
            await _give_checkpoint(testbed, first, wiped)
        await wiped.process.stop(signal.SIGKILL)
        known = len(wiped.blocks())
        shutil.rmtree(wiped.config.parent / "data")
        wiped.process.start()
        await _recover(testbed, nodes, "the wipe", testbed.mark("wipe and start"))
        if from_checkpoint:
            replayed = [
                f"it has executed block {b.height}"
                for b in wiped.blocks()[known:][:1]
                if b.height == 1
            ]
            testbed.result.check("it begins with a snapshot", replayed)
        await other.process.stop(signal.SIGKILL)
        testbed.mark("kill another")
        await trio.sleep(IN_FLIGHT_S + QUIET_SHARE * testbed.order.seconds)
        await until_progress(testbed, [node for node in nodes if node is not other])
        testbed.result.check("the wiped validator counts for the quorum again")
        other.process.start()
        await _recover(testbed, nodes, "the kill of another", testbed.mark("start"))


async def _give_checkpoint(testbed: Testbed, trusted: HostedNode, wiped: HostedNode) -> None:
    async def is_old() -> bool:
        return (await trusted.status()).epoch > 0

    await testbed.until("the first epoch ends", is_old)
    await until_progress(testbed, [trusted])
    assert trusted.client is not None
    file = wiped.config.with_name("checkpoint.json")
    file.write_bytes(encode_checkpoint(await trusted.client.checkpoint()))
    wiped.configure("node", checkpoint=file.name)


@asynccontextmanager
async def under_load(
    testbed: Testbed, preset: str = "testnet", release: Path | None = None
) -> AsyncIterator[list[HostedNode]]:
    """Four validators. The load goes on until the context ends."""
    load = TransferLoad(testbed, 4, preset, release)
    nodes = load.fleet.nodes
    await start_fleet(testbed, load.fleet)
    async with load.offer(LOAD_PER_S):
        testbed.begun_s = time.time()
        try:
            await trio.sleep(QUIET_SHARE * testbed.order.seconds)
            yield nodes
        finally:
            keep_heights(testbed, nodes)
    await load.conclude()


def keep_heights(testbed: Testbed, nodes: Sequence[HostedNode]) -> None:
    """For the plot: when each node has finalized each block."""
    testbed.result.series["blocks"] = [
        [node.name, round(block.final_s - testbed.begun_s, 2), block.height, block.transactions]
        for node in nodes
        for block in node.blocks()
        if block.final_s >= testbed.begun_s
    ]


def _check_stopped(testbed: Testbed, nodes: Sequence[HostedNode], since_s: float) -> None:
    late = [
        f"{node.name} has finalized block {block.height}"
        for node in nodes
        for block in node.blocks()
        if block.timestamp_s > since_s + IN_FLIGHT_S
    ]
    testbed.result.check("nothing becomes final without a quorum", late)


async def _recover(
    testbed: Testbed, nodes: Sequence[HostedNode], fault: str, ended_s: float
) -> None:
    """Measures until the last node has finalized a block that is dated after the fault."""

    async def has_recovered() -> bool:
        return all(node.blocks()[-1].timestamp_s > ended_s for node in nodes)

    await testbed.until(f"all nodes go on after {fault}", has_recovered)
    await until_voting(testbed, nodes)
    last_s = max(
        next(block.final_s for block in node.blocks() if block.timestamp_s > ended_s)
        for node in nodes
    )
    testbed.result.add("recoveries", {"after": fault, "recovery_s": round(last_s - ended_s, 1)})
    testbed.result.check("all nodes go on after each fault")
    await trio.sleep(QUIET_SHARE * testbed.order.seconds)
