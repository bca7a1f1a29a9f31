"""The gradients of a fine-tuning, in memory that does not grow with the batch.

A batch is divided into micro-batches, and the logits of chats into slices. For long texts, the
layers are divided too, and calculated again on the way back (gradient checkpointing).
"""

from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import Final

import numpy as np

from compute.exact.float32.tape import Node, Tape, constant
from compute.exact.quantize import Float32s, Int32s, Int64s
from compute.exact.token_rows import TokenRow, read_token_row
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.bert import Bert
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.frozen import Adapters
from compute.exact.transformer.known import checked_kernels
from compute.exact.transformer.planned import PlannedNetwork
from compute.fitting.neural.run import weigh_losses
from compute.models.lora.recipe import LoraRecipe, frozen_factors
from compute.models.overtime import check_overtime
from p2p_aios.errors import require
from p2p_aios.types.model import Objective

# These two fix the order of sums, and so the bits of a state.
MICRO_BATCH_TOKENS: Final = 512
LOGITS_MAX: Final = 1 << 23
TAPE_CELLS_MAX: Final = 1 << 27
"""About so many values are kept for the way back, but at least those of one layer."""


class LoraGradients:
    def __init__(self, recipe: LoraRecipe, model: Encoder | Decoder) -> None:
        assert isinstance(model.network, Bert | PlannedNetwork)
        self._recipe, self._model, self._network = recipe, model, model.network
        self._frozen = {name: constant(a) for name, a in frozen_factors(recipe).items()}

    def of_batch(
        self, tensors: Sequence[Float32s], x: Int32s, labels: Int64s
    ) -> tuple[float, list[Float32s]]:
        """As `TrainedNetwork.gradients`. Raises as `check_overtime`."""
        rows = [read_token_row(cells, self._model.architecture.vocabulary) for cells in x]
        nodes, loss = [Node(tensor, is_trained=True) for tensor in tensors], 0.0
        for own in _micro_batches(rows):
            loss += self._accumulate(nodes, rows[own], labels[own], 1 / len(rows))
        return loss, [require(node.gradient, "each tensor is used") for node in nodes]

    def _accumulate(
        self, nodes: Sequence[Node], rows: Sequence[TokenRow], labels: Int64s, share: float
    ) -> float:
        """Add to the gradients of the nodes. share: of each row in the loss of the batch."""
        check_overtime()
        sizes, lengths = self._model.architecture, [len(row.tokens) for row in rows]
        first, size = sizes.layers - self._recipe.layers, count_taped_layers(sizes, sum(lengths))
        ends = [first, *reversed(range(sizes.layers - size, first, -size)), sizes.layers]
        *earlier, last = (range(start, end) for start, end in pairwise(ends))
        tape = Tape(checked_kernels())

        def forward(states: Node, layers: range, tensors: Sequence[Node]) -> Node:
            check_overtime()
            adapters = self._adapters(tape, tensors)
            return self._network.forward(tape, states, lengths, layers, adapters)

        frozen = self._model.through([row.tokens.tolist() for row in rows], range(first))
        states, constants = [Node(np.concatenate(frozen))], [Node(node.value) for node in nodes]
        for layers in earlier:
            after = forward(Node(states[-1].value), layers, constants)
            states.append(Node(after.value, is_trained=True))
        result = forward(states[-1], last, nodes)
        if isinstance(self._network, PlannedNetwork):
            loss, gradient = _weigh_answers(self._network, result.value, rows, share)
        else:
            result = self._network.head(tape, result, lengths, *nodes[-2:])
            shares = np.full(len(rows), share, np.float32)
            loss, gradient = weigh_losses(self._recipe.objective, result.value, labels, shares)
        tape.backward(result, gradient)
        for layers in reversed(earlier):
            gradient = require(states.pop().gradient, "the later layers have passed it on")
            tape.backward(forward(states[-1], layers, nodes), gradient)
        return loss

    def _adapters(self, tape: Tape, nodes: Sequence[Node]) -> Adapters:
        scale = self._recipe.alpha / self._recipe.rank
        pairs = zip(self._frozen.items(), nodes, strict=False)  # An encoder's head follows.
        return {name: (a, tape.scale(b, scale)) for (name, a), b in pairs}


def count_taped_layers(sizes: Architecture, tokens: int) -> int:
    """Count the layers that fit on one tape."""
    return max(1, TAPE_CELLS_MAX // (tokens * (10 * sizes.width + 3 * sizes.inner)))


def _micro_batches(rows: Sequence[TokenRow]) -> list[slice]:
    """Runs of whole rows, with similar numbers of tokens."""
    *starts, total = accumulate((len(row.tokens) for row in rows), initial=0)
    count = -(-total // MICRO_BATCH_TOKENS)
    _, firsts = np.unique([start * count // total for start in starts], return_index=True)
    return [slice(*ends) for ends in pairwise([*firsts.tolist(), len(rows)])]


def _weigh_answers(
    network: PlannedNetwork, states: Float32s, rows: Sequence[TokenRow], share: float
) -> tuple[float, Float32s]:
    """The loss, and the gradient of the last states. Each chat counts alike, as in its score."""
    starts = accumulate((len(row.tokens) for row in rows[:-1]), initial=0)
    pairs = zip(starts, rows, strict=True)
    places = np.concatenate([start + row.answers - 1 for start, row in pairs])
    following = np.concatenate([row.tokens[row.answers] for row in rows])
    counts = [len(row.answers) for row in rows]
    shares = (share / np.repeat(counts, counts)).astype(np.float32)
    tape, size = Tape(checked_kernels()), LOGITS_MAX // network.architecture.vocabulary
    total, gradient = 0.0, np.zeros_like(states)
    for start in range(0, len(places), size):
        check_overtime()
        own = slice(start, start + size)
        before = Node(states[places[own]], is_trained=True)
        logits = network.head(tape, before)
        loss, d_logits = weigh_losses(Objective.CHAT, logits.value, following[own], shares[own])
        tape.backward(logits, d_logits)
        gradient[places[own]] = before.gradient
        total += loss
    return total, gradient
