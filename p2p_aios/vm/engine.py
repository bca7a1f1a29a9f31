"""Compiles programs with wasmtime, and runs each call in a new instance.

Calls use wasmtime's C interface directly. Its Python classes take several times as long, keep the
exception of a host function in a variable that all threads share, and give up the interpreter lock
at each step: beside a busy thread, each of these steps then waits for milliseconds.
"""

import ctypes
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from ctypes import byref, c_bool, c_size_t, c_void_p
from struct import Struct
from typing import Any, Final

import wasmtime
from wasmtime import _bindings as bindings
from wasmtime._ffi import dll

from p2p_aios.errors import invariant
from p2p_aios.vm import program as layout
from p2p_aios.vm.binary import malformed
from p2p_aios.vm.interface import HOST_FUNCTIONS, HOST_MODULE
from p2p_aios.vm.metering import GROWTH_FAILED, FunctionType
from p2p_aios.vm.opcodes import I32
from p2p_aios.vm.program import MeteredProgram
from p2p_aios.vm.traps import EngineFailed, Meter, Trapped

NATIVE_STACK_BYTES: Final = 2 << 20
"""Several times what `metering.STACK_ROOM` can take, so that this limit is never the one."""
_TRAPS: Final = {
    wasmtime.TrapCode.MEMORY_OUT_OF_BOUNDS.value: "memory_out_of_bounds",
    wasmtime.TrapCode.TABLE_OUT_OF_BOUNDS.value: "indirect_call_wrong",
    wasmtime.TrapCode.INDIRECT_CALL_TO_NULL.value: "indirect_call_wrong",
    wasmtime.TrapCode.BAD_SIGNATURE.value: "indirect_call_wrong",
    wasmtime.TrapCode.INTEGER_OVERFLOW.value: "division_undefined",
    wasmtime.TrapCode.INTEGER_DIVISION_BY_ZERO.value: "division_undefined",
    wasmtime.TrapCode.UNREACHABLE.value: "unreachable_reached",
}
_UNUSED_FEATURES: Final = (
    *("gc_support", "wasm_component_model", "wasm_exceptions", "wasm_function_references"),
    *("wasm_gc", "wasm_memory64", "wasm_multi_memory", "wasm_relaxed_simd", "wasm_simd"),
    *("wasm_stack_switching", "wasm_tail_call", "wasm_threads"),
)


def _bind(name: str, result: Any, count: int) -> Callable[..., Any]:
    """A function of the library that keeps the interpreter lock, and takes `count` words."""
    return ctypes.PYFUNCTYPE(result, *[c_void_p] * count)((name, dll))


_new_store: Final = _bind("wasmtime_store_new", c_void_p, 3)
_delete_store: Final = _bind("wasmtime_store_delete", None, 1)
_context_of: Final = _bind("wasmtime_store_context", c_void_p, 1)
_instantiate: Final = _bind("wasmtime_instance_pre_instantiate", c_void_p, 4)
_delete_linked: Final = _bind("wasmtime_instance_pre_delete", None, 1)
_nth_export: Final = _bind("wasmtime_instance_export_nth", c_bool, 6)
_get_global: Final = _bind("wasmtime_global_get", None, 3)
_set_global: Final = _bind("wasmtime_global_set", c_void_p, 3)
_memory_data: Final = _bind("wasmtime_memory_data", c_void_p, 2)
_memory_size: Final = _bind("wasmtime_memory_data_size", c_size_t, 2)
_call: Final = _bind("wasmtime_func_call_unchecked", c_void_p, 5)
_new_trap: Final = _bind("wasmtime_trap_new", c_void_p, 2)
_trap_code: Final = _bind("wasmtime_trap_code", c_bool, 2)
_delete_trap: Final = _bind("wasm_trap_delete", None, 1)
_delete_error: Final = _bind("wasmtime_error_delete", None, 1)
_define: Final = _bind("wasmtime_linker_define_func_unchecked", c_void_p, 9)
_CALLBACK: Final = ctypes.PYFUNCTYPE(c_size_t, c_void_p, c_void_p, c_void_p, c_size_t)


