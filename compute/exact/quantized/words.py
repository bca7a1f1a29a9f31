"""Writes instructions for integers with Python's operators, and multiplies vectors of them."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final

from llvmlite import ir

from compute.exact.float32.compiled import integers
from compute.exact.float32.compiled.instructions import (
    FEATURES,
    INT16,
    INT32,
    Code,
    Value,
    broadcast,
    call,
    counted_loop,
    shuffle,
)
from compute.exact.float32.compiled.integers import INT8

_BYTE_SHUFFLES: Final = (
    (integers.HAS_AVX512, 64, "x86.avx512.pshuf.b.512"),
    (integers.HAS_AVX2, 32, "x86.avx2.pshuf.b"),
    ("+ssse3" in FEATURES, 16, "x86.ssse3.pshuf.b.128"),
    ("+neon" in FEATURES, 16, "aarch64.neon.tbl1.v16i8"),
)
"""Whether this processor has the instruction, the bytes that it looks up, and its name."""


@dataclass(frozen=True, slots=True)
class Int:
    """A number, an address or a vector in compiled code. A Python int stands for all lanes."""

    code: Code
    value: Value

    def __add__(self, other: "Int | int") -> "Int":
        return self._apply(self.code.add, other)

    def __sub__(self, other: "Int | int") -> "Int":
        return self._apply(self.code.sub, other)

    def __mul__(self, other: "Int | int") -> "Int":
        return self._apply(self.code.mul, other)

    def __and__(self, other: "Int | int") -> "Int":
        return self._apply(self.code.and_, other)

    def __or__(self, other: "Int | int") -> "Int":
        return self._apply(self.code.or_, other)

    def __xor__(self, other: "Int | int") -> "Int":
        return self._apply(self.code.xor, other)

    def __lshift__(self, bits: int) -> "Int":
        return self._apply(self.code.shl, bits)

    def __rshift__(self, bits: int) -> "Int":
        """It keeps the sign."""
        return self._apply(self.code.ashr, bits)

    def like(self, number: int) -> "Int":
        """A constant of the same type."""
        return Int(self.code, self.value.type(number))

    def cast(self, kind: Any) -> "Int":
        return Int(self.code, self.code.bitcast(self.value, kind))

    def split(self, lane: Any) -> "Int":
        """The bits of this vector, in lanes of another type."""
        bits = self.value.type.count * self.value.type.element.width
        return self.cast(ir.VectorType(lane, bits // lane.width))

    def pointer(self, kind: Any = INT8) -> Value:
        return self.code.inttoptr(self.value, kind.as_pointer())

    def load(self, kind: Any) -> "Int":
        return Int(self.code, self.code.load(self.pointer(kind), align=1))

    def load_to_all(self, lanes: int) -> "Int":
        """Read the word at this address into all lanes."""
        return Int(self.code, broadcast(self.code, self.load(INT32).value, lanes))

    def store(self, value: Value) -> None:
        self.code.store(value, self.pointer(value.type), align=1)

    @contextmanager
    def times(self) -> Iterator["Int"]:
        """Open a loop that runs so often, and give its index."""
        with counted_loop(self.code, self.value) as index:
            yield Int(self.code, index)

    def _apply(self, write: Any, other: "Int | int") -> "Int":
        operand = other if isinstance(other, Int) else self.like(other)
        return Int(self.code, write(self.value, operand.value))


def add_byte_quads(total: Int, unsigned: Int, signed: Int) -> Int:
    code = total.code
    return Int(code, integers.add_byte_quads(code, total.value, unsigned.value, signed.value))


def multiply_byte_pairs(unsigned: Int, signed: Int) -> Int:
    return Int(signed.code, integers.multiply_byte_pairs(signed.code, unsigned.value, signed.value))


def multiply_shorts(a: Int, b: Int) -> Int:
    return Int(a.code, integers.multiply_short_pairs(a.code, a.value, b.value))


def multiply_bytes(a: Int, b: Int) -> Int:
    """Multiply signed bytes above -128, and add the four products of each word."""
    if "+dotprod" in FEATURES:
        return _multiply_with_sdot(a.code, a.split(INT8).value, b.split(INT8).value)
    a, b = a.split(INT16), b.split(INT16)
    pairs = ((a << 8 >> 8) * (b << 8 >> 8) + (a >> 8) * (b >> 8)).split(INT32)
    return (pairs << 16 >> 16) + (pairs >> 16)


def look_up_bytes(table: bytes, indices: Int) -> Int:
    """Replace each byte, which must be below 16, by this one of the table's 16."""
    code, octets = indices.code, indices.split(INT8).value
    for is_present, size, name in _BYTE_SHUFFLES:
        if is_present and size <= octets.type.count:
            return Int(code, _shuffle_table(code, name, size, table, octets)).split(INT32)
    # Each bit of an index halves the candidates.
    candidates = [octets.type(entry) for entry in table]
    for bit in (1, 2, 4, 8):
        is_set = code.icmp_unsigned("!=", code.and_(octets, octets.type(bit)), octets.type(0))
        pairs = zip(candidates[::2], candidates[1::2], strict=True)
        candidates = [code.select(is_set, odd, even) for even, odd in pairs]
    return Int(code, candidates[0]).split(INT32)


def _shuffle_table(code: Code, name: str, size: int, table: bytes, indices: Value) -> Value:
    """Apply an instruction for so many bytes, which has a copy of the table for each 16."""
    count = indices.type.count
    if count == size:
        copies = indices.type([INT8(entry) for entry in table * (size // len(table))])
        return call(code, name, indices.type, copies, indices)
    low, high = (
        _shuffle_table(code, name, size, table, shuffle(code, indices, indices, lanes))
        for lanes in (range(count // 2), range(count // 2, count))
    )
    return shuffle(code, low, high, range(count))


def _multiply_with_sdot(code: Code, a: Value, b: Value) -> Int:
    """A register of NEON holds half of a vector."""
    half, sums = ir.VectorType(INT32, 4), []
    for lanes in (range(16), range(16, 32)):
        factors = shuffle(code, a, a, lanes), shuffle(code, b, b, lanes)
        sums.append(call(code, "aarch64.neon.sdot.v4i32.v16i8", half, half(None), *factors))
    return Int(code, shuffle(code, sums[0], sums[1], range(8)))
