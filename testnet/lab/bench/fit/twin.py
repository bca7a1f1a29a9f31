"""The recipe of a neural training in PyTorch float32, and in transformers with peft.

It has the same first weights, frozen factors, batches, rates and validations. Only the masks of
dropout are PyTorch's own. It runs eagerly, with fused AdamW.
"""

import math
from itertools import pairwise
from typing import Any, Final

import numpy as np
import peft
import torch
from torch.nn import functional
from torch.nn.utils import clip_grad_norm_, parameters_to_vector, vector_to_parameters
from torch.nn.utils.rnn import pad_sequence

from compute.exact.quantize import Float32s, Int32s, Int64s, dequantize
from compute.exact.token_rows import TokenRow, read_token_row
from compute.exact.transformer.encoder import POOLING_EPSILON
from compute.fitting.api import FitPlan, LearnerKind
from compute.fitting.matrices import read_matrix
from compute.fitting.neural.adamw import GRADIENT_NORM_MAX
from compute.fitting.neural.lora import LoraSettings
from compute.fitting.neural.mlp import MlpNetwork, MlpSettings
from compute.fitting.neural.schedule import StepKind, StepSchedule
from compute.models.lora.recipe import frozen_factors
from compute.pretrained.api import find_base
from p2p_aios.codec import schema
from p2p_aios.types.model import Objective
from p2p_aios.units import FIXED_ONE
from testnet.lab.bench.learning.transformer import load_peer

PADDING_MAX: Final = 64
"""A batch is sorted by length, and divided so that no group has more tokens of padding."""


class TorchMlp:
    def __init__(self, settings: MlpSettings, seed: int) -> None:
        self.settings, layers = settings, []
        for inputs, outputs in pairwise(settings.model.layers):
            dropout = torch.nn.Dropout(settings.dropout / 256)
            layers += [torch.nn.Linear(inputs, outputs), torch.nn.ReLU(), dropout]
        self._module = torch.nn.Sequential(*layers[:-2])
        self.parameters = list(self._module.parameters())
        first = MlpNetwork(settings, seed).first_weights()
        vector_to_parameters(torch.tensor(first), self.parameters)

    def prepare(self, x: Int32s) -> Any:
        return dequantize(x)

    def outputs(self, x: Any) -> Any:
        if self._module.training != torch.is_grad_enabled():
            self._module.train(torch.is_grad_enabled())
        return self._module(torch.from_numpy(x))


class TorchLora:
    def __init__(self, settings: LoraSettings) -> None:
        self.settings, model = settings, settings.model
        kind = "AutoModelForCausalLM" if model.is_chat else "AutoModel"
        self._whole = load_peer(kind, find_base(model.base)).requires_grad_(False)
        self.parameters = []
        if names := [adapted.name for adapted in model.maps]:
            config = peft.LoraConfig(r=model.rank, lora_alpha=model.alpha, target_modules=names)
            peft.inject_adapter_in_model(config, self._whole)
        for name, a in frozen_factors(model).items():
            adapted = self._whole.get_submodule(name)
            adapted.lora_A["default"].weight.requires_grad_(False).copy_(torch.from_numpy(a))
            self.parameters.append(adapted.lora_B["default"].weight)
        for tensor in model.tensors[len(names) :]:
            self.parameters.append(torch.zeros(tensor.shape, requires_grad=True))

    def prepare(self, x: Int32s) -> Any:
        return np.array([read_token_row(cells, self._whole.config.vocab_size) for cells in x])

    def outputs(self, rows: Any) -> Any:
        """For chats: their losses."""
        lengths = [len(row.tokens) for row in rows]
        order = np.argsort(lengths)
        groups: list[list[TokenRow]] = [[]]
        for row in rows[order]:
            if sum(len(row.tokens) - len(other.tokens) for other in groups[-1]) > PADDING_MAX:
                groups.append([])
            groups[-1].append(row)
        forward = self._chat_losses if self.settings.model.is_chat else self._classify
        return torch.cat([forward(group) for group in groups])[np.argsort(order)]

    def _classify(self, rows: list[TokenRow]) -> Any:
        ids = _pad(rows)
        is_token = ids >= 0
        states = self._whole(ids.clamp(min=0), attention_mask=is_token).last_hidden_state
        means = (states * is_token[..., None]).sum(1) / is_token.sum(1, keepdim=True)
        pooled = functional.layer_norm(means, means.shape[1:], eps=POOLING_EPSILON)
        return functional.linear(pooled, *self.parameters[-2:])

    def _chat_losses(self, rows: list[TokenRow]) -> Any:
        """Like AIOS, it calculates logits only for the answers."""
        ids, counts = _pad(rows), [len(row.answers) for row in rows]
        states = self._whole.model(ids.clamp(min=0), use_cache=False).last_hidden_state
        chats = np.repeat(range(len(rows)), counts)
        places = np.concatenate([row.answers for row in rows])
        logits = self._whole.lm_head(states[chats, places - 1])
        losses = functional.cross_entropy(logits, ids[chats, places], reduction="none")
        return torch.stack([own.mean() for own in losses.split(counts)])