class _Engine(wasmtime.Engine):
    def __del__(self) -> None:
        """It lasts as long as the process. When that ends, wasmtime may be gone already."""


class _Linker(wasmtime.Linker):
    __del__ = _Engine.__del__


class Compiled:
    def __init__(self, program: MeteredProgram, linked: wasmtime.InstancePre) -> None:
        self.program, self.linked = program, linked._consume()
        weakref.finalize(self, _delete_linked, self.linked).atexit = False

    def instance(self, meter: Meter) -> "RunningCall":
        return RunningCall(self, meter)


def validate(wasm: bytes) -> None:
    """Check the types of a module as its author wrote it. Only this keeps it from naming the
    globals and labels that rewriting adds. Raises Invalid(`wasm_malformed`)."""
    try:
        wasmtime.Module.validate(_ENGINE, wasm)
    except wasmtime.WasmtimeError as error:
        raise malformed(" ".join(str(error).split())[:200]) from None


def compile_program(program: MeteredProgram) -> Compiled:
    """For a program whose module is valid. Raises EngineFailed."""
    try:
        module = wasmtime.Module(_ENGINE, program.metered)
        return Compiled(program, _LINKER.instantiate_pre(module))
    except wasmtime.WasmtimeError:
        raise _failed("compile a valid module") from None


class RunningCall:
    """One call of a method. It is the memory that host functions read and write."""

    def __init__(self, compiled: Compiled, meter: Meter) -> None:
        self._compiled, self._meter = compiled, meter
        self._value = bindings.wasmtime_val_t(kind=1)  # an i64
        self._error: BaseException | None = None

    def run(self, method: str, host: object) -> None:
        """Run a method of the program, and take its gas from the meter.

        host: has a method for each of `HOST_FUNCTIONS`. These get unsigned integers, and may use
        the meter, also for other instances. Raises Trapped, EngineFailed, and what they raise.
        """
        self._host = host
        store, token = _new_store(_ENGINE.ptr(), None, None), _RUNNING.set(self)
        try:
            self._context = _context_of(store)
            function = self._start(self._compiled.program.methods.index(method))
            self._put(self._gas, self._meter.gas)
            room, trap = self._meter.room, c_void_p()
            self._put(self._room, room)
            error = _call(self._context, function, None, 0, byref(trap))
            if error or trap:
                raise self._cause(error, trap)
            self._meter.gas, self._meter.room = self._get(self._gas), room
        finally:
            _RUNNING.reset(token)
            _delete_store(store)
            self._host = self._error = None

    def read(self, pointer: int, size: int) -> bytes:
        """Raises Trapped(`memory_out_of_bounds`)."""
        return ctypes.string_at(self._place(pointer, size), size)

    def write(self, pointer: int, data: bytes) -> None:
        """Raises Trapped(`memory_out_of_bounds`)."""
        ctypes.memmove(self._place(pointer, len(data)), data, len(data))

    def _place(self, pointer: int, size: int) -> int:
        if pointer + size > self._size:
            self._size: int = _memory_size(self._context, self._memory)
            if pointer + size > self._size:
                raise Trapped("memory_out_of_bounds")
        return self._base + pointer

    def _start(self, method: int) -> Any:
        made, trap = bindings.wasmtime_instance_t(), c_void_p()
        error = _instantiate(self._compiled.linked, self._context, byref(made), byref(trap))
        if error or trap:
            _release(error, trap)
            raise _failed("make an instance")
        name, length = byref(c_void_p()), byref(c_size_t())

        def export(place: int) -> Any:
            found = bindings.wasmtime_extern_t()
            is_there = _nth_export(self._context, byref(made), place, name, length, byref(found))
            invariant(is_there, "a program has its exports")
            return byref(found.of)

        self._gas, self._room = export(layout.GAS_EXPORT), export(layout.ROOM_EXPORT)
        self._memory = export(layout.MEMORY_EXPORT)
        self._base: int = _memory_data(self._context, self._memory)
        self._size = self._compiled.program.pages * layout.PAGE_BYTES
        return export(layout.FIRST_METHOD + method)

    def _serve(self, name: str, arguments: tuple[int, ...]) -> int | None:
        meter = self._meter
        meter.gas = self._get(self._gas)
        if name == "call":
            meter.room = self._get(self._room)
        result: int | None = getattr(self._host, name)(*arguments)
        self._put(self._gas, meter.gas)
        return result

    def _cause(self, error: int | None, trap: c_void_p) -> BaseException:
        code = ctypes.c_uint8()
        is_coded = bool(trap) and _trap_code(trap, byref(code))
        _release(error, trap)
        if self._error is not None:
            return self._error
        if self._get(self._gas) < 0:
            return Trapped("out_of_gas")
        if self._get(self._room) < 0:
            return Trapped("stack_exhausted")
        if self._get(self._room) == GROWTH_FAILED:
            return _failed("get the memory that a contract may have")
        if not is_coded or code.value not in _TRAPS:
            return _failed("run a contract to its end")
        return Trapped(_TRAPS[code.value])

    def _get(self, counter: Any) -> int:
        _get_global(self._context, counter, byref(self._value))
        return self._value.of.i64

    def _put(self, counter: Any, count: int) -> None:
        self._value.of.i64 = count
        _set_global(self._context, counter, byref(self._value))


