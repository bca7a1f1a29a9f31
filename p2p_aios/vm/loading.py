"""Remembers checked and compiled programs. Nothing but time depends on what it remembers.

Wasmtime is imported at the first contract, so that other programs start without it.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from p2p_aios.errors import Invalid
from p2p_aios.units import Hash
from p2p_aios.vm.program import MeteredProgram, read_program

if TYPE_CHECKING:
    from p2p_aios.vm.engine import Compiled as Compiled

PROGRAMS_MAX: Final = 256
"""More than a block can pay for. A block counts the work for each only once."""


def check(wasm: bytes) -> MeteredProgram:
    """The verdict of every node. Raises Invalid as `read_program` and `engine.validate`."""
    verdict = _judge(wasm)
    if isinstance(verdict, Invalid):
        raise verdict.again()
    return verdict


def load(code: Hash, read: Callable[[], bytes]) -> "Compiled":
    """read: returns the module with the sha256 `code`. Raises as `check`."""
    place = _place(code)
    if not place:
        from p2p_aios.vm.engine import compile_program

        place.append(compile_program(check(read())))
    return place[0]


def forget() -> None:
    """Become like a process that has just started."""
    _place.cache_clear()
    _judge.cache_clear()


@lru_cache(PROGRAMS_MAX)
def _place(_: Hash) -> list["Compiled"]:
    """Empty until the code is compiled."""
    return []


@lru_cache(PROGRAMS_MAX)
def _judge(wasm: bytes) -> MeteredProgram | Invalid:
    from p2p_aios.vm.engine import validate

    try:
        program = read_program(wasm)
        validate(wasm)
    except Invalid as fault:
        return fault.again()
    return program
