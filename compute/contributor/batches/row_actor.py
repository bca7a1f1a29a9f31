"""What runs on the machines of a Ray cluster for a batch.

An actor in Ray holds its cores for life, so idle ones would keep all other work off the cluster.
Therefore a `RowActor` holds none. Each call of it goes through an ordinary task, which reserves a
core of its machine until the answer is there.
"""

import os
import pickle
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from compute.models.overtime import dropping_when
from p2p_aios.errors import AiosError
from p2p_aios.system.process import ONE_THREAD

if TYPE_CHECKING:
    from compute.batch.parts import RowResult
    from p2p_aios.types.engines import EngineSpec
    from p2p_aios.types.pretrained import AllowedBases

THREAD_VARIABLES: Final = (*ONE_THREAD, "NUMBA_NUM_THREADS")

RowWork = Callable[[Sequence[bytes]], "list[RowResult]"]
"""Without rows, it only loads its model."""


@dataclass(frozen=True, slots=True)
class ModelWork:
    """The `RowWork` of a batch. Only a process that calls it imports the models."""

    spec: "EngineSpec"
    blobs: tuple[bytes, ...]
    allowed: "AllowedBases"

    def __call__(self, rows: Sequence[bytes]) -> "list[RowResult]":
        from compute.batch.calculating import answer_rows

        return answer_rows(self.spec, self.blobs, rows, self.allowed)


class RowActor:
    """Calculates with one thread, and keeps its model. A second thread is for `drop`.

    It answers with a pickle, which the task passes on unopened: of results, or of a `Failure`.
    """

    _work: RowWork

    def __init__(self) -> None:
        from threadpoolctl import threadpool_limits

        os.environ.update(dict.fromkeys(THREAD_VARIABLES, "1"))
        threadpool_limits(1)
        self._dropped = 0

    def load(self, work: bytes) -> bytes:
        self._work = pickle.loads(work)
        return self._calculate(())

    def answer(self, turn: int, rows: Sequence[bytes]) -> bytes:
        with dropping_when(lambda: turn <= self._dropped):
            return self._calculate(rows)

    def drop(self, turn: int) -> None:
        """Nobody waits for the rows of this turn, or of an earlier one."""
        self._dropped = max(self._dropped, turn)

    def _calculate(self, rows: Sequence[bytes]) -> bytes:
        from p2p_aios.types.gateway import failure_of

        try:
            return pickle.dumps(self._work(rows))
        except AiosError as error:
            return pickle.dumps(failure_of(0, error))


def reserve_core(actor: Any, method: str, arguments: Sequence[Any]) -> bytes:
    """The task. It must not wait with `ray.get`, during which Ray lends its core to others."""
    answer: bytes = getattr(actor, method).remote(*arguments).future().result()
    return answer
