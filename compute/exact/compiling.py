"""Compiles loops with Numba, and spreads them over the cores."""

import os
import pickle
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, cast

import numba
from numba.core.caching import FunctionCache
from numba.core.compiler_lock import global_compiler_lock
from numba.core.serialize import dumps

from compute.exact.compiler_progress import report_compiling, warn_of_unkept_code
from p2p_aios.errors import Unavailable
from p2p_aios.system.disk import KERNEL_BYTES_MAX, trim_cache
from p2p_aios.system.files import try_lock

THREAD_WORK_MIN: Final = 1 << 22
"""Fewer simple operations are done sooner than threads are started."""
TURN_S_MAX: Final = 120.0
"""Longest wait for another process that compiles the same function. It may have been stopped."""
POLL_S: Final = 0.1
_RUNTIME_PREFIX: Final = b"NRT_"
"""Of the functions of Numba's runtime, which manages the memory of arrays."""


_threads_max: int = getattr(numba.config, "NUMBA_NUM_THREADS", os.cpu_count() or 1)


def compiled[F: Callable[..., Any]](function: F, sources: bytes = b"", **options: bool) -> F:
    """Operations keep their order, so IEEE 754 fixes +, -, ×, / and √. options: those of Numba.

    The stored code is renewed if the function's own file changes, or `sources`: a hash of the
    other files whose functions or constants it uses. A closure needs a `__qualname__` of its own.
    """
    dispatcher: Any = numba.njit(nogil=True, error_model="numpy", **options)(function)
    try:
        dispatcher._cache = _CheckedCache(function, sources, options.get("_nrt", True))
        dispatcher.compile = partial(_compile, dispatcher)
    except RuntimeError:  # There is no folder to keep the code in.
        dispatcher.compile = partial(_compile_unkept, dispatcher)
    return cast(F, dispatcher)


def find_code_folder(function: Callable[..., Any]) -> Path | None:
    """Find the folder that would keep this function's machine code, if one can be written."""
    try:
        return Path(FunctionCache(function).cache_path)
    except RuntimeError:
        return None


@contextmanager
def using_threads(count: int) -> Iterator[None]:
    """Give the whole process so many threads for a while, in place of $NUMBA_NUM_THREADS."""
    global _threads_max
    before, _threads_max = _threads_max, count
    try:
        yield
    finally:
        _threads_max = before


def count_threads(work: int) -> int:
    """For about so many simple operations. $NUMBA_NUM_THREADS limits it."""
    return max(1, min(_threads_max, work // THREAD_WORK_MIN))


def on_cores[Part, T](function: Callable[[Part], T], parts: Sequence[Part], work: int) -> list[T]:
    """As `map`. Numba's own pools would spin while they wait, or not survive a fork."""
    if (threads := min(len(parts), count_threads(work))) <= 1:
        return list(map(function, parts))
    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(function, parts))


def _compile(dispatcher: Any, signature: Any) -> Any:
    """End the turn that the cache may take, also if the compiler fails."""
    with global_compiler_lock, dispatcher._cache.turn:
        return type(dispatcher).compile(dispatcher, signature)


def _compile_unkept(dispatcher: Any, signature: Any) -> Any:
    warn_of_unkept_code()
    return type(dispatcher).compile(dispatcher, signature)


class _CheckedCache(FunctionCache):  # type: ignore[misc]
    """Stores machine code in a file for each signature and processor, under a checksum.

    Numba's own cache runs damaged code, fails on a full disk, and numbers its files in an index
    that processes which compile at the same time can mix up. Here, the first process that misses
    a file takes a lock and compiles, and the others wait for its code.
    """

    def __init__(self, function: Callable[..., Any], sources: bytes, has_runtime: bool) -> None:
        super().__init__(function)
        self._has_runtime = has_runtime
        stamp = self._impl.locator.get_source_stamp()
        self._origin = repr((numba.__version__, stamp, sources)).encode()
        self.turn = ExitStack()

    def load_overload(self, signature: Any, context: Any) -> Any:
        """Numba would first import all that it can compile, which is most of a short start."""
        path = self._path(signature, context.codegen())
        if (code := self._read(path)) is None:
            report_compiling()
            self._take_turn(path)
            code = self._read(path)
        if code is None or self._has_runtime:
            context.refresh()
        if code is None:
            return None
        stored = pickle.loads(code)
        _name, _kind, (machine_code, _bitcode) = stored[0]
        if _RUNTIME_PREFIX in machine_code:  # A symbol that is not found would end the process.
            context.refresh()
        return self._impl.rebuild(context, stored)

    def _take_turn(self, path: Path) -> None:
        """Each priority has its own lock: on a busy machine, a lower one hardly gets on."""
        lock = path.with_suffix(f".{os.nice(0)}.lock")
        with suppress(OSError, Unavailable):  # Without a lock, each process compiles for itself.
            file, end_s = self.turn.enter_context(lock.open("ab")), time.monotonic() + TURN_S_MAX
            while not try_lock(file.fileno(), lock):
                if time.monotonic() >= end_s or self._read(path) is not None:
                    return
                time.sleep(POLL_S)

    def _read(self, path: Path) -> bytes | None:
        try:
            checksum, _, code = path.read_bytes().partition(b"\n")
        except OSError:
            return None
        return code if checksum == self._checksum(path, code) else None

    def _save_overload(self, signature: Any, result: Any) -> None:
        if self._impl.check_cachable(result):
            path, code = self._path(signature, result.codegen), dumps(self._impl.reduce(result))
            with suppress(OSError):
                path.write_bytes(self._checksum(path, code) + b"\n" + code)
            # Each release and each processor adds files. The folder has no other program's code.
            trim_cache(path.parent.glob("*.nbc"), KERNEL_BYTES_MAX)

    def _path(self, signature: Any, codegen: Any) -> Path:
        key = sha256(repr((signature, codegen.magic_tuple())).encode()).hexdigest()
        return Path(self.cache_path, f"{self._impl.filename_base}.{key[:16]}.nbc")

    def _checksum(self, path: Path, code: bytes) -> bytes:
        return sha256(self._origin + path.name.encode() + code).hexdigest().encode()
