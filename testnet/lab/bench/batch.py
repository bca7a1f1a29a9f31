"""`aios bench batch`: `aios job run embed` on a testnet, beside the same command with `--local`.

Each worker, and the local run, has one thread. A tenth of the texts runs first, and in it workers
and validators load the model. Processor times count the command, the workers and all nodes.
Then one worker runs on its own Ray, with one core and with two.
"""

import filecmp
import json
import os
import time
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

import numpy as np
import trio
from pyarrow import csv

from compute.cluster.parent_watch import descendants_of
from compute.contributor.api import OwnHead
from compute.sdk.batches import ReadingOptions, open_batch
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.queries import GetOffers, get_offers
from p2p_aios.sdk.client import Client
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.terminal import join_lines
from p2p_aios.tables.reader import load_table
from p2p_aios.units import AIOS, Amount
from testnet.ensemble.guests import Guest, joined
from testnet.folder.layout import Layout, Plan
from testnet.lab.bench import Measured
from testnet.lab.bench.scratch import only_validators, scratch_folder
from testnet.lab.bench.usage import WATCH_S, node_pids, peak_memory_mb, watch_family
from testnet.network import NetworkSpec, open_local_network
from testnet.standalone import make_batch_worker

ENCODER: Final = "sentence-transformers/all-MiniLM-L6-v2"
FUNDS: Final = Amount(10_000 * AIOS)
ONE_ROW_JOBS: Final = 5
_ONE_THREAD: Final = dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS"), "1")


@dataclass(frozen=True, slots=True)
class _TimedBatch:
    out: Path
    summary: dict[str, Any]
    wall_s: float
    cpu_s: float
    memory_mb: dict[str, float]
    """The peak of the command, and of the largest worker and node with their children."""

    def equals(self, other: "_TimedBatch") -> bool:
        return filecmp.cmp(self.out, other.out, shallow=False)


@dataclass(slots=True)
class _BatchTimer:
    layout: Layout
    encoder: str
    report: Callable[[str], None]

    async def run(
        self, title: str, texts: str, *options: str, **roles: Sequence[int]
    ) -> _TimedBatch:
        """roles: the processes whose memory is read."""
        folder = self.layout.root
        out, log = folder / f"{title}.parquet", folder / "command.log"
        arguments = ("embed", folder / texts, "--text=text", f"--model={self.encoder}", "-o", out)
        command = python_command("p2p_aios.cli.main", "--json", "job", "run", *arguments, *options)
        variables = child_environment() | _ONE_THREAD | {"AIOS_HOME": str(self.layout.home)}
        with watch_family(os.getpid()) as used, log.open("wb") as file:
            begun_s, before_s, peak_mb = time.monotonic(), used() - time.process_time(), 0.0
            async with trio.open_nursery() as nursery:
                process = await nursery.start(
                    partial(
                        trio.run_process,
                        command,
                        check=False,
                        stdout=file,
                        stderr=file,
                        env=variables,
                    )
                )
                while process.returncode is None:
                    peak_mb = max(peak_mb, peak_memory_mb(process.pid))
                    await trio.sleep(WATCH_S)
            wall_s, cpu_s = time.monotonic() - begun_s, used() - time.process_time() - before_s
        lines = log.read_text().splitlines()
        if process.returncode:
            raise Unavailable("testnet_failed", join_lines(f"{title} failed:", *lines[-5:]))
        self.report(f"{title}: {wall_s:.1f} s, {cpu_s:.1f} processor seconds")
        memory = {role: max(map(_family_peak_mb, pids)) for role, pids in roles.items()}
        summary = json.loads(next(line for line in reversed(lines) if line.startswith("{")))
        return _TimedBatch(out, summary, wall_s, cpu_s, {"command": peak_mb} | memory)


