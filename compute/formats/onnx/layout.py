"""Tells from some rows what a graph's outputs are: a label, probabilities, numbers or lists.

Names and declared axes do not suffice. A converter also calls the margins of a support vector
machine `probabilities`, and declares one value for a regression that has three.
"""

import math
import re
from collections.abc import Sequence
from typing import Final

import numpy as np

from compute.exact.graph import doubles
from compute.exact.graph.form import TEXT, TYPES, Tensor
from compute.exact.quantize import Float64s
from compute.formats.onnx.document import (
    GraphDocument,
    GraphOutput,
    OutputForm,
    ResultLayout,
    ScoreKind,
    number_type,
)

COLUMNS_MAX: Final = 1024
"""An output with more values is one column of lists."""
LABEL_FORM: Final = OutputForm(number_type(np.dtype(np.int32)), 1)
_SLACK: Final = 1e-3
_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")


def find_layout(document: GraphDocument, samples: Sequence[Sequence[Tensor]]) -> ResultLayout:
    """Lay out results. samples: all outputs of each of some rows."""
    seen = [*zip(*samples or [[*map(_stand_in, document.outputs)]], strict=True)]
    forms = [_find_form(document, *pair) for pair in zip(document.outputs, seen, strict=True)]
    classes, kind = {*document.classes}, ScoreKind.SCORES
    if len(classes) < 2:
        return ResultLayout(tuple(forms))

    def is_label(y: Tensor) -> bool:
        is_single = y.size == 1 and y.dtype.kind in "iuO"
        return is_single and (not samples or str(y.item()) in classes)

    def are_scores(y: Tensor) -> bool:
        return y.dtype.kind == "f" and y.shape in ((len(classes),), (1, len(classes)))

    label = next((n for n, own in enumerate(seen) if all(map(is_label, own))), None)
    fitting = [n for n, own in enumerate(seen) if all(map(are_scores, own))]
    scores = min(fitting, key=lambda n: document.outputs[n].name != "logits", default=None)
    if label is not None:
        forms[label] = LABEL_FORM
    if scores is not None:
        forms[scores] = OutputForm(forms[scores].type, len(classes))
        are_logits = document.outputs[scores].name == "logits"
        add_up = not samples or all(map(_are_probabilities, seen[scores]))
        kind = ScoreKind.PROBABILITIES if add_up and not are_logits else document.logits
    return ResultLayout(tuple(forms), label, scores, kind)


def type_classes(names: Sequence[str]) -> Tensor:
    """Give classes as `TrainedModel.classes` does: integers if all are, else texts."""
    are_integers = all(map(_INTEGER.fullmatch, names))
    return np.array([*map(int, names)], np.int64) if are_integers else np.array(names, TEXT)


def read_scores(scores: Tensor, kind: ScoreKind) -> Float64s:
    """Turn (rows, classes) into probabilities, unless they are mere scores."""
    with np.errstate(all="ignore"):
        z = scores.astype(np.float64)
        if kind is ScoreKind.PROBABILITIES:
            # The sums of a forest can pass the ends by a rounding.
            clipped: Float64s = z.clip(0, 1) + 0.0
            return clipped
        if kind is ScoreKind.SEPARATE_LOGITS:
            return doubles.sigmoid(z)
        if kind is ScoreKind.LOGITS:
            powers = doubles.exp(z - z.max(axis=1, keepdims=True))
            return np.asarray(powers / powers.cumsum(axis=1)[:, -1:])
        return z


def is_regression(layout: ResultLayout) -> bool:
    """Tell whether a model without classes gives one value, which is then its `prediction`."""
    return layout.label is None and [form.width for form in layout.forms] == [1]


def _stand_in(output: GraphOutput) -> Tensor:
    """Without any row, the declared axes must do."""
    shape = [1 if length is None else length for length in output.axes or ()]
    is_possible = math.prod(shape) < 1 << 32
    return np.broadcast_to(np.zeros((), TYPES[output.type]), shape if is_possible else ())


def _find_form(document: GraphDocument, output: GraphOutput, seen: Sequence[Tensor]) -> OutputForm:
    first, type = seen[0], number_type(seen[0].dtype)
    axes = (None,) * first.ndim if output.axes is None else output.axes
    has_row_axis = not document.counts_finds(output) and all(y.shape[:1] == (1,) for y in seen)
    is_free = None in (axes[1:] if has_row_axis else axes)
    is_flat = first.size == max(first.shape, default=1)
    is_narrow = 0 < first.size <= (1 if first.dtype == TEXT else COLUMNS_MAX)
    if not is_free and is_flat and is_narrow and all(y.shape == first.shape for y in seen):
        return OutputForm(type, first.size)
    return OutputForm(type, 0, max(1, max(y.ndim for y in seen) - has_row_axis))


def _are_probabilities(y: Tensor) -> bool:
    if np.isnan(y).any():  # An empty cell does that to a linear model, and its row fails.
        return True
    are_within = ((y >= -_SLACK) & (y <= 1 + _SLACK)).all()
    return bool(are_within) and abs(math.fsum(y.ravel().tolist()) - 1) <= _SLACK
