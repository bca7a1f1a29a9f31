"""Trains on a testnet with one validator, and compares hash and cost with those of a local run.

docs/reference/benchmarks.md has the method.
"""

import os
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import numpy as np
import trio
from pyarrow import csv

from compute.exact.compiling import using_threads
from compute.fitting.api import PART_MS
from compute.sdk.trainings import FitOptions, TrainingSummary, TrainingTerms, open_training
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.ledger.compute.queries import ListJobs
from p2p_aios.ledger.compute.trainings.queries import list_trainings
from p2p_aios.sdk.client import Client
from p2p_aios.tables.reader import load_table
from p2p_aios.units import AIOS, Amount, Cid
from testnet.ensemble.guests import Guest, joined
from testnet.folder.layout import Layout
from testnet.lab.bench import Measured
from testnet.lab.bench.batch.texts import ENCODER, FUNDS
from testnet.lab.bench.scratch import only_validators, scratch_folder
from testnet.lab.bench.usage import WATCH_S, family_usage, node_pids
from testnet.network import LocalNetwork, NetworkSpec, open_local_network
from testnet.standalone import make_batch_worker

TEXTS: Final = 6000
FEW_TEXTS: Final = 400
SHORT_PART_MS: Final = 100
SHORT_WINDOW_BLOCKS: Final = 50
"""So long a training waits for the killed worker."""
LARGE_BOND: Final = Amount(9000 * AIOS)
"""Beside two workers with the least bond, it all but surely gets a seat."""


@dataclass(frozen=True, slots=True)
class _BenchJob:
    source: Path
    options: FitOptions
    part_ms: int
    report: Callable[[str], None]

    def run_here(self) -> TrainingSummary:
        out = self.source.with_suffix(".local")
        with (
            using_threads(1),
            open_training(
                self.source, out, self.options, overwrite=True, part_ms=self.part_ms
            ) as training,
        ):
            return training.run_here()

    async def run(self, title: str, network: LocalNetwork, terms: TrainingTerms) -> TrainingSummary:
        out, begun_s = self.source.with_name(title), time.monotonic()
        with open_training(self.source, out, self.options, part_ms=self.part_ms) as training:
            public = replace(terms, confidential=False)  # The figures count audits and seals.
            summary = await training.run(network.client, network.key, public)
        parts = f"{summary.parts} parts, {summary.audited_parts} audited"
        self.report(f"{title}: {time.monotonic() - begun_s:.0f} s, {parts}")
        return summary


def measure(data: Path, small: bool, report: Callable[[str], None]) -> Measured:
    """data: has the folder banking77. Raises Unavailable(`testnet_failed`), and as `run`."""
    table = load_table(data / "banking77" / "train.csv").table
    table = table.take(np.random.default_rng(0).permutation(len(table)))
    label, keys = table.column_names[1], [generate_key() for _ in range(6)]
    funds = tuple((key.address, FUNDS) for key in keys)
    with scratch_folder(only_validators(1, funds, batches=(ENCODER,))) as (layout, _):

        def write_job(name: str, rows: int, options: FitOptions, part_ms: int) -> _BenchJob:
            csv.write_csv(table[:rows], layout.root / name)
            return _BenchJob(layout.root / name, options, part_ms, report)

        lora = FitOptions(label, "text", ENCODER, epochs=2)
        mlp = FitOptions(label, "text", model="mlp", search=2, epochs=20, hidden=(128,))
        long = write_job("long.csv", FEW_TEXTS if small else TEXTS, lora, PART_MS)
        short = write_job("short.csv", FEW_TEXTS, mlp, SHORT_PART_MS)
        report("the local runs")
        short_state = short.run_here().state  # This also compiles the kernels.
        before_s = time.process_time()
        long_state = long.run_here().state
        local_s = time.process_time() - before_s
        figures = trio.run(_measure, layout, keys, long, long_state, short, short_state)
    figures["cpu_ratio"] = figures["cpu_s"] / local_s
    rounded = {name: round(value, 2) for name, value in figures.items()}
    return rounded, {"local_cpu_s": round(local_s, 2)}


async def _measure(
    layout: Layout,
    keys: Sequence[KeyPair],
    long: _BenchJob,
    long_state: Cid,
    short: _BenchJob,
    short_state: Cid,
) -> dict[str, float]:
    async with open_local_network(NetworkSpec(root=layout.root)) as network:
        pair = [make_batch_worker(layout, network.plan, n, keys[n]) for n in (0, 1)]
        async with joined(network.client, pair):
            costs = await _measure_costs(network, pair, long, long_state)
            return costs | await _count_hashes(network, keys, short, short_state)


async def _measure_costs(
    network: LocalNetwork, pair: Sequence[Guest], job: _BenchJob, local: Cid
) -> dict[str, float]:
    """The workers are new, so starting their children and loading the base counts too."""
    families = {
        "cpu_s": [os.getpid()],
        "workers_cpu_s": [guest.pid for guest in pair],
        "validator_cpu_s": node_pids(network.plan, network.state),
    }

    def read_s() -> dict[str, float]:
        return {name: sum(family_usage(pid).cpu_s for pid in families[name]) for name in families}

    before_s = read_s()
    summary = await job.run("the long job", network, TrainingTerms())
    return {name: used_s - before_s[name] for name, used_s in read_s().items()} | {
        "parts": summary.parts,
        "audited_parts": summary.audited_parts,
        "long_hashes": len({local, summary.state}),
    }


async def _count_hashes(
    network: LocalNetwork, keys: Sequence[KeyPair], job: _BenchJob, local: Cid
) -> dict[str, float]:
    client, place = network.client, (network.layout, network.plan)
    victim = make_batch_worker(*place, 4, keys[4], bond=LARGE_BOND)
    liar = make_batch_worker(*place, 5, keys[5], faked=1, bond=LARGE_BOND)
    runs = [await job.run("two workers", network, TrainingTerms())]
    async with joined(client, [make_batch_worker(*place, n, keys[n]) for n in (2, 3)]):
        runs.append(await job.run("four workers", network, TrainingTerms(attempt=1)))
    async with joined(client, [victim]), trio.open_nursery() as nursery:
        nursery.start_soon(_kill_at_work, client, victim)
        terms = TrainingTerms(window_blocks=SHORT_WINDOW_BLOCKS, attempt=2)
        runs.append(await job.run("one killed", network, terms))
        is_killed = not nursery.child_tasks
        nursery.cancel_scope.cancel()
    async with joined(client, [liar]):
        runs.append(await job.run("one liar", network, TrainingTerms(attempt=3)))
    struck = {worker for run in runs for worker in run.struck}
    return {
        "hashes": len({local, *(run.state for run in runs)}),
        "killed_workers": is_killed,
        "struck_liars": liar.key.address in struck,
        "struck_others": len(struck - {liar.key.address}),
    }


async def _kill_at_work(client: Client, guest: Guest) -> None:
    """Kill it in a later part, so that its successor has to fetch a state."""
    while not any(
        training.part and training.seat_of(guest.key.address)
        for training in await client.read(list_trainings, ListJobs())
    ):
        await trio.sleep(WATCH_S)
    guest.kill()
