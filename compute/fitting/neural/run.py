"""A neural training between two steps. Its result has the weights of the best validation."""

from collections.abc import Sequence
from typing import Final, Protocol

import numpy as np

from compute.exact.forward import score_rows
from compute.exact.layout import NamedShape
from compute.exact.quantize import Float32s, Int32s, Int64s, dequantize, quantize
from compute.exact.transformer.known import checked_kernels
from compute.fitting.formats import (
    CHECKPOINT_BYTES_MAX,
    FailureCause,
    FitResult,
    HeldScores,
    RowSplit,
    TrainingRecipe,
    blaming,
    demand,
)
from compute.fitting.matrices import ArrayReader
from compute.fitting.neural.adamw import AdamW, is_in_range
from compute.fitting.neural.schedule import DescentSettings, StepKind, StepSchedule
from compute.fitting.scores import score_constant, score_outputs
from compute.models.metrics import measure_chats
from p2p_aios.types.learning import Score
from p2p_aios.types.model import ModelSpec, Objective, check_model, count_classes, count_parameters
from p2p_aios.units import FIXED_ONE

WORK_PER_US: Final = 30_000
"""Multiplications that a usual core does in a microsecond, with all that lies between them."""
PARAMETER_WORK: Final = 40
"""What the optimizer costs for each parameter, in multiplications."""
_NO_LOSS: Final = 1 << 62
"""Larger than the sum of the losses of any rows."""
LabelledMatrix = tuple[Int32s, Int64s]


class TrainedNetwork(Protocol):
    """What differs between an MLP and a fine-tuning. Methods may raise Invalid(`pass_overflow`)."""

    spec: ModelSpec
    documents: tuple[bytes, ...]
    shapes: tuple[NamedShape, ...]

    def first_weights(self) -> Float32s: ...

    def gradients(
        self, tensors: Sequence[Float32s], x: Int32s, labels: Int64s, update: int, /
    ) -> tuple[float, list[Float32s]]:
        """Calculate the mean loss of these rows, and its gradient for each tensor."""

    def outputs(self, weights: Float32s, x: Int32s, *, is_test: bool) -> Int32s:
        """As `ModelFamily.outputs`: to the bit in the test, and else up to rounding."""


