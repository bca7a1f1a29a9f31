"""Exact outputs and scores of fine-tuned models, and the work that they take.

A round asks for many models on the same rows. So the frozen layers are calculated once for each
row, and each model once for each row. Rows do not affect each other, so this changes no result.
"""

import threading
from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from hashlib import sha256
from math import prod
from typing import Final

import numpy as np

from compute.exact.forward import fixed_outputs
from compute.exact.quantize import INT32_MAX, ONE, Float64s, Int32s, Int64s
from compute.exact.token_rows import TokenRow, read_token_row
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.decoder import Decoder, shared_length
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.lora import linear_maps
from compute.models.lora.recipe import HEAD, LoraRecipe
from compute.pretrained.api import Pretrained
from p2p_aios.errors import Invalid

STATE_BYTES_MAX: Final = 512 << 20
MODELS_MAX: Final = 32
"""Models whose outputs are kept."""
PART_CELLS_MAX: Final = 1 << 22
"""Most values in the states of rows that are calculated together."""
FREE_TOKENS_MAX: Final = 64
"""Of what all chats begin with. It is calculated again for each part, so more would cost much."""
_ATTENTION_WORK: Final = 8
"""For each pair of tokens and each unit of width: small products, and the softmax."""
_CALL_WORK: Final = 1 << 20
"""What a row costs in a layer, however small both are."""


class FrozenStates[S]:
    """The states of rows after the frozen layers, as far as memory is left for them."""

    def __init__(self, calculate: Callable[[list[TokenRow]], list[S]], tokens_max: int) -> None:
        self._calculate, self._tokens_max = calculate, tokens_max
        self._kept: dict[bytes, S] = {}
        self._tokens = 0

    def make_room(self, rows: Sequence[TokenRow]) -> None:
        """Forget all if other rows have filled the memory."""
        if self._tokens >= self._tokens_max and self._kept.keys().isdisjoint(map(_key, rows)):
            self._kept, self._tokens = {}, 0

    def of(self, rows: Sequence[TokenRow]) -> list[S]:
        new = {key: row for row in rows if (key := _key(row)) not in self._kept}
        states = dict(zip(new, self._calculate([*new.values()]), strict=True)) if new else {}
        if self._tokens < self._tokens_max:
            self._kept |= states
            self._tokens += sum(len(row.tokens) for row in new.values())
        return [states[key] if key in states else self._kept[key] for key in map(_key, rows)]


