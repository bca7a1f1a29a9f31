"""How machine code finds the integers of `blocks` in the words of a panel.

A block consists of *pieces* of 32 weights, and a piece of eight *quads*: words with four codes.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from compute.exact.quantized.blocks import IQ4_LEVELS, BlockType
from compute.exact.quantized.layouts import TileKind
from compute.exact.quantized.words import Int, look_up_bytes

PIECE_WEIGHTS: Final = 32
QUADS: Final = range(8)
SPARE_BYTES: Final = -1
"""Read as a word: the two bytes of a block that fill none, and lie beside its factor."""
_EACH_BYTE: Final = 0x01010101
_LEVEL_CODES: Final = bytes(level + 128 for level in IQ4_LEVELS)
_LOW_LEVEL_CODES: Final = bytes(code & 15 for code in _LEVEL_CODES)
_HIGH_LEVEL_CODES: Final = bytes(code >> 4 for code in _LEVEL_CODES)

Word = Callable[[int], Int]
"""Reads the word with this number."""


class Chain(NamedTuple):
    """Quads whose products are added, before they are multiplied by their scale.

    In shorts, that is exact if 2 × len(quads) × 127 × the largest |code - zero| is below 2^15.
    """

    quads: range
    zero: int = 0
    """The code that stands for zero."""


class ChainWeights(NamedTuple):
    """Each weight is scale × (code - zero)."""

    codes: Sequence[Int]
    """For each quad of its chain."""
    scale: Int


Read = Callable[[Word, int], list[ChainWeights]]
"""Gives the weights of each chain of the piece with this number."""


class Decoding(NamedTuple):
    chains: Sequence[Chain]
    """Of each piece."""
    read: Read
    shift: Callable[[Word, int], Int] | None = None
    """If blocks have a second factor: its integer, which the run with this number shares."""
    runs: int = 1
    """Into so many *runs* of weights the shifts divide a piece."""


def _bits(word: Int, first: int, count: int) -> Int:
    """So many bits of each byte."""
    return (word >> first) & ((1 << count) - 1) * _EACH_BYTE


def _one(word: Word, _piece: int) -> Int:
    return word(0).like(1)


def _q4_0(word: Word, piece: int) -> list[ChainWeights]:
    codes = [_bits(word(quad % 4), quad // 4 * 4, 4) for quad in QUADS]
    return [ChainWeights(codes, _one(word, piece))]


def _q5_0(word: Word, piece: int) -> list[ChainWeights]:
    codes = []
    for quad in QUADS:
        # The product moves four neighbouring bits to bit 4 of one byte each.
        high = (((word(0) >> 4 * quad) & 15) * 0x02040810) & 16 * _EACH_BYTE
        codes.append(_bits(word(1 + quad % 4), quad // 4 * 4, 4) | high)
    return [ChainWeights(codes, _one(word, piece))]


def _in_halves(read: Read, word: Word, piece: int) -> list[ChainWeights]:
    [(codes, scale)] = read(word, piece)
    return [ChainWeights(codes[:4], scale), ChainWeights(codes[4:], scale)]


def _q8_0(word: Word, piece: int) -> list[ChainWeights]:
    return [ChainWeights([word(quad) ^ 128 * _EACH_BYTE for quad in QUADS], _one(word, piece))]


def _split_q8_0(word: Word, piece: int) -> list[ChainWeights]:
    """Whole bytes would overflow a short, so each is split: low + 16 × (high - 8)."""
    low = [_bits(word(quad), 0, 4) for quad in QUADS]
    high = [_bits(word(quad), 4, 4) ^ 8 * _EACH_BYTE for quad in QUADS]
    return [ChainWeights(low, _one(word, piece)), ChainWeights(high, _one(word, piece) * 16)]


def _q2_k(word: Word, piece: int) -> list[ChainWeights]:
    half, quarter = divmod(piece, 4)
    codes = [_bits(word(4 + 8 * half + quad), 2 * quarter, 2) for quad in QUADS]
    scales = word(piece // 2) >> piece % 2 * 16
    return [ChainWeights(codes[:4], scales & 15), ChainWeights(codes[4:], (scales >> 8) & 15)]


def _q2_k_minimum(word: Word, run: int) -> Int:
    return ((word(run // 4) >> run % 4 * 8 + 4) & 15) * -1


def _q3_k(word: Word, piece: int) -> list[ChainWeights]:
    codes, (half, quarter) = [], divmod(piece, 4)
    for quad in QUADS:
        low = _bits(word(8 + 8 * half + quad), 2 * quarter, 2)
        codes.append(low | (_bits(word(quad), piece, 1) << 2))
    four = _bits(word(24 + quarter // 2), 4 * half, 4) | (_bits(word(26), piece // 2 * 2, 2) << 4)
    scales = four >> piece % 2 * 16
    first, second = (scales & 255) - 32, ((scales >> 8) & 255) - 32
    return [ChainWeights(codes[:4], first), ChainWeights(codes[4:], second)]


def _q4_k(word: Word, piece: int) -> list[ChainWeights]:
    codes = [_bits(word(3 + piece // 2 * 8 + quad), piece % 2 * 4, 4) for quad in QUADS]
    return [ChainWeights(codes, _six_bits(word, piece, 0))]


def _q5_k(word: Word, piece: int) -> list[ChainWeights]:
    codes, scale = [], _six_bits(word, piece, 0)
    for quad in QUADS:
        low = _bits(word(11 + piece // 2 * 8 + quad), piece % 2 * 4, 4)
        codes.append(low | (_bits(word(3 + quad), piece, 1) << 4))
    return [ChainWeights(codes, scale)]


def _q6_k(word: Word, piece: int) -> list[ChainWeights]:
    codes, (half, quarter) = [], divmod(piece, 4)
    for quad in QUADS:
        low = _bits(word(16 * half + quarter % 2 * 8 + quad), quarter // 2 * 4, 4)
        codes.append(low | (_bits(word(32 + 8 * half + quad), 2 * quarter, 2) << 4))
    scales = word(48 + piece // 2) >> piece % 2 * 16
    first, second = scales << 24 >> 24, scales << 16 >> 24
    return [ChainWeights(codes[:4], first), ChainWeights(codes[4:], second)]


def _iq4_xs(word: Word, piece: int) -> list[ChainWeights]:
    """Its codes are still indices."""
    codes = [_bits(word(1 + 4 * piece + quad % 4), quad // 4 * 4, 4) for quad in QUADS]
    low, high = (word(0) >> 4 * piece) & 15, (word(SPARE_BYTES) >> 2 * piece) & 3
    return [ChainWeights(codes, (low | (high << 4)) - 32)]


def _levels(read: Read, word: Word, piece: int) -> list[ChainWeights]:
    """Replace the indices that are read by the codes of their `IQ4_LEVELS`."""
    [(indices, scale)] = read(word, piece)
    return [ChainWeights([look_up_bytes(_LEVEL_CODES, quad) for quad in indices], scale)]


def _split_levels(read: Read, word: Word, piece: int) -> list[ChainWeights]:
    """As `_levels`, but split as in `_split_q8_0`."""
    [(indices, scale)] = read(word, piece)
    low = [look_up_bytes(_LOW_LEVEL_CODES, quad) for quad in indices]
    high = [look_up_bytes(_HIGH_LEVEL_CODES, quad) for quad in indices]
    return [ChainWeights(low, scale), ChainWeights(high, scale * 16)]


def _six_bits(word: Word, piece: int, number: int) -> Int:
    """The scale (number 0) or the minimum (1) of a piece of Q4_K or Q5_K."""
    if piece < 4:
        four = _bits(word(number), 0, 6)
    else:
        four = _bits(word(2), 4 * number, 4) | (_bits(word(number), 6, 2) << 4)
    return (four >> piece % 4 * 8) & 255


def _minimum(word: Word, piece: int) -> Int:
    return _six_bits(word, piece, 1) * -1


_HALVES: Final = (Chain(QUADS[:4]), Chain(QUADS[4:]))
_NIBBLES: Final = (Chain(QUADS), Chain(QUADS, zero=8))
_IN_WORDS: Final = {
    "Q4_0": Decoding([Chain(QUADS, zero=8)], _q4_0),
    "Q5_0": Decoding([Chain(QUADS, zero=16)], _q5_0),
    "Q5_1": Decoding([Chain(QUADS)], _q5_0, _one),
    "Q8_0": Decoding([Chain(QUADS, zero=128)], _q8_0),
    "Q4_K": Decoding([Chain(QUADS)], _q4_k, _minimum),
    "Q5_K": Decoding([Chain(QUADS)], _q5_k, _minimum),
    "Q6_K": Decoding([Chain(QUADS[:4], zero=32), Chain(QUADS[4:], zero=32)], _q6_k),
    "Q4_1": Decoding([Chain(QUADS)], _q4_0, _one),
    "Q2_K": Decoding(_HALVES, _q2_k, _q2_k_minimum, runs=2),
    "Q3_K": Decoding([Chain(QUADS[:4], zero=4), Chain(QUADS[4:], zero=4)], _q3_k),
    "IQ4_NL": Decoding([Chain(QUADS, zero=128)], partial(_levels, _q4_0)),
    "IQ4_XS": Decoding([Chain(QUADS, zero=128)], partial(_levels, _iq4_xs)),
}
_PLAIN: Final = _IN_WORDS | {
    "Q5_1": Decoding(_HALVES, partial(_in_halves, _q5_0), _one),
    "Q8_0": Decoding(_NIBBLES, _split_q8_0),
    "Q5_K": Decoding(_HALVES, partial(_in_halves, _q5_k), _minimum),
}
_IN_SHORTS: Final = _PLAIN | {
    "IQ4_NL": Decoding(_NIBBLES, partial(_split_levels, _q4_0)),
    "IQ4_XS": Decoding(_NIBBLES, partial(_split_levels, _iq4_xs)),
}
_DECODINGS: Final = {"quads": _IN_WORDS, "plain": _PLAIN, "pairs": _IN_SHORTS}


def find_decoding(kind: BlockType, tiles: TileKind) -> Decoding:
    """Find the chains whose sums these tiles can hold."""
    return _DECODINGS[tiles.sums][kind.name]
