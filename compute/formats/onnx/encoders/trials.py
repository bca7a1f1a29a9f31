"""Runs an encoder on made-up rows, to learn its shapes and how long a text may be.

Charges follow from shapes alone, so every machine finds the same.
"""

from dataclasses import replace
from typing import Any, Final, Protocol, Self

import numpy as np

from compute.exact.graph.form import COST_MAX, Tensor
from compute.exact.graph.program import Outcome
from compute.formats.onnx.companions import Companions
from compute.formats.onnx.document import GraphEncoder
from compute.formats.onnx.outcomes import OUTPUT_BYTES_MAX
from compute.formats.onnx.questions import RunningGraph
from compute.formats.onnx.reading import feed_image
from compute.formats.onnx.rows import widen
from p2p_aios.errors import Invalid, require

TOKENS_MAX: Final = 2048
"""So many still fit a question to an agent, beside their text."""
_USUAL_TOKENS: Final = 512
"""So many are never shortened."""
_TRIAL_TOKENS: Final = 16
_SCORE_BYTES: Final = 20
"""A score of the attention is held in up to five copies."""
_SIDE: Final = 224


class OpenedGraph(RunningGraph, Protocol):
    """What the choice of an encoder needs of an `OnnxModel`."""

    @property
    def companions(self) -> Companions: ...

    @property
    def is_plain(self) -> bool: ...

    @property
    def notes(self) -> tuple[str, ...]: ...

    def with_fields(self, **fields: Any) -> Self: ...

    def with_encoder(self, encoder: GraphEncoder) -> Self: ...


def try_row(model: OpenedGraph, length: int = 8) -> tuple[list[Tensor], Outcome]:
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


def find_longest(model: OpenedGraph, stated: int, heads: int) -> int:
    """Find how many of the stated tokens fit the limits of a row. heads: of its attention.

    Attention makes the work a polynomial of the second degree, which three short texts determine.
    Tensors that leave the processor's caches are charged up to twice as much.
    """
    if stated <= _USUAL_TOKENS or any(own.size for own in model.document.inputs):
        return stated
    outcomes = [try_row(model, steps * _TRIAL_TOKENS)[1] for steps in (1, 2, 3)]
    works = [outcome.cost.work for outcome in outcomes]
    sizes = [sum(y.nbytes for y in outcome.outputs) for outcome in outcomes]

    def fits(length: int) -> bool:
        steps = -(-length // _TRIAL_TOKENS)
        return (
            2 * _extend(works, steps) <= COST_MAX.work
            and _extend(sizes, steps) <= OUTPUT_BYTES_MAX
            and _SCORE_BYTES * heads * length**2 <= COST_MAX.memory_bytes
        )

    lengths = (min(stated, length) for length in range(TOKENS_MAX, _USUAL_TOKENS, -128))
    return next(filter(fits, lengths), _USUAL_TOKENS)


def _extend(values: list[int], place: int) -> int:
    """Continue the parabola through the values at 1, 2 and 3, by Newton's differences."""
    first, second, third = values
    bend = max(0, third - 2 * second + first)
    return first + (place - 1) * (second - first) + (place - 1) * (place - 2) // 2 * bend
