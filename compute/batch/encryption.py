"""Encrypts the rows, the results and the model of a confidential part.

Each group of rows has its own key, so that a dispute shows no other. An outer layer around all
groups hides their lengths. The same keys and texts always give the same bytes, which lets
`aios verify job` compare hashes. No error repeats anything that was encrypted.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Annotated, Final

from compute.batch.parts import (
    RowResult,
    bound_part,
    decode_even_groups,
    decode_results,
    decode_rows,
    encode_results,
    encode_rows,
)
from compute.batch.sequences import join_pieces
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, is_cid, matches
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.storage.objects.keys import decrypt, encrypt
from p2p_aios.storage.objects.part_keys import (
    KEY_BYTES,
    JobKey,
    LayerKey,
    PartKey,
    blob_key,
    envelope_of,
    part_locked,
)
from p2p_aios.system.idle import cache_while_used
from p2p_aios.types.batches import PART_BYTES_MAX, PART_ROWS_MAX
from p2p_aios.types.engines import EnginePart, EngineSpec
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.types.trainings import is_training_part
from p2p_aios.units import Cid

PADDED_TO: Final = 1024
_END: Final = b"\x80"
"""Between a text and its padding of zeros, as in ISO/IEC 7816-4."""
_Bytes = Annotated[bytes, Size(0, PART_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class PartContents:
    """What the outer layer of the rows holds."""

    spec: EngineSpec
    model_key: Annotated[bytes, Size(KEY_BYTES, KEY_BYTES)] = field(repr=False)
    columns: Annotated[tuple[_Bytes, ...], Size(0, 1 << 16)]
    """Their names, for a part `in_columns`."""
    groups: Annotated[tuple[_Bytes, ...], Size(1, PART_ROWS_MAX)]


@dataclass(frozen=True, slots=True)
class EncryptedModel:
    """A model as the chain and the nodes see it."""

    spec: EngineSpec
    blobs: tuple[bytes, ...]


@dataclass(frozen=True, slots=True, repr=False)
class OpenedPart:
    """A confidential part as if it were public."""

    part: EnginePart
    rows: Sequence[bytes]
    blobs: tuple[bytes, ...]


class ResultsUnreadable(Invalid):
    """An output does not decrypt or decode."""

    @property
    def row(self) -> int:
        """A row whose dispute shows that."""
        return int(self.details["row"])


def encrypt_model(key: JobKey, spec: EngineSpec, blobs: Sequence[bytes]) -> EncryptedModel:
    """Hide all but the engine and the base. Even a hash of weights would let somebody test a guess
    of the rows that trained them."""
    pairs = zip(spec.blobs, blobs, strict=True)
    encrypted = tuple(encrypt(blob_key(key.model_key, cid), _pad(blob)) for cid, blob in pairs)
    return EncryptedModel(replace(spec, settings=b"", blobs=(*map(cid_of, encrypted),)), encrypted)


@dataclass(frozen=True, slots=True)
class PartCipher:
    """Writes and reads the blobs of one order, as `PartCodec` does for a public part."""

    part: EnginePart
    key: PartKey

    def encrypt_rows(self, job_key: JobKey, spec: EngineSpec, rows: Sequence[bytes]) -> bytes:
        """Make the first input. spec: the true one. Raises Invalid(`part_too_large`)."""
        columns, texts = _encode_groups(self.part, rows)
        groups = tuple(_lock(self.key.group(number), text) for number, text in enumerate(texts))
        contents = PartContents(spec, job_key.model_key, columns, groups)
        return bound_part(_lock(self.key.outer, _pad(schema.encode(contents))))

    def open(self, inputs: Sequence[bytes]) -> OpenedPart:
        """Decrypt the inputs of the order, and check all keys. Raises Invalid(`part_locked`)."""
        contents = _open_contents(self.part, self.key.outer, inputs[0])
        with _opening("rows"):
            texts = [_unlock(self.key.group(at), it) for at, it in enumerate(contents.groups)]
            rows = _decode_groups(self.part, contents, texts, _groups_of(self.part))
        return _with_model(self.part, contents, rows, inputs[1:])

    def encode_results(self, results: Sequence[RowResult]) -> bytes:
        """Make the output. Raises Invalid(`part_too_large`)."""
        groups = tuple(
            encrypt(self.key.group(number).for_results, encode_results(results[it.start : it.stop]))
            for number, it in enumerate(_groups_of(self.part))
        )
        text = _pad(encode_rows([*map(bound_part, groups)]))
        return bound_part(encrypt(self.key.outer.for_results, text))

    def decode_results(self, blob: bytes) -> Sequence[RowResult]:
        """Read an output. Raises ResultsUnreadable unless `encode_results` can have made it."""
        groups, places = _open_output(self.part, self.key.outer, blob), _groups_of(self.part)
        keys = [self.key.group(number) for number in range(len(groups))]
        with suppress(Invalid):  # Reading the groups singly finds the first unreadable one.
            texts = [decrypt(key.for_results, it) for key, it in zip(keys, groups, strict=True)]
            if results := decode_even_groups(texts, [len(it) for it in places]):
                return results
        return join_pieces(map(_open_results, keys, groups, places))


def encrypt_state(outer: LayerKey, state: bytes) -> bytes:
    """Make the output of a training's part. Raises Invalid(`part_too_large`)."""
    if len(output := encrypt(outer.for_results, _pad(state))) > BLOB_BYTES_MAX:
        raise Invalid("part_too_large", f"a state may have at most {BLOB_BYTES_MAX >> 20} MiB")
    return output


