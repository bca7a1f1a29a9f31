"""Many small rounds, while sites and the node are killed and the app fails now and then."""

import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import numpy as np
import safetensors.numpy
import trio
from numpy.typing import NDArray

from compute.flower.child import InstalledApp
from compute.sdk.studies import order_study
from compute.studies.kinds.flower.report import WEIGHTS_FILE
from p2p_aios.errors import Unavailable
from testnet.faults import kill
from testnet.lab.bench.flower.apps import open_app_sites, write_app
from testnet.trials.flower import install_apps
from testnet.trials.study import StudyNetwork

VALUES: Final = 20_000
EXAMPLES: Final = (10, 10, 20)
"""Of the three sites. So a mean of whole units is a whole number of quarters."""
NODE_KILLS_EVERY: Final = 5
KILL_DELAY_S_MAX: Final = 1.5
"""About a round, so that a kill may meet any part of one."""
WATCH_S: Final = 0.2
_QUARTER: Final = 2.0**-16


def measure_endurance(
    python: Path, scratch: Path, rounds: int, kills: int, report: Callable[[str], None]
) -> dict[str, float]:
    """The app fails as often as a process is killed. Raises as `StudyNetwork.run`."""
    config = {"values": VALUES, "num-server-rounds": rounds, "fails-every": rounds // kills}
    folder = write_app(scratch / "app", "flower_walk", config | {"out": str(scratch)})
    apps = install_apps(folder, python, [{"examples": count} for count in EXAMPLES])
    moments = sorted(random.Random(0).sample(range(1, rounds), kills))
    figures = trio.run(_disturb_study, apps, scratch, moments, report)
    weights = safetensors.numpy.load_file(scratch / "result" / WEIGHTS_FILE)["w"]
    seen = {pair for site in range(len(apps)) for pair in _read_seen(scratch, site)}
    finished = len({number for number, _ in seen})
    return figures | {
        "finished_rounds": finished,
        "app_errors": len(list(scratch.glob("failed-*"))),
        "unequal_rounds": len(seen) - finished,
        "wrong_weights": int((weights // _QUARTER != walk_undisturbed(rounds)).sum()),
    }


def walk_undisturbed(rounds: int) -> NDArray[np.float64]:
    """Calculate the last weights of `peers.flower_walk` in quarters of its unit, without Flower."""
    units, places = np.zeros(VALUES), np.arange(VALUES)
    for number in range(1, rounds + 1):
        steps = [(units // 1 + places * (site + 1) + number) % 1021 for site in range(3)]
        units = np.average(steps, axis=0, weights=EXAMPLES)
    return 4 * units


async def _disturb_study(
    apps: Sequence[InstalledApp], out: Path, moments: Sequence[int], report: Callable[[str], None]
) -> dict[str, float]:
    """moments: the rounds in which a process is killed."""
    order = order_study("flower", app=apps[0])
    figures: dict[str, float] = {"kills": 0, "node_disk_rounds": 0, "site_disk_rounds": 0}

    async def kill_processes(network: StudyNetwork) -> None:
        chance, plan = random.Random(1), network.plan
        for count, number in enumerate(moments, 1):
            while max((seen for seen, _ in _read_seen(out, 0)), default=0) < number:
                await trio.sleep(WATCH_S)
            await trio.sleep(chance.uniform(0, KILL_DELAY_S_MAX))
            victim = chance.choice(plan.workers) if count % NODE_KILLS_EVERY else plan.nodes[0]
            while figures["kills"] < count:
                with suppress(Unavailable):  # It has not come back from the last kill yet.
                    kill(network.layout, victim.name)
                    figures["kills"] = count
                await trio.sleep(WATCH_S)
            report(f"round {number}: killed {victim.name}")

    async def watch_disks(network: StudyNetwork) -> None:
        while True:
            with suppress(FileNotFoundError):
                for name, count in _count_stored_rounds(network):
                    figures[name] = max(figures[name], count)
            await trio.sleep(WATCH_S)

    async with open_app_sites(apps, order) as network, trio.open_nursery() as nursery:
        nursery.start_soon(kill_processes, network)
        nursery.start_soon(watch_disks, network)
        await network.run(order, out / "result")
        nursery.cancel_scope.cancel()
    return figures


def _read_seen(out: Path, site: int) -> list[tuple[int, str]]:
    """Each round that the site's app has begun, and the checksum of the weights that it got."""
    path = out / f"seen-{site}"
    lines = path.read_text().splitlines() if path.exists() else []
    return [(int(number), checksum) for number, checksum in map(str.split, lines)]


def _count_stored_rounds(network: StudyNetwork) -> Iterator[tuple[str, int]]:
    """A round leaves one slot with chunks at a node. At a site, it leaves one of each of these."""
    layout, plan = network.layout, network.plan
    items = layout.node(plan.nodes[0].name).glob("data/rounds/*/[0-9]*/*")
    yield "node_disk_rounds", len({item.parent for item in items if _has_arrays(item)})
    for worker in plan.workers:
        for folder in layout.worker(worker.name).glob("studies/open/*/rounds"):
            for pattern in ("arrays-*", "chunks-*", "turn-*/trained"):
                yield "site_disk_rounds", sum(map(_has_arrays, folder.glob(pattern)))


def _has_arrays(path: Path) -> bool:
    return path.stat().st_size >= 4 * VALUES
