"""The instructions that multiply vectors of small integers, for 8 or 16 words.

Each is also defined in LLVM's ordinary operations. So the code around an instruction runs, and is
tested, on a processor that lacks it.
"""

from typing import Final

import llvmlite.binding
from llvmlite import ir

from compute.exact.float32.compiled.instructions import FEATURES, INT16, INT32, Code, Value, call

INT8: Final = ir.IntType(8)
_PRESENT: Final = {word[1:] for word in FEATURES if f"-{word[1:]}" not in FEATURES}
HAS_AVX2: Final = "avx2" in _PRESENT
HAS_AVX512: Final = {"avx512f", "avx512bw", "avx512vl"} <= _PRESENT
HAS_WIDE_VNNI: Final = HAS_AVX512 and "avx512vnni" in _PRESENT
HAS_VNNI: Final = HAS_WIDE_VNNI or "avxvnni" in _PRESENT
"""For 8 words at least."""
_VNNI_TAKES_BYTES: Final = llvmlite.binding.llvm_version_info[0] >= 22


def add_byte_quads(code: Code, total: Value, unsigned: Value, signed: Value) -> Value:
    """Multiply bytes, and add each four products to a word of the total: `vpdpbusd`."""
    lanes = total.type.count
    if HAS_WIDE_VNNI or (HAS_VNNI and lanes == 8):
        kind = ir.VectorType(INT8, 4 * lanes) if _VNNI_TAKES_BYTES else total.type
        factors = code.bitcast(unsigned, kind), code.bitcast(signed, kind)
        return call(code, f"x86.avx512.vpdpbusd.{32 * lanes}", total.type, total, *factors)
    for products in _multiply_bytes(code, unsigned, signed):
        low, high = _signed_halves(code, code.bitcast(products, total.type))
        total = code.add(total, code.add(low, high))
    return total


def multiply_byte_pairs(code: Code, unsigned: Value, signed: Value) -> Value:
    """Multiply bytes, and add each two products to a short, which must hold them: `vpmaddubsw`."""
    lanes = _count_words(signed)
    if HAS_AVX512 or (HAS_AVX2 and lanes == 8):
        name = "x86.avx2.pmadd.ub.sw" if lanes == 8 else "x86.avx512.pmaddubs.w.512"
        factors = (code.bitcast(own, ir.VectorType(INT8, 4 * lanes)) for own in (unsigned, signed))
        return call(code, name, ir.VectorType(INT16, 2 * lanes), *factors)
    return code.add(*_multiply_bytes(code, unsigned, signed))


def multiply_short_pairs(code: Code, a: Value, b: Value) -> Value:
    """Multiply signed shorts, and add the two products of each word: `vpmaddwd`."""
    lanes = _count_words(a)
    words = ir.VectorType(INT32, lanes)
    if HAS_AVX512 or (HAS_AVX2 and lanes == 8):
        name = "x86.avx2.pmadd.wd" if lanes == 8 else "x86.avx512.pmaddw.d.512"
        factors = (code.bitcast(own, ir.VectorType(INT16, 2 * lanes)) for own in (a, b))
        return call(code, name, words, *factors)
    halves = (_signed_halves(code, code.bitcast(own, words)) for own in (a, b))
    return code.add(*map(code.mul, *halves))


def _multiply_bytes(code: Code, unsigned: Value, signed: Value) -> tuple[Value, Value]:
    """As shorts: the products of the even bytes, and those of the odd ones."""
    shorts = ir.VectorType(INT16, 2 * _count_words(signed))
    unsigned = code.bitcast(unsigned, shorts)
    even, odd = _signed_halves(code, code.bitcast(signed, shorts))
    return (
        code.mul(code.and_(unsigned, shorts(255)), even),
        code.mul(code.lshr(unsigned, shorts(8)), odd),
    )


def _signed_halves(code: Code, vector: Value) -> tuple[Value, Value]:
    """The low and the high half of each lane."""
    bits = vector.type(vector.type.element.width // 2)
    return code.ashr(code.shl(vector, bits), bits), code.ashr(vector, bits)


def _count_words(vector: Value) -> int:
    return int(vector.type.count * vector.type.element.width // 32)
