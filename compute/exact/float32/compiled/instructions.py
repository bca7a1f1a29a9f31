"""Writes vector instructions in LLVM's language, for the processor that Numba compiles for."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple, TypeAlias

from llvmlite import ir
from numba.core import cgutils, types
from numba.core.registry import cpu_target

Code: TypeAlias = Any
"""LLVM's builder, which appends instructions to a function."""
Value: TypeAlias = Any
"""The result of an instruction."""

INT16: Final = ir.IntType(16)
INT32: Final = ir.IntType(32)
INT64: Final = ir.IntType(64)
FLOAT16: Final = ir.HalfType()
FLOAT32: Final = ir.FloatType()

_TRIPLE, _, _LISTED = cpu_target.target_context.codegen().magic_tuple()
FEATURES: Final = frozenset(_LISTED.split(","))
_IS_ARM: Final = _TRIPLE.startswith(("aarch64", "arm64"))


class Processor(NamedTuple):
    """The sizes that suit a kind of processor. They change no result."""

    name: str
    lanes: int
    """Values in a vector of a product."""
    tile_rows: int
    tile_vectors: int
    """A tile of so many rows and vectors nearly fills the registers."""
    block_columns: int
    """So many columns of a right factor stay in the second cache."""
    has_fma: bool = True


def _find_processor() -> Processor:
    if _IS_ARM:
        return Processor("NEON", 8, 6, 2, 192)
    if "+avx512f" in FEATURES:
        return Processor("AVX-512", 16, 8, 3, 384)
    if "+fma" in FEATURES:
        return Processor("AVX2", 8, 6, 2, 192)
    return Processor("no FMA", 4, 2, 1, 192, has_fma=False)


PROCESSOR: Final = _find_processor()


class Array:
    """An array of Numba, as instructions see it."""

    def __init__(self, context: Any, code: Code, kind: Any, value: Value) -> None:
        fields = context.make_array(kind)(context, code, value)
        self.shape = cgutils.unpack_tuple(code, fields.shape)
        self.strides = cgutils.unpack_tuple(code, fields.strides)
        self._code, self._data = code, fields.data
        if kind.dtype == types.int16:
            self._data = code.bitcast(fields.data, FLOAT16.as_pointer())

    def at(self, *indices: Value) -> Value:
        """A pointer to a value. Those along the last axis must be adjacent."""
        pointer = self._data
        for index, stride in zip(indices[:-1], self.strides[:-1], strict=True):
            pointer = advance(self._code, pointer, self._code.mul(index, stride))
        return self._code.gep(pointer, indices[-1:])

    def clamp(self, row: Value) -> Value:
        """The number of the row, or of the last one if it is beyond the edge."""
        return call(self._code, "smin.i64", INT64, row, self._code.sub(self.shape[0], INT64(1)))


def call(code: Code, name: str, result: Any, *arguments: Value) -> Value:
    """Call one of LLVM's intrinsic functions."""
    kind = ir.FunctionType(result, [argument.type for argument in arguments])
    return code.call(cgutils.get_or_insert_function(code.module, kind, f"llvm.{name}"), arguments)


@contextmanager
def counted_loop(code: Code, count: Value) -> Iterator[Value]:
    """Gives the index. LLVM must not unroll the loop: it would run out of registers."""
    with cgutils.for_range(code, count) as loop:
        yield loop.index
        last_block = code.block
    hints = ir.MDValue(code.module, [], name=str(len(code.module.metadata)))
    hints.operands = hints, code.module.add_metadata(["llvm.loop.unroll.disable"])
    last_block.terminator.set_metadata("llvm.loop", hints)


def advance(code: Code, pointer: Value, distance_bytes: Value) -> Value:
    start = code.bitcast(pointer, cgutils.voidptr_t)
    return code.bitcast(code.gep(start, [distance_bytes]), pointer.type)


def prefetch(code: Code, pointer: Value) -> None:
    """Ask for a cache line. This is harmless at any address."""
    line = code.bitcast(pointer, cgutils.voidptr_t)
    call(code, "prefetch.p0", ir.VoidType(), line, INT32(0), INT32(3), INT32(1))


def shuffle(code: Code, a: Value, b: Value, lanes: Iterable[int]) -> Value:
    """Choose among the lanes of a, followed by those of b."""
    return code.shuffle_vector(a, b, _integers(lanes))


def broadcast(code: Code, number: Value, lanes: int) -> Value:
    first = code.insert_element(ir.VectorType(number.type, lanes)(None), number, INT32(0))
    return shuffle(code, first, first, [0] * lanes)


def first_lanes(code: Code, count: Value, lanes: int) -> Value:
    """A mask that is true in so many lanes."""
    limit = broadcast(code, code.trunc(count, INT32), lanes)
    return code.icmp_signed("<", _integers(range(lanes)), limit)


def shift_to_floats(code: Code, words: Value, bits: int) -> Value:
    lanes = words.type.count
    return code.bitcast(code.shl(words, _integers([bits] * lanes)), ir.VectorType(FLOAT32, lanes))


