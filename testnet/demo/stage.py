"""What all demonstrations share: their options, and where their network runs."""

import webbrowser
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import trio
from rich.console import Console

from testnet.folder.layout import DEFAULT_ROOT, Layout, NodePlan, Plan, invite
from testnet.network import LocalNetwork, NetworkSpec


@dataclass(frozen=True, slots=True)
class DemoOptions:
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
    census: Path | None = None
    """For the story of the DAO: the folder of the Adult census. None: an invented one."""

    def network(self, create: Callable[[Layout], Plan]) -> NetworkSpec:
        root = self.root or (DEFAULT_ROOT if self.is_kept else None)
        return NetworkSpec(create, root, self.is_kept, purpose="demo")

    async def show_explorer(self, node: NodePlan) -> None:
        if self.is_opened:
            await trio.to_thread.run_sync(webbrowser.open, f"{node.url}/")

    def tell_kept(self, console: Console, network: LocalNetwork) -> None:
        """If the network keeps running, say how to look at it, and how to stop it."""
        if not self.is_kept:
            return
        root = network.layout.root
        where = "" if root == DEFAULT_ROOT.resolve() else f" --dir {root}"
        console.print(
            f"`aios testnet status{where}` shows the network, `aios testnet down{where}` stops it"
        )
        console.print(invite(network.plan), highlight=False, soft_wrap=True)
