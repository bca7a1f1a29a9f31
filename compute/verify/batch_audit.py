"""A validator's check of a part: the gateway's answers to `AuditPart` and `CheckAccusation`."""

import re
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import accumulate
from typing import Final

from compute.batch.calculating import answer_rows, check_rows, open_engine
from compute.batch.concealing import concealing
from compute.batch.encryption import open_disputed
from compute.batch.parts import PartCodec, RowResult
from compute.engines import require_engine
from compute.models.overtime import dropping_when
from p2p_aios.codec import cbor
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.parts import drawn_rows
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.gateway import Answered
from p2p_aios.types.job_work import AuditPart, CheckAccusation, PartChecked
from p2p_aios.types.trainings import is_training_part

LEVELS_MAX: Final = 256
"""Of the JSON of a row that can convict a worker. No reader of inputs makes a deeper one."""
_NO_BRACKETS: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|[^"\[\]{}]+', re.DOTALL)
_RIGHT: Final = Answered(PartChecked(is_right=True))
_UNREADABLE: Final = Answered(PartChecked(is_right=False))


def check_output(asked: AuditPart, inputs: Sequence[bytes]) -> Answered[PartChecked]:
    """Repeat the drawn rows of a part, or all, and compare them with the worker's output.

    Raises Invalid if this machine cannot run the engine or read the rows, but never because of
    that output; Unavailable(`compute_timeout`).
    """
    require_engine(asked.part.spec.engine)  # A later one may encode its output otherwise.
    codec = PartCodec(asked.part)
    rows = codec.decode_rows(inputs[0])
    if asked.seed is None:
        return _check_whole(asked, inputs[1:], rows)
    try:
        delivered = codec.decode_results(inputs[-1])
    except Invalid:
        return _UNREADABLE
    drawn = drawn_rows(asked.seed, len(rows))
    own = _repeat(asked, inputs[1:-1], [rows[at] for at in drawn])
    for at, result in zip(drawn, own, strict=True):
        if delivered[at] != result and not _is_too_deep(rows[at]):
            return _wrong_row(at, [result])
    return _RIGHT


def check_accusation(asked: CheckAccusation, inputs: Sequence[bytes]) -> Answered[PartChecked]:
    """Repeat the disputed row of a confidential part, and compare it with the worker's result.

    Raises as `check_output`, and Invalid(`part_locked`) if the buyer's keys or inputs are unfit.
    """
    if is_training_part(asked.part):
        from compute.verify.training_audit import check_state  # Batches need no learner.

        return check_state(asked, inputs)
    require_engine(asked.part.spec.engine)
    with concealing():
        opened, delivered = open_disputed(
            asked.part, asked.row, asked.keys, inputs[:-1], inputs[-1]
        )
        if delivered is None:
            return _UNREADABLE
        plain = replace(asked, part=opened.part)
        # A worker reads a row of columns as JSON if its neighbour is bad, which nobody sees here.
        forms = [opened.rows, list(opened.rows)] if asked.part.in_columns else [opened.rows]
        own: list[RowResult] = []
        for rows in forms:
            own += _repeat(plain, opened.blobs, rows)
            if delivered in own:
                return _RIGHT
    return _RIGHT if _is_too_deep(opened.rows[0]) else _wrong_row(asked.row, own)


def _wrong_row(row: int, own: Sequence[RowResult]) -> Answered[PartChecked]:
    results = [[bytes(result.value), result.error, result.is_cut] for result in own]
    return Answered(PartChecked(is_right=False), (sha256(cbor.encode([row, results])),))


def _check_whole(
    asked: AuditPart, blobs: Sequence[bytes], rows: Sequence[bytes]
) -> Answered[PartChecked]:
    results, size = [], 0
    for result in _repeat(asked, blobs, rows):
        results.append(result)
        size += len(result.value)
        if size > PART_BYTES_MAX:
            break  # `encode_results` refuses them
    output = PartCodec(asked.part).encode_results(results)
    is_right = cid_of(output) == asked.output
    if not is_right and any(map(_is_too_deep, rows)):
        raise Invalid("part_malformed", f"a row has more than {LEVELS_MAX} levels")
    return Answered(PartChecked(is_right), (output if is_right else sha256(output),))


def _is_too_deep(row: bytes) -> bool:
    """Whether Python can parse such a row depends on its version, and on the stack of the caller.
    So an honest worker may answer it or refuse it."""
    steps = (1 if mark in b"[{" else -1 for mark in _NO_BRACKETS.sub(b"", row))
    return any(level > LEVELS_MAX for level in accumulate(steps))


def _repeat(
    asked: AuditPart | CheckAccusation, blobs: Sequence[bytes], rows: Sequence[bytes]
) -> Iterator[RowResult]:
    spec, deadline = asked.part.spec, time.monotonic() + asked.time_s
    check_rows(spec, blobs, asked.part.rows, asked.bases)
    step = open_engine(spec, tuple(blobs), asked.bases).rows_together

    def check_time() -> bool:
        if time.monotonic() >= deadline:
            raise Unavailable("compute_timeout", f"the part takes more than {asked.time_s} s")
        return False

    for first in range(0, len(rows), step):
        check_time()
        with dropping_when(check_time):  # Bad rows are found one by one, which takes long.
            results = answer_rows(spec, blobs, rows[first : first + step], asked.bases)
        yield from results
