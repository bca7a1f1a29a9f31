"""The innermost loops of a product with quantized weights: some rows times one panel.

A piece of the panel is decoded once, and stays in registers for all rows. Each lane holds one
output, so nothing is added across lanes, and neither the lanes nor the rows change a bit.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import reduce
from typing import Final

from llvmlite import ir
from numba.core import cgutils

from compute.exact.float32.compiled.instructions import (
    FLOAT16,
    FLOAT32,
    INT16,
    INT32,
    INT64,
    Array,
    Code,
    Value,
    fma,
    load,
    prefetch,
    store,
)
from compute.exact.float32.compiled.integers import INT8
from compute.exact.float32.kernels import CACHE_LINE_BYTES
from compute.exact.quantized.activations import RoundedBlock
from compute.exact.quantized.blocks import BlockType
from compute.exact.quantized.codes import SPARE_BYTES, ChainWeights
from compute.exact.quantized.layouts import TileKind
from compute.exact.quantized.matrix import count_factor_bytes, count_words
from compute.exact.quantized.words import (
    Int,
    add_byte_quads,
    multiply_byte_pairs,
    multiply_bytes,
    multiply_shorts,
)

TILE_ROWS: Final = 32
_FACTORS_AHEAD_BYTES: Final = 768
_DEPENDENT_QUADS: Final = 4
"""VNNI adds to a sum in turn. More in a row would leave the processor waiting."""


@dataclass(frozen=True, slots=True)
class _Weights:
    """A `QuantizedMatrix`, as compiled code sees it."""

    kind: BlockType
    lanes: int
    streams: int
    words: Int
    factors: Int
    blocks: Int
    """Of a row."""
    panels: Int
    ahead_bytes: Int


def write_product(
    kind: BlockType,
    tiles: TileKind,
    streams: int,
    code: Code,
    y: Array,
    bias: Array,
    *numbers: Value,
) -> None:
    """Write the code that calculates the columns of one panel in y = bias + x · matrix.

    numbers: the address of the rounded x, this panel, and the further fields of `_Weights`.
    y has up to TILE_ROWS rows.
    """
    inputs, panel, *fields = (Int(code, number) for number in numbers)
    matrix, floats = _Weights(kind, tiles.lanes, streams, *fields), _floats(tiles)
    column = (panel * tiles.lanes).value
    count = code.sub(y.shape[1], column)
    # A single row gets code of its own, in which the sums stay in registers.
    with code.if_else(code.icmp_signed("==", y.shape[0], INT64(1))) as branches:
        for branch, rows in zip(branches, (panel.like(1), Int(code, y.shape[0])), strict=True):
            with branch:
                sums = _RowVariables(code, ir.VectorType(INT32, tiles.lanes))
                totals = _RowVariables(code, floats)
                with rows.times() as row:
                    totals[row] = floats(None)
                    prefetch(code, y.at(row.value, column))
                with matrix.blocks.times() as number:
                    rounded = RoundedBlock(kind, tiles, inputs, rows, number)
                    _add_block(totals, sums, rounded, _PanelBlock(matrix, panel, number))
                start = load(code, bias.at(column), tiles.lanes, count)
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

    def __init__(self, matrix: _Weights, panel: Int, number: Int) -> None:
        self._code, self._lanes, self._ahead_bytes = panel.code, matrix.lanes, matrix.ahead_bytes
        place, count = panel * matrix.blocks + number, matrix.panels * matrix.blocks
        sizes = [4 * matrix.lanes * own for own in count_words(matrix.kind, matrix.streams)]
        self._streams = [
            matrix.words + count * sum(sizes[:stream]) + place * size
            for stream, size in enumerate(sizes)
        ]
        self._lines = [
            (start, line)
            for line in range(0, max(sizes), CACHE_LINE_BYTES)
            for start, size in zip(self._streams, sizes, strict=True)
            if line < size
        ]
        self._factors = matrix.factors + place * (count_factor_bytes(matrix.kind) * matrix.lanes)

    def word(self, number: int) -> Int:
        words = ir.VectorType(INT32, self._lanes)
        if number == SPARE_BYTES:
            shorts = (self._factors + 2 * self._lanes).load(ir.VectorType(INT16, self._lanes))
            return Int(self._code, self._code.zext(shorts.value, words))
        place, stream = divmod(number, len(self._streams))
        return (self._streams[stream] + 4 * self._lanes * place).load(words)

    def factor(self, number: int) -> Value:
        place = self._factors + 2 * self._lanes * number
        return load(self._code, place.pointer(FLOAT16), self._lanes)

    def fetch_ahead(self, piece: int, pieces: int) -> None:
        """Each piece asks for its share of the cache lines of a later block."""
        # Without this barrier, LLVM gathers the requests of a single row's pieces in one burst,
        # which makes one row slower than two.
        self._code.asm(ir.FunctionType(ir.VoidType(), []), "", "~{memory}", [], side_effect=True)
        for number, (start, line) in enumerate(self._lines):
            if number * pieces // len(self._lines) == piece:
                prefetch(self._code, (start + self._ahead_bytes + line).pointer())
        if piece == 0:
            prefetch(self._code, (self._factors + _FACTORS_AHEAD_BYTES).pointer())


def _add_block(
    totals: _RowVariables, sums: _RowVariables, inputs: RoundedBlock, weights: _PanelBlock
) -> None:
    code, decoding, pieces = inputs.rows.code, inputs.decoding, inputs.pieces
    lanes, floats = inputs.tiles.lanes, _floats(inputs.tiles)

    def add_term(row: Int, integer: Int, factor: Value) -> None:
        scale = code.fmul(inputs.unit(row).load_to_all(lanes).cast(floats).value, factor)
        totals[row] = fma(code, code.sitofp(integer.value, floats), scale, totals[row])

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
        shifts = [decoding.shift(weights.word, run) for run in range(inputs.runs)]
        pairs = {run: _pair(*shifts[run : run + 2]) for run in range(0, inputs.runs, 2)}
        factor = weights.factor(1)
        with inputs.rows.times() as row:
            sums_of_pairs = [inputs.sum(run, row).load_to_all(lanes) for run in pairs]
            add_term(row, _add_all(map(multiply_shorts, pairs.values(), sums_of_pairs)), factor)


def _multiply_piece(
    inputs: RoundedBlock, piece: int, row: Int, weights: Sequence[ChainWeights]
) -> Int:
    """The exact sum of 32 products, for each output."""
    terms, lanes = [], inputs.tiles.lanes
    for number, chain in enumerate(inputs.decoding.chains):
        codes, scale = weights[number]
        quads = [(inputs.codes(piece, row) + 4 * quad).load_to_all(lanes) for quad in chain.quads]
        offset = scale.like(0)
        if chain.zero:
            offset = inputs.offset(piece, row, number).load_to_all(lanes)
        if inputs.tiles.sums == "quads":
            terms.append(_add_quads(offset, codes, quads) * scale)
        elif inputs.tiles.sums == "pairs":  # The sum may wrap around on its way, but its end fits.
            shorts = _add_all(map(multiply_byte_pairs, codes, quads)) + offset.split(INT16)
            terms.append(multiply_shorts(shorts, _pair(scale, scale)))
        else:
            signed = [own.split(INT8) - chain.zero for own in codes]
            terms.append(_add_all(map(multiply_bytes, signed, quads)) * scale)
    return _add_all(terms)


def _add_quads(start: Int, codes: Sequence[Int], quads: Sequence[Int]) -> Int:
    sums = [start] + [start.like(0)] * (len(quads) // _DEPENDENT_QUADS - 1)
    for number, (own, quad) in enumerate(zip(codes, quads, strict=True)):
        sums[number % len(sums)] = add_byte_quads(sums[number % len(sums)], own, quad)
    return _add_all(sums)


def _floats(tiles: TileKind) -> ir.VectorType:
    return ir.VectorType(FLOAT32, tiles.lanes)


def _pair(low: Int, high: Int | int = 0) -> Int:
    """Two shorts in each word."""
    return (low & 0xFFFF) | (high << 16)


def _add_all(terms: Iterable[Int]) -> Int:
    return reduce(Int.__add__, terms)
