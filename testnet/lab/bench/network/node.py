"""Measure processor time, memory and writes of an idle testnet with four validators.

The nodes run on this machine, without Ray, and make two empty blocks per second. Processor time is
a percentage of one core, for all nodes together. The supervisor is measured separately, because
real nodes have none. Memory is that of the largest node, including the process that serves its RPC.
`written_kb_per_block` is what Linux counts for the node that writes most, with its journal, its log
and its index of accounts. `disk_kb_per_block` is a node's share of all that the disk has received,
also from the file system and other programs. It is missing if the folder is not on a plain disk.
The figures `store_` are of a store that drops old blocks, in a fast chain (`ledger.idle`).
No comparable program is available as a package.
"""

import os
from pathlib import Path
from typing import Final

import trio

from p2p_aios.errors import AiosError, first_error
from p2p_aios.sdk import Client
from testnet.ensemble.processes import children_of
from testnet.ensemble.state import EnsembleState
from testnet.folder.layout import Layout, Plan
from testnet.lab.bench import Measured
from testnet.lab.bench.ledger.idle import io_count, measure_idle_store
from testnet.lab.bench.network.beside import measure_other
from testnet.lab.bench.scratch import only_validators
from testnet.lab.bench.usage import node_pids, node_usage, usage_of
from testnet.network import open_local_network

NAME: Final = "node"

NODES: Final = 4
SECONDS: Final = 600.0
STORE_BLOCKS_PER_S: Final = 50
"""The fast chain has so many blocks for each second that the testnet is measured."""
SECTOR_BYTES: Final = 512
WARM_UP_S: Final = 10.0
"""Time for imports, connections and the first blocks. It is not measured."""


def measure(seconds: float = SECONDS, beside: Path | None = None) -> Measured:
    """Returns (figures, peers), measured over `seconds` without transactions.

    beside: the source of another version. It runs at the same time, on equally fast cores.
    """
    if beside is None:
        return trio.run(_measure, seconds)
    try:
        return trio.run(_compare, seconds, beside)
    except BaseExceptionGroup as group:
        raise first_error(group, KeyboardInterrupt, AiosError) from None


async def _compare(seconds: float, beside: Path) -> Measured:
    other: dict[str, float] = {}

    async def run_other() -> None:
        other.update(await measure_other(beside, NAME, seconds))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_other)
        figures, _ = await _measure(seconds)
    # The disk does not tell whose bytes it has received.
    figures.pop("disk_kb_per_block", None)
    other.pop("other_disk_kb_per_block", None)
    ratio = figures["idle_cpu_percent"] / other["other_idle_cpu_percent"]
    return figures | {"idle_cpu_ratio": round(ratio, 3)}, other


async def _measure(seconds: float) -> Measured:
    async with open_local_network(only_validators(NODES)) as network:
        figures = await _watch(network.layout, network.plan, network.state, seconds)
    figures |= await measure_idle_store(round(seconds * STORE_BLOCKS_PER_S))
    return {name: round(value, 2) for name, value in figures.items()}, {}


async def _watch(
    layout: Layout, plan: Plan, state: EnsembleState, seconds: float
) -> dict[str, float]:
    nodes, supervisor = node_pids(plan, state), [state.supervisor.pid]
    await trio.sleep(WARM_UP_S)
    begun_s, height = trio.current_time(), await _height(plan)
    before, watched_before = node_usage(nodes), usage_of(supervisor)
    written = [_written(pid) for pid in nodes]
    log, data = layout.log(plan.nodes[0].name), layout.node(plan.nodes[0].name) / "data"
    disk, logged = _disk_written(data), log.stat().st_size
    await trio.sleep(seconds)
    disk, logged = _disk_written(data) - disk, log.stat().st_size - logged
    most = max(_written(pid) - earlier for pid, earlier in zip(nodes, written, strict=True))
    after, watched_after = node_usage(nodes), usage_of(supervisor)
    took_s = trio.current_time() - begun_s
    blocks = max(1, await _height(plan) - height)
    others = (each for each in data.iterdir() if each.name not in ("chain", "journal"))
    return {
        "idle_cpu_percent": 100 * (after.cpu_s - before.cpu_s) / took_s,
        "supervisor_cpu_percent": 100 * (watched_after.cpu_s - watched_before.cpu_s) / took_s,
        "rss_mb": after.rss_mb,
        "rss_growth_mb": after.rss_mb - before.rss_mb,
        "blocks_per_s": blocks / took_s,
        "written_kb_per_block": most / blocks / 1e3,
        **({"disk_kb_per_block": disk / NODES / blocks / 1e3} if disk else {}),
        "log_bytes_per_block": logged / blocks,
        "other_files_mb": sum(map(_size, others)) / 1e6,
    }


def _written(node: int) -> int:
    return sum(io_count(pid, "write_bytes") for pid in (node, *children_of(node)))


def _disk_written(folder: Path) -> int:
    """Bytes that the device of this folder has received. 0 if it has none."""
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(counters.read_text().split()[6]) * SECTOR_BYTES if counters.exists() else 0


def _size(path: Path) -> int:
    return sum(each.stat().st_size for each in (path, *path.rglob("*")) if each.is_file())


async def _height(plan: Plan) -> int:
    async with Client(plan.nodes[0].url) as client:
        return (await client.status()).height
