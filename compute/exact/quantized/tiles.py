"""The innermost loops of a product with quantized weights: some rows times one panel.

A piece of the panel is decoded once, and stays in registers for all rows. Each lane holds one
output, so nothing is added across lanes, and the number of rows changes no bit.
"""

from collections.abc import Iterable, Sequence
from functools import reduce
from typing import Final

from llvmlite import ir
from numba.core import cgutils

from compute.exact.float32.compiled.instructions import (
    FLOAT16,
    FLOAT32,
    INT64,
    Array,
    Code,
    Value,
    fma,
    load,
    prefetch,
    store,
)
from compute.exact.float32.kernels import CACHE_LINE_BYTES
from compute.exact.quantized.activations import RoundedBlock
from compute.exact.quantized.blocks import BlockType
from compute.exact.quantized.codes import DECODINGS, ChainWeights
from compute.exact.quantized.matrix import PANEL_OUTPUTS, STREAMS, count_words
from compute.exact.quantized.words import (
    BYTES,
    HAS_AVX2,
    SHORTS,
    WORDS,
    Int,
    multiply_byte_pairs,
    multiply_bytes,
    multiply_shorts,
)

TILE_ROWS: Final = 32
_AHEAD_BYTES: Final = 768
"""Each stream is fetched so far ahead."""
_VECTOR_BYTES: Final = 4 * PANEL_OUTPUTS
_FLOATS: Final = ir.VectorType(FLOAT32, PANEL_OUTPUTS)


def write_product(kind: BlockType, code: Code, y: Array, bias: Array, *numbers: Value) -> None:
    """Write the code that calculates the columns of one panel in y = bias + x · matrix.

    numbers: the addresses of the rounded x, and of the matrix's words and factors; the blocks of a
    row; the number of panels; and this panel. y has up to TILE_ROWS rows.
    """
    inputs, words, factors, blocks, panels, panel = (Int(code, number) for number in numbers)
    column = (panel * PANEL_OUTPUTS).value
    count = code.sub(y.shape[1], column)
    # A single row gets code of its own, in which the sums stay in registers.
    with code.if_else(code.icmp_signed("==", y.shape[0], INT64(1))) as branches:
        for branch, rows in zip(branches, (panel.like(1), Int(code, y.shape[0])), strict=True):
            with branch:
                sums, totals = _RowVariables(code, WORDS), _RowVariables(code, _FLOATS)
                with rows.times() as row:
                    totals[row] = _FLOATS(None)
                with blocks.times() as number:
                    place = panel * blocks + number
                    weights = _PanelBlock(kind, words, factors, place, panels * blocks)
                    _add_block(totals, sums, RoundedBlock(kind, inputs, rows, number), weights)
                start = load(code, bias.at(column), PANEL_OUTPUTS, count)
                with rows.times() as row:
                    store(code, y.at(row.value, column), code.fadd(start, totals[row]), count)


class _RowVariables:
    """A vector for each row of a tile."""

    def __init__(self, code: Code, kind: ir.VectorType) -> None:
        self._code, self._room = code, cgutils.alloca_once(code, kind, TILE_ROWS)

    def __getitem__(self, row: Int) -> Value:
        return self._code.load(self._code.gep(self._room, [row.value]))

    def __setitem__(self, row: Int, value: Value) -> None:
        self._code.store(value, self._code.gep(self._room, [row.value]))


class _PanelBlock:
    """One block of each output of a panel."""

    def __init__(self, kind: BlockType, words: Int, factors: Int, number: Int, count: Int) -> None:
        """Find the one with this number, among so many in the whole matrix."""
        self._code, sizes = words.code, [own * _VECTOR_BYTES for own in count_words(kind)]
        self._streams = [
            words + count * sum(sizes[:stream]) + number * size for stream, size in enumerate(sizes)
        ]
        self._lines = [
            (start, line)
            for line in range(0, max(sizes), CACHE_LINE_BYTES)
            for start, size in zip(self._streams, sizes, strict=True)
            if line < size
        ]
        self._factors = factors + number * (kind.dtype["factors"].itemsize * PANEL_OUTPUTS)

    def word(self, number: int) -> Int:
        return (self._streams[number % STREAMS] + number // STREAMS * _VECTOR_BYTES).load(WORDS)

    def factor(self, number: int) -> Value:
        place = self._factors + 2 * PANEL_OUTPUTS * number
        return load(self._code, place.pointer(FLOAT16), PANEL_OUTPUTS)

    def fetch_ahead(self, piece: int, pieces: int) -> None:
        """Each piece asks for its share of the cache lines of a later block."""
        for number, (start, line) in enumerate(self._lines):
            if number * pieces // len(self._lines) == piece:
                prefetch(self._code, (start + (line + _AHEAD_BYTES)).pointer())
        if piece == 0:
            prefetch(self._code, (self._factors + _AHEAD_BYTES).pointer())


def _add_block(
    totals: _RowVariables, sums: _RowVariables, inputs: RoundedBlock, weights: _PanelBlock
) -> None:
    code, decoding, pieces = inputs.rows.code, DECODINGS[inputs.kind.name], inputs.pieces

    def add_term(row: Int, integer: Int, factor: Value) -> None:
        scale = code.fmul(inputs.unit(row).load_to_all().cast(_FLOATS).value, factor)
        totals[row] = fma(code, code.sitofp(integer.value, _FLOATS), scale, totals[row])

    for piece in range(pieces):
        weights.fetch_ahead(piece, pieces)
        chains, factor = decoding.read(weights.word, piece), weights.factor(0)
        with inputs.rows.times() as row:
            total = _multiply_piece(inputs, piece, row, chains)
            if piece > 0:
                total += Int(code, sums[row])
            if piece < pieces - 1:
                sums[row] = total.value
            else:
                add_term(row, total, factor)
    if decoding.shift:
        shifts = [decoding.shift(weights.word, piece) for piece in range(pieces)]
        pairs = {piece: _pair(*shifts[piece : piece + 2]) for piece in range(0, pieces, 2)}
        factor = weights.factor(1)
        with inputs.rows.times() as row:
            terms = [multiply_shorts(pairs[at], inputs.sum(at, row).load_to_all()) for at in pairs]
            add_term(row, _add_all(terms), factor)


def _multiply_piece(
    inputs: RoundedBlock, piece: int, row: Int, weights: Sequence[ChainWeights]
) -> Int:
    """The exact sum of 32 products, for each output."""
    terms = []
    for number, chain in enumerate(DECODINGS[inputs.kind.name].chains):
        codes, scale = weights[number]
        quads = [(inputs.codes(piece, row) + 4 * quad).load_to_all() for quad in chain.quads]
        if HAS_AVX2:
            shorts = _add_all(map(multiply_byte_pairs, codes, quads))
            if chain.zero:  # The sum may wrap around on its way, but its end fits.
                shorts += inputs.offset(piece, row, number).load_to_all().cast(SHORTS)
            terms.append(multiply_shorts(shorts, _pair(scale, scale)))
        else:
            signed = [own.cast(BYTES) - chain.zero for own in codes]
            terms.append(_add_all(map(multiply_bytes, signed, quads)) * scale)
    return _add_all(terms)


def _pair(low: Int, high: Int | int = 0) -> Int:
    """Two shorts in each word."""
    return (low & 0xFFFF) | (high << 16)


def _add_all(terms: Iterable[Int]) -> Int:
    return reduce(Int.__add__, terms)