class NeuralRun:
    """A `LearnerRun`, for a recipe that has passed `check_training`."""

    is_done = False

    def __init__(
        self,
        recipe: TrainingRecipe,
        settings: DescentSettings,
        network: TrainedNetwork,
        rows: LabelledMatrix,
        step_us: int,
        checkpoint: bytes | None,
    ) -> None:
        """checkpoint: None at the start."""
        self._recipe, self._network, self.step_us = recipe, network, step_us
        self._x, self._labels = rows
        self._is_chat = network.spec.objective is Objective.CHAT
        self._schedule = StepSchedule(settings, recipe.rows, self._is_chat)
        demand(self._schedule.steps == recipe.steps, FailureCause.RECIPE)
        size, shape = count_parameters(network.spec), _tested_shape(network.spec, recipe.rows)
        if checkpoint is None:
            # The weights, both moments, and the best weights so far.
            self._vectors = np.zeros((4, size), np.float32)
            self._vectors[0] = network.first_weights()
            self._tested = np.zeros(shape, np.int32)
            self._best_loss, self._running_loss = _NO_LOSS, 0
        else:
            self._restore(ArrayReader(checkpoint, FailureCause.STATE), size, shape)
        self._weights, self._best = self._vectors[0], self._vectors[3]
        self._optimizer = AdamW(checked_kernels(), network.shapes, self._vectors[:3])

    def step(self, number: int) -> float | None:
        kind, place = self._schedule.locate(number)
        with np.errstate(all="ignore"), blaming(FailureCause.DIVERGED):
            if kind is StepKind.UPDATE:
                return self._update(place)
            if kind is StepKind.VALIDATE:
                self._validate(place)
            else:
                self._test(kind, place)
        return None

    def save(self) -> bytes:
        losses = np.array([self._best_loss, self._running_loss], "<u8")
        arrays = (losses, self._vectors.astype("<f4"), self._tested.astype("<i4"))
        return b"".join(array.tobytes() for array in arrays)

    def finish(self) -> FitResult:
        recipe, spec = self._recipe, self._network.spec
        if self._is_chat:
            test, baseline = map(_score_chats, self._tested)
        else:
            labels = self._labels[-recipe.rows.test :]
            test = score_outputs(recipe, spec.objective, self._tested[0], labels)
            baseline = score_constant(recipe, spec.objective, spec.layers[-1], self._labels)
        parameters = quantize(self._best).astype("<i4").tobytes()
        loss = self._best_loss // recipe.rows.validation
        return FitResult(spec, self._network.documents, parameters, loss, test, baseline)

    def _restore(self, reader: ArrayReader, size: int, tested_shape: tuple[int, ...]) -> None:
        self._best_loss, self._running_loss = reader.take("<u8", 2).tolist()
        self._vectors = reader.take("<f4", 4, size)
        self._tested = reader.take("<i4", *tested_shape)
        reader.end()
        demand(max(self._best_loss, self._running_loss) <= _NO_LOSS, FailureCause.STATE)
        demand(is_in_range(self._vectors) and self._vectors[2].min() >= 0, FailureCause.STATE)
        if self._is_chat:
            demand(self._tested.min() >= 0 and self._tested[..., 1].max() <= 1, FailureCause.STATE)

    def _update(self, update: int) -> float:
        schedule, optimizer = self._schedule, self._optimizer
        rows = schedule.batch(self._recipe.seed, update)
        x, labels = self._x[rows], self._labels[rows]
        loss, gradients = self._network.gradients(optimizer.tensors, x, labels, update)
        decay = schedule.settings.weight_decay / FIXED_ONE
        optimizer.update(gradients, update + 1, schedule.rate(update), decay)
        return loss

    def _validate(self, first: int) -> None:
        rows = self._schedule.scored(StepKind.VALIDATE, first)
        outputs = self._network.outputs(self._weights, self._x[rows], is_test=False)
        if self._is_chat:
            losses = outputs[:, 0].astype(np.int64)
        else:
            losses, _ = score_rows(self._network.spec.objective, outputs, self._labels[rows])
        self._running_loss += int(losses.sum())
        if first + len(outputs) == self._recipe.rows.validation:
            if self._running_loss <= self._best_loss:
                self._best_loss, self._best[:] = self._running_loss, self._weights
            self._running_loss = 0

    def _test(self, kind: StepKind, first: int) -> None:
        is_base = kind is StepKind.TEST_BASE
        weights = self._network.first_weights() if is_base else self._best
        x = self._x[self._schedule.scored(kind, first)]
        outputs = self._network.outputs(weights, x, is_test=True)
        self._tested[int(is_base), first : first + len(x)] = outputs


def check_training(recipe: TrainingRecipe, spec: ModelSpec, rows: LabelledMatrix) -> None:
    """Check a stranger's model and rows before any memory is taken. Raises TrainingFault."""
    x, labels = rows
    demand(count_checkpoint(spec, recipe.rows) <= CHECKPOINT_BYTES_MAX, FailureCause.TOO_LARGE)
    with blaming(FailureCause.RECIPE):
        check_model(spec)
    demand(x.shape == (recipe.rows.total, spec.layers[0]), FailureCause.ROWS)
    if classes := count_classes(spec):
        demand(labels.min() >= 0 and labels.max() < classes, FailureCause.ROWS)


def count_checkpoint(spec: ModelSpec, split: RowSplit) -> int:
    """Count the bytes of `NeuralRun.save`."""
    models, rows, outputs = _tested_shape(spec, split)
    return 16 + 16 * count_parameters(spec) + 4 * models * rows * outputs


def weigh_losses(
    objective: Objective, outputs: Float32s, labels: Int64s, shares: Float32s
) -> tuple[float, Float32s]:
    """Add the losses of rows, each times its share. Also returns the gradient of the outputs."""
    kernels = checked_kernels()
    if objective is Objective.REGRESSION:
        errors = outputs - dequantize(labels.astype(np.int32))[:, np.newaxis]
        losses, gradient = (errors * errors)[:, 0], errors + errors
    else:
        losses, gradient = kernels.cross_entropy(outputs, labels)
    gradient *= shares[:, np.newaxis]
    return kernels.dot(losses, shares), gradient


def _tested_shape(spec: ModelSpec, split: RowSplit) -> tuple[int, int, int]:
    """(models, test rows, outputs). Chats have a loss and a hit, of the model and of its base."""
    if spec.objective is Objective.CHAT:
        return 2, split.test, 2
    return 1, split.test, spec.layers[-1]


def _score_chats(outputs: Int32s) -> HeldScores:
    loss, correct = outputs.sum(axis=0, dtype=np.int64).tolist()
    score = Score(loss, correct, len(outputs))
    return HeldScores(score, measure_chats(score))
