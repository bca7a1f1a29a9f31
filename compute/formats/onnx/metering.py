"""Finds the terms of a batch by calculating some of its rows: the largest, and some early ones.

Nothing here depends on chance or on time. So an interrupted batch gets the same terms again.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from compute.answers.skills import parse_object
from compute.batch.api import ColumnRows, RowBlock, named_pass, tell_share
from compute.exact.graph.form import COST_MAX, Cost, Tensor
from compute.exact.graph.program import Outcome
from compute.formats.onnx.document import (
    ROW_BYTES_MAX,
    GraphDocument,
    ResultLayout,
    RowTerms,
    Shape,
)
from compute.formats.onnx.layout import find_layout
from compute.formats.onnx.outcomes import count_text_work
from compute.formats.onnx.results import ResultCodec
from compute.formats.onnx.rows import cells_of_objects, decode_cells, without_mark
from p2p_aios.errors import Invalid, require

if TYPE_CHECKING:
    from compute.formats.onnx.model import OnnxModel

EARLY_ROWS: Final = 32
SAMPLE_WORK: Final = 1 << 35
"""After so much, and one result, no further row is calculated."""
_ROOM_BYTES: Final = 1 << 24
"""Memory has no price, so a row gets this beyond a multiple of what was measured."""
_FOUND_BYTES: Final = 1 << 16
"""Room for what a graph finds in a row, even if it found nothing in the samples."""
_BOXES_WORK: Final = 1 << 32
"""Keeping 300 of 8,400 boxes, as YOLO may, even if the samples show nothing."""


class _Sample(NamedTuple):
    shapes: tuple[Shape, ...]
    outcome: Outcome


def fit_model(model: "OnnxModel", blocks: Iterable[RowBlock]) -> "OnnxModel":
    """Give a model its terms: meter rows, and add margins.

    Raises Invalid if no sample gets a result: `graph_failed`, `row_too_costly`.
    """
    document, rows = model.document, _choose_rows(model, blocks)
    if model.terms.ceiling != COST_MAX:  # It was fitted to another input.
        model = model.with_ceiling(COST_MAX)
    if not rows:
        return model
    with named_pass("trying the model on some rows"):
        tried = [*_try_rows(model, rows)]
    samples = [sample for sample in tried if sample.outcome.fault is None]
    if not samples and (fault := tried[-1].outcome.fault):
        why = f"the model fails on all {len(tried)} rows that were tried: {fault.message}"
        raise Invalid(fault.code, why)
    operators, searches = model.companions.operators, document.searches
    outputs = [[y[0, ...] for y in sample.outcome.outputs] for sample in samples]
    memory = max(sample.outcome.cost.memory_bytes for sample in samples)
    work = max(_bound_work(samples), 2 * max(map(count_text_work, outputs)))
    if searches:
        work = 2 * work + (_BOXES_WORK if "NonMaxSuppression" in operators else 0)
    ceiling = Cost(min(COST_MAX.work, work), min(COST_MAX.memory_bytes, 4 * memory + _ROOM_BYTES))
    if document.encoder:
        return model.with_ceiling(ceiling)
    terms = RowTerms(*ceiling, ROW_BYTES_MAX, find_layout(document, outputs))
    terms = replace(terms, result_bytes=_bound_result(document, terms, samples, searches))
    notes = require(model.beside, "only who has opened a model fits it").notes
    if count := sum(_is_contradictory(document, terms.layout, own) for own in outputs):
        why = (
            f"in {count} of {len(outputs)} rows that were tried, the graph names another class "
            "than that with its highest score; compare the file with the original model"
        )
        notes += (why,)
    return model.with_terms(terms).with_fields(notes=notes)


def _is_contradictory(
    document: GraphDocument, layout: ResultLayout, outputs: Sequence[Tensor]
) -> bool:
    if layout.label is None or layout.scores is None:
        return False
    scores = outputs[layout.scores].ravel()
    return bool(scores[document.classes.index(str(outputs[layout.label].item()))] < scores.max())


def _choose_rows(model: "OnnxModel", blocks: Iterable[RowBlock]) -> list[bytes]:
    """The largest row of each class of sizes, descending; the wordiest; and some early rows.

    So the next smaller ones set the terms if the very largest are beyond the model.
    """
    shaping = model.companions.shaping
    are_alike = all(own.size and not own.is_text for own in model.document.inputs)
    are_alike |= bool(shaping and (shaping.crop or shaping.size))
    early, wordiest, largest = list[bytes](), list[bytes](), dict[int, bytes]()
    for block in blocks:
        rows = block.questions
        count = min(len(rows), EARLY_ROWS - len(early))
        for place in (number * len(rows) // count for number in range(count)):
            early += rows[place : place + 1]  # The very first are often alike, or have gaps.
        if are_alike and len(early) == EARLY_ROWS:
            break
        if rows and "Tokenizer" in model.companions.operators:
            wordiest = [max([*wordiest, *rows], key=lambda row: row.count(b" "))]
        sizes = rows.sizes if isinstance(rows, ColumnRows) else [*map(len, rows)]
        distinct, places = np.unique(sizes, return_index=True)
        for size, place in zip(distinct[::-1].tolist(), places[::-1].tolist(), strict=True):
            grade = (size**4).bit_length()  # four to each doubling
            if size > len(largest.get(grade, b"")):
                (largest[grade],) = rows[place : place + 1]
    return [*dict.fromkeys([*sorted(largest.values(), key=len, reverse=True), *wordiest, *early])]


def _try_rows(model: "OnnxModel", rows: Sequence[bytes]) -> Iterator[_Sample]:
    document, work, has_result = model.document, 0, False
    for done, row in enumerate(rows):
        tell_share(done / len(rows))
        cells = cells_of_objects(document, [without_mark(parse_object(row, "a row"))])
        ((_, feeds),) = decode_cells(document, cells)
        (outcome,) = model.run(feeds)
        yield _Sample(tuple(x.shape for x in feeds), outcome)
        work, has_result = work + outcome.cost.work, has_result or outcome.fault is None
        if work > (SAMPLE_WORK if has_result else 4 * COST_MAX.work):
            return


def _bound_work(samples: Sequence[_Sample]) -> int:
    """If rows of equal shapes differ in work, it depends on values, and others may need more."""
    works: dict[tuple[Shape, ...], list[int]] = {}
    for shapes, outcome in samples:
        works.setdefault(shapes, []).append(outcome.cost.work)
    most = max(map(max, works.values()))
    return most + most // 8 + 2 * max(max(own) - min(own) for own in works.values())


def _bound_result(
    document: GraphDocument, terms: RowTerms, samples: Sequence[_Sample], searches: bool
) -> int:
    codec = ResultCodec(terms.layout, document.classes, ROW_BYTES_MAX)
    results = [codec.encode(sample.outcome.outputs)[0] for sample in samples]
    if not (most := max(len(result.value) for result in results)):
        why = (
            f"none of the {len(results)} rows that were tried has a result: it is larger than "
            f"{ROW_BYTES_MAX >> 20} MiB, or its scores are NaN, as empty cells can make them"
        )
        raise Invalid(results[0].error, why)
    roomy = 8 * most + _FOUND_BYTES if searches else 2 * most + 1024
    return codec.value_bytes or min(ROW_BYTES_MAX, roomy)