class LoraScorer:
    """Threads take turns. Raises as `Pretrained.load`."""

    def __init__(self, recipe: LoraRecipe, pretrained: Pretrained) -> None:
        sizes = pretrained.architecture
        self._recipe, self._sizes = recipe, sizes
        self.model = (
            pretrained.load(Decoder, recipe.arithmetic)
            if recipe.is_chat
            else pretrained.load(Encoder, recipe.arithmetic)
        )
        self._adapted = range(sizes.layers - recipe.layers, sizes.layers)
        self._states = FrozenStates(self._freeze, STATE_BYTES_MAX // 8 // sizes.width)
        self._outputs: OrderedDict[bytes, dict[bytes, Int32s]] = OrderedDict()
        self._turn = threading.Lock()

    def outputs(self, parameters: Int32s, x: Int32s, *, is_kept: bool) -> Int32s:
        """(rows, outputs). A chat has two: its loss, and 1 if it is correct.

        is_kept: whether these are test rows, which will come again.
        """
        keys = [cells.tobytes() for cells in x]
        with self._turn:
            known = self._known_of(parameters) if is_kept else {}
            if new := {key: cells for key, cells in zip(keys, x, strict=True) if key not in known}:
                rows = [read_token_row(cells, self._sizes.vocabulary) for cells in new.values()]
                run = self._score(parameters, rows) if is_kept else self._run(parameters, rows)
                known |= zip(new, run, strict=True)
            outputs = np.stack([known[key] for key in keys])
            if len(known) * max(x.shape[1], outputs.shape[1]) > PART_CELLS_MAX:
                known.clear()
            return outputs

    def _known_of(self, parameters: Int32s) -> dict[bytes, Int32s]:
        key = sha256(parameters.tobytes()).digest()
        self._outputs[key] = self._outputs.pop(key, {})
        if len(self._outputs) > MODELS_MAX:
            self._outputs.popitem(last=False)
        return self._outputs[key]

    def _score(self, parameters: Int32s, rows: list[TokenRow]) -> list[Int32s]:
        """An update that makes float32 overflow must not end the task. So such a row gets the
        highest loss of a chat, or the outputs of a head that knows nothing."""
        try:
            return list(self._run(parameters, rows, is_kept=True))
        except Invalid:
            if self._recipe.arithmetic == 1:
                raise
        if len(rows) > 1:
            return [self._score(parameters, [row])[0] for row in rows]
        if self._recipe.is_chat:
            return [np.array([INT32_MAX, 0], np.int32)]
        return [np.zeros(self._recipe.outputs, np.int32)]

    def _run(
        self, parameters: Int32s, rows: list[TokenRow], is_kept: bool = False
    ) -> Iterator[Int32s]:
        recipe = self._recipe
        model, trained = self.model.adapted(recipe.factors(parameters)), recipe.split(parameters)
        if is_kept:
            self._states.make_room(rows)
        for part in _parts(rows, PART_CELLS_MAX // self._sizes.width):
            frozen = self._states.of(part) if is_kept else self._freeze(part)
            states = model.through([row.tokens.tolist() for row in part], self._adapted, frozen)
            if isinstance(model, Decoder):
                yield from _judge_answers(model, part, states)
            else:
                outputs = model.classify(states, *(trained[name] for name in HEAD))
                yield from fixed_outputs(recipe.objective, outputs)

    def _freeze(self, rows: list[TokenRow]) -> list[Float64s]:
        sequences = [row.tokens.tolist() for row in rows]
        return self.model.through(sequences, range(self._adapted.start))


def count_work(recipe: LoraRecipe, sizes: Architecture, x: Int32s) -> tuple[Int64s, Int64s]:
    """The multiplications for each row: in the frozen layers, and in the rest of a model."""
    rows = [read_token_row(cells, sizes.vocabulary) for cells in x]
    lengths = np.array([len(row.tokens) for row in rows])
    shared = shared_length([row.tokens.tolist() for row in rows]) if recipe.is_chat else 0
    tokens = lengths - min(shared, FREE_TOKENS_MAX)
    weights = sum(map(prod, linear_maps(sizes, range(1)).values()))
    attention = _ATTENTION_WORK * sizes.heads * sizes.head_width * lengths
    layer = tokens * (weights + attention) + _CALL_WORK
    factors = sum(recipe.rank * (m.inputs + m.outputs) for m in recipe.maps)
    answers = np.array([len(row.answers) for row in rows])
    outputs = answers * sizes.vocabulary if recipe.is_chat else recipe.outputs
    rest = recipe.layers * layer + tokens * factors + outputs * sizes.width + _CALL_WORK
    return (sizes.layers - recipe.layers) * layer, rest


def _judge_answers(
    decoder: Decoder, rows: Sequence[TokenRow], states: Sequence[Float64s]
) -> Iterator[Int32s]:
    before = [own[row.answers - 1] for row, own in zip(rows, states, strict=True)]
    following = np.concatenate([row.tokens[row.answers] for row in rows])
    losses, hits = decoder.judge(np.concatenate(before), following)
    # As integers, their sum does not depend on the order.
    fixed = np.rint(losses * ONE).clip(0, INT32_MAX).astype(np.int64)
    ends = np.cumsum([len(row.answers) for row in rows])[:-1]
    for loss, hit in zip(np.split(fixed, ends), np.split(hits, ends), strict=True):
        yield np.array([loss.sum() // max(1, len(loss)), len(hit) and hit.all()], np.int32)


def _parts(rows: Sequence[TokenRow], tokens_max: int) -> Iterator[list[TokenRow]]:
    part: list[TokenRow] = []
    tokens = 0
    for row in rows:
        if part and tokens + len(row.tokens) > tokens_max:
            yield part
            part, tokens = [], 0
        part.append(row)
        tokens += len(row.tokens)
    yield part


def _key(row: TokenRow) -> bytes:
    return row.tokens.tobytes()
