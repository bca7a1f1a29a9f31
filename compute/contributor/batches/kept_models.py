"""Keeps the blobs of the latest models in memory, so that a batch needs them only once."""

from collections.abc import Sequence
from threading import Lock
from typing import Final

from p2p_aios.system.idle import IdleTimer
from p2p_aios.units import Cid

MODELS_MAX: Final = 2


class KeptModels:
    """For any thread. It forgets the models when they are idle."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._models: dict[Sequence[Cid], dict[Cid, bytes]] = {}
        self._idle = IdleTimer(self._forget)

    def blobs_of(self, cids: tuple[Cid, ...]) -> dict[Cid, bytes]:
        """Find what is here of a model. The caller adds to it the blobs that it has checked."""
        if not cids:
            return {}
        self._idle.note_use()
        with self._lock:
            if (blobs := self._models.pop(cids, None)) is None:
                # The parts of a training differ in one blob only.
                blobs = {cid: it[cid] for it in self._models.values() for cid in cids if cid in it}
            self._models[cids] = blobs
            if len(self._models) > MODELS_MAX:
                del self._models[next(iter(self._models))]
            return blobs

    def _forget(self) -> None:
        with self._lock:
            self._models.clear()
