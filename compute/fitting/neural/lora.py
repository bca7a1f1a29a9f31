"""Fine-tunes a pretrained encoder or decoder, as a model of the family `lora`."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import prod
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s, Int32s, Int64s, quantize
from compute.exact.token_rows import ANSWER
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.lora import linear_maps
from compute.fitting.formats import FailureCause, RowSplit, TrainingRecipe, blaming, demand
from compute.fitting.learner import PreparedRows, TrialSettings
from compute.fitting.matrices import read_matrix, write_matrix
from compute.fitting.neural.lora_gradients import LoraGradients, count_taped_layers
from compute.fitting.neural.run import (
    PARAMETER_WORK,
    WORK_PER_US,
    LabelledMatrix,
    NeuralRun,
    check_training,
    count_checkpoint,
)
from compute.fitting.neural.schedule import (
    SCORED_BATCHES,
    DescentSettings,
    StepSchedule,
    choose_epochs,
    choose_setting,
    parse_fixed,
)
from compute.fitting.options import FitOptions
from compute.fitting.parts import PART_MS
from compute.models.lora.recipe import LoraRecipe, adapted_maps
from compute.models.lora.scoring import LoraScorer, count_work
from compute.models.overtime import check_overtime
from compute.models.recipe import decode_recipe, encode_recipe
from compute.pretrained.api import Pretrained, find_base
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import require
from p2p_aios.system.idle import cache_while_used
from p2p_aios.types.model import ModelSpec, Objective

ARITHMETIC: Final = 2
USUAL_LAYERS: Final = 6
USUAL_UPDATES: Final = 200
VALIDATIONS: Final = 5
PRICED_ROWS: Final = 256
SCORED_CELLS_MAX: Final = 1 << 13
"""After so many tokens at most, scoring can be stopped. It changes no result."""
VALIDATED_OUTPUTS_MAX: Final = 1 << 26
"""Of all rows of one step. It bounds the memory, as the size of a state does for the test."""
_RATES: Final = {
    Objective.CLASSIFICATION: ("0.003", "0.001", "0.002", "0.004"),
    Objective.REGRESSION: ("0.001", "0.0003", "0.0005", "0.002"),
    Objective.CHAT: ("0.005", "0.001", "0.002", "0.01"),
}
_LAYER_US: Final = 1000
_TOKEN_WORK: Final = 1 << 15
"""What a token costs in a layer, however narrow that is."""
_open_scorer: Final = cache_while_used(1)(LoraScorer)
"""It keeps the base in memory for the next part."""


@dataclass(frozen=True, slots=True)
class LoraSettings:
    model: LoraRecipe
    descent: DescentSettings

    def count_step_us(self, split: RowSplit, row_work: int) -> int:
        work = min(self.descent.batch, split.train) * row_work + PARAMETER_WORK * self.model.size
        return _LAYER_US * (self.model.layers + 1) + work // WORK_PER_US


class LoraLearner:
    def write_rows(self, rows: PreparedRows) -> Sequence[bytes]:
        return write_matrix(rows.x, rows.labels)

    def read_rows(self, blobs: Sequence[bytes]) -> LabelledMatrix:
        return read_matrix(blobs)

    def choose(self, rows: PreparedRows, options: FitOptions, draw: int) -> TrialSettings:
        choose, split = partial(choose_setting, options.seed, draw), rows.split
        usual = decode_recipe(rows.documents[0])
        assert isinstance(usual, LoraRecipe)
        sizes = find_base(usual.base).architecture
        if (layers := options.lora_layers) is None:
            layers = min(choose("layers", (USUAL_LAYERS, 3, 12)), sizes.layers)
        rank = options.lora_rank or choose("rank", (16, 8, 32))
        model = replace(usual, layers=layers, maps=adapted_maps(sizes, layers))
        model = replace(model, arithmetic=ARITHMETIC, rank=rank, alpha=2 * rank)
        model.check()
        row_work = _count_row_work(model, sizes, rows.x)
        batch = options.batch or _choose_batch(model, split.train, row_work)
        epochs = choose_epochs(split.train, batch, USUAL_UPDATES, 2, 5 if model.is_chat else 10)
        descent = DescentSettings(
            options.epochs or epochs * choose("length", (2, 1, 4)) // 2,
            batch,
            parse_fixed(options.rate or choose("rate", _RATES[model.objective])),
            parse_fixed("0.01"),
            VALIDATIONS,
        )
        settings = LoraSettings(model, descent)
        return TrialSettings(
            schema.encode(settings),
            StepSchedule(descent, split, model.is_chat).steps,
            settings.count_step_us(split, row_work),
            count_checkpoint(_describe_model(model, sizes, rows.x), split),
        )

    def describe(self, settings: bytes) -> dict[str, str]:
        lora = schema.decode(LoraSettings, settings)
        sizes = {"LoRA layers": str(lora.model.layers), "LoRA rank": str(lora.model.rank)}
        return sizes | lora.descent.describe()

    def start(
        self,
        recipe: TrainingRecipe,
        rows: LabelledMatrix,
        base: Pretrained | None,
        steps: int,
        checkpoint: bytes,
    ) -> NeuralRun:
        pretrained, (x, _) = require(base, "the work of a fine-tuning names a base"), rows
        with blaming(FailureCause.RECIPE):
            settings = schema.decode(LoraSettings, recipe.settings)
            model, sizes = settings.model, pretrained.architecture
            demand(model.arithmetic == ARITHMETIC, FailureCause.RECIPE)
            model.check()
            model.check_fit(sizes)
        # Machines may know the same files under different names.
        demand(replace(pretrained.base, name=model.base.name) == model.base, FailureCause.RECIPE)
        demand(x.shape[1] == model.length, FailureCause.ROWS)
        spec = _describe_model(model, sizes, x)
        check_training(recipe, spec, rows)
        validated = min(SCORED_BATCHES * settings.descent.batch, recipe.rows.validation)
        demand(validated * model.outputs <= VALIDATED_OUTPUTS_MAX, FailureCause.TOO_LARGE)
        step_us = settings.count_step_us(recipe.rows, _count_row_work(model, sizes, x))
        network, saved = AdaptedNetwork(model, spec, pretrained), checkpoint if steps else None
        return NeuralRun(recipe, settings.descent, network, rows, step_us, saved)


class AdaptedNetwork:
    """A `TrainedNetwork`. Raises as `Pretrained.load`."""

    def __init__(self, model: LoraRecipe, spec: ModelSpec, pretrained: Pretrained) -> None:
        self.spec, self.shapes = spec, model.tensors
        self.documents: tuple[bytes, ...] = (encode_recipe(model),)
        self._scorer = _open_scorer(model, pretrained)
        self._gradients = LoraGradients(model, self._scorer.model)

    def first_weights(self) -> Float32s:
        return np.zeros(self.spec.size, np.float32)

    def gradients(
        self, tensors: Sequence[Float32s], x: Int32s, labels: Int64s, _update: int
    ) -> tuple[float, list[Float32s]]:
        return self._gradients.of_batch(tensors, x, labels)

    def outputs(self, weights: Float32s, x: Int32s, *, is_test: bool) -> Int32s:  # noqa: ARG002
        parameters, size, outputs = quantize(weights), SCORED_CELLS_MAX // x.shape[1], []
        for start in range(0, len(x), size):
            check_overtime()
            outputs.append(self._scorer.outputs(parameters, x[start : start + size], is_kept=False))
        return np.concatenate(outputs)


def _choose_batch(model: LoraRecipe, rows: int, row_work: int) -> int:
    """Few rows get small batches, and no step is longer than a part."""
    usual = 4 if model.is_chat else min(max(8, rows // 512 * 8), 32)
    return max(1, min(usual, 1000 * PART_MS * WORK_PER_US // row_work))


def _count_row_work(model: LoraRecipe, sizes: Architecture, x: Int32s) -> int:
    """The multiplications for a mean row, forward and backward."""
    weights = sum(map(prod, linear_maps(sizes, range(1)).values())) + _TOKEN_WORK
    factors = sum(model.rank * (2 * m.inputs + 3 * m.outputs) for m in model.maps)
    outputs = 3 * len(x) * model.outputs
    if model.is_chat:
        outputs = 2 * int(np.count_nonzero(x & ANSWER)) * sizes.vocabulary
    total = outputs * sizes.width
    lengths, counts = np.unique(np.count_nonzero(x, axis=1).clip(min=1), return_counts=True)
    for length, count in zip(lengths.tolist(), counts.tolist(), strict=True):
        repeated = max(0, model.layers - count_taped_layers(sizes, length))
        passes = sizes.layers + model.layers + repeated
        attention = 4 * length * sizes.heads * sizes.head_width
        total += count * length * (passes * (weights + attention) + factors)
    return total // len(x)


def _describe_model(model: LoraRecipe, sizes: Architecture, x: Int32s) -> ModelSpec:
    """With the price that scoring a usual row has in a learning task or an audit."""
    work = count_work(model, sizes, x[:PRICED_ROWS])
    frozen, adapted = (int(own.sum()) // len(own) for own in work)
    return model.describe(cid_of(encode_recipe(model)), min(adapted, 2**40), min(frozen, 2**48))


LEARNER: Final = LoraLearner()
