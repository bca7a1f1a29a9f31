"""The pretrained heads that transformers calls `…ForSequenceClassification`, in version 2.

Each is two linear maps on the last state of the first token, with tanh or ReLU between them.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.exact.float32.tape import Node, Tape
from compute.exact.quantize import Float64s
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.frozen import FrozenReader
from compute.exact.transformer.functions import exp
from compute.exact.transformer.known import checked_kernels
from compute.exact.transformer.layers import Tensors, Tokens, batches, widened
from p2p_aios.errors import Invalid

EXPONENT_MAX: Final = 64
"""Within it, no probability is subnormal, even as a float32."""


@dataclass(frozen=True, slots=True)
class HeadLayout:
    inner: str
    """The name of the first linear map."""
    output: str
    has_relu: bool = False

    def shapes(self, width: int, outputs: int) -> dict[str, tuple[int, ...]]:
        return {
            f"{self.inner}.weight": (width, width),
            f"{self.inner}.bias": (width,),
            f"{self.output}.weight": (outputs, width),
            f"{self.output}.bias": (outputs,),
        }


class SequenceClassifier:
    """An encoder with its pretrained head."""

    def __init__(self, encoder: Encoder, layout: HeadLayout, tensors: Tensors) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        self._encoder, self._layout, self._kernels = encoder, layout, checked_kernels()
        read = FrozenReader(self._kernels, tensors, encoder.architecture.epsilon)
        self._inner, self._output = read.linear(layout.inner), read.linear(layout.output)

    def logits(
        self, sequences: Sequence[Tokens], types: Sequence[Tokens] | None = None
    ) -> Float64s:
        """(sequences, outputs). types: as in `Encoder.through`.

        Raises Invalid(`pass_overflow`), and as `Architecture.check_tokens`.
        """
        sizes = self._encoder.architecture
        for tokens in sequences:
            sizes.check_tokens(tokens)
        if types and max(map(max, types)) >= sizes.token_types:
            raise Invalid("tokens_malformed", f"the model has {sizes.token_types} token types")
        logits = np.empty((len(sequences), self._output.places[self._layout.output].stop))
        for batch in batches(sequences):
            states = self._encoder.through(
                [sequences[number] for number in batch],
                range(sizes.layers),
                types=None if types is None else [types[number] for number in batch],
            )
            tape, first = Tape(self._kernels), np.stack([own[0] for own in states])
            x = widened(self._inner(tape, Node(first)).value)
            x = np.where(x > 0, x, 0.0) if self._layout.has_relu else _tanh(x)
            logits[batch] = widened(self._output(tape, Node(x.astype(np.float32))).value)
        return logits + 0.0  # the sum turns -0.0 into 0.0


def sigmoid(x: Float64s) -> Float64s:
    return 1 / (1 + exp(-np.clip(x, -EXPONENT_MAX, EXPONENT_MAX)))


def softmax(logits: Float64s) -> Float64s:
    """Of each row."""
    powers = exp(np.maximum(logits - logits.max(axis=1, keepdims=True), -EXPONENT_MAX))
    totals = np.cumsum(powers, axis=1)[:, -1:]  # unlike `sum`, it has a defined order
    return powers / totals


def _tanh(x: Float64s) -> Float64s:
    return 2 * sigmoid(2 * x) - 1
