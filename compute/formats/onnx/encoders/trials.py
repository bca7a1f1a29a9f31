"""Runs an encoder on made-up rows, to learn its shapes and how long a text may be.

Charges follow from shapes alone, so every machine finds the same.
"""

from dataclasses import replace
from typing import TYPE_CHECKING, Final

import numpy as np

from compute.exact.graph.form import COST_MAX, Tensor
from compute.exact.graph.program import Outcome
from compute.formats.onnx.outcomes import OUTPUT_BYTES_MAX
from compute.formats.onnx.reading import feed_image
from compute.formats.onnx.rows import widen
from p2p_aios.errors import Invalid, require

if TYPE_CHECKING:
    from compute.formats.onnx.model import OnnxModel

TOKENS_MAX: Final = 2048
"""The memory of a row holds the attention of 16 heads over so many, in a few copies."""
_STEP: Final = 32
"""Tokens between two trials."""
_USUAL_TOKENS: Final = 512
"""So many need no trial."""
_SIDE: Final = 224


def try_row(model: "OnnxModel", length: int = 8) -> tuple[list[Tensor], Outcome]:
    """Run a black image, or a text of so many tokens. Raises Invalid if the graph fails."""
    document, beside = model.document, model.companions
    if tokens := beside.tokens:
        sent, _ = replace(tokens, context=min(length, tokens.context)).encode(["a " * length])
    else:
        shaping = require(beside.shaping, "an encoder takes texts or images")
        sides = shaping.crop or shaping.size or (shaping.shortest or _SIDE,) * 2
        sent = feed_image(document, np.zeros((*sides, 3), np.uint8))
    feeds = [widen(document, own, x) for own, x in zip(document.inputs, sent, strict=True)]
    (outcome,) = model.run([x[np.newaxis] for x in feeds])
    if fault := outcome.fault:
        raise Invalid(fault.code, f"the model fails on a trial row: {fault.message}")
    return feeds, outcome


def find_longest(model: "OnnxModel", stated: int) -> int:
    """Find how many of the stated tokens fit the work and the outputs of a row.

    Attention makes both a polynomial of the second degree, which three short texts determine.
    """
    if stated <= _USUAL_TOKENS or any(own.size for own in model.document.inputs):
        return stated
    outcomes = [try_row(model, steps * _STEP)[1] for steps in (1, 2, 3)]
    works = [outcome.cost.work for outcome in outcomes]
    sizes = [sum(y.nbytes for y in outcome.outputs) for outcome in outcomes]
    for length in range(min(stated, TOKENS_MAX), 4 * _STEP, -4 * _STEP):
        steps = -(-length // _STEP)
        work = _extend(works, steps)
        if work + work // 8 <= COST_MAX.work and _extend(sizes, steps) <= OUTPUT_BYTES_MAX:
            return length
    return 4 * _STEP


def _extend(values: list[int], place: int) -> int:
    """Continue the parabola through the values at 1, 2 and 3, by Newton's differences."""
    first, second, third = values
    bend = max(0, third - 2 * second + first)
    return first + (place - 1) * (second - first) + (place - 1) * (place - 2) // 2 * bend
