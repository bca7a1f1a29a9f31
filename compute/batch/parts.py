"""The codec of parts. Their two blobs, the rows and their results, are CBOR arrays.

A row is a JSON object in a byte string. The module of each task says what it holds, and what the
value of its result is. A part `in_columns` has the same rows in the blob of `column_rows`.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Annotated, Any, Final, Self

from compute.batch.sequences import PackedSequence
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.types.batches import PART_BYTES_MAX, PART_ROWS_MAX
from p2p_aios.types.engines import EnginePart

_ARRAY: Final = 0x80
"""CBOR begins an array as it writes its length, but with this bit."""
_VALUES_MAX: Final = 1 << 20
"""Far more than the largest part has, so that only large blobs need to be counted."""
_SHORT_VALUE_BYTES: Final = 64
_Bytes = Annotated[bytes, Size(0, PART_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class RowResult:
    value: _Bytes = b""
    error: Annotated[str, Size(0, 64)] = ""
    """The code of a bad row. It has no message, because programs of two releases must agree."""
    is_cut: bool = False
    """Whether its text was longer than the model reads."""


class EvenResults(PackedSequence[RowResult]):
    """Results of one length, of which none is an error or cut."""

    def __init__(self, values: bytes, value_bytes: int) -> None:
        self.values, self.value_bytes = values, value_bytes

    def __len__(self) -> int:
        return len(self.values) // self.value_bytes

    def item(self, place: int) -> RowResult:
        start = place * self.value_bytes
        return RowResult(self.values[start : start + self.value_bytes])

    def stretch(self, start: int, stop: int) -> Self:
        size = self.value_bytes
        return type(self)(self.values[start * size : stop * size], size)

    def extended(self, others: Sequence[Self]) -> Self | None:
        if any(other.value_bytes != self.value_bytes for other in others):
            return None
        return type(self)(b"".join(own.values for own in (self, *others)), self.value_bytes)


_Count = Annotated[int, Range(1, PART_ROWS_MAX)]
_Rows = Annotated[tuple[_Bytes, ...], Size(1, PART_ROWS_MAX)]
_Results = Annotated[tuple[RowResult, ...], Size(1, PART_ROWS_MAX)]


@dataclass(frozen=True, slots=True)
class PartCodec:
    """Writes and reads the blobs of one part, for buyer, worker, auditor and `aios verify job`.

    A confidential one has `PartCipher`. Raises Invalid: `part_too_large`, `part_malformed`.
    """

    part: EnginePart

    def encode_rows(self, rows: Sequence[bytes]) -> bytes:
        if not self.part.in_columns:
            return encode_rows(rows)
        from compute.batch.column_rows import encode_columns

        return bound_part(encode_columns(rows))

    def decode_rows(self, blob: bytes) -> Sequence[bytes]:
        if not self.part.in_columns:
            return decode_rows(blob, self.part.rows)
        # Imported here: for other parts, a worker's main process needs no Arrow.
        from compute.batch.column_rows import decode_columns

        return decode_columns(blob, self.part.rows)

    def encode_results(self, results: Sequence[RowResult]) -> bytes:
        return encode_results(results)

    def decode_results(self, blob: bytes) -> Sequence[RowResult]:
        return decode_results(blob, self.part.rows)


def encode_rows(rows: Sequence[bytes]) -> bytes:
    """Write the plain array. Raises Invalid(`part_too_large`)."""
    return bound_part(schema.encode_as(_Rows, tuple(rows)))


def encode_results(results: Sequence[RowResult]) -> bytes:
    """Write the plain array. Raises Invalid(`part_too_large`)."""
    if isinstance(results, EvenResults):
        return bound_part(_encode_even(results))
    return bound_part(schema.encode_as(_Results, tuple(results)))


def decode_rows(blob: bytes, count: int) -> tuple[bytes, ...]:
    """Read the plain array. Raises Invalid(`part_malformed`)."""
    return _decode(_Rows, blob, count)


def decode_results(blob: bytes, count: int) -> Sequence[RowResult]:
    """Read the plain array. Raises Invalid(`part_malformed`)."""
    return _decode_even(blob, count) or _decode(_Results, blob, count)


def decode_even_groups(blobs: Sequence[bytes], counts: Sequence[int]) -> EvenResults | None:
    """Read the plain arrays of many small groups at once, which is much faster than singly.

    None unless all are even results of one length. Then `decode_results` tells more.
    """
    entries, steps = [], set()
    for blob, count in zip(blobs, counts, strict=True):
        if not blob.startswith(head := _array_head(count)):
            return None
        entries.append(blob[len(head) :])
        steps.add(divmod(len(entries[-1]), count))
    if len(steps) != 1 or steps.pop()[1]:
        return None
    return _decode_even(_array_head(sum(counts)) + b"".join(entries), sum(counts))


def _encode_even(results: EvenResults) -> bytes:
    """The same bytes as from single results: each value stands in the same frame."""
    values, size = results.values, results.value_bytes
    before, after = _frame(size)
    step = len(before) + size + len(after)
    entries = bytearray(before + bytes(size) + after) * len(results)
    for in_values, in_entries in _pair_slices(len(results), size, len(before), step):
        entries[in_entries] = values[in_values]
    return _array_head(len(results)) + entries


def _decode_even(blob: bytes, count: int) -> EvenResults | None:
    """None unless `_encode_even` gives exactly this blob."""
    with suppress(Invalid):
        entries = bound_part(blob)[len(_array_head(count)) :]
        step, rest = divmod(len(entries), count)
        size = len(schema.decode_as(RowResult, entries[:step], len(blob)).value)
        if size and not rest:
            values = bytearray(count * size)
            for in_values, in_entries in _pair_slices(count, size, len(_frame(size)[0]), step):
                values[in_values] = entries[in_entries]
            if _encode_even(results := EvenResults(bytes(values), size)) == blob:
                return results
    return None


def _pair_slices(count: int, size: int, start: int, step: int) -> list[tuple[slice, slice]]:
    """Match the bytes of values that follow one another with those of values `step` bytes apart.

    Long values are copied one by one. Of short ones, a slice takes the same byte of all.
    """
    if size <= min(count, _SHORT_VALUE_BYTES):
        return [(slice(at, None, size), slice(start + at, None, step)) for at in range(size)]
    starts = zip(range(0, count * size, size), range(start, count * step, step), strict=True)
    return [(slice(near, near + size), slice(far, far + size)) for near, far in starts]


@lru_cache(16)
def _frame(value_bytes: int) -> tuple[bytes, bytes]:
    value = bytes(value_bytes)
    before, _, after = schema.encode(RowResult(value)).rpartition(value)
    return before, after


@lru_cache(16)
def _array_head(count: int) -> bytes:
    first, *others = schema.encode_as(_Count, count)
    return bytes([first | _ARRAY, *others])


def _decode(kind: Any, blob: bytes, count: int) -> tuple[Any, ...]:
    try:
        cbor.require_few_values(blob, _VALUES_MAX)
        entries: tuple[Any, ...] = schema.decode_as(kind, blob, PART_BYTES_MAX)
    except Invalid as fault:
        raise Invalid("part_malformed", f"this is no part of a batch: {fault.message}") from None
    if len(entries) != count:
        raise Invalid("part_malformed", f"the part has {len(entries):,} rows, not {count:,}")
    return entries


def bound_part(blob: bytes) -> bytes:
    """Pass on a blob that a part may have. Raises Invalid(`part_too_large`)."""
    if len(blob) > PART_BYTES_MAX:
        raise Invalid("part_too_large", f"a part may have at most {PART_BYTES_MAX >> 20} MiB")
    return blob
