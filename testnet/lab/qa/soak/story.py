"""Runs the soak: starts the cast, lets workloads and faults go on, and settles the accounts."""

import time
from typing import Final

import trio

from p2p_aios.sdk import Client
from p2p_aios.units import Height
from testnet.lab.qa.nodes import HostedNode, check_evidence, start_fleet
from testnet.lab.qa.soak import accounting
from testnet.lab.qa.soak.cast import PARAMS, WAIT_S_MAX, WORKERS, SoakCast
from testnet.lab.qa.soak.faults import LANES, FaultMaker
from testnet.lab.qa.soak.processes import reap_orphans
from testnet.lab.qa.soak.sampling import JUDGED_S_MIN, check_growth, take_samples
from testnet.lab.qa.soak.watching import ChainWatcher
from testnet.lab.qa.soak.workloads import SoakWorkloads
from testnet.lab.qa.testbed import Testbed
from testnet.lab.qa.users import side_by_side

PROGRESS_S: Final = 30
TURNOVER_S_MAX: Final = 900
"""On average, each thing must expire once in this time. It is due after five minutes at most."""


async def run_soak(testbed: Testbed) -> None:
    await SoakStory(testbed).run()


class SoakStory:
    def __init__(self, testbed: Testbed) -> None:
        self._testbed, self._result = testbed, testbed.result
        self._cast = cast = SoakCast(testbed)
        self._watcher = ChainWatcher(cast)
        self._tally = self._watcher.tally
        self._workloads = SoakWorkloads(cast)
        self._faults = FaultMaker(cast, self._tally)

    async def run(self) -> None:
        testbed, cast = self._testbed, self._cast
        async with cast.chain, trio.open_nursery() as background:
            await start_fleet(testbed, cast.fleet)
            background.start_soon(self._watcher.follow)
            background.start_soon(self._watcher.count_turnovers)
            await cast.start_guests()
            testbed.begun_s = time.time()
            background.start_soon(reap_orphans, testbed)
            background.start_soon(cast.supervise)
            background.start_soon(take_samples, cast)
            background.start_soon(self._tell_progress)
            try:
                await self._soak()
                await self._settle_accounts()
            finally:
                self._keep_figures()
            await self._check_coverage()
            self._keep_figures()
            check_growth(self._result)
            background.cancel_scope.cancel()

    async def _soak(self) -> None:
        """The workloads outlast the faults, because they show that a host has recovered."""
        stop = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._workloads.run, stop)
            await side_by_side(LANES, self._faults.run_lane)
            self._testbed.tell("the faults are over, and the last jobs end")
            stop.set()

    async def _settle_accounts(self) -> None:
        cast, tally, jobs = self._cast, self._tally, self._workloads.jobs
        buyers = {job.buyer for job in jobs}

        async def is_closed() -> bool:
            return not any(job.submitter in buyers for job in await cast.chain.jobs())

        await self._testbed.until("no part is open", is_closed, WAIT_S_MAX)
        await self._check_balances()
        bonds = {worker.address: worker.bond for worker in await cast.chain.workers()}
        first = PARAMS.worker_bond_min
        poorer = [name for name in WORKERS if bonds.get(cast.keys[name].address, 0) < first]
        lost_rows = accounting.count_lost_rows(tally, jobs)
        losses = {
            "confirmed payments lost": accounting.find_lost_payments(
                tally, self._workloads.confirmed
            ),
            "paid rows lost": [f"{rows} of {job}" for job, rows in lost_rows.items()],
            "parts paid twice": accounting.find_paid_twice(tally, jobs),
            "honest bonds lost": tally.lost_bonds or poorer,
        }
        for name, lost in losses.items():
            self._result.check(f"there are no {name}", lost)
        counts = {name: len(lost) for name, lost in losses.items()}
        self._result.figures["losses"] = counts | {"paid rows lost": sum(lost_rows.values())}
        paying = {job for job, _ in accounting.count_payments(tally, jobs)}
        unpaid = [job.name for job in jobs if job.name not in paying]
        self._result.check("the chain has payments for every job", unpaid)
        async with Client(cast.fleet.urls[0], checked=cast.fleet.genesis) as checking:
            await check_evidence(self._testbed, checking)

    async def _check_balances(self) -> None:
        """Compare the state of each validator with the tally of all blocks."""
        cast, tally = self._cast, self._tally
        last = (await cast.chain.status()).height
        for node in cast.nodes.values():

            async def is_compared(node: HostedNode = node) -> bool:
                client, height, changes = node.client, Height(tally.height), tally.changes.copy()
                assert client is not None
                now = {it: (await client.account(it, height)).balance for it in cast.balances}
                wrong = accounting.find_wrong_balances(cast.balances, changes, now)
                rule = "on every validator, the balances follow from the blocks"
                self._result.check(rule, [f"{node.name}: {told}" for told in wrong])
                return height >= last

            await self._testbed.until(f"{node.name} shows the balances", is_compared)

    async def _check_coverage(self) -> None:
        """Check that the run has had all that it is meant to test."""
        turnovers, seconds = self._watcher.turnovers, self._result.seconds
        due = max(1, seconds // TURNOVER_S_MAX)
        with trio.move_on_after(WAIT_S_MAX):
            while min(turnovers.values()) < 1:
                await trio.sleep(1)
        rare = [f"{name} {count} times" for name, count in turnovers.items() if count < due]
        self._result.check("states, blocks and blobs are pruned, and orders expire", rare)
        idle = [name for name, rounds in self._workloads.done.items() if not rounds]
        self._result.check("every workload succeeds", idle)
        if seconds >= JUDGED_S_MIN:
            planned = (fault for faults in LANES.values() for fault in faults)
            missed = [fault.title for fault in planned if fault not in self._faults.struck]
            self._result.check("every fault strikes", missed)

    async def _tell_progress(self) -> None:
        while True:
            await trio.sleep(PROGRESS_S)
            self._keep_figures()
            figures = self._result.figures
            done, expired = (
                ", ".join(f"{name} {count:,}" for name, count in figures[key].items())
                for key in ("done", "turnovers")
            )
            self._testbed.tell(
                f"{self._result.took_s:,} of {self._result.seconds:,.0f} s, block "
                f"{self._tally.height:,}; done: {done}; expired: {expired}"
            )

    def _keep_figures(self) -> None:
        result, workloads = self._result, self._workloads
        result.took_s = round(time.time() - self._testbed.begun_s)
        result.add("heights", [result.took_s, self._tally.height])
        result.figures |= {
            "soaked_s": min(result.took_s, result.seconds),
            "epochs": self._tally.height // PARAMS.epoch_blocks,
            "paid_parts": len(self._tally.paid),
            "done": dict(workloads.done),
            "errors": dict(workloads.errors),
            "turnovers": dict(self._watcher.turnovers),
        }
        self._testbed.keep_interim()
