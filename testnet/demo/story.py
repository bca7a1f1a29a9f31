"""The demo from start to end.

It starts a network of real processes and submits a learning task. Contributors train the model
round by round, while other accounts send transfers. Then the demo checks the results independently.
"""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

import trio
from rich.console import Console

from p2p_aios.errors import Unavailable
from p2p_aios.units import Address
from testnet.demo.checks import Findings, check_everything
from testnet.demo.figures import figures_of, name_of, shortfalls, tell
from testnet.demo.progress import Progress
from testnet.demo.stage import DemoOptions
from testnet.demo.training import make_task, train
from testnet.demo.view import open_view
from testnet.folder.creation import Asked, prepare
from testnet.folder.layout import Layout, Plan, invite
from testnet.network import addresses_of, open_local_network


async def run_demo(options: DemoOptions, console: Console) -> tuple[dict[str, Any], Sequence[str]]:
    """Run the demo and print its progress. Returns as `play_demo`.

    Raises the errors of the testnet and of the checks.
    """
    begun_s, progress = trio.current_time(), Progress()
    names: dict[Address, str] = {}

    def create(layout: Layout) -> Plan:
        nodes, workers = options.nodes, options.workers
        plan = prepare(layout, Asked(nodes, workers, options.preset, True, options.hostile))
        names.update(zip(addresses_of(layout, plan), map(name_of, plan.workers), strict=True))
        view.note(f"starting {nodes} validators and {workers} contributors in {layout.root}")
        return plan

    with open_view(console, progress, names, options.rounds) as view:
        async with open_local_network(options.network(create), console.print, view.note) as network:
            layout, plan = network.layout, network.plan
            setup_s = trio.current_time() - begun_s
            view.note(f"the network was ready after {setup_s:.0f} s")
            view.note(invite(plan))
            await options.show_explorer(plan.nodes[0])
            task = await make_task(layout, plan, options.rounds, view)
            await train(layout, plan, task, progress, view)
            view.note("checking the results, and training the same model in one place")
            findings = await _check(plan, progress)
        view.note("the network keeps running" if options.is_kept else "the network has stopped")
    workers = dict(zip(names, plan.workers, strict=True))
    total_s = trio.current_time() - begun_s
    figures = figures_of(progress, findings, workers, setup_s, total_s)
    problems = shortfalls(figures, findings, options.rounds)
    tell(console, figures, findings, problems, task.test_rows)
    options.tell_kept(console, network)
    return asdict(figures), problems


async def _check(plan: Plan, progress: Progress) -> Findings:
    if progress.task is None:
        raise Unavailable("check_failed", "the task was not included in the chain")
    last = progress.rounds[-1] if progress.rounds else None
    return await check_everything(plan, progress.task, last, max(1, len(progress.rounds)))
