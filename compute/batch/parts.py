"""The two blobs of a part: its rows, and their results. Both are CBOR arrays.

A row is a JSON object in a byte string:

- EMBED: `{"text": …}`, or `{"pixels": …}` with as many patches as the rule has tokens, less one.
- PREDICT: the model's columns, each with a text, a number, a truth value or null. An image is its
  resized pixels in base64, and never a file. For a pretrained classifier, `{"text": …}`.
- RERANK: `{"query": …, "document": …}`.
- CHAT: the arguments of the skill `chat` in `BatchModel.answers`. Without a `seed`, it is 0.

The value of its result is:

- EMBED: the vector, as little-endian float32.
- PREDICT: the model's outputs (`ModelFamily.outputs`), as little-endian int32. Of a pretrained
  classifier, the probability of each class, as little-endian float64.
- RERANK: the score, as little-endian float32.
- CHAT: the output of the skill, as canonical JSON.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Any

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.types.batches import PART_BYTES_MAX, PART_ROWS_MAX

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


def encode_rows(rows: Sequence[bytes]) -> bytes:
    """Raises Invalid(`part_too_large`)."""
    return _bounded(schema.encode_as(_Rows, tuple(rows)))


def encode_results(results: Sequence[RowResult]) -> bytes:
    """Raises Invalid(`part_too_large`)."""
    return _bounded(schema.encode_as(_Results, tuple(results)))


def decode_rows(blob: bytes, count: int) -> tuple[bytes, ...]:
    """Raises Invalid(`part_malformed`)."""
    return _decode(_Rows, blob, count)


def decode_results(blob: bytes, count: int) -> tuple[RowResult, ...]:
    """Raises Invalid(`part_malformed`)."""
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
