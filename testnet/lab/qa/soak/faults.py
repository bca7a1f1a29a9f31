"""The faults of the soak, their schedule, and the wait until a host has recovered.

Faults come in three lanes that run side by side. Each lane has one fault at a time, so at most one
validator of four and one worker of two is struck, which an honest network must survive.
"""

import os
import signal
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from enum import StrEnum
from random import Random
from typing import Final, assert_never

import trio

from compute.sdk.agents import HubClient
from p2p_aios.errors import AiosError
from p2p_aios.types.views import SeatState
from testnet.lab.qa.nodes import PROGRESS_BLOCKS
from testnet.lab.qa.soak.accounting import ChainTally
from testnet.lab.qa.soak.cast import BUYERS, SHIFTED, WAIT_S_MAX, Role, SoakCast, SoakHost
from testnet.lab.qa.soak.disks import filled
from testnet.lab.qa.soak.processes import list_processes
from testnet.lab.qa.soak.shifted_clock import shift_clock

HOLD_S_MIN: Final = 5
HOLD_S_MAX: Final = 45
"""Much less than the time for which the others keep the blocks that a validator has missed."""
HOLD_SHARE: Final = 1 / 20
"""In a short run, no fault and no gap between two takes more than this share of its length."""
SHIFT_S: Final = 90
VICTIM_S_MAX: Final = 60
"""How long a fault waits for a process that runs only while there is work."""
VICTIM_POLL_S: Final = 3
RECOVERS: Final = "every host works again after its fault"


class Harm(StrEnum):
    KILL = "kill"
    PAUSE = "pause"
    DISK = "full disk"
    ADDRESS = "new address"
    AHEAD = "clock ahead"
    BEHIND = "clock behind"


@dataclass(frozen=True, slots=True)
class SoakFault:
    harm: Harm
    host: str
    kind: str = ""
    """The process that gets a signal. Empty for a fault of the whole host."""

    @property
    def title(self) -> str:
        return " ".join(filter(None, (self.harm, self.kind, "on", self.host)))


def _signals(host: str, *kinds: str) -> list[SoakFault]:
    return [SoakFault(harm, host, kind) for kind in kinds for harm in (Harm.KILL, Harm.PAUSE)]


LANES: Final[Mapping[str, Sequence[SoakFault]]] = {
    "validators": [
        SoakFault(Harm.DISK, "node-2"),
        SoakFault(Harm.AHEAD, SHIFTED),
        SoakFault(Harm.BEHIND, SHIFTED),
        *_signals("node-1", "validator", "RPC", "gateway"),
        *_signals("node-2", "validator", "RPC"),
    ],
    "workers": [
        SoakFault(Harm.DISK, "bob"),
        SoakFault(Harm.ADDRESS, "bob"),
        *_signals("bob", "worker", "pool", "actor", "raylet", "GCS"),
    ],
    "users": [
        SoakFault(Harm.DISK, "west"),
        *_signals("west", "site"),
        *_signals("hub-1", "hub"),
        *(fault for buyer in BUYERS for fault in _signals(buyer, "buyer")),
    ],
}


def schedule_faults(lane: str, seconds: float) -> Iterator[tuple[float, SoakFault, float]]:
    """Yield the gap before each fault, the fault and its length. The run's length is the seed.

    All faults of the lane come once before any comes again. Every second one at the start of a
    cycle strikes a whole host, so that a short run has both sorts.
    """
    chance = Random(f"{lane} {seconds:g}")
    longest_s = min(HOLD_S_MAX, max(HOLD_S_MIN, HOLD_SHARE * seconds))
    while True:
        shuffled = chance.sample(LANES[lane], len(LANES[lane]))
        cycle = [fault for fault in shuffled if fault.kind]
        for number, fault in enumerate(fault for fault in shuffled if not fault.kind):
            cycle.insert(2 * number, fault)
        for fault in cycle:
            gap_s, hold_s = (round(chance.uniform(HOLD_S_MIN, longest_s), 1) for _ in range(2))
            yield gap_s, fault, hold_s


