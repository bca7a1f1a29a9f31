"""Embeds texts with a decoder: a vector is the final state of the last token."""

from collections.abc import Sequence
from typing import Any, cast

import numpy as np

from compute.exact.quantize import Float64s
from compute.exact.transformer.decoder import Decoder, DecoderNetwork, KeyValueCache
from compute.exact.transformer.encoder import POOLING_EPSILON
from compute.exact.transformer.layers import States, Tokens, batches


class LastTokenEncoder:
    """Its methods raise as those of `Decoder`. It needs version 2 of the exact pass, or a later."""

    def __init__(self, decoder: Decoder) -> None:
        self._decoder = Decoder(cast(DecoderNetwork, _WithoutHead(decoder.network)))

    def embed(self, sequences: Sequence[Tokens], normalizes: bool) -> Float64s:
        """For each sequence its vector: (sequences, width)."""
        decoder = self._decoder
        for tokens in sequences:
            decoder.architecture.check_tokens(tokens)
        vectors = np.empty((len(sequences), decoder.architecture.width))
        for batch in batches(sequences):
            chosen = [sequences[number] for number in batch]
            caches = [KeyValueCache(len(tokens)) for tokens in chosen]
            if len(batch) == 1:  # A long one is read in pieces.
                vectors[batch] = decoder.next_logits(chosen[0], caches[0])
            else:
                vectors[batch] = list(decoder.extend(chosen, caches, [1] * len(batch)))
        return (unit_length(vectors) if normalizes else vectors) + 0.0  # -0.0 becomes 0.0


def unit_length(x: Float64s) -> Float64s:
    """Divide by the Euclidean norm along the last axis. The squares are added in their order."""
    norms = np.sqrt((x * x).cumsum(axis=-1)[..., -1:])
    return np.asarray(x / np.maximum(norms, POOLING_EPSILON))


class _WithoutHead:
    """A network that gives its final states in place of logits."""

    def __init__(self, network: Any) -> None:
        self._network = network

    def __getattr__(self, name: str) -> Any:
        return getattr(self._network, name)

    def logits(self, x: States) -> States:
        return cast(States, self._network.final_states(x))
