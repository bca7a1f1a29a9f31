"""Chunks of a dataset as objects on the session's node, or at storage providers."""

import contextvars
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TypeVar

from p2p_aios.cli.pump.options import MINUTES_PER_DAY
from p2p_aios.cli.storage.access import use_storage
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from p2p_aios.units import Cid

T = TypeVar("T")


class NodePort:
    """Objects on the session's node, or at storage providers, as an `ObjectPort`."""

    def __init__(self, account: KeyPair, kept_minutes: int = 0) -> None:
        """kept_minutes: for how long providers are paid. 0: the objects stay on the node."""
        self._account = account
        self._days = kept_minutes / MINUTES_PER_DAY
        # The threads of the pump do not know the session.
        self._session = contextvars.copy_context()

    def _use(self, act: Callable[[StorageClient], Awaitable[T]]) -> T:
        return self._session.copy().run(use_storage, act, self._account)

    def send(self, file: Path) -> Cid:
        with file.open("rb") as opened:
            days = self._days or None
            return self._use(
                lambda storage: storage.put(opened, days=days, name="chunk.parquet")
            ).cid

    def keep(self, cid: Cid) -> None:
        """Let providers keep an earlier object as long as one that is sent now."""
        if self._days:
            self._use(lambda storage: storage.keep(cid, self._days))

    def receive(self, cid: Cid, file: Path) -> None:
        async def copy(storage: StorageClient) -> None:
            stored = await open_readable(NodeStore(storage.client), cid, storage.key)
            with file.open("x+b") as opened:
                await stored.copy(opened)

        self._use(copy)

    def release(self, cid: Cid) -> None:
        """Its deal stays until it ends: another dataset may have the same rows."""
        self._use(lambda storage: NodeStore(storage.client).release(cid))
