"""`aios job run predict` with a linear model of Adult, beside `--local` and `aios model predict`.

Its figures are those of the buyer, so one validator and two workers are enough.
docs/reference/benchmarks.md has the method.
"""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import cycle, islice
from pathlib import Path
from statistics import median
from typing import Final

import trio
from pyarrow import csv

from compute.batch.api import read_record
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import require
from p2p_aios.sdk.client import Client
from testnet.data.census import ADULT_COLUMNS, LABEL, load_adult
from testnet.ensemble.guests import joined
from testnet.lab.bench import Measured
from testnet.lab.bench.batch.prices import SMALL_JOBS, compare_prices
from testnet.lab.bench.batch.texts import FUNDS
from testnet.lab.bench.batch.timing import CommandTimer, TimedCommand
from testnet.lab.bench.scratch import only_validators, scratch_folder
from testnet.lab.bench.usage import node_pids
from testnet.network import NetworkSpec, open_local_network
from testnet.standalone import make_batch_worker

REPEATS: Final = 3
GROWTH: Final = 10
"""The file for the comparison of memory has so many times the rows."""


@dataclass(frozen=True, slots=True)
class _AdultCommands:
    timer: CommandTimer
    model: Path
    lines: Sequence[str]
    """As Adult has them, without the label."""

    def write(self, name: str, rows: int) -> Path:
        """Write rows in an order of their own, so that the node has none of their parts yet."""
        shuffled = random.Random(name).sample(self.lines, len(self.lines))
        with (path := self.timer.layout.root / name).open("w") as file:
            file.write(",".join(ADULT_COLUMNS[:-1]) + "\n")
            file.writelines(islice(cycle(shuffled), rows))
        return path

    async def predict(self, source: Path) -> TimedCommand:
        return await self.timer.run(f"peer, {source.name}", "model", "predict", self.model, source)

    async def run_job(
        self, title: str, source: Path, *options: str, **roles: Sequence[int]
    ) -> TimedCommand:
        arguments = ("job", "run", "predict", str(source), f"--model={self.model}", *options)
        return await self.timer.run(f"{title}, {source.name}", *arguments, **roles)


def measure_tables(data: Path, rows: int, report: Callable[[str], None]) -> Measured:
    """Measure with the folder adult. Raises Unavailable(`testnet_failed`), and as `load_adult`."""
    labelled, keys = load_adult(data / "adult").given, [generate_key() for _ in range(2)]
    text = (data / "adult" / "adult.data").read_text()
    lines = [line.rpartition(",")[0] + "\n" for line in text.splitlines() if line]
    funds = tuple((key.address, FUNDS) for key in keys)
    with scratch_folder(only_validators(1, funds, batches=())) as (layout, _):
        csv.write_csv(labelled, source := layout.root / "labelled.csv")
        timer, options = CommandTimer(layout, report), (f"--label={LABEL}", "--model=linear")
        model = trio.run(timer.run, "model", "job", "run", "train", source, *options, "--local").out
        return trio.run(_measure, _AdultCommands(timer, model, lines), rows, keys)


async def _measure(commands: _AdultCommands, rows: int, keys: Sequence[KeyPair]) -> Measured:
    layout, run_job = commands.timer.layout, commands.run_job
    small, *_ = [commands.write(name, count) for name, count in SMALL_JOBS.items()]
    await commands.predict(small)  # A first run may have to compile.
    peer, local, bought, confidential = [], [], [], []
    async with open_local_network(NetworkSpec(root=layout.root)) as network:
        client, plan = network.client, network.plan
        paying = ("--yes", f"--rpc={plan.nodes[0].url}", f"--key={layout.wallet('alice')}")
        public = (*paying, "--public")
        first, second = (make_batch_worker(layout, plan, n, key) for n, key in enumerate(keys))
        async with joined(client, [first]):
            async with joined(client, [second]):
                roles = {"worker": [first.pid, second.pid], "node": node_pids(plan, network.state)}
                for number in range(1, REPEATS + 1):
                    source = commands.write(f"file {number}.csv", rows)
                    peer.append(await commands.predict(source))
                    local.append(await run_job("local", source, "--local"))
                    bought.append(await run_job("bought", source, *public, **roles))
                    confidential.append(await run_job("confidential", source, *paying, **roles))
                stored_bytes = await _count_stored_bytes(client, bought[-1].out)
                large_source = commands.write("large file.csv", GROWTH * rows)
                large = await run_job("bought", large_source, *public, **roles)
            price_ratio = await compare_prices(network, keys[0].address, "predict", commands.model)
    large_peer, csv_bytes = await commands.predict(large_source), source.stat().st_size
    memory_mb = median(run.memory_mb["command"] for run in bought)
    figures = {
        "table_buyer_cpu_s": _median_s(bought),
        "table_buyer_cpu_ratio": _median_s(bought) / _median_s(peer),
        "table_confidential_cpu_s": _median_s(confidential),
        "table_confidential_cpu_ratio": _median_s(confidential) / _median_s(peer),
        "table_local_cpu_s": _median_s(local),
        "table_local_cpu_ratio": _median_s(local) / _median_s(peer),
        "table_worker_cpu_s": _median_s(bought, "worker"),
        "table_node_cpu_s": _median_s(bought, "node"),
        "table_parts": bought[-1].summary["parts"],
        "table_csv_mb": csv_bytes / 1e6,
        "table_bytes_ratio": stored_bytes / csv_bytes,
        "table_memory_mb": memory_mb,
        "table_memory_ratio": large.memory_mb["command"] / memory_mb,
        "table_price_ratio": price_ratio,
        "table_same_bytes": all(map(TimedCommand.equals, bought + confidential, local + local)),
        "table_same_values": all(map(_has_values, (*bought, large), (*peer, large_peer))),
    }
    return figures, {"predict_table_buyer_cpu_s": _median_s(peer)}


async def _count_stored_bytes(client: Client, out: Path) -> int:
    """Add up the blobs of rows and results that the chain names for this output."""
    size = 0
    for part in read_record(out).parts:
        job = await client.job(part.job)
        for cid in (job.specification.inputs[0], require(job.receipt, "it is settled").output):
            size += len(await client.get_blob(cid))
    return size


def _median_s(runs: Sequence[TimedCommand], role: str = "command") -> float:
    return median(run.role_cpu_s[role] for run in runs)


def _has_values(job: TimedCommand, peer: TimedCommand) -> bool:
    """Compare the columns that the peer writes. A job adds one for errors."""
    expected = csv.read_csv(peer.out)
    return bool(csv.read_csv(job.out).select(expected.column_names).equals(expected))
