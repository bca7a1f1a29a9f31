"""Trains the head and the B of a fine-tuning, in float32. The frozen layers see each row once."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import numpy as np
import torch
from torch.nn import functional
from torch.nn.utils import parameters_to_vector, vector_to_parameters
from torch.nn.utils.rnn import pad_sequence

from compute.exact.quantize import Float32s, Float64s, Int32s, Int64s, dequantize, quantize
from compute.exact.token_rows import TokenRow, read_token_row
from compute.exact.transformer.layers import batches
from compute.models.local_data import LocalData
from compute.models.lora.network import LoraNetwork
from compute.models.lora.recipe import LoraRecipe
from compute.models.lora.scoring import FrozenStates
from compute.models.overtime import check_overtime
from compute.models.pytorch.loop import add_correction, make_optimizer
from compute.models.pytorch.running import open_device
from compute.models.scaffold import CorrectedSteps
from compute.pretrained.api import Pretrained
from compute.privacy.dp_sgd import DpSgd
from p2p_aios.types.model import Objective, TrainingPlan

STATE_BYTES_MAX: Final = 2 << 30
SORTED_STEPS: Final = 16
"""Without protection, the rows of so many steps are sorted by length. That saves padding."""


class LoraTrainer:
    """Only one thread at a time may use it. Raises Invalid(`device_missing`)."""

    def __init__(self, recipe: LoraRecipe, pretrained: Pretrained, device: str) -> None:
        self._recipe, self._vocabulary = recipe, pretrained.architecture.vocabulary
        self._device = open_device(device)
        self._network = LoraNetwork(recipe, pretrained, self._device)
        self._states = FrozenStates(self._freeze, STATE_BYTES_MAX // 4 // recipe.width)

    def train(
        self, plan: TrainingPlan, base: Int32s, data: LocalData, seed: bytes, dp_sgd: DpSgd | None
    ) -> Float32s:
        """Raises Unavailable(`training_too_slow`)."""
        network, rows = self._network, self._begin(base, data)
        step = self._step_of(make_optimizer(plan, network.trained), dp_sgd)
        random = np.random.default_rng(int.from_bytes(seed, "big"))
        # With protection, the length of one row must not move others into another step.
        lengths = None if dp_sgd is not None else np.array([len(row.tokens) for row in rows])
        with torch.enable_grad():
            for _ in range(plan.epochs):
                for batch in _draw_batches(random, len(rows), plan.batch, lengths):
                    step(self._parts([rows[n] for n in batch], data.y[batch]), len(batch))
        trained: Float32s = parameters_to_vector(network.parameters).detach().cpu().numpy()
        return trained

    def train_corrected(
        self, plan: TrainingPlan, steps: CorrectedSteps, base: Int32s, data: LocalData, seed: bytes
    ) -> Float32s:
        """As `CorrectedFamily.train_corrected`."""
        network, rows = self._network, self._begin(base, data)
        optimizer = make_optimizer(plan, network.trained)
        ends = np.cumsum([parameter.numel() for parameter in network.parameters])
        add_correction(optimizer, network.parameters, np.split(steps.correction, ends[:-1]))
        step = self._step_of(optimizer, None)
        with torch.enable_grad():
            for batch in steps.draw_batches(len(rows), plan.batch, seed):
                step(self._parts([rows[n] for n in batch], data.y[batch]), len(batch))
        trained: Float32s = parameters_to_vector(network.parameters).detach().cpu().numpy()
        return trained

    def sum_gradients(self, base: Int32s, data: LocalData, clip: float) -> Float64s:
        """As `GradientFamily.sum_gradients`."""
        from compute.models.pytorch.dp_sgd import sum_clipped

        network, parts = self._network, self._parts(self._begin(base, data), data.y)
        with torch.enable_grad():
            return sum_clipped(network.trained, self._mean_loss, network.parameters, parts, clip)

    def _begin(self, base: Int32s, data: LocalData) -> list[TokenRow]:
        rows = [read_token_row(quantize(cells), self._vocabulary) for cells in data.x]
        self._states.make_room(rows)
        vector_to_parameters(
            torch.tensor(dequantize(base), device=self._device), self._network.parameters
        )
        return rows

    def _step_of(self, optimizer: Any, dp_sgd: DpSgd | None) -> Any:
        module = self._network.trained
        if dp_sgd is not None:
            from compute.models.pytorch.dp_sgd import protected_step

            return protected_step(module, self._mean_loss, optimizer, dp_sgd)

        def step(parts: Iterator[tuple[Any, Any]], rows: int) -> None:
            optimizer.zero_grad()
            for x, y in parts:
                (self._mean_loss(module(x), y) * len(y) / rows).backward()
            optimizer.step()

        return step

    def _parts(self, rows: Sequence[TokenRow], labels: Any) -> Iterator[tuple[Any, Any]]:
        """Rows of similar length, few enough for the memory."""
        for numbers in batches([row.tokens.tolist() for row in rows]):
            check_overtime()
            part = [rows[number] for number in numbers]
            x = pad_sequence(self._states.of(part), batch_first=True)
            y = _following(part) if self._recipe.is_chat else labels[numbers]
            yield x.to(self._device), torch.from_numpy(y).to(self._device)

    def _mean_loss(self, result: Any, y: Any) -> Any:
        if self._recipe.objective is Objective.CLASSIFICATION:
            return functional.cross_entropy(result, y)
        if self._recipe.objective is Objective.REGRESSION:
            return functional.mse_loss(result[:, 0], y)
        counts = y >= 0
        shares = (counts / counts.sum(1, keepdim=True).clamp(min=1))[counts]
        logits = self._network.output(result[counts])
        return functional.cross_entropy(logits, y[counts], reduction="none") @ shares / len(y)

    def _freeze(self, rows: list[TokenRow]) -> list[Any]:
        """Each is (tokens, width + 1), as a `LayerStack` takes it."""
        network, tokens = self._network, [torch.from_numpy(row.tokens) for row in rows]
        ids = pad_sequence(tokens, batch_first=True, padding_value=-1).to(self._device)
        is_token = (ids >= 0)[..., None]
        with torch.no_grad():
            states = network.frozen(torch.cat([network.embed(ids.clamp(min=0)), is_token], -1))
        padded = torch.cat([states, is_token], -1).cpu()
        own = [x[: len(row.tokens)] for x, row in zip(padded, rows, strict=True)]
        return [x.clone() if self._recipe.layers else x.mean(0, keepdim=True) for x in own]


def _draw_batches(
    random: np.random.Generator, rows: int, batch: int, lengths: Int64s | None
) -> list[Int64s]:
    """Each row once, in steps of nearly equal size."""
    order = random.permutation(rows)
    if lengths is not None:
        order = order[np.lexsort((lengths[order], np.arange(rows) // (SORTED_STEPS * batch)))]
    steps = np.array_split(order, -(-rows // batch))
    return [steps[number] for number in random.permutation(len(steps))]


def _following(rows: Sequence[TokenRow]) -> Int64s:
    """For each place the next token if it is of an answer, and else -1."""
    y = np.full((len(rows), max(len(row.tokens) for row in rows)), -1)
    for own, row in zip(y, rows, strict=True):
        own[row.answers - 1] = row.tokens[row.answers]
    return y
