"""Makes a vector of the outputs of a graph.

It calculates in float64, and sums in the order of the tokens and of the dimensions. So the bits are
the same on every machine. The row has paid for that with the two passes over each of its outputs.
"""

from collections.abc import Iterator, Sequence
from typing import Protocol

import numpy as np

from compute.exact.graph import doubles
from compute.exact.graph.form import Tensor
from compute.exact.graph.meter import check
from compute.exact.quantize import Float32s, Float64s
from compute.exact.transformer.last_token import unit_length
from compute.formats.onnx.document import GraphDocument, GraphEncoder
from compute.formats.onnx.questions import RunningGraph
from compute.formats.onnx.tokens import MASK
from p2p_aios.errors import Invalid, require
from p2p_aios.types.pretrained import Pooling


class _Described(Protocol):
    @property
    def document(self) -> GraphDocument: ...


def encoder_of(model: _Described) -> GraphEncoder:
    return require(model.document.encoder, "only an encoder has this skill")


def encode_rows(
    model: RunningGraph, feeds: Sequence[Tensor]
) -> Iterator[tuple[int, Float32s | Invalid]]:
    """Calculate rows of equal shapes. Each comes with its place, and a bad one with its error."""
    for outcome in model.run(feeds):
        for place, row in enumerate(outcome.rows.tolist()):
            mask = find_mask(model.document, [x[row] for x in feeds])
            outputs = [y[place, ...] for y in outcome.outputs]
            try:
                yield row, outcome.fault or pool_outputs(encoder_of(model), outputs, mask)
            except Invalid as fault:
                yield row, fault


def find_mask(document: GraphDocument, feeds: Sequence[Tensor]) -> Tensor | None:
    """Tell which tokens of one row are no padding, if the graph takes a mask."""
    pairs = zip(document.inputs, feeds, strict=True)
    return next((x.ravel() != 0 for own, x in pairs if own.name == MASK), None)


def count_tokens(document: GraphDocument, feeds: Sequence[Tensor]) -> int:
    """Count those of one row."""
    mask = find_mask(document, feeds)
    return feeds[0].size if mask is None else int(mask.sum())


def pool_outputs(encoder: GraphEncoder, outputs: Sequence[Tensor], mask: Tensor | None) -> Float32s:
    """Make the vector of one row. Raises Invalid(`graph_failed`)."""
    check(encoder.output < len(outputs), "the graph has other outputs than its document")
    y, width = outputs[encoder.output], encoder.width
    check(y.dtype.kind == "f", "the output has no floats")
    with np.errstate(all="ignore"):
        if encoder.pooling is None:
            check(y.size == width, "the output is no vector of the stated width")
            vector = y.reshape(width).astype(np.float64)
        else:
            check(y.ndim == 3 and y.shape[::2] == (1, width), "the output has no vectors of tokens")
            check(mask is None or len(mask) == y.shape[1], "the output has other tokens")
            states = y[0] if mask is None else y[0, mask]
            check(len(states), "the row has no token")
            vector = _pool(states.astype(np.float64), encoder.pooling)
        if encoder.normalizes:
            vector = unit_length(vector)
        if encoder.has_sigmoid:
            vector = doubles.sigmoid(vector)
        result = vector.astype(np.float32) + np.float32(0)  # The sum turns -0.0 into 0.0.
    check(np.isfinite(result).all(), "the output is not finite")
    return result


def _pool(states: Float64s, pooling: Pooling) -> Float64s:
    if pooling is Pooling.MEAN:
        return np.asarray(states.cumsum(axis=0)[-1] / len(states))
    if pooling is Pooling.MAX:
        return np.asarray(states.max(axis=0))
    return np.asarray(states[0 if pooling is Pooling.CLS else -1])