class FaultMaker:
    def __init__(self, cast: SoakCast, tally: ChainTally) -> None:
        self._cast, self._testbed, self._tally = cast, cast.testbed, tally
        self.struck: set[SoakFault] = set()

    async def run_lane(self, lane: str) -> None:
        """Strike until the planned end of the soak. Returns when the last host has recovered."""
        testbed = self._testbed
        testbed.result.check(RECOVERS)
        for gap_s, fault, hold_s in schedule_faults(lane, testbed.order.seconds):
            await trio.sleep(min(gap_s, max(0, testbed.order.seconds - self._now_s())))
            if self._now_s() >= testbed.order.seconds:
                return
            host = self._cast.hosts[fault.host]
            victim = await self._find_victim(host, fault.kind) if fault.kind else 0
            if victim is None:
                testbed.tell(f"{fault.host} has no process `{fault.kind}` to {fault.harm}")
            else:
                await self._strike(host, fault, victim, hold_s)

    async def _strike(self, host: SoakHost, fault: SoakFault, victim: int, hold_s: float) -> None:
        testbed, title = self._testbed, fault.title
        testbed.tell(f"{time.strftime('%T')} {title}")
        row = asdict(fault) | {"at_s": self._now_s(), "hold_s": hold_s, "recovery_s": None}
        testbed.result.add("faults", row)
        self.struck.add(fault)
        match fault.harm:
            case Harm.KILL if fault.kind == host.role and host.role is not Role.BUYER:
                await host.process.stop(signal.SIGKILL)
                await trio.sleep(hold_s)
                host.process.start()
            case Harm.KILL:  # Its parent, or the buyer, must start it again.
                _send(victim, signal.SIGKILL)
                row["hold_s"] = 0
            case Harm.PAUSE:
                _send(victim, signal.SIGSTOP)
                await trio.sleep(hold_s)
                _send(victim, signal.SIGCONT)
            case Harm.DISK:
                host.process.may_end = True  # The manual says: free space, and start it again.
                with filled(host.process.folder):
                    await trio.sleep(hold_s)
            case Harm.ADDRESS:
                testbed.topology.renumber(host.process.host)
                row["hold_s"] = 0
            case Harm.AHEAD | Harm.BEHIND:
                shift_clock(self._cast.clock, SHIFT_S if fault.harm is Harm.AHEAD else -SHIFT_S)
                await trio.sleep(hold_s)
                shift_clock(self._cast.clock, 0)
            case _:
                assert_never(fault.harm)
        if host.role is not Role.BUYER:  # Its workload sees to it that the job ends.
            row["recovery_s"] = await self._await_recovery(host, title)

    async def _find_victim(self, host: SoakHost, kind: str) -> int | None:
        """Find a process of this kind that is past its start. A buyer must be using the network."""
        earlier: set[int] = set()
        with trio.move_on_after(VICTIM_S_MAX):
            while True:
                pids = {process.pid for process in list_processes([host]) if process.kind == kind}
                if host.role is Role.BUYER and not {"--yes", "follow"} & {*host.process.words}:
                    pids.clear()
                if pids & earlier:
                    return min(pids & earlier)
                earlier = pids
                await trio.sleep(VICTIM_POLL_S)
        return None

    async def _await_recovery(self, host: SoakHost, title: str) -> float | None:
        """Returns the seconds until the host works again. If it never does, it starts anew."""
        process, height, begun_s = host.process, self._tally.height, self._now_s()
        recovery_s = None
        with trio.move_on_after(WAIT_S_MAX):
            while not await self._is_working(host, height):
                if process.may_end and not process.is_running:
                    self._testbed.tell(f"{host.name} has ended with status {process.status}")
                    process.start()
                await trio.sleep(1)
            recovery_s = round(self._now_s() - begun_s, 1)
        process.may_end = False
        if recovery_s is None:
            self._testbed.violate(RECOVERS, f"not in {WAIT_S_MAX:.0f} s after {title}")
            await host.restart()
        return recovery_s

    async def _is_working(self, host: SoakHost, height: int) -> bool:
        """Tell whether it has done work that has come up after this height."""
        cast = self._cast
        try:
            if host.role is Role.VALIDATOR:
                status = await cast.nodes[host.name].status()
                goal = max(height + PROGRESS_BLOCKS, self._tally.height)
                return status.seat is SeatState.VOTING and status.height >= goal
            if host.role is Role.HUB:
                async with HubClient(cast.hub_url(host.name)) as hub:
                    return bool(await hub.describe(cast.chat_model.name))
        except AiosError:
            return False
        return self._tally.worked.get(cast.keys[host.name].address, 0) > height

    def _now_s(self) -> float:
        return round(time.time() - self._testbed.begun_s, 1)


def _send(pid: int, signum: int) -> None:
    with suppress(ProcessLookupError):  # Its parent has ended it.
        os.kill(pid, signum)
