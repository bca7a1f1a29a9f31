"""`aios job run embed` on a testnet, beside the same command with `--local`.

Each worker, and the local run, has one thread. A tenth of the texts runs first, and in it workers
and validators load the model. Processor times count the command, the workers and all nodes.
Then one worker runs on its own Ray, with one core and with two.
"""

import math
import os
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Final

import numpy as np
import trio
from pyarrow import csv

from compute.contributor.api import OwnHead
from compute.sdk.batches import BatchTerms, ReadingOptions, open_batch
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.ledger.compute.queries import GetOffers, get_offers
from p2p_aios.sdk.client import Client
from p2p_aios.tables.reader import load_table
from p2p_aios.units import AIOS, Amount
from testnet.ensemble.guests import Guest, joined
from testnet.folder.layout import Plan
from testnet.lab.bench import Measured
from testnet.lab.bench.batch.prices import SMALL_JOBS, compare_prices
from testnet.lab.bench.batch.timing import CommandTimer, TimedCommand
from testnet.lab.bench.scratch import only_validators, scratch_folder
from testnet.lab.bench.usage import WATCH_S, family_usage, node_pids
from testnet.network import NetworkSpec, open_local_network
from testnet.standalone import make_batch_worker

ENCODER: Final = "sentence-transformers/all-MiniLM-L6-v2"
FUNDS: Final = Amount(10_000 * AIOS)
ONE_ROW_JOBS: Final = 5
IDLE_S: Final = 5


@dataclass(frozen=True, slots=True)
class _EmbedCommands:
    timer: CommandTimer
    encoder: str
    texts: int

    async def run(
        self, title: str, name: str, *options: str, **roles: Sequence[int]
    ) -> TimedCommand:
        source, model = self.timer.layout.root / name, f"--model={self.encoder}"
        arguments = ("job", "run", "embed", str(source), "--text=text", model, *options)
        return await self.timer.run(f"{title}.parquet", *arguments, **roles)

    def spread(self, workers: int) -> str:
        """Write the option that gives each worker a part of a tenth of the texts."""
        return f"--part-rows={math.ceil(self.texts // 10 / workers)}"


def measure_texts(
    data: Path, encoder: str, texts: int, validators: int, report: Callable[[str], None]
) -> Measured:
    """Measure with the folder banking77. Raises Unavailable(`testnet_failed`)."""
    encoder = os.path.abspath(encoder) if os.path.isdir(encoder) else encoder
    table = load_table(data / "banking77" / "train.csv").table.select(["text"])
    table = table.take(np.resize(np.random.default_rng(0).permutation(len(table)), texts))
    keys = [generate_key() for _ in range(7)]
    funds = tuple((key.address, FUNDS) for key in keys)
    with scratch_folder(only_validators(validators, funds, batches=(encoder,))) as (layout, plan):
        files = {"one.csv": 1, "tenth.csv": texts // 10, "all.csv": texts} | SMALL_JOBS
        for name, rows in files.items():
            csv.write_csv(table.slice(0, rows), layout.root / name)
        commands = _EmbedCommands(CommandTimer(layout, report), encoder, texts)
        return trio.run(_measure, commands, plan, keys)


async def _measure(commands: _EmbedCommands, plan: Plan, keys: Sequence[KeyPair]) -> Measured:
    layout, run, url = commands.timer.layout, commands.run, plan.nodes[0].url
    await run("downloading and compiling", "one.csv", "--local")
    local_tenth = await run("a tenth, local", "tenth.csv", "--local")
    local = await run("local", "all.csv", "--local")
    save_keystore(key_file := layout.root / "submitter.pem", keys[4], None)
    paying = ("--yes", "--public", f"--rpc={url}", f"--key={key_file}")
    halves, thirds = commands.spread(2), commands.spread(3)
    first, second, victim = (make_batch_worker(layout, plan, n, keys[n]) for n in range(3))
    liar = make_batch_worker(layout, plan, 3, keys[3], faked=1)
    async with (
        open_local_network(NetworkSpec(root=layout.root)) as network,
        AsyncExitStack() as stack,
    ):
        client, state, encoder = network.client, network.state, commands.encoder
        await stack.enter_async_context(joined(client, [first]))
        async with joined(client, [second]):
            roles = {"worker": [first.pid, second.pid], "node": node_pids(plan, state)}
            tenth = await run("a tenth, two workers", "tenth.csv", *paying, halves, **roles)
            two = await run("two workers", "all.csv", *paying, **roles)
            idle_cores = await _measure_idle_cores(roles["node"])
        one = await run("one worker", "all.csv", *paying)
        async with joined(client, [victim, liar]), trio.open_nursery() as nursery:
            nursery.start_soon(_kill_at_work, client, victim)
            troubled = await run("a tenth, one killed and one lying", "tenth.csv", *paying, thirds)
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
                    blocks = await _count_blocks(commands, client, keys[4])
                    ratio = await compare_prices(network, guest.key.address, "embed", encoder)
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
        **{f"{role}_cpu_s": used_s for role, used_s in two.role_cpu_s.items()},
        "idle_node_cpu_s": idle_cores * two.wall_s,
        "price_ratio": ratio,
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
    return figures, _list_peers(local)


def _list_peers(local: TimedCommand) -> dict[str, float]:
    return {
        "local_one_worker_s": local.wall_s,
        "local_cpu_s": local.cpu_s,
        "local_command_memory_mb": local.memory_mb["command"],
    }


async def _measure_idle_cores(nodes: Sequence[int]) -> float:
    """Find how much of a core the nodes use for blocks without a job."""
    before_s = sum(family_usage(pid).cpu_s for pid in nodes)
    await trio.sleep(IDLE_S)
    return (sum(family_usage(pid).cpu_s for pid in nodes) - before_s) / IDLE_S


async def _count_blocks(commands: _EmbedCommands, client: Client, key: KeyPair) -> list[int]:
    """For some jobs of one row: from before the order until the audited output is written."""
    folder, options, blocks = commands.timer.layout.root, ReadingOptions(text="text"), []
    for number in range(ONE_ROW_JOBS):
        (source := folder / "row.csv").write_text(f"text\nWhere is my card {number}?\n")
        out = folder / f"row-{number}.parquet"
        with open_batch("embed", str(source), commands.encoder, out, options) as batch:
            before = (await client.status()).height
            await batch.run(client, key, BatchTerms(confidential=False))
            blocks.append((await client.status()).height - before)
    commands.timer.report(f"one row: {', '.join(map(str, blocks))} blocks")
    return blocks


async def _kill_at_work(client: Client, guest: Guest) -> None:
    while True:
        offers = await client.read(get_offers, GetOffers(None))
        if any(own.held for own in offers.workers if own.address == guest.key.address):
            break
        await trio.sleep(WATCH_S)
    guest.kill()
