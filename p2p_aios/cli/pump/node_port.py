"""Chunks of a dataset as objects on the session's node, or at storage providers."""

import contextvars
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TypeVar

from p2p_aios.cli.pump.options import MINUTES_PER_DAY
from p2p_aios.cli.storage.access import use_store
from p2p_aios.cli.storage.sending import hand_to_providers, open_encoder
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.storage.objects.access import open_readable
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.transfer import fetch_map, put_object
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

    def _use(self, act: Callable[[NodeStore], Awaitable[T]]) -> T:
        return self._session.copy().run(use_store, act)

    def send(self, file: Path) -> Cid:
        async def run(store: NodeStore) -> Cid:
            encoder = await open_encoder(store, self._account, has_providers=self._days > 0)
            with file.open("rb") as opened:
                ended = await put_object(store, encoder, opened, "chunk.parquet")
            if self._days:
                await hand_to_providers(store, self._account, ended.cid, ended.map, self._days)
            return ended.cid

        return self._use(run)

    def keep(self, cid: Cid) -> None:
        """Let providers keep an earlier object as long as one that is sent now."""

        async def run(store: NodeStore) -> None:
            map_ = await fetch_map(store, cid)
            await hand_to_providers(store, self._account, cid, map_, self._days)

        if self._days:
            self._use(run)

    def receive(self, cid: Cid, file: Path) -> None:
        async def run(store: NodeStore) -> None:
            stored = await open_readable(store, cid, self._account)
            with file.open("x+b") as opened:
                await stored.copy(opened)

        self._use(run)

    def release(self, cid: Cid) -> None:
        """Its deal stays until it ends: another dataset may have the same rows."""
        self._use(lambda store: store.release(cid))
