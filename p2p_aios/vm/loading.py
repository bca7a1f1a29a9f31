"""Remembers checked and compiled programs. Nothing but time depends on what it remembers.

Wasmtime is imported at the first contract, so that other programs start without it.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from p2p_aios.errors import Invalid
from p2p_aios.units import Hash
from p2p_aios.vm.program import MeteredProgram, read_program

if TYPE_CHECKING:
    from p2p_aios.vm.engine import Compiled as Compiled

PROGRAMS_MAX: Final = 256
"""More than a block can pay for. A block counts the work for each only once."""


@dataclass(slots=True)
class _KnownCode:
    program: MeteredProgram | None = None
    compiled: "Compiled | None" = None


def check(wasm: bytes) -> MeteredProgram:
    """The verdict of every node. Raises Invalid as `read_program` and `engine.validate`."""
    verdict = _judge(wasm)
    if isinstance(verdict, Invalid):
        raise verdict.again()
    return verdict


def check_stored(code: Hash, read: Callable[[], bytes]) -> MeteredProgram:
    """As `check`, for the module with the sha256 `code`. read: returns it, if that is needed."""
    known = _place(code)
    if known.program is None:
        known.program = check(read())
    return known.program


def load(code: Hash, read: Callable[[], bytes]) -> "Compiled":
    """Compile the program of `check_stored`. Raises as `check`."""
    known = _place(code)
    if known.compiled is None:
        from p2p_aios.vm.engine import compile_program

        known.compiled = compile_program(check_stored(code, read))
    return known.compiled


def forget() -> None:
    """Become like a process that has just started."""
    _place.cache_clear()
    _judge.cache_clear()


@lru_cache(PROGRAMS_MAX)
def _place(_: Hash) -> _KnownCode:
    return _KnownCode()


@lru_cache(PROGRAMS_MAX)
def _judge(wasm: bytes) -> MeteredProgram | Invalid:
    from p2p_aios.vm.engine import validate

    try:
        program = read_program(wasm)
        validate(wasm)
    except Invalid as fault:
        return fault.again()
    return program
