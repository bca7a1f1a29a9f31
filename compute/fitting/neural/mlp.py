"""Trains an MLP with ReLU and dropout, as a model of the family `dense`."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Final

import numpy as np

from compute.exact.float32.tape import Node, Tape
from compute.exact.forward import fixed_outputs
from compute.exact.quantize import Float32s, Int32s, Int64s, dequantize, quantize
from compute.exact.transformer.known import checked_kernels
from compute.features.document import outputs_of
from compute.fitting.formats import FailureCause, RowSplit, TrainingRecipe, blaming, demand
from compute.fitting.learner import PreparedRows, TrialSettings
from compute.fitting.matrices import read_matrix, write_matrix
from compute.fitting.neural.adamw import FIXED_RANGE, split_tensors
from compute.fitting.neural.run import (
    PARAMETER_WORK,
    WORK_PER_US,
    LabelledMatrix,
    NeuralRun,
    check_training,
    count_checkpoint,
    weigh_losses,
)
from compute.fitting.neural.schedule import (
    DescentSettings,
    StepSchedule,
    choose_epochs,
    choose_setting,
    draw_bytes,
    parse_fixed,
)
from compute.fitting.options import FitOptions
from compute.models.dense import DenseFamily
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range
from p2p_aios.errors import Invalid, require
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, check_model, count_parameters

BATCH_CELLS_MAX: Final = 1 << 25
"""Of the activations of all layers."""
FIRST_WEIGHTS_MAX: Final = 1 << 20
"""For very many inputs, the first hidden layer is narrower by default."""
USUAL_UPDATES: Final = 4000
VALIDATIONS: Final = 20
_LAYER_US: Final = 100
_CELL_WORK: Final = 100


@dataclass(frozen=True, slots=True)
class MlpSettings:
    model: ModelSpec
    descent: DescentSettings
    dropout: Annotated[int, Range(0, 255)]
    """So many of 256 hidden values become zero."""

    def count_cells(self, split: RowSplit) -> int:
        return min(self.descent.batch, split.train) * sum(self.model.layers)

    def count_step_us(self, split: RowSplit) -> int:
        """An update has three products in each layer, but the inputs need no gradient."""
        size, layers = count_parameters(self.model), self.model.layers
        products = min(self.descent.batch, split.train) * (3 * size - layers[0] * layers[1])
        work = products + PARAMETER_WORK * size + _CELL_WORK * self.count_cells(split)
        return _LAYER_US * (len(layers) - 1) + work // WORK_PER_US


class MlpLearner:
    def write_rows(self, rows: PreparedRows) -> Sequence[bytes]:
        return write_matrix(rows.x, rows.labels)

    def read_rows(self, blobs: Sequence[bytes]) -> LabelledMatrix:
        return read_matrix(blobs)

    def choose(self, rows: PreparedRows, options: FitOptions, draw: int) -> TrialSettings:
        choose = partial(choose_setting, options.seed, draw)
        split, inputs = rows.split, rows.x.shape[1]
        outputs, objective = outputs_of(rows.features)
        width = min(choose("width", (256, 64, 128, 512)), FIRST_WEIGHTS_MAX // inputs)
        hidden = options.hidden or (width, width // 2, width // 2)[: choose("depth", (2, 1, 3))]
        model = ModelSpec(ModelKind.MLP, (inputs, *hidden, outputs), objective=objective)
        check_model(model)
        batch = options.batch or min(max(16, split.train // 256 * 8), 128)
        epochs = choose_epochs(split.train, batch, USUAL_UPDATES, 10, 60)
        descent = DescentSettings(
            options.epochs or epochs * choose("length", (2, 1, 4)) // 2,
            batch,
            parse_fixed(options.rate or choose("rate", ("0.002", "0.0005", "0.001", "0.005"))),
            parse_fixed(choose("decay", ("0.1", "0.01", "1"))),
            VALIDATIONS,
        )
        settings = MlpSettings(model, descent, choose("dropout", (32, 0, 64, 96)))
        if settings.count_cells(split) > BATCH_CELLS_MAX:
            most = BATCH_CELLS_MAX // sum(model.layers)
            raise Invalid("training_too_large", f"these layers allow a --batch of at most {most:,}")
        return TrialSettings(
            schema.encode(settings),
            StepSchedule(descent, split, tests_base=False).steps,
            settings.count_step_us(split),
            count_checkpoint(model, split),
        )

    def describe(self, settings: bytes) -> dict[str, str]:
        mlp = schema.decode(MlpSettings, settings)
        hidden = ",".join(map(str, mlp.model.layers[1:-1]))
        return {"hidden": hidden, "dropout": f"{mlp.dropout / 256:g}", **mlp.descent.describe()}

    def start(
        self,
        recipe: TrainingRecipe,
        rows: LabelledMatrix,
        _base: object,
        steps: int,
        checkpoint: bytes,
    ) -> NeuralRun:
        with blaming(FailureCause.RECIPE):
            settings = schema.decode(MlpSettings, recipe.settings)
        model = settings.model
        usual = ModelSpec(ModelKind.MLP, model.layers, Activation.RELU, objective=model.objective)
        demand(model == usual, FailureCause.RECIPE)
        check_training(recipe, model, rows)
        demand(settings.count_cells(recipe.rows) <= BATCH_CELLS_MAX, FailureCause.TOO_LARGE)
        network, step_us = MlpNetwork(settings, recipe.seed), settings.count_step_us(recipe.rows)
        saved = checkpoint if steps else None
        return NeuralRun(recipe, settings.descent, network, rows, step_us, saved)


class MlpNetwork:
    """A `TrainedNetwork`."""

    documents: tuple[bytes, ...] = ()

    def __init__(self, settings: MlpSettings, seed: int) -> None:
        self._family = DenseFamily(settings.model)
        self.spec, self.shapes = settings.model, self._family.tensors()
        self._dropout, self._seed = settings.dropout, seed

    def first_weights(self) -> Float32s:
        """Half of the family's, which comes near the default of PyTorch."""
        return dequantize(self._family.initial(self._seed.to_bytes(4)) // 2)

    def gradients(
        self, tensors: Sequence[Float32s], x: Int32s, labels: Int64s, update: int
    ) -> tuple[float, list[Float32s]]:
        tape = Tape(checked_kernels())
        nodes = [Node(tensor, is_trained=True) for tensor in tensors]
        outputs = self._forward(tape, nodes, x, update)
        shares = np.full(len(x), 1 / len(x), np.float32)
        loss, gradient = weigh_losses(self.spec.objective, outputs.value, labels, shares)
        tape.backward(outputs, gradient)
        return loss, [require(node.gradient, "each tensor is used") for node in nodes]

    def outputs(self, weights: Float32s, x: Int32s, *, is_test: bool) -> Int32s:
        """The family's integers take several times as long, so validations use float32."""
        if is_test:
            return self._family.outputs(quantize(weights), x)
        nodes = [Node(tensor) for tensor in split_tensors(weights, self.shapes)]
        outputs = self._forward(Tape(checked_kernels()), nodes, x, None)
        return fixed_outputs(self.spec.objective, outputs.value.astype(np.float64))

    def _forward(self, tape: Tape, nodes: Sequence[Node], x: Int32s, update: int | None) -> Node:
        """update: None for no dropout."""
        z = Node(dequantize(x))
        for layer, (weight, bias) in enumerate(zip(nodes[::2], nodes[1::2], strict=True)):
            if layer:
                z = tape.relu(z)
                if self._dropout and update is not None:
                    z = tape.scale(z, self._dropout_mask(z.value, update, layer))
            z = tape.linear(z, weight, bias)
            # Fixed point saturates. The gradient passes unchanged, so that a value can come back.
            z.value.clip(-FIXED_RANGE, FIXED_RANGE, out=z.value)
        return z

    def _dropout_mask(self, values: Float32s, update: int, layer: int) -> Float32s:
        drawn = draw_bytes(values.size, "dropout", self._seed, update, layer)
        is_kept = np.frombuffer(drawn, np.uint8).reshape(values.shape) >= self._dropout
        return is_kept.astype(np.float32) * np.float32(256 / (256 - self._dropout))


LEARNER: Final = MlpLearner()