def measure(
    data: Path,
    encoder: str = ENCODER,
    texts: int = 10_000,
    validators: int = 4,
    report: Callable[[str], None] = lambda _: None,
) -> Measured:
    """data: has the folder banking77. Raises Unavailable(`testnet_failed`)."""
    encoder = os.path.abspath(encoder) if os.path.isdir(encoder) else encoder
    table = load_table(data / "banking77" / "train.csv").table.select(["text"])
    table = table.take(np.resize(np.random.default_rng(0).permutation(len(table)), texts))
    keys = [generate_key() for _ in range(7)]
    funds = tuple((key.address, FUNDS) for key in keys)
    with scratch_folder(only_validators(validators, funds, batches=(encoder,))) as (layout, plan):
        for name, rows in (("one.csv", 1), ("tenth.csv", texts // 10), ("all.csv", texts)):
            csv.write_csv(table.slice(0, rows), layout.root / name)
        return trio.run(_measure, _BatchTimer(layout, encoder, report), plan, keys)


async def _measure(timer: _BatchTimer, plan: Plan, keys: Sequence[KeyPair]) -> Measured:
    layout, run, url = timer.layout, timer.run, plan.nodes[0].url
    await run("downloading and compiling", "one.csv", "--local")
    local_tenth = await run("a tenth, local", "tenth.csv", "--local")
    local = await run("local", "all.csv", "--local")
    save_keystore(key_file := layout.root / "submitter.pem", keys[4], None)
    paying = ("--yes", f"--rpc={url}", f"--key={key_file}")
    first, second, victim = (make_batch_worker(layout, plan, n, keys[n]) for n in range(3))
    liar = make_batch_worker(layout, plan, 3, keys[3], faked=1)
    async with (
        open_local_network(NetworkSpec(root=layout.root)) as network,
        AsyncExitStack() as stack,
    ):
        client, state = network.client, network.state
        await stack.enter_async_context(joined(client, [first]))
        async with joined(client, [second]):
            roles = {"worker": [first.pid, second.pid], "node": node_pids(plan, state)}
            tenth = await run("a tenth, two workers", "tenth.csv", *paying, **roles)
            two = await run("two workers", "all.csv", *paying, **roles)
        one = await run("one worker", "all.csv", *paying)
        async with joined(client, [victim, liar]), trio.open_nursery() as nursery:
            nursery.start_soon(_kill_at_work, client, victim)
            troubled = await run("a tenth, one killed and one lying", "tenth.csv", *paying)
            is_killed = not nursery.child_tasks
            nursery.cancel_scope.cancel()
        await stack.aclose()
        on_ray = {}
        for cpus in (1, 2):
            guest = make_batch_worker(layout, plan, 4 + cpus, keys[4 + cpus], cluster=OwnHead(cpus))
            async with joined(client, [guest]):
                await run(f"a tenth, Ray with --cpus {cpus}", "tenth.csv", *paying)
                on_ray[cpus] = await run(f"Ray with --cpus {cpus}", "all.csv", *paying)
                if cpus == 2:
                    blocks = await _count_blocks(timer, client, keys[4])
    figures = {
        "one_worker_s": one.wall_s,
        "two_workers_s": two.wall_s,
        "speedup": one.wall_s / two.wall_s,
        "one_core_s": on_ray[1].wall_s,
        "two_cores_s": on_ray[2].wall_s,
        "cores_speedup": on_ray[1].wall_s / on_ray[2].wall_s,
        "one_row_blocks": median(blocks),
        "one_row_blocks_max": max(blocks),
        "cpu_s": two.cpu_s,
        "cpu_ratio": two.cpu_s / local.cpu_s,
        "with_loading_cpu_ratio": (tenth.cpu_s + two.cpu_s) / (local_tenth.cpu_s + local.cpu_s),
        "parts": two.summary["parts"],
        "audited_parts": two.summary["audited_parts"],
        "same_bytes": one.equals(local) and two.equals(local) and tenth.equals(local_tenth),
        "same_bytes_on_ray": all(map(local.equals, on_ray.values())),
        "same_bytes_with_faults": troubled.equals(local_tenth),
        "with_faults_s": troubled.wall_s,
        "killed_workers": is_killed,
        "struck_workers": len(troubled.summary["struck"]),
    }
    for role, size in two.memory_mb.items():
        figures |= {f"{role}_memory_mb": size, f"{role}_memory_ratio": size / tenth.memory_mb[role]}
    peers = {
        "local_one_worker_s": local.wall_s,
        "local_cpu_s": local.cpu_s,
        "local_command_memory_mb": local.memory_mb["command"],
    }
    return _rounded(figures), _rounded(peers)


async def _count_blocks(timer: _BatchTimer, client: Client, key: KeyPair) -> list[int]:
    """For some jobs of one row: from before the order until the audited output is written."""
    folder, options, blocks = timer.layout.root, ReadingOptions(text="text"), []
    for number in range(ONE_ROW_JOBS):
        (source := folder / "row.csv").write_text(f"text\nWhere is my card {number}?\n")
        out = folder / f"row-{number}.parquet"
        with open_batch("embed", source, timer.encoder, out, options) as batch:
            before = (await client.status()).height
            await batch.run(client, key)
            blocks.append((await client.status()).height - before)
    timer.report(f"one row: {', '.join(map(str, blocks))} blocks")
    return blocks


async def _kill_at_work(client: Client, guest: Guest) -> None:
    while True:
        offers = await client.read(get_offers, GetOffers(None))
        if any(own.held for own in offers.workers if own.address == guest.key.address):
            break
        await trio.sleep(WATCH_S)
    guest.kill()


def _family_peak_mb(pid: int) -> float:
    return sum(map(peak_memory_mb, (pid, *descendants_of(pid))))


def _rounded(figures: dict[str, float]) -> dict[str, float]:
    return {name: round(value, 2) for name, value in figures.items()}
