"""The learning task of a demonstration, while other accounts send transfers."""

from typing import Final

import trio

from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.sdk import Client
from p2p_aios.types.learning import SubmitTask
from p2p_aios.units import Amount, format_amount
from testnet.demo.progress import Progress, follow
from testnet.demo.submission import offer_digits, submit_digits
from testnet.demo.view import DemoView
from testnet.folder.digits import SLICE_PRICE, digits_task
from testnet.folder.layout import WALLETS, Layout, NodePlan, Plan
from testnet.traffic import Traffic, Wallet

TRANSFERS_PER_S: Final = 20.0
TRAINING_S_MAX: Final = 165.0
"""With this limit, the whole demo takes less than four minutes."""
DRAIN_S_MAX: Final = 3.0
"""Time for the last transfers to become final."""
VIEW_S: Final = 0.25


async def make_task(layout: Layout, plan: Plan, rounds: int, view: DemoView) -> SubmitTask:
    async with Client(plan.nodes[0].url) as client:
        offers = await offer_digits(layout, client, rounds)
    task = digits_task(layout, plan, rounds, offers)
    if offers:
        price = format_amount(Amount(len(offers) * SLICE_PRICE))
        view.note(
            f"{len(offers)} examiners reveal {task.test_rows} new test rows in each round, "
            f"for {price} AIOS"
        )
    else:
        view.note("there are too few rows for so many rounds, so the test rows are public")
    return task


async def train(
    layout: Layout, plan: Plan, task: SubmitTask, progress: Progress, view: DemoView
) -> None:
    """Submit the task and wait for its rounds, while transfers are sent."""
    traffic = Traffic(progress.on_final)
    async with Client(plan.nodes[0].url) as client, trio.open_nursery() as nursery:
        is_following = trio.Event()
        nursery.start_soon(follow, client, progress, view.refresh, is_following)
        await is_following.wait()
        id = await submit_digits(layout, client, task, progress.follow_task)
        view.note(f"submitted a learning task with {task.rounds} rounds: {id.hex()[:16]}")
        wallets = make_wallets(layout, plan.nodes)
        async with trio.open_nursery() as sending:
            sending.start_soon(traffic.run, wallets, TRANSFERS_PER_S)
            with trio.move_on_after(TRAINING_S_MAX):
                while not progress.is_finished:
                    await trio.sleep(VIEW_S)
                    view.refresh()
            sending.cancel_scope.cancel()
        await traffic.drain(DRAIN_S_MAX)
        nursery.cancel_scope.cancel()


def make_wallets(layout: Layout, nodes: tuple[NodePlan, ...]) -> list[Wallet]:
    """Each wallet sends to the next one, each through another node if possible."""
    keys = [load_keystore(layout.wallet(name), None) for name in WALLETS]
    return [
        Wallet(key, nodes[number % len(nodes)].url, keys[(number + 1) % len(keys)].address)
        for number, key in enumerate(keys)
    ]
