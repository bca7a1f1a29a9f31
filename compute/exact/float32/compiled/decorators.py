"""Turns Python functions into machine code."""

import threading
from collections.abc import Callable
from functools import cache, wraps
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any, Final, TypeAlias, cast

from numba import types
from numba.extending import intrinsic, register_jitable

from compute.exact.compiling import compiled
from compute.exact.float32 import formulas, kernels
from compute.exact.float32.compiled.instructions import Array, Code
from compute.exact.float32.modes import check_modes
from compute.exact.quantize import Float32s, Int64s

# Every view converts to these types, so each kernel is compiled once. They count as read-only,
# because values are only written by our own instructions.
Row: TypeAlias = Annotated[Float32s, types.Array(types.float32, 1, "A", readonly=True)]
Matrix: TypeAlias = Annotated[Float32s, types.Array(types.float32, 2, "A", readonly=True)]
Panels: TypeAlias = Annotated[Float32s, types.Array(types.float32, 3, "A", readonly=True)]
ShortPanels: TypeAlias = Annotated[Any, types.Array(types.uint16, 3, "A", readonly=True)]
HalfPanels: TypeAlias = Annotated[Any, types.Array(types.int16, 3, "A", readonly=True)]
"""Numba has no short floats. So uint16 stands for bfloat16, and int16 for float16."""
Lengths: TypeAlias = Annotated[Int64s, types.Array(types.int64, 1, "A", readonly=True)]

_NUMBERS: Final = {int: types.int64, float: types.float64, bool: types.boolean}
_OPTIONS: Final = {"_nrt": False, "no_cfunc_wrapper": True}
"""Kernels allocate nothing, so their views need no counting of references."""


def kernel[F: Callable[..., Any]](function: F, sources: bytes = b"", **annotations: Any) -> F:
    """For a function that Python calls. The first call compiles it for its annotated types.

    sources: as `hash_sources` gives, if it uses files outside this folder.
    annotations: replace some of the function's own.
    """
    dispatcher: Any = compiled(function, sources or hash_sources(), **_OPTIONS)
    signature = tuple(
        _NUMBERS.get(kind) or kind.__metadata__[0]
        for name, kind in (function.__annotations__ | annotations).items()
        if name != "return"
    )
    is_ready, compiling = False, threading.Lock()

    @wraps(function)
    def run(*arguments: Any) -> Any:
        nonlocal is_ready
        check_modes()
        if not is_ready:
            with compiling:
                if not is_ready:
                    dispatcher.compile(signature)
                    dispatcher.disable_compile()
                    is_ready = True
        return dispatcher(*arguments)

    return cast(F, run)


def subroutine[F: Callable[..., Any]](function: F) -> F:
    """For a function that only compiled code calls."""
    return cast(F, register_jitable(error_model="numpy", **_OPTIONS)(function))


def inlined[F: Callable[..., Any]](function: F) -> F:
    """For a short subroutine of an inner loop."""
    return cast(F, register_jitable(error_model="numpy", forceinline=True, **_OPTIONS)(function))


def written(result: Any = types.void) -> Callable[[Callable[..., Any]], Any]:
    """For a function that writes instructions. Compiled code calls it without its `code`."""

    def decorate(write: Callable[..., Any]) -> Any:
        def generate(context: Any, code: Code, signature: Any, packed: Any) -> Any:
            arguments = []
            for number, kind in enumerate(signature.args[0]):
                value = code.extract_value(packed[0], number)
                is_array = isinstance(kind, types.Array)
                arguments.append(Array(context, code, kind, value) if is_array else value)
            return write(code, *arguments)

        def find_types(_: Any, *kinds: Any) -> Any:
            return result(types.StarArgTuple.from_types(kinds)), generate

        return intrinsic(find_types)

    return decorate


@cache
def hash_sources(*further: Path) -> bytes:
    """Hash the files from which kernels are compiled."""
    paths = sorted(Path(__file__).parent.glob("*.py"))
    paths += [Path(formulas.__file__), Path(kernels.__file__), *further]
    return sha256(b"".join(path.read_bytes() for path in paths)).digest()
