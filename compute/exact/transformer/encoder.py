"""Embeds and classifies texts in batches, with a network of either version."""

from collections.abc import Sequence
from typing import Final, Protocol, Self

import numpy as np

from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.layers import States, Tokens, batches, finite, widened
from compute.exact.transformer.lora import LoraFactors
from p2p_aios.types.pretrained import Pooling

POOLING_EPSILON: Final = 1e-12


class EncoderNetwork(Protocol):
    """The weights and the arithmetic: `Bert` of either version."""

    architecture: Architecture

    def adapted(self, factors: LoraFactors) -> Self:
        """With these adapters. It shares the weights."""

    def embedded(self, sequences: Sequence[Tokens], types: Sequence[Tokens] = ()) -> States:
        """The states before the first layer. types: as in `Encoder.through`."""

    def run(self, x: States, lengths: Sequence[int], layers: range) -> States:
        """The states after these layers."""

    def sums(self, states: Sequence[States]) -> States:
        """Over the tokens of each sequence."""

    def normalized(self, x: Float64s) -> Float64s:
        """Each row, divided by its Euclidean norm."""

    def classify(self, states: Sequence[States], weight: Float64s, bias: Float64s) -> States:
        """As `Encoder.classify`."""


class Encoder:
    """Its methods raise Invalid(`pass_overflow`)."""

    def __init__(self, network: EncoderNetwork) -> None:
        self.network, self.architecture = network, network.architecture

    def adapted(self, factors: LoraFactors) -> "Encoder":
        return Encoder(self.network.adapted(factors))

    def embed(
        self, sequences: Sequence[Tokens], pooling: Pooling = Pooling.MEAN, normalizes: bool = True
    ) -> Float64s:
        """For each sequence, its pooled last layer, by default of length 1: (sequences, width).

        Raises as `Architecture.check_tokens`.
        """
        for tokens in sequences:
            self.architecture.check_tokens(tokens)
        layers = range(self.architecture.layers)
        sums = np.empty((len(sequences), self.architecture.width))
        for batch in batches(sequences):
            states = self.through([sequences[number] for number in batch], layers)
            if pooling is Pooling.MEAN:
                counts = 1 if normalizes else np.array([[len(own)] for own in states])
                sums[batch] = self.network.sums(states) / counts
            elif pooling is Pooling.MAX:
                sums[batch] = [own.max(0) for own in states]
            else:
                sums[batch] = [own[0 if pooling is Pooling.CLS else -1] for own in states]
        pooled = self.network.normalized(sums) if normalizes else sums
        return widened(pooled) + 0.0  # the sum turns -0.0 into 0.0

    def through(
        self,
        sequences: Sequence[Tokens],
        layers: range,
        states: Sequence[States] | None = None,
        types: Sequence[Tokens] | None = None,
    ) -> list[States]:
        """For each sequence its states after these layers: (tokens, width).

        states: those before them; None before the first layer. The tokens are not checked.
        types: for pairs of texts, the type of each token, below `Architecture.token_types`. A
        model without types ignores them. Version 1 takes none.
        """
        results: dict[int, States] = {}
        for batch in batches(sequences):
            lengths = [len(sequences[number]) for number in batch]
            if states is None:
                own_types = [types[number] for number in batch] if types else []
                x = self.network.embedded([sequences[number] for number in batch], own_types)
            else:
                x = np.concatenate([states[number] for number in batch])
            parts = np.split(finite(self.network.run(x, lengths, layers)), np.cumsum(lengths[:-1]))
            results |= zip(batch, parts, strict=True)
        return [results[number] for number in range(len(sequences))]

    def classify(self, states: Sequence[States], weight: Float64s, bias: Float64s) -> Float64s:
        """A linear head on the mean of the last states, with mean 0 and variance 1."""
        return widened(self.network.classify(states, weight, bias))
