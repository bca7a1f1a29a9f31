"""Keeps the chunks of a dataset as objects on a node, or at storage providers."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from p2p_aios.pump.network_store import NetworkStore
from p2p_aios.pump.order import MINUTES_PER_DAY, PumpOrder
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from p2p_aios.units import Cid

UseStorage = Callable[[Callable[[StorageClient], Awaitable[Any]]], Any]
"""Runs a function to its end, for any thread of the pump."""


@contextmanager
def open_network_store(
    folder: Path, use: UseStorage, order: PumpOrder | None
) -> Iterator[NetworkStore]:
    """order: what is read into the dataset. Then earlier chunks are kept as long as new ones."""
    days = order.kept_minutes / MINUTES_PER_DAY if order else 0
    with closing(NetworkStore(folder, NodePort(use, days or None))) as chunk_store:
        earlier = set(chunk_store.held())
        yield chunk_store

        async def keep(storage: StorageClient) -> None:
            for cid in chunk_store.objects_of(earlier):
                await storage.keep(cid, days)

        if days:
            use(keep)


class NodePort:
    """Implements `ObjectPort`."""

    def __init__(self, use: UseStorage, days: float | None) -> None:
        self._use, self._days = use, days

    def send(self, file: Path) -> Cid:
        with file.open("rb") as opened:
            put = partial(StorageClient.put, source=opened, days=self._days, name="chunk.parquet")
            return Cid(self._use(put).cid)

    def receive(self, cid: Cid, file: Path) -> None:
        async def copy(storage: StorageClient) -> None:
            stored = await open_readable(NodeStore(storage.client), cid, storage.key)
            with file.open("x+b") as opened:
                await stored.copy(opened)

        self._use(copy)

    def release(self, cid: Cid) -> None:
        """Its deal stays until it ends: another dataset may have the same rows."""
        self._use(lambda storage: NodeStore(storage.client).release(cid))
