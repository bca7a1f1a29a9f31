"""Writes tensors as bytes, in only one way, and reads those of strangers.

    4 bytes   the size of the header, little-endian as all numbers
    header    CBOR: [label, [[type, *shape], ...]]
    tensors   each after zeros up to a multiple of 16 bytes

Numbers lie in C order. Texts are their sizes, in 4 bytes each, and then their UTF-8. An empty
tensor takes a zero for each place along its other axes, so that no shape is larger than its bytes.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import accumulate
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import RANK_MAX, TEXT, TYPES, Tensor
from compute.exact.graph.meter import count_values
from p2p_aios.codec import cbor
from p2p_aios.errors import Invalid

ALIGNMENT_BYTES: Final = 16
HEADER_BYTES_MAX: Final = 1 << 18
"""Unless the caller allows more. It describes the most inputs or outputs that a graph may have."""
_SIZE: Final = np.dtype("<u4")
_TYPE_NUMBERS: Final = {dtype: number for number, dtype in TYPES.items()}


def pack(label: Any, tensors: Sequence[Tensor]) -> Iterator[memoryview]:
    """Give the bytes in pieces, which share the memory of the tensors. label: any CBOR value."""
    header = cbor.encode([label, [[_TYPE_NUMBERS[x.dtype], *x.shape] for x in tensors]])
    yield memoryview(len(header).to_bytes(_SIZE.itemsize, "little") + header)
    size = _SIZE.itemsize + len(header)
    for x in tensors:
        yield memoryview(bytes(-size % ALIGNMENT_BYTES))
        yield (piece := _write_values(x))
        size = len(piece)


def unpack(
    blobs: Sequence[bytes], header_bytes_max: int = HEADER_BYTES_MAX
) -> tuple[Any, list[Tensor]]:
    """Read the label and the tensors. Raises Invalid(`graph_malformed`).

    Numbers are read-only views, unless they lie across two blobs. A tensor may have a hidden axis.
    """
    reader = _Reader(blobs)
    header_bytes = int.from_bytes(reader.take(_SIZE.itemsize), "little")
    if header_bytes > header_bytes_max:
        raise malformed("the header is too large")
    try:
        header = cbor.decode(bytes(reader.take(header_bytes)), header_bytes_max)
    except Invalid:
        raise malformed("the header is not canonical CBOR") from None
    match header:
        case [label, list(descriptions)]:
            tensors = [_read_tensor(reader, description) for description in descriptions]
        case _:
            raise malformed("the header lists no tensors")
    if reader.left_bytes:
        raise malformed("bytes follow the last tensor")
    return label, tensors


def are_counts(values: object) -> bool:
    """Whether a CBOR value is a list of integers, of which none is negative."""
    return isinstance(values, list) and all(type(n) is int and n >= 0 for n in values)


def malformed(why: str) -> Invalid:
    return Invalid("graph_malformed", why)


class _Reader:
    """Reads blobs as if they were joined."""

    def __init__(self, blobs: Sequence[bytes]) -> None:
        self._blobs, self._starts = blobs, [0, *accumulate(map(len, blobs))]
        self.offset = 0

    @property
    def left_bytes(self) -> int:
        return self._starts[-1] - self.offset

    def take(self, size: int) -> memoryview:
        if size > self.left_bytes:
            raise malformed("the bytes end too early")
        pieces, end = [], self.offset + size
        while self.offset < end:
            place = bisect_right(self._starts, self.offset) - 1
            start = self._starts[place]
            pieces.append(memoryview(self._blobs[place])[self.offset - start : end - start])
            self.offset += len(pieces[-1])
        return pieces[0] if len(pieces) == 1 else memoryview(b"".join(pieces))

    def skip_zeros(self, size: int) -> None:
        if size and np.count_nonzero(np.frombuffer(self.take(size), np.uint8)):
            raise malformed("padding is not zero")


def _write_values(x: Tensor) -> memoryview:
    if not x.size:
        return memoryview(bytes(count_values(x.shape)))
    if x.dtype == TEXT:
        texts = [text.encode() for text in x.flat]
        return memoryview(np.fromiter(map(len, texts), _SIZE).tobytes() + b"".join(texts))
    return x.ravel().view(np.uint8).data


def _read_tensor(reader: _Reader, description: Any) -> Tensor:
    if not (are_counts(description) and description and description[0] in TYPES):
        raise malformed("a tensor lacks a known type or a shape")
    dtype, shape = TYPES[description[0]], description[1:]
    if len(shape) > RANK_MAX + 1:
        raise malformed("a tensor has too many axes")
    reader.skip_zeros(-reader.offset % ALIGNMENT_BYTES)
    count = count_values(shape)
    if 0 in shape:
        reader.skip_zeros(count)
        return np.empty(shape, dtype)
    if dtype == TEXT:
        return _read_texts(reader, count).reshape(shape)
    x = np.frombuffer(reader.take(count * dtype.itemsize), dtype)
    if dtype.kind == "b" and x.view(np.uint8).max() > 1:
        raise malformed("a boolean is neither 0 nor 1")
    return (x if x.flags.aligned else x.copy()).reshape(shape)


def _read_texts(reader: _Reader, count: int) -> Tensor:
    sizes = np.frombuffer(reader.take(count * _SIZE.itemsize), _SIZE).tolist()
    data = bytes(reader.take(sum(sizes)))
    spans = zip(sizes, accumulate(sizes), strict=True)
    decode = lru_cache(bytes.decode)  # A forest repeats a few words millions of times.
    try:
        return np.fromiter((decode(data[end - size : end]) for size, end in spans), TEXT, count)
    except UnicodeDecodeError:
        raise malformed("a text is not UTF-8") from None