def load(code: Code, pointer: Value, lanes: int, count: Value | None = None) -> Value:
    """Read a vector. If only `count` values are there, the other lanes are zero.

    Short floats are widened. They only occur in whole panels, so they need no count.
    """
    kind = ir.VectorType(pointer.type.pointee, lanes)
    place = code.bitcast(pointer, kind.as_pointer())
    if kind.element == FLOAT16:
        return _load_float16(code, place, lanes)
    if kind.element != FLOAT32:
        words = code.zext(code.load(place, align=1), ir.VectorType(INT32, lanes))
        return shift_to_floats(code, words, 16)
    if count is None:
        return code.load(place, align=1)
    result = cgutils.alloca_once(code, kind)
    with code.if_else(code.icmp_signed(">=", count, INT64(lanes)), likely=True) as (whole, part):
        with whole:
            code.store(code.load(place, align=1), result)
        with part:
            arguments = place, INT32(1), first_lanes(code, count, lanes), kind(None)
            code.store(call(code, f"masked.load.v{lanes}f32.p0", kind, *arguments), result)
    return code.load(result)


def store(code: Code, pointer: Value, vector: Value, count: Value | None = None) -> None:
    """Write a vector, but at most `count` values. A mask is so slow on AMD that a branch pays."""
    lanes, place = vector.type.count, code.bitcast(pointer, vector.type.as_pointer())
    if count is None:
        code.store(vector, place, align=1)
        return
    with code.if_else(code.icmp_signed(">=", count, INT64(lanes)), likely=True) as (whole, part):
        with whole:
            code.store(vector, place, align=1)
        with part:
            arguments = vector, place, INT32(1), first_lanes(code, count, lanes)
            call(code, f"masked.store.v{lanes}f32.p0", ir.VoidType(), *arguments)


def fma(code: Code, a: Value, b: Value, c: Value) -> Value:
    """Without the instruction, take the steps of `formulas.fma`: C libraries have had it wrong."""
    lanes = a.type.count
    if PROCESSOR.has_fma:
        return call(code, f"fma.v{lanes}f32", a.type, a, b, c)
    doubles, words = ir.VectorType(ir.DoubleType(), lanes), ir.VectorType(INT64, lanes)
    product, c = code.fmul(code.fpext(a, doubles), code.fpext(b, doubles)), code.fpext(c, doubles)
    total = code.fadd(product, c)
    part = code.fsub(total, product)
    lost = code.fadd(code.fsub(product, code.fsub(total, part)), code.fsub(c, part))
    is_beyond = code.fcmp_ordered("<", code.fmul(lost, total), doubles(None))
    toward_zero = code.sub(code.bitcast(total, words), code.zext(is_beyond, words))
    odd = code.or_(toward_zero, code.zext(code.fcmp_ordered("!=", lost, doubles(None)), words))
    return code.fptrunc(code.bitcast(odd, doubles), a.type)


def narrow(code: Code, number: Value) -> Value:
    """The bits of the nearest float16."""
    if _IS_ARM or "+f16c" in FEATURES:
        return code.bitcast(code.fptrunc(number, FLOAT16), INT16)
    bits = code.bitcast(number, INT32)
    size = code.and_(bits, INT32(0x7FFFFFFF))
    # A normal result drops 13 bits, with ties to even, and the exponent's bias shrinks by 112.
    half = code.add(code.and_(code.lshr(size, INT32(13)), INT32(1)), INT32(0xFFF))
    normal = code.lshr(code.sub(code.add(size, half), INT32(112 << 23)), INT32(13))
    result = call(code, "umin.i32", INT32, normal, INT32(0x7C00))
    # The last bit of 0.5 is worth as much as that of a subnormal float16.
    subnormal = code.bitcast(code.fadd(code.bitcast(size, FLOAT32), FLOAT32(0.5)), INT32)
    result = code.select(code.icmp_unsigned("<", size, INT32(113 << 23)), subnormal, result)
    result = code.select(code.fcmp_unordered("uno", number, number), INT32(0x7E00), result)
    return code.trunc(code.or_(result, code.lshr(code.xor(bits, size), INT32(16))), INT16)


def _load_float16(code: Code, place: Value, lanes: int) -> Value:
    """Without the instruction, LLVM would call a library that Numba lacks."""
    shorts, words, floats = (ir.VectorType(lane, lanes) for lane in (INT16, INT32, FLOAT32))
    if _IS_ARM or "+f16c" in FEATURES:
        return code.fpext(code.load(place, align=1), floats)
    bits = code.zext(code.load(code.bitcast(place, shorts.as_pointer()), align=1), words)
    size = code.and_(bits, words(0x7FFF))
    scaled = code.bitcast(code.fmul(shift_to_floats(code, size, 13), floats(2.0**112)), words)
    is_finite = code.icmp_unsigned("<", size, words(0x7C00))
    result = code.select(is_finite, scaled, code.or_(scaled, words(0x7F800000)))
    return code.bitcast(code.or_(result, code.shl(code.xor(bits, size), words(16))), floats)


def _integers(numbers: Iterable[int]) -> Value:
    constants = [INT32(number) for number in numbers]
    return ir.VectorType(INT32, len(constants))(constants)