def decrypt_state(outer: LayerKey, output: bytes) -> bytes | None:
    """Read the output of a training's part. None unless `encrypt_state` can have made it."""
    try:
        return _unpad(decrypt(outer.for_results, output))
    except Invalid:
        return None


def open_disputed(
    part: EnginePart, row: int, keys: bytes, inputs: Sequence[bytes], output: bytes
) -> tuple[OpenedPart, RowResult | None]:
    """Decrypt one row, and its delivered result. That is None if the worker has made it unreadable.

    keys: from `open_disclosure`. Raises Invalid(`part_locked`) if the buyer is at fault.
    """
    outer, key = LayerKey(keys[:KEY_BYTES]), LayerKey(keys[KEY_BYTES:])
    opened = _open_row(part, row, outer, key, inputs)
    if is_training_part(part):
        state = decrypt_state(outer, output)
        return opened, None if state is None else RowResult(state)
    number, at = divmod(row, envelope_of(part).group_rows)
    try:
        group = _open_output(part, outer, output)[number]
        return opened, _open_results(key, group, _groups_of(part)[number])[at]
    except ResultsUnreadable:
        return opened, None


def _open_row(
    part: EnginePart, row: int, outer: LayerKey, key: LayerKey, inputs: Sequence[bytes]
) -> OpenedPart:
    if row >= part.rows:
        raise part_locked("it has no such row")
    number, at = divmod(row, envelope_of(part).group_rows)
    contents, places = _open_contents(part, outer, inputs[0]), _groups_of(part)[number]
    with _opening("rows"):
        rows = _decode_groups(part, contents, [_unlock(key, contents.groups[number])], [places])
    return _with_model(part, contents, rows[at : at + 1], inputs[1:])


def _groups_of(part: EnginePart) -> list[range]:
    places, step = range(part.rows), envelope_of(part).group_rows
    return [places[first : first + step] for first in places[::step]]


def _encode_groups(
    part: EnginePart, rows: Sequence[bytes]
) -> tuple[tuple[bytes, ...], list[bytes]]:
    if not part.in_columns:
        return (), [encode_rows(rows[it.start : it.stop]) for it in _groups_of(part)]
    from compute.batch.column_rows import encode_groups

    return encode_groups(rows, envelope_of(part).group_rows)


