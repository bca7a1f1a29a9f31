"""Checks a module against the limits for contracts, and rewrites it to count gas.

This takes time in proportion to its bytes, and needs no compiler.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, TypeVar

from p2p_aios.errors import Invalid
from p2p_aios.types.contracts import CODE_BYTES_MAX, GAS_PER_BYTE, LOAD_BYTES_MAX
from p2p_aios.vm import binary
from p2p_aios.vm import opcodes as op
from p2p_aios.vm.binary import Cursor, leb, malformed, sized, vector
from p2p_aios.vm.interface import HOST_FUNCTIONS, HOST_MODULE
from p2p_aios.vm.metering import (
    PAGE_GAS,
    FunctionType,
    ModuleIndex,
    check_widths,
    forbidden,
    meter_function,
)

T = TypeVar("T")
PAGE_BYTES: Final = 65_536
PAGES_MAX: Final = 16
TABLE_MAX: Final = 256
FUNCTIONS_MAX: Final = 256
PARAMETERS_MAX: Final = 16
ENTRIES_MAX: Final = 64
"""Of each other kind: types, imports, globals, exports, and segments of data and of elements."""
MODULE_LOAD: Final = 1_600_000
BYTE_LOAD: Final = 1_200
"""To check, validate and rewrite a byte."""
TRAMPOLINE_LOAD: Final = 200_000
"""For each type, method and function in the table: the compiler makes a bridge to the host."""
ENTRY_LOAD: Final = 40_000
LOAD_GAS_MAX: Final = LOAD_BYTES_MAX * GAS_PER_BYTE
START_GAS: Final = 150_000
"""To make an instance, without its memory."""
ENTRY_START_GAS: Final = 300
METHOD_NAME: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]{0,63}")
GAS_EXPORT, ROOM_EXPORT, MEMORY_EXPORT, FIRST_METHOD = range(4)
"""The order of the exports after rewriting."""

TYPE, IMPORT, FUNCTION, TABLE, MEMORY, GLOBAL, EXPORT, START, ELEMENT, CODE, DATA = range(1, 12)
DATA_COUNT: Final = 12
_ORDER: Final = (TYPE, IMPORT, FUNCTION, TABLE, MEMORY, GLOBAL, EXPORT, ELEMENT, CODE, DATA)
_COUNTER: Final = bytes([op.I64, 1, op.I64_CONST, 0, op.END])
_EMPTY_BODY: Final = sized(bytes([0, op.END]))
_FUNCREF: Final = 0x70
_OF_FUNCTION, _OF_MEMORY, _OF_GLOBAL = 0, 2, 3


@dataclass(frozen=True, slots=True)
class MeteredProgram:
    """A module that keeps to the limits. It may still be invalid: see `engine.validate`."""

    metered: bytes = field(repr=False)
    methods: tuple[str, ...]
    pages: int
    load_gas: int
    """To check and compile it."""
    start_gas: int
    """For each call, before its first instruction."""
    surcharge: int
    """What version 2 of `contracts` adds to `load_gas`, for functions that are very long or have
    a deep stack. Compiling these takes quadratic time. For most modules it is 0."""

    @property
    def full_load_gas(self) -> int:
        """With the surcharge. It may be more than LOAD_GAS_MAX."""
        return self.load_gas + self.surcharge


def check_load(gas: int) -> None:
    """Refuse a module that costs too much to compile. Raises Invalid(`code_too_complex`)."""
    if gas > LOAD_GAS_MAX:
        raise Invalid(
            "code_too_complex",
            f"compiling the module costs {gas:,} gas, but the limit is {LOAD_GAS_MAX:,}; "
            "split it into several contracts",
        )


def check_gas(wasm: bytes) -> int:
    """The part of `MeteredProgram.load_gas` that pays for `read_program`."""
    return MODULE_LOAD + BYTE_LOAD * len(wasm)


def read_program(wasm: bytes, names: dict[int, str] | None = None) -> MeteredProgram:
    """names: of functions, for messages, if the module itself has lost them.

    Raises Invalid: `code_too_large`, `wasm_malformed`, `code_forbidden`, `code_too_complex`.
    """
    if len(wasm) > CODE_BYTES_MAX:
        why = f"the module has {len(wasm):,} bytes, but the limit is {CODE_BYTES_MAX:,}"
        raise Invalid("code_too_large", why)
    parts = _Parts(_split(wasm))
    bodies, load, surcharge = [], check_gas(wasm) + parts.load, 0
    for index, body in enumerate(parts.bodies, len(parts.imports)):
        try:
            function = meter_function(body, parts.module.functions[index], parts.module)
        except Invalid as fault:
            known = {index: name for name, index in parts.methods.items()}
            name = (known | (names or binary.read_function_names(wasm))).get(index)
            subject = f"the function `{name}`" if name else f"function number {index}"
            is_whole = fault.message.startswith("this is")
            said = f"{fault.message}, in {subject}" if is_whole else f"{subject} {fault.message}"
            raise Invalid(fault.code, said, function=name or index) from None
        bodies.append(function.code)
        load += function.load_gas
        surcharge += function.surcharge
    _as_module(check_widths, parts.value_types)
    check_load(load)
    start = START_GAS + PAGE_GAS * parts.pages + ENTRY_START_GAS * parts.entries
    start += len(parts.sections.get(DATA, b""))
    metered = parts.write(bodies)
    return MeteredProgram(metered, tuple(parts.methods), parts.pages, load, start, surcharge)


def _split(wasm: bytes) -> dict[int, bytes]:
    sections: dict[int, bytes] = {}
    for kind, content in binary.read_sections(wasm):
        if kind == START:
            raise forbidden("the module has a start function; export a method `init` instead")
        if kind in sections or kind > DATA_COUNT:
            raise malformed("a section is unknown, or comes twice")
        if kind != binary.CUSTOM:
            sections[kind] = content
    return sections


def _as_module(check: Callable[[bytes], None], types: bytes) -> None:
    try:
        check(types)
    except Invalid as fault:
        raise forbidden(f"the module {fault.message}") from None


class _Parts:
    """All of a module but the instructions of its functions."""

    def __init__(self, sections: dict[int, bytes]) -> None:
        self.sections = sections
        self.entries = self.pages = self._pages_max = self._places = 0
        self._types = self._read(TYPE, "types", self._type)
        self._functions: list[FunctionType] = []
        self.imports = self._read(IMPORT, "imports", self._import)
        self._functions += self._read(FUNCTION, "functions", self._typed, FUNCTIONS_MAX)
        self._read(TABLE, "tables", self._table, 1)
        self._read(MEMORY, "memories", self._memory, 1)
        self._globals = self._read(GLOBAL, "globals", self._global)
        self.methods = dict(filter(None, self._read(EXPORT, "exports", self._export)))
        tabled = {index for run in self._read(ELEMENT, "elements", self._element) for index in run}
        self._read(DATA, "segments of data", self._data)
        self.load = ENTRY_LOAD * self.entries
        self.load += TRAMPOLINE_LOAD * (len(self._types) + len(self.methods) + len(tabled))
        self.bodies = self._read(CODE, "functions", Cursor.sized, FUNCTIONS_MAX)
        self.entries += self._places
        if len(self.imports) + len(self.bodies) != len(self._functions):
            raise malformed("the numbers of functions and of their bodies differ")
        if not self.methods:
            raise forbidden("the module exports no method, so nobody could call it")
        self.module = ModuleIndex(self._types, self._functions, len(self._globals), self._pages_max)
        self.value_types = b"".join(
            (*(b"".join(kind) for kind in self._types), *(entry[:1] for entry in self._globals))
        )

    def write(self, bodies: list[bytes]) -> bytes:
        gas = len(self._globals)
        exported = [(_OF_GLOBAL, gas), (_OF_GLOBAL, gas + 1), (_OF_MEMORY, 0)]
        exported += [(_OF_FUNCTION, index) for index in self.methods.values()]
        exports = [
            sized(b"%d" % place) + bytes([kind]) + leb(index)
            for place, (kind, index) in enumerate(exported)
        ]
        # The empty function has the type of a method, so the module has that type.
        own = (*self._functions[len(self.imports) :], FunctionType(b"", b""))
        sections = self.sections | {
            FUNCTION: vector([leb(self._types.index(kind)) for kind in own]),
            MEMORY: vector([b"\x01" + leb(self.pages) + leb(self._pages_max)]),
            GLOBAL: vector([*self._globals, _COUNTER, _COUNTER]),
            EXPORT: vector(exports),
            CODE: vector([*bodies, _EMPTY_BODY]),
        }
        return binary.write_module((kind, sections[kind]) for kind in _ORDER if kind in sections)

    def _read(
        self, kind: int, what: str, read: Callable[[Cursor], T], most: int = ENTRIES_MAX
    ) -> list[T]:
        cursor = Cursor(self.sections.get(kind, b"\x00"))
        count = cursor.number()
        _check_count(count, most, what)
        self.entries += count
        entries = [read(cursor) for _ in range(count)]
        if not cursor.is_done:
            raise malformed(f"something follows its {what}")
        return entries

    def _type(self, cursor: Cursor) -> FunctionType:
        if cursor.byte() != 0x60:
            raise forbidden("the module has a type that is not that of a function")
        kind = FunctionType(cursor.sized(), cursor.sized())
        _check_count(len(kind.parameters), PARAMETERS_MAX, "parameters in a function")
        _check_count(len(kind.results), 1, "results in a function")
        return kind

    def _typed(self, cursor: Cursor) -> FunctionType:
        return _entry(self._types, cursor.number())

    def _import(self, cursor: Cursor) -> str:
        module, name, kind = cursor.name()[:64], cursor.name()[:64], cursor.byte()
        if module != HOST_MODULE or kind != _OF_FUNCTION or name not in HOST_FUNCTIONS:
            why = f"the module imports `{module}.{name}`, which is no function of `{HOST_MODULE}`"
            raise forbidden(why)
        self._functions.append(self._typed(cursor))
        if self._functions[-1] != HOST_FUNCTIONS[name]:
            raise forbidden(f"the module imports `{name}` with other types than the host has")
        return name

    def _table(self, cursor: Cursor) -> None:
        if cursor.byte() != _FUNCREF:
            raise forbidden("the module has a table of something else than functions")
        self._places, _ = _limits(cursor)
        _check_count(self._places, TABLE_MAX, "places in its table")

    def _memory(self, cursor: Cursor) -> None:
        self.pages, most = _limits(cursor)
        _check_count(self.pages, PAGES_MAX, "pages of memory")
        self._pages_max = PAGES_MAX if most is None else min(most, PAGES_MAX)

    def _global(self, cursor: Cursor) -> bytes:
        start = cursor.at
        _as_module(check_widths, cursor.take(2)[:1])
        _constant(cursor)
        return cursor.data[start : cursor.at]

    def _export(self, cursor: Cursor) -> tuple[str, int] | None:
        """Other exports than methods are left out, such as those that a linker adds."""
        name, kind, index = cursor.name(), cursor.byte(), cursor.number()
        if kind != _OF_FUNCTION or name.startswith("_"):
            return None
        if not METHOD_NAME.fullmatch(name):
            raise forbidden("the name of a method has at most 64 ASCII letters, digits and `_`")
        if index < len(self.imports) or any(_entry(self._functions, index)):
            raise forbidden(
                f"the method `{name}` must be a function of the module without parameters and "
                "result; it reads its arguments with `input`, and answers with `output`"
            )
        return name, index

    def _element(self, cursor: Cursor) -> list[int]:
        offset = _offset(cursor)
        count = cursor.number()
        if offset + count > self._places:
            raise malformed("its functions do not fit into its table")
        self.entries += count
        return [cursor.number() for _ in range(count)]

    def _data(self, cursor: Cursor) -> None:
        if _offset(cursor) + len(cursor.sized()) > self.pages * PAGE_BYTES:
            raise malformed("its data does not fit into its memory")


def _check_count(count: int, most: int, what: str) -> None:
    if count > most:
        why = f"the module has {count:,} {what}, but the limit is {most}"
        raise Invalid("code_too_complex", why)


def _entry(entries: list[FunctionType], index: int) -> FunctionType:
    if index >= len(entries):
        raise malformed("it names a function or type that does not exist")
    return entries[index]


def _limits(cursor: Cursor) -> tuple[int, int | None]:
    flags = cursor.byte()
    if flags > 1:
        raise forbidden("the module has a shared memory, or one with 64-bit addresses")
    return cursor.number(), cursor.number() if flags else None


def _constant(cursor: Cursor) -> int:
    """The value of a constant expression. A negative one reads as 2^64."""
    if cursor.byte() in (op.I32_CONST, op.I64_CONST):
        value, is_negative = cursor.number(10), cursor.data[cursor.at - 1] & 0x40
        if cursor.byte() == op.END:
            return 2**64 if is_negative else value
    raise forbidden("the module has an initial value that is no integer constant")


def _offset(cursor: Cursor) -> int:
    if cursor.number():
        raise forbidden("the module has a passive segment, or one for a second memory or table")
    return _constant(cursor)
