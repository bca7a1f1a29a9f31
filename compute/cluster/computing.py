"""A process for a validator's computations: an actor that does a few of them at once.

Orders and answers are pickled here, not by Ray: it would look up each function and class by its
name, and a short call would take 0.6 ms longer. Only members of the cluster can send them.
"""

import pickle
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pkgutil import resolve_name
from typing import Any, Final

from p2p_aios import __version__
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.children import share_source
from p2p_aios.types.gateway import Answered, Failure, WorkRequest, error_of, failure_of

COMPUTED_AT_ONCE: Final = 3
"""The two slots of `node.work.fair_queue`, and its slot for a long computation."""

Compute = Callable[[Any, Sequence[bytes]], Answered[Any]]
"""Answers a request with its input blobs, by computing. Raises Invalid or Unavailable."""


@dataclass(frozen=True, slots=True)
class NamedWork:
    """A function that is imported only where it runs, and only when it is needed."""

    path: str

    def __call__(self, *arguments: Any) -> Any:
        return resolve_name(self.path)(*arguments)


def pack_order(work: Compute, request: WorkRequest) -> bytes:
    return pickle.dumps((work, request))


def open_result(data: bytes) -> Answered[Any]:
    """The answer to an order. Raises the error that the computation has raised."""
    found: Answered[Any] | Failure = pickle.loads(data)
    if isinstance(found, Failure):
        raise error_of(found)
    return found


def no_result(timeout_s: float) -> Unavailable:
    return Unavailable("compute_timeout", f"no result in {timeout_s:.1f} s")


class ComputingActor:
    """Holds nothing between requests."""

    def __init__(self) -> None:
        share_source()  # During an upgrade, its raylet has another version than its node.

    def compute(self, order: bytes, *inputs: bytes) -> bytes:
        """Errors travel as data, because Ray wraps exceptions in its own."""
        work, request = pickle.loads(order)
        try:
            found = work(request, inputs)
        except AiosError as error:
            found = failure_of(0, error)
        return pickle.dumps(found)

    def version(self) -> str:
        return __version__

    def warm_up(self, work: Callable[[], None]) -> None:
        work()
