"""Rounds the inputs of a product in machine code, and stores them as a tile reads them."""

from dataclasses import dataclass
from functools import reduce
from typing import Final

from llvmlite import ir

from compute.exact.float32.compiled.instructions import (
    FLOAT32,
    INT16,
    INT32,
    Array,
    Code,
    Value,
    broadcast,
    call,
    fma,
    load,
    shuffle,
)
from compute.exact.float32.compiled.integers import INT8
from compute.exact.quantized.blocks import BlockType
from compute.exact.quantized.codes import PIECE_WEIGHTS, Chain, Decoding, find_decoding
from compute.exact.quantized.layouts import TileKind
from compute.exact.quantized.reference import CODE_MAX, LARGEST_MIN
from compute.exact.quantized.words import Int

INPUT_BYTES_MAX: Final = 2
"""A rounded input takes less, with its share of the sums and the unit."""
_ROUNDER: Final = float(3 << 22)
"""Adding it leaves the nearest whole number in the lowest bits."""
_PIECE_BITS: Final = ir.VectorType(INT32, PIECE_WEIGHTS)


@dataclass(frozen=True, slots=True)
class RoundedBlock:
    """The addresses of the rounded inputs that meet one block, for all rows of a tile.

    First come the codes, piece by piece and within that row by row. Then each row has its unit, and
    the sum of each of its runs.
    """

    kind: BlockType
    tiles: TileKind
    start: Int
    """Of the tile's first block."""
    rows: Int
    number: Int

    @property
    def pieces(self) -> int:
        return self.kind.weights // PIECE_WEIGHTS

    @property
    def runs(self) -> int:
        """The number of runs of weights that share a `Decoding.shift`."""
        return self.pieces * self.decoding.runs

    @property
    def decoding(self) -> Decoding:
        return find_decoding(self.kind, self.tiles)

    def codes(self, piece: int, row: Int) -> Int:
        size = self._piece_bytes
        block = self.start + self.number * self.rows * (self.pieces * size + self._tail_bytes)
        return block + (self.rows * piece + row) * size

    def offset(self, piece: int, row: Int, chain: int) -> Int:
        """Of a word, or two shorts, to take the zero of a chain's codes out of its sums."""
        return self.codes(piece, row) + (PIECE_WEIGHTS + 4 * chain)

    def unit(self, row: Int) -> Int:
        return self.codes(self.pieces, row.like(0)) + row * self._tail_bytes

    def sum(self, run: int, row: Int) -> Int:
        return self.unit(row) + (4 + 2 * run)

    @property
    def _piece_bytes(self) -> int:
        chains = self.decoding.chains
        has_offsets = any(chain.zero for chain in chains)
        return PIECE_WEIGHTS + 4 * len(chains) if has_offsets else PIECE_WEIGHTS

    @property
    def _tail_bytes(self) -> int:
        return 4 + 2 * max(2, self.runs) if self.decoding.shift else 4


def write_rounding(kind: BlockType, tiles: TileKind, code: Code, target: Value, x: Array) -> None:
    """Write the loops that round all rows of x, as `round_inputs` does, to an address."""
    rows, width = (Int(code, size) for size in x.shape)
    blocks = Int(code, code.udiv(width.value, width.like(kind.weights).value))
    with rows.times() as row, blocks.times() as number:
        block = RoundedBlock(kind, tiles, Int(code, target), rows, number)
        columns = [number * kind.weights + PIECE_WEIGHTS * piece for piece in range(block.pieces)]
        places = [x.at(row.value, column.value) for column in columns]
        largest = _find_largest(code, [load(code, place, PIECE_WEIGHTS) for place in places])
        unit = code.fadd(code.fdiv(largest, FLOAT32(CODE_MAX)), code.fsub(largest, largest))
        block.unit(row).store(unit)
        is_tiny = code.fcmp_ordered("<", largest, FLOAT32(LARGEST_MIN))
        scale = code.select(is_tiny, FLOAT32(0), code.fdiv(FLOAT32(CODE_MAX), largest))
        scales = broadcast(code, scale, PIECE_WEIGHTS)
        for piece, place in enumerate(places):
            rounded = fma(code, load(code, place, PIECE_WEIGHTS), scales, scales.type(_ROUNDER))
            _store_piece(block, piece, row, code.bitcast(rounded, _PIECE_BITS))


def _find_largest(code: Code, pieces: list[Value]) -> Value:
    """The largest absolute value. Bits are compared, so a NaN wins."""
    bits = [code.and_(code.bitcast(own, _PIECE_BITS), _PIECE_BITS(0x7FFFFFFF)) for own in pieces]
    lanes = reduce(lambda a, b: call(code, "umax.v32i32", _PIECE_BITS, a, b), bits)
    return code.bitcast(call(code, "vector.reduce.umax.v32i32", INT32, lanes), FLOAT32)


def _store_piece(block: RoundedBlock, piece: int, row: Int, bits: Value) -> None:
    code, decoding = row.code, block.decoding
    shorts = code.trunc(bits, ir.VectorType(INT16, PIECE_WEIGHTS))
    block.codes(piece, row).store(code.trunc(shorts, ir.VectorType(INT8, PIECE_WEIGHTS)))
    if decoding.shift:
        length = PIECE_WEIGHTS // decoding.runs
        for run in range(decoding.runs):
            total = _add_lanes(code, shorts, range(run * length, (run + 1) * length))
            block.sum(piece * decoding.runs + run, row).store(total)
    for number, chain in enumerate(decoding.chains):
        if chain.zero:
            find = _find_word_offset if block.tiles.sums == "quads" else _find_short_offsets
            block.offset(piece, row, number).store(find(code, chain, shorts))


def _add_lanes(code: Code, shorts: Value, lanes: range) -> Value:
    chosen = shuffle(code, shorts, shorts, lanes)
    return call(code, f"vector.reduce.add.v{len(lanes)}i16", INT16, chosen)


def _find_word_offset(code: Code, chain: Chain, shorts: Value) -> Value:
    """-zero × the sum of the inputs of all quads."""
    total = _add_lanes(code, shorts, range(4 * chain.quads.start, 4 * chain.quads.stop))
    return code.mul(code.sext(total, INT32), INT32(-chain.zero))


def _find_short_offsets(code: Code, chain: Chain, shorts: Value) -> Value:
    """-zero × the sum of the first two inputs of all quads, and the same of the last two."""
    quads = [shuffle(code, shorts, shorts, range(4 * quad, 4 * quad + 4)) for quad in chain.quads]
    sums = reduce(code.add, quads)
    pairs = code.add(shuffle(code, sums, sums, (0, 2)), shuffle(code, sums, sums, (1, 3)))
    return code.mul(pairs, pairs.type(-chain.zero))