_RUNNING: Final[ContextVar[RunningCall]] = ContextVar("instance")


def _failed(what: str) -> EngineFailed:
    return EngineFailed("engine_failed", f"wasmtime could not {what}")


def _release(error: int | None, trap: c_void_p) -> None:
    if trap:
        _delete_trap(trap)
    else:
        _delete_error(error)


def _make_engine() -> wasmtime.Engine:
    """A wrong combination of these settings ends the process."""
    config = wasmtime.Config()
    for feature in _UNUSED_FEATURES:
        setattr(config, feature, False)
    # Ray and other libraries replace signal handlers. A trap would then end the process.
    config.signals_based_traps = False
    config.max_wasm_stack = NATIVE_STACK_BYTES
    # A block may have to compile all its contracts, so compiling counts for more than running.
    # The single-pass register allocator is faster, but not meant for the code of strangers.
    config.cranelift_opt_level = "none"
    config.parallel_compilation = config.native_unwind_info = config.memory_init_cow = False
    config.memory_may_move = False
    config.memory_reservation = layout.PAGES_MAX * layout.PAGE_BYTES
    # Without signals, the code checks each address. The default guard pages are a second defence.
    config.memory_reservation_for_growth = 0
    return _Engine(config)


def _make_linker(engine: wasmtime.Engine) -> wasmtime.Linker:
    linker = _Linker(engine)
    module = HOST_MODULE.encode()
    for name, kind in HOST_FUNCTIONS.items():
        signature = wasmtime.FuncType(*(list(map(_value_type, codes)) for codes in kind))
        named = (module, len(module), name.encode(), len(name))
        error = _define(linker.ptr(), *named, signature.ptr(), _CALLBACKS[name], None, None)
        invariant(not error, "each host function is defined once")
    return linker


def _value_type(code: int) -> wasmtime.ValType:
    return wasmtime.ValType.i32() if code == I32 else wasmtime.ValType.i64()


def _callback(name: str, kind: FunctionType) -> Callable[..., int]:
    slots = Struct("<" + "".join("I12x" if code == I32 else "Q8x" for code in kind.parameters))
    result_at = ctypes.c_uint64.from_address

    def serve(_: int, __: int, values: int, ___: int) -> int:
        instance = _RUNNING.get()
        try:
            result = instance._serve(name, slots.unpack(ctypes.string_at(values, slots.size)))
            if result is not None:
                result_at(values).value = result
        except BaseException as error:  # noqa: BLE001 - `RunningCall.run` raises it again
            instance._error = error
            return int(_new_trap(b"host", 4))
        return 0

    return serve


# Made at the import, because only one thread at a time can import a module.
_CALLBACKS: Final = {
    name: _CALLBACK(_callback(name, kind)) for name, kind in HOST_FUNCTIONS.items()
}
_ENGINE: Final = _make_engine()
_LINKER: Final = _make_linker(_ENGINE)
