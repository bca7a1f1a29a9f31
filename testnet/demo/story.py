"""The demo from start to end.

It starts a network of real processes and submits a learning task. Contributors train the model
round by round, while other accounts send transfers. Then the demo checks the results independently.
"""

import webbrowser
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio
from rich.console import Console

from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.units import Address
from testnet.demo.checks import Findings, check_everything
from testnet.demo.figures import DemoFigures, figures_of, name_of, shortfalls, tell
from testnet.demo.network import open_folder, open_network, tell_kept, tell_start
from testnet.demo.progress import Progress
from testnet.demo.training import make_task, train
from testnet.demo.view import open_view
from testnet.folder.creation import Asked, prepare
from testnet.folder.layout import (
    Layout,
    Plan,
    WorkerPlan,
    invite,
    page_of,
)


@dataclass(frozen=True, slots=True)
class DemoOptions:
    """The options of the demo."""

    rounds: int = 6
    nodes: int = 4
    workers: int = 4
    hostile: int = 1
    """Number of workers that send their updates backwards."""
    preset: str = "fast"
    root: Path | None = None
    """Folder. None means a temporary one, or `.testnet` if the network keeps running."""
    is_kept: bool = False
    """Whether the network keeps running after the demo."""
    is_opened: bool = False
    """Whether the explorer is opened in a browser as soon as the network is ready."""


@dataclass(frozen=True, slots=True)
class Outcome:
    figures: DemoFigures
    problems: tuple[str, ...]
    """Problems, normally none."""


async def run_demo(wish: DemoOptions, console: Console) -> Outcome:
    """Run the demo and print its progress. Raises the errors of the testnet and of the checks."""
    begun_s = trio.current_time()
    progress = Progress()
    with open_folder(wish.root, wish.is_kept, console) as layout:
        asked = Asked(wish.nodes, wish.workers, wish.preset, True, wish.hostile)
        plan = await trio.to_thread.run_sync(prepare, layout, asked)
        workers = _workers(layout, plan)
        names = {address: name_of(worker) for address, worker in workers.items()}
        with open_view(console, progress, names, wish.rounds) as view:
            view.note(
                f"starting {wish.nodes} validators and {wish.workers} contributors in {layout.root}"
            )
            async with open_network(layout, wish.is_kept, partial(tell_start, view)):
                setup_s = trio.current_time() - begun_s
                view.note(f"the network was ready after {setup_s:.0f} s")
                view.note(invite(plan))
                if wish.is_opened:
                    await trio.to_thread.run_sync(webbrowser.open, page_of(plan))
                task = await make_task(layout, plan, wish.rounds, view)
                await train(layout, plan, task, progress, view)
                view.note("checking the results, and training the same model in one place")
                findings = await _check(plan, progress)
            view.note("the network keeps running" if wish.is_kept else "the network has stopped")
    total_s = trio.current_time() - begun_s
    figures = figures_of(progress, findings, workers, setup_s, total_s)
    problems = shortfalls(figures, findings, wish.rounds)
    tell(console, figures, findings, problems, task.test_rows)
    if wish.is_kept:
        tell_kept(console, layout, plan)
    return Outcome(figures, problems)


def _workers(layout: Layout, plan: Plan) -> dict[Address, WorkerPlan]:
    """The workers by address."""
    return {
        load_keystore(layout.worker(worker.name) / "key.pem", None).address: worker
        for worker in plan.workers
    }


async def _check(plan: Plan, progress: Progress) -> Findings:
    if progress.task is None:
        raise Unavailable("check_failed", "the task was not included in the chain")
    last = progress.rounds[-1] if progress.rounds else None
    return await check_everything(plan, progress.task, last, max(1, len(progress.rounds)))