def _decode_groups(
    part: EnginePart, contents: PartContents, texts: Sequence[bytes], places: Sequence[range]
) -> Sequence[bytes]:
    counted = list(zip(texts, map(len, places), strict=True))
    if not part.in_columns:
        return [row for text, count in counted for row in decode_rows(text, count)]
    # Imported here: for other parts, a worker's main process needs no Arrow.
    from compute.batch.column_rows import decode_groups

    return decode_groups(contents.columns, counted)


def _open_contents(part: EnginePart, outer: LayerKey, blob: bytes) -> PartContents:
    with _opening("rows"):
        text = _unpad(_unlock(outer, bound_part(blob)))
        contents: PartContents = schema.decode_as(PartContents, text, PART_BYTES_MAX)
    if len(contents.groups) != len(_groups_of(part)):
        raise part_locked("it has another number of rows than its order says")
    if (contents.spec.engine, contents.spec.base) != (part.spec.engine, part.spec.base):
        raise part_locked("it is for another engine or base than its order says")
    if contents.spec.brought_mib != part.spec.brought_mib:
        raise part_locked("its model has another size than its order says")
    return contents


def _with_model(
    part: EnginePart, contents: PartContents, rows: Sequence[bytes], encrypted: Sequence[bytes]
) -> OpenedPart:
    decrypt_model = _decrypt_brought if part.spec.brought_mib else _decrypt_model
    blobs = decrypt_model(contents.model_key, contents.spec.blobs, tuple(encrypted))
    return OpenedPart(replace(part, spec=contents.spec, rows=len(rows), envelope=None), rows, blobs)


def _decrypt_model(
    key: bytes, cids: Sequence[Cid], encrypted: Sequence[bytes]
) -> tuple[bytes, ...]:
    if len(cids) != len(encrypted) or not all(map(is_cid, cids)):
        raise part_locked("its model has other blobs than its order")
    with _opening("weights"):
        pairs = zip(cids, encrypted, strict=True)
        blobs = tuple(_unpad(decrypt(blob_key(key, cid), it)) for cid, it in pairs)
    if not all(map(matches, cids, blobs)):
        raise part_locked("its model does not match its hashes")
    return blobs


_decrypt_brought: Final = cache_while_used(1)(_decrypt_model)
"""Decrypting a large model for each part would take as long as its rows."""


def _open_output(part: EnginePart, outer: LayerKey, blob: bytes) -> Sequence[bytes]:
    try:
        text = _unpad(decrypt(outer.for_results, bound_part(blob)))
        return decode_rows(text, len(_groups_of(part)))
    except Invalid:
        raise _unreadable(0) from None


def _open_results(key: LayerKey, group: bytes, places: range) -> Sequence[RowResult]:
    try:
        return decode_results(decrypt(key.for_results, group), len(places))
    except Invalid:
        raise _unreadable(places.start) from None


def _unreadable(row: int) -> ResultsUnreadable:
    why = f"the output does not decrypt to a result for row {row + 1:,} of the part"
    return ResultsUnreadable("part_malformed", why, row=row)


@contextmanager
def _opening(what: str) -> Iterator[None]:
    """A decoder's message could quote what it has read."""
    try:
        yield
    except Invalid:
        raise part_locked(f"its {what} are damaged, or have another key") from None


def _lock(key: LayerKey, text: bytes) -> bytes:
    return bound_part(key.commitment + encrypt(key.for_rows, text))


def _unlock(key: LayerKey, locked: bytes) -> bytes:
    if len(key.secret) != KEY_BYTES or not locked.startswith(key.commitment):
        raise part_locked("it commits to another key")
    return decrypt(key.for_rows, locked[KEY_BYTES:])


def _pad(text: bytes) -> bytes:
    return b"".join((text, _END, bytes(-(len(text) + 1) % PADDED_TO)))


def _unpad(padded: bytes) -> bytes:
    text, end, zeros = padded.rpartition(_END)
    if len(padded) % PADDED_TO or not end or len(zeros) >= PADDED_TO or any(zeros):
        raise part_locked("its padding is wrong")
    return text
