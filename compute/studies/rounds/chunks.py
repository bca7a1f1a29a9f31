"""Masked chunks, which a node adds without a key, and whose tags show a false sum.

A chunk has values of 32 bits, and two tags of 64 bits: the products of the unmasked values with
random weights that only the sites know. Values and tags get masks, and are added lane by lane. The
true total of the values does not wrap. So an error has at most 31 factors of two, and passes a tag
once in 2^33 tries. Tags of 32 bits would miss half of all errors in the highest bit.

Each chunk has its own part of each mask. So a chunk that is left out, repeated, or taken from
another place leaves masks in the sum, and fails the tags as well.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np
from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext, algorithms, modes

from compute.exact.quantize import Int32s
from compute.studies.ring import add_vectors
from p2p_aios.types.rounds import MASKED_CHUNK_BYTES_MAX, TAGS, TAGS_BYTES, add_chunk

SignedMasks = Sequence[tuple[bytes, bool]]
"""The key of each mask, and whether it is added."""
_BLOCK_BYTES: Final = 16


class ChunkMasks:
    """For the chunks of one step."""

    def __init__(self, tag_key: bytes, masks: SignedMasks, values_max: int) -> None:
        self._masks = masks
        weights = _stream(tag_key, 0).update(bytes(TAGS_BYTES * values_max))
        self._weights = np.frombuffer(weights, "<u8").reshape(TAGS, values_max)
        self._zeros = memoryview(bytes(MASKED_CHUNK_BYTES_MAX))
        self._room = bytearray(MASKED_CHUNK_BYTES_MAX + _BLOCK_BYTES)

    def mask(self, number: int, values: Int32s) -> bytearray:
        chunk = bytearray(self._tag(values))
        chunk += np.ascontiguousarray(values, "<i4").data
        self._apply(number, chunk)
        return chunk

    def open(self, number: int, total: bytes | bytearray) -> memoryview | None:
        """Take the masks off a sum. Returns its values, or None if they fail their tags."""
        self._apply(number, chunk := bytearray(total))
        is_true = chunk[:TAGS_BYTES] == self._tag(np.frombuffer(chunk, "<i4", offset=TAGS_BYTES))
        return memoryview(chunk)[TAGS_BYTES:] if is_true else None

    def _tag(self, values: Int32s) -> bytes:
        wide = values.astype(np.int64).view(np.uint64)
        return bytes((self._weights[:, : len(values)] @ wide).astype("<u8"))

    def _apply(self, number: int, chunk: bytearray) -> None:
        for key, is_added in self._masks:
            _stream(key, 1 + number).update_into(self._zeros[: len(chunk)], self._room)
            add_chunk(chunk, memoryview(self._room)[: len(chunk)], subtracts=not is_added)


def mask_vector(packed: bytes, masks: SignedMasks) -> bytes:
    """For the small vector of a step. It has the part of each mask before that of the chunks."""
    zeros = bytes(len(packed))
    terms = [(_stream(key, 0).update(zeros), is_added) for key, is_added in masks]
    return add_vectors(len(packed), [(packed, True), *terms])


def chunk_bytes(values: int) -> int:
    return TAGS_BYTES + 4 * values


def _stream(key: bytes, part: int) -> CipherContext:
    """AES-256-CTR, which turns zeros into the mask."""
    return Cipher(algorithms.AES(key), modes.CTR(part.to_bytes(8) + bytes(8))).encryptor()
