"""Bounds what rows get, alike in and outside the sandbox, and carries it out of the sandbox."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import numpy as np

from compute.exact.graph.form import COST_MAX, TEXT, Cost, Tensor
from compute.exact.graph.meter import OBJECT_WORK, count_values
from compute.exact.graph.program import Outcome
from compute.formats.onnx.document import ROW_WORK_MIN
from compute.formats.onnx.packing import are_counts, malformed, pack, unpack
from p2p_aios.errors import Invalid

OUTPUT_BYTES_MAX: Final = 8 << 20
"""Of one row. A text counts 8 bytes, and one more for each character."""
REPLY_BYTES_MAX: Final = 5 * OUTPUT_BYTES_MAX
"""A character has up to 4 bytes. The rest is for the header and the places of the rows."""
_FAULT_CHARS_MAX: Final = 1000
_LETTER_WORK: Final = 64


def count_text_work(outputs: Sequence[Tensor]) -> int:
    """Charge for carrying the texts of one row, which a graph can repeat almost for nothing."""
    texts = (text for y in outputs if y.dtype == TEXT for text in y.flat)
    return sum(OBJECT_WORK + _LETTER_WORK * len(text) for text in texts)


def bound_outcomes(outcomes: Iterable[Outcome], ceiling: Cost = COST_MAX) -> Iterator[Outcome]:
    """Fail the rows whose outputs are too large, and divide the others so that they fit replies."""
    for outcome in outcomes:
        rows, outputs, cost, _ = outcome
        sizes = np.full(len(rows), sum(count_values(y.shape[1:]) * y.itemsize for y in outputs))
        texts = [y for y in outputs if y.dtype == TEXT]
        work = max(ceiling.work, ROW_WORK_MIN) - OBJECT_WORK * sum(y[:1].size for y in texts)
        bytes_max = min(OUTPUT_BYTES_MAX, sizes[0] + work // _LETTER_WORK)
        for y in texts:
            if sizes.min() <= bytes_max:
                sizes += [sum(map(len, row)) for row in y.reshape(len(rows), -1)]
        fits = sizes <= bytes_max
        if fits.all() and sizes.sum() <= OUTPUT_BYTES_MAX:
            yield outcome
            continue
        if not fits.all():
            why = f"the outputs of the row exceed {OUTPUT_BYTES_MAX >> 20} MiB, or its ceiling"
            yield Outcome(rows[~fits], (), cost, Invalid("row_too_costly", why))
        places, count = np.flatnonzero(fits), OUTPUT_BYTES_MAX // sizes[fits].max(initial=1)
        for start in range(0, len(places), count):
            chosen = places[start : start + count]
            yield Outcome(rows[chosen], tuple(y[chosen] for y in outputs), cost)


def encode_outcome(outcome: Outcome) -> bytes:
    fault = outcome.fault and [outcome.fault.code, outcome.fault.message]
    return b"".join(pack([[*outcome.cost], fault], [outcome.rows, *outcome.outputs]))


def decode_outcome(reply: bytes, count: int) -> Outcome:
    """Read an untrusted reply about some of so many rows. Raises Invalid(`graph_malformed`)."""
    match unpack([reply]):
        case [[_, _] as cost, fault], [rows, *outputs] if are_counts(cost):
            is_list = rows.dtype == np.int64 and rows.ndim == 1 and len(rows) > 0
        case _:
            raise malformed("the reply is no outcome")
    if not (is_list and rows[0] >= 0 and rows[-1] < count and (rows[:-1] < rows[1:]).all()):
        raise malformed("the reply is about other rows")
    match fault:
        case None if all(y.shape[:1] == rows.shape for y in outputs):
            return Outcome(rows, tuple(outputs), Cost(*cost))
        case ["graph_failed" | "row_too_costly" as code, str(why)] if not outputs:
            if len(why) <= _FAULT_CHARS_MAX and why.isprintable():
                return Outcome(rows, (), Cost(*cost), Invalid(code, why))
    raise malformed("the reply has neither outputs nor a row's error")
