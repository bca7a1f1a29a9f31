"""A validator's check of one part of a batch: the gateway's answer to `CheckPart`."""

import time
from collections.abc import Iterator, Sequence
from typing import Final

from compute.batch.calculating import answer_rows
from compute.batch.parts import RowResult, decode_results, decode_rows, encode_results
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.parts import drawn_rows
from p2p_aios.types.batches import PART_BYTES_MAX, BatchTask
from p2p_aios.types.gateway import Answered
from p2p_aios.types.job_work import CheckPart, PartChecked

ROWS_AT_ONCE: Final = {
    BatchTask.EMBED: 64,
    BatchTask.PREDICT: 256,
    BatchTask.CHAT: 8,
    BatchTask.RERANK: 64,
}
"""Nobody can interrupt the calculation, so it looks at the clock after so many rows."""
_WRONG: Final = Answered(PartChecked(is_right=False))


def check_output(asked: CheckPart, inputs: Sequence[bytes]) -> Answered[PartChecked]:
    """Raises Invalid if this machine cannot run the model or read the rows, but never because of
    the worker's output; Unavailable(`compute_timeout`)."""
    count = asked.part.rows
    rows = decode_rows(inputs[0], count)
    if asked.seed is None:
        return _check_whole(asked, inputs[1:], rows)
    try:
        delivered = decode_results(inputs[-1], count)
    except Invalid:
        return _WRONG
    drawn = drawn_rows(asked.seed, count)
    own = _repeat(asked, inputs[1:-1], [rows[at] for at in drawn])
    is_right = all(delivered[at] == result for at, result in zip(drawn, own, strict=True))
    return Answered(PartChecked(is_right))


def _check_whole(
    asked: CheckPart, blobs: Sequence[bytes], rows: Sequence[bytes]
) -> Answered[PartChecked]:
    results, size = [], 0
    for result in _repeat(asked, blobs, rows):
        results.append(result)
        size += len(result.value)
        if size > PART_BYTES_MAX:
            break  # `encode_results` refuses them
    output = encode_results(results)
    is_right = cid_of(output) == asked.output
    return Answered(PartChecked(is_right), (output,)) if is_right else _WRONG


def _repeat(asked: CheckPart, blobs: Sequence[bytes], rows: Sequence[bytes]) -> Iterator[RowResult]:
    model, deadline = asked.part.model, time.monotonic() + asked.time_s
    step = ROWS_AT_ONCE[model.task]
    for first in range(0, len(rows), step):
        if time.monotonic() >= deadline:
            raise Unavailable("compute_timeout", f"the part takes more than {asked.time_s} s")
        yield from answer_rows(model, blobs, rows[first : first + step], asked.bases)
