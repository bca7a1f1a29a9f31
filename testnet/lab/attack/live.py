"""Attacks a running testnet: hostile contributors join it as processes, and take part in a task.

They are real contributors with their own keys, coins and bonds. Each has the same rows as one of
the honest ones. The test rows of the task are public, because these attacks do not use them.
"""

import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from statistics import fmean
from typing import Final

import trio

from p2p_aios.crypto.keystore import generate_key, load_keystore, save_keystore
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.sdk.client import Client
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Amount
from testnet.demo.progress import Progress, follow
from testnet.demo.submission import submit_digits
from testnet.ensemble.guests import Guest, joined, make_guest
from testnet.ensemble.roster import HOSTILE_WORKER
from testnet.ensemble.state import is_supervised
from testnet.folder.creation import place_worker
from testnet.folder.digits import digits_task, score_model
from testnet.folder.layout import Layout, Plan, RayPlan, read_plan

LIVE: Final = ("sign-flip", "label-flip", "lazy", "noise", "half-time", "heal", "heal-later")
"""Attacks that need only the attacker's own rows and earlier updates."""
FUNDS: Final = Amount(100 * AIOS)
"""For bonds and fees of one attacker."""
ROUND_S_MAX: Final = 40.0
"""A round takes this long if nobody acts in any of its windows."""
POLL_S: Final = 0.2


@dataclass(frozen=True, slots=True)
class LiveResult:
    """What became of a task on the testnet."""

    attack: str
    rounds: int
    """Number of rounds with a new model."""
    accuracy: float
    """0..1, of the last model on all test rows."""
    honest_aios: float
    """Mean of what an honest contributor has more than before."""
    hostile_aios: float
    """The same for an attacker. Negative if it lost bonds."""

    @property
    def income(self) -> float:
        """Income of an attacker, as a share of an honest one."""
        return self.hostile_aios / self.honest_aios if self.honest_aios > 0 else 0.0


async def attack_testnet(
    layout: Layout, attack: str, hostile: int, rounds: int, tell: Callable[[str], None]
) -> LiveResult:
    """Play one attack. tell: is told what happens.

    Raises Invalid: `unknown_attack`, `testnet_missing`; Unavailable: `testnet_not_running`,
    `testnet_failed`, `testnet_slow`.
    """
    if attack not in LIVE:
        raise Invalid("unknown_attack", f"on a testnet, choose from {', '.join(LIVE)}")
    plan = read_plan(layout)
    if not is_supervised(layout) or plan.ray is None or not plan.workers:
        raise Unavailable(
            "testnet_not_running",
            f"no testnet with contributors runs in {layout.root}; start one with `aios testnet up`",
        )
    attackers = [_prepare(layout, plan, plan.ray, attack, number) for number in range(hostile)]
    async with Client(plan.nodes[0].url) as client:
        treasury = client.sender(load_keystore(layout.wallet("treasury"), None))
        paid = await treasury.send_all([Transfer(each.key.address, FUNDS) for each in attackers])
        await client.wait(paid[-1])
        tell(f"{attack}: {hostile} hostile contributors join")
        async with joined(client, attackers):
            tell(f"{attack}: training for {rounds} rounds")
            return await _play(layout, plan, client, attackers, attack, rounds)


async def _play(
    layout: Layout,
    plan: Plan,
    client: Client,
    attackers: Sequence[Guest],
    attack: str,
    rounds: int,
) -> LiveResult:
    """Submit a task for everybody, and wait for its end."""
    keys = [load_keystore(layout.worker(each.name) / "key.pem", None) for each in plan.workers]
    honest, hostile = ([key.address for key in keys], [each.key.address for each in attackers])
    before = {each: (await client.account(each)).balance for each in (*honest, *hostile)}
    spec = digits_task(layout, plan, rounds)
    spec = replace(spec, seats=len(before), updates_min=len(honest))
    progress = await _follow_task(layout, client, spec)
    gains = {each: (await client.account(each)).balance - before[each] for each in before}
    score = score_model(await client.get_blob(progress.rounds[-1].aggregate))
    return LiveResult(
        attack,
        len(progress.rounds),
        score.correct / score.rows,
        fmean(gains[each] for each in honest) / AIOS,
        fmean(gains[each] for each in hostile) / AIOS,
    )


async def _follow_task(layout: Layout, client: Client, spec: SubmitTask) -> Progress:
    """Submit a task. Returns what happened until its end."""
    progress = Progress()
    async with trio.open_nursery() as nursery:
        is_following = trio.Event()
        nursery.start_soon(follow, client, progress, lambda: None, is_following)
        await is_following.wait()
        await submit_digits(layout, client, spec, progress.follow_task)
        with trio.move_on_after(spec.rounds * ROUND_S_MAX):
            while not progress.is_finished:
                await trio.sleep(POLL_S)
        nursery.cancel_scope.cancel()
    if not progress.is_finished or not progress.rounds:
        raise Unavailable("testnet_slow", "no round was settled; see `aios testnet status`")
    return progress


def _prepare(layout: Layout, plan: Plan, ray: RayPlan, attack: str, number: int) -> Guest:
    """An attacker with a folder like those of the testnet's own workers."""
    last = len(plan.workers) + number
    place = place_worker(plan.nodes, ray, f"attacker-{number}", last, is_hostile=True)
    folder = layout.worker(place.name)
    folder.mkdir(parents=True, exist_ok=True)
    if not (folder / "key.pem").exists():
        save_keystore(folder / "key.pem", generate_key(), None)
    twin = plan.workers[number % len(plan.workers)]
    shutil.copyfile(layout.worker(twin.name) / "data.npz", folder / "data.npz")
    return make_guest(layout, plan, place, (*HOSTILE_WORKER, attack))