class TorchTwin:
    """Takes the steps of the first trial of a plan."""

    def __init__(self, plan: FitPlan) -> None:
        recipe, inputs = plan.trials[0].recipe, plan.trials[0].work.inputs
        torch.manual_seed(recipe.seed)
        self._network: TorchMlp | TorchLora
        if recipe.learner is LearnerKind.MLP:
            self._network = TorchMlp(schema.decode(MlpSettings, recipe.settings), recipe.seed)
        else:
            self._network = TorchLora(schema.decode(LoraSettings, recipe.settings))
        settings, self.parameters = self._network.settings, self._network.parameters
        self._recipe, self._objective = recipe, settings.model.objective
        x, self._labels = read_matrix([plan.blobs[cid] for cid in inputs])
        self._x = self._network.prepare(x)
        is_chat = self._objective is Objective.CHAT
        self._schedule = StepSchedule(settings.descent, recipe.rows, is_chat)
        decay = settings.descent.weight_decay / FIXED_ONE
        self._optimizer = torch.optim.AdamW(self.parameters, weight_decay=decay, fused=True)
        self._first = self.best = self._copy_weights()
        self._best_loss, self._running_loss = math.inf, 0.0

    def step(self, number: int) -> float:
        """Returns the mean loss of its rows."""
        kind, place = self._schedule.locate(number)
        if kind is StepKind.UPDATE:
            return self._update(place)
        if kind is not StepKind.VALIDATE and not place:
            self._load_weights(self.best if kind is StepKind.TEST else self._first)
        rows = self._schedule.scored(kind, place)
        with torch.no_grad():
            loss, count = float(self._mean_loss(rows)), rows.stop - rows.start
        if kind is StepKind.VALIDATE:
            self._running_loss += loss * count
            if place + count == self._recipe.rows.validation:
                if self._running_loss <= self._best_loss:
                    self._best_loss, self.best = self._running_loss, self._copy_weights()
                self._running_loss = 0.0
        return loss

    def outputs(self, x: Int32s) -> Float32s:
        with torch.no_grad():
            return np.asarray(self._network.outputs(self._network.prepare(x)))

    def _update(self, update: int) -> float:
        self._optimizer.zero_grad()
        loss = self._mean_loss(self._schedule.batch(self._recipe.seed, update))
        loss.backward()
        clip_grad_norm_(self.parameters, GRADIENT_NORM_MAX, foreach=True)
        self._optimizer.param_groups[0]["lr"] = self._schedule.rate(update)
        self._optimizer.step()
        return float(loss.detach())

    def _mean_loss(self, rows: Int64s | slice) -> Any:
        outputs, labels = self._network.outputs(self._x[rows]), self._labels[rows]
        if self._objective is Objective.CLASSIFICATION:
            return functional.cross_entropy(outputs, torch.from_numpy(labels))
        if self._objective is Objective.REGRESSION:
            targets = torch.from_numpy(dequantize(labels.astype(np.int32)))
            return functional.mse_loss(outputs[:, 0], targets)
        return outputs.mean()

    def _copy_weights(self) -> Float32s:
        return np.asarray(parameters_to_vector(self.parameters).detach())

    def _load_weights(self, weights: Float32s) -> None:
        vector_to_parameters(torch.tensor(weights), self.parameters)


def _pad(rows: list[TokenRow]) -> Any:
    tokens = [torch.from_numpy(row.tokens) for row in rows]
    return pad_sequence(tokens, batch_first=True, padding_value=-1)
