"""Keeps the rows and the model of a confidential part out of errors and logs."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from p2p_aios.errors import AiosError, Unavailable

_IS_CONCEALING: Final = ContextVar("is_concealing", default=False)
_LEFT_OUT: Final = "the details could quote a confidential part, and are left out"


@contextmanager
def concealing() -> Iterator[None]:
    """Let an error of this block keep only its kind, its code and its traits.

    One that is not of AIOS becomes Unavailable(`job_failed`).
    """
    reset = _IS_CONCEALING.set(True)
    try:
        yield
    except AiosError as fault:
        raise type(fault)(fault.code, _LEFT_OUT, *fault.traits) from None
    except BaseException as error:  # noqa: BLE001  # boundary: a panic in Rust is no Exception
        raise Unavailable("job_failed", f"{type(error).__name__}; {_LEFT_OUT}") from None
    finally:
        _IS_CONCEALING.reset(reset)


def is_concealing() -> bool:
    """Tell whether this thread calculates a confidential part, and so must log no exception."""
    return _IS_CONCEALING.get()
