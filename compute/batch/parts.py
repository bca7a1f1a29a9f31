"""The codec of parts. Their two blobs, the rows and their results, are CBOR arrays.

A row is a JSON object in a byte string. The module of each task says what it holds, and what the
value of its result is.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Any

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.types.batches import PART_BYTES_MAX, PART_ROWS_MAX
from p2p_aios.types.engines import EnginePart

_Bytes = Annotated[bytes, Size(0, PART_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class RowResult:
    value: _Bytes = b""
    error: Annotated[str, Size(0, 64)] = ""
    """The code of a bad row. It has no message, because programs of two releases must agree."""
    is_cut: bool = False
    """Whether its text was longer than the model reads."""


_Rows = Annotated[tuple[_Bytes, ...], Size(1, PART_ROWS_MAX)]
_Results = Annotated[tuple[RowResult, ...], Size(1, PART_ROWS_MAX)]


@dataclass(frozen=True, slots=True)
class PartCodec:
    """Writes and reads the blobs of one part, for buyer, worker, auditor and `aios verify job`.

    Only it knows how they are encoded. Raises Invalid: `part_too_large`, `part_malformed`.
    """

    part: EnginePart

    def encode_rows(self, rows: Sequence[bytes]) -> bytes:
        return encode_rows(rows)

    def decode_rows(self, blob: bytes) -> tuple[bytes, ...]:
        return decode_rows(blob, self.part.rows)

    def encode_results(self, results: Sequence[RowResult]) -> bytes:
        return encode_results(results)

    def decode_results(self, blob: bytes) -> tuple[RowResult, ...]:
        return decode_results(blob, self.part.rows)


def encode_rows(rows: Sequence[bytes]) -> bytes:
    """Write the plain array. Raises Invalid(`part_too_large`)."""
    return _bounded(schema.encode_as(_Rows, tuple(rows)))


def encode_results(results: Sequence[RowResult]) -> bytes:
    """Write the plain array. Raises Invalid(`part_too_large`)."""
    return _bounded(schema.encode_as(_Results, tuple(results)))


def decode_rows(blob: bytes, count: int) -> tuple[bytes, ...]:
    """Read the plain array. Raises Invalid(`part_malformed`)."""
    return _decode(_Rows, blob, count)


def decode_results(blob: bytes, count: int) -> tuple[RowResult, ...]:
    """Read the plain array. Raises Invalid(`part_malformed`)."""
    return _decode(_Results, blob, count)


def _decode(kind: Any, blob: bytes, count: int) -> tuple[Any, ...]:
    try:
        entries: tuple[Any, ...] = schema.decode_as(kind, blob, PART_BYTES_MAX)
    except Invalid as fault:
        raise Invalid("part_malformed", f"this is no part of a batch: {fault.message}") from None
    if len(entries) != count:
        raise Invalid("part_malformed", f"the part has {len(entries):,} rows, not {count:,}")
    return entries


def _bounded(blob: bytes) -> bytes:
    if len(blob) > PART_BYTES_MAX:
        raise Invalid("part_too_large", f"a part may have at most {PART_BYTES_MAX >> 20} MiB")
    return blob
