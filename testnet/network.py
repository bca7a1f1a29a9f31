"""Opens a network on this machine for as long as a block of code runs.

    async with open_local_network(NetworkSpec(partial(create, wish=Wish(nodes=2)))) as network:
        await network.client.status()

Both forms run the same folder. Usually a supervisor starts a process for each node and worker
(`ensemble`). The other form runs them in this process, for studies and jobs (`one_process`).
"""

from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import invariant, require
from p2p_aios.sdk import Client
from p2p_aios.units import Address
from testnet.ensemble.control import (
    StateListener,
    open_testnet,
    start_supervisor,
    stop_supervisor,
    wait_ready,
)
from testnet.ensemble.state import EnsembleState, read_state
from testnet.ensemble.temporary import temporary_layout
from testnet.folder.layout import Layout, Plan, layout_at, read_plan


@dataclass(frozen=True, slots=True)
class NetworkSpec:
    create: Callable[[Layout], Plan] = read_plan
    """Fills the folder before the start. By default, it holds a testnet already."""
    root: Path | None = None
    """None: a temporary folder, of which only the logs stay, and only after an error."""
    is_kept: bool = False
    """Whether the processes go on after a block that ends well. It needs `root`."""
    is_one_process: bool = False
    purpose: str = "network"
    """A word for the name of the temporary folder."""


@dataclass(frozen=True, slots=True)
class LocalNetwork:
    layout: Layout
    plan: Plan
    client: Client
    """Of the first node."""

    @property
    def key(self) -> KeyPair:
        """The account that orders work, and that `aios testnet env` names."""
        return load_keystore(self.layout.wallet("alice"), None)

    @property
    def state(self) -> EnsembleState:
        """The processes, if the network has its own."""
        return require(read_state(self.layout), "a supervisor runs")


@asynccontextmanager
async def open_local_network(
    spec: NetworkSpec,
    tell_logs: Callable[[str], None] = lambda _: None,
    tell_start: Callable[[str], None] = lambda _: None,
) -> AsyncIterator[LocalNetwork]:
    """Create and start a network, and wait until it works.

    Unless it is kept, it ends with the block, also if this process is killed. tell_logs: hears
    where the logs of a temporary folder are after an error. tell_start: hears what is not ready.

    Raises as `spec.create`; Unavailable: `testnet_running`, `testnet_failed`, `testnet_slow`.
    """
    can_last = spec.root is not None and not spec.is_one_process
    invariant(can_last or not spec.is_kept, "a kept network has its own folder and processes")

    def tell_missing(state: EnsembleState) -> None:
        if state.waiting_for:
            tell_start(f"waiting for {', '.join(state.waiting_for)}")

    async with AsyncExitStack() as stack:
        if spec.root is None:
            layout = stack.enter_context(temporary_layout(f"aios-{spec.purpose}-", tell_logs))
        else:
            layout = layout_at(spec.root)
        plan = spec.create(layout)
        if spec.is_one_process:
            from testnet.one_process.running import run_in_process

            await stack.enter_async_context(run_in_process(layout, plan))
        elif spec.is_kept:
            await stack.enter_async_context(_start_kept(layout, tell_missing))
        else:
            await stack.enter_async_context(open_testnet(layout, tell_missing))
        async with Client(plan.nodes[0].url) as client:
            yield LocalNetwork(layout, plan, client)


@asynccontextmanager
async def _start_kept(layout: Layout, on_progress: StateListener) -> AsyncIterator[None]:
    supervisor = start_supervisor(layout)
    try:
        await wait_ready(layout, supervisor, on_progress)
        yield
    except BaseException:
        with trio.CancelScope(shield=True):
            await stop_supervisor(layout, supervisor)
        raise


def addresses_of(layout: Layout, plan: Plan) -> tuple[Address, ...]:
    """The accounts of the workers, in the order of the plan."""
    files = (layout.worker(worker.name) / "key.pem" for worker in plan.workers)
    return tuple(load_keystore(file, None).address for file in files)
