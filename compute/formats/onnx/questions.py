"""Single questions to a graph, and their answers, as JSON. Receipts hash every field of these."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final, Protocol

import numpy as np

from compute.answers.skills import Json, malformed
from compute.exact.graph.form import TEXT, Tensor
from compute.exact.graph.meter import count_values, failed
from compute.formats.onnx.document import GraphDocument, GraphInput, ScoreKind, Shape
from compute.formats.onnx.layout import find_layout, is_regression, read_scores, type_classes
from compute.formats.onnx.rows import widen
from compute.formats.onnx.values import describe_input, read_value
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted

if TYPE_CHECKING:
    from compute.exact.graph.program import Outcome

ANSWER_VALUES_MAX: Final = 1 << 18
"""Numbers and letters."""


class RunningGraph(Protocol):
    """What questions need of an `OnnxModel`."""

    @property
    def document(self) -> GraphDocument: ...

    def run(self, feeds: Sequence[Tensor]) -> Iterator["Outcome"]: ...


def read_question(document: GraphDocument, input: Json) -> list[Tensor]:
    """Make the feeds of one row. Raises Invalid(`question_malformed`)."""
    names = [own.name for own in document.inputs]
    if len(absent := [name for name in names if not {name, f"{name}_0"} & input.keys()]) > 1:
        raise malformed(f"the model also needs {listed(absent)}; null is a gap", absent[0])
    feeds = []
    for own in document.inputs:
        try:
            feeds.append(widen(document, own, read_value(own, _find_value(own, input))))
        except Invalid as fault:
            raise malformed(fault.message, own.name) from None
    return feeds


def answer_questions(model: RunningGraph, inputs: Sequence[Json]) -> list[Json | Invalid]:
    """Calculate questions, of which a bad one gets its error. Raises as `OnnxModel.program`."""
    document, answers = model.document, dict[int, Json | Invalid]()
    groups: dict[tuple[Shape, ...], dict[int, list[Tensor]]] = {}
    for number, input in enumerate(inputs):
        try:
            feeds = read_question(document, input)
            groups.setdefault(tuple(x.shape for x in feeds), {})[number] = feeds
        except Invalid as fault:
            answers[number] = fault
    for group in groups.values():
        numbers, feeds = [*group], [np.stack(own) for own in zip(*group.values(), strict=True)]
        for outcome in model.run(feeds):
            for place, row in enumerate(outcome.rows.tolist()):
                outputs = [y[place, ...] for y in outcome.outputs]
                answers[numbers[row]] = outcome.fault or _describe(document, outputs)
    return [answers[number] for number in range(len(inputs))]


def _find_value(own: GraphInput, input: Json) -> Any:
    if own.name in input:
        return input[own.name]
    values: list[Any] = []
    while (key := f"{own.name}_{len(values)}") in input:
        values.append(input[key])
    if not values:
        raise malformed(f"the model needs {describe_input(own)} as {quoted(own.name)}")
    return values


def _describe(document: GraphDocument, outputs: Sequence[Tensor]) -> Json | Invalid:
    if len(outputs) != len(document.outputs):
        return failed("the graph has other outputs than its document")
    letters = (len(text) for y in outputs if y.dtype == TEXT for text in y.flat)
    values = sum(count_values(y.shape) for y in outputs)
    if values > ANSWER_VALUES_MAX or values + sum(letters) > ANSWER_VALUES_MAX:
        return Invalid("row_too_costly", f"an answer may have {ANSWER_VALUES_MAX:,} values")
    layout, classes, answer = find_layout(document, [outputs]), document.classes, dict[str, Any]()
    if is_regression(layout):
        return {"prediction": _plain(outputs[0].reshape(()))}
    if layout.scores is not None:
        (scores,) = read_scores(outputs[layout.scores].reshape(1, -1), layout.kind)
        if np.isnan(scores).any():
            return Invalid("prediction_undefined", "the model's scores are NaN; is a value null?")
        answer["prediction"] = type_classes(classes).item(scores.argmax())
        word = "scores" if layout.kind is ScoreKind.SCORES else "probabilities"
        answer[word] = dict(zip(classes, _plain(scores), strict=True))
    if layout.label is not None:
        answer["prediction"] = outputs[layout.label].item()
    others = {
        own.name: _plain(y[0, ...] if y.shape[:1] == (1,) and not document.counts_finds(own) else y)
        for place, (own, y) in enumerate(zip(document.outputs, outputs, strict=True))
        if place not in (layout.label, layout.scores)
    }
    return {**answer, "outputs": others} if others else answer


def _plain(y: Tensor) -> Any:
    """JSON has no NaN and no infinity, so these become null."""
    values = y.astype(object)
    if y.dtype.kind == "f":
        values[~np.isfinite(y)] = None
    return values.tolist()
