"""Writes instructions for integers with Python's operators, and multiplies vectors of them."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final

from llvmlite import ir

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
from compute.exact.quantized.matrix import PANEL_OUTPUTS

INT8: Final = ir.IntType(8)
WORDS: Final = ir.VectorType(INT32, PANEL_OUTPUTS)
SHORTS: Final = ir.VectorType(INT16, 2 * PANEL_OUTPUTS)
BYTES: Final = ir.VectorType(INT8, 4 * PANEL_OUTPUTS)
HAS_AVX2: Final = "+avx2" in FEATURES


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

    def pointer(self, kind: Any = INT8) -> Value:
        return self.code.inttoptr(self.value, kind.as_pointer())

    def load(self, kind: Any) -> "Int":
        return Int(self.code, self.code.load(self.pointer(kind), align=1))

    def load_to_all(self) -> "Int":
        """Read the word at this address into all lanes."""
        return Int(self.code, broadcast(self.code, self.load(INT32).value, PANEL_OUTPUTS))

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


def multiply_byte_pairs(unsigned: Int, signed: Int) -> Int:
    """Multiply bytes, and add each two products to a short. Only AVX2 has it."""
    factors = unsigned.cast(BYTES).value, signed.cast(BYTES).value
    return Int(signed.code, call(signed.code, "x86.avx2.pmadd.ub.sw", SHORTS, *factors))


def multiply_shorts(a: Int, b: Int) -> Int:
    """Multiply signed shorts, and add the two products of each word."""
    if HAS_AVX2:
        factors = a.cast(SHORTS).value, b.cast(SHORTS).value
        return Int(a.code, call(a.code, "x86.avx2.pmadd.wd", WORDS, *factors))
    a, b = a.cast(WORDS), b.cast(WORDS)
    return (a << 16 >> 16) * (b << 16 >> 16) + (a >> 16) * (b >> 16)


def multiply_bytes(a: Int, b: Int) -> Int:
    """Multiply signed bytes above -128, and add the four products of each word."""
    if "+dotprod" in FEATURES:
        return _multiply_with_sdot(a.code, a.cast(BYTES).value, b.cast(BYTES).value)
    a, b = a.cast(SHORTS), b.cast(SHORTS)
    pairs = ((a << 8 >> 8) * (b << 8 >> 8) + (a >> 8) * (b >> 8)).cast(WORDS)
    return (pairs << 16 >> 16) + (pairs >> 16)


def _multiply_with_sdot(code: Code, a: Value, b: Value) -> Int:
    """A register of NEON holds half of a vector."""
    half, sums = ir.VectorType(INT32, 4), []
    for lanes in (range(16), range(16, 32)):
        factors = shuffle(code, a, a, lanes), shuffle(code, b, b, lanes)
        sums.append(call(code, "aarch64.neon.sdot.v4i32.v16i8", half, half(None), *factors))
    return Int(code, shuffle(code, sums[0], sums[1], range(PANEL_OUTPUTS)))
