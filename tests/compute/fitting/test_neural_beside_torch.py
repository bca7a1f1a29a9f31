"""The neural learners take the steps that PyTorch, transformers and peft take."""

from dataclasses import replace

import numpy as np
import pytest

from compute.exact.quantize import ONE
from compute.fitting.neural import lora_gradients
from compute.fitting.neural.adamw import AdamW
from tests.compute.fitting.neural_cases import CASES, forge, last_state, plan_case, settings_of


@pytest.mark.parametrize("case", CASES)
def test_losses_gradients_and_weights_are_those_of_pytorch(case, tmp_path, monkeypatch):
    pytest.importorskip("peft", reason="it needs the extra `transformers`")
    from testnet.lab.bench.fit.twin import TorchTwin

    plan = plan_case(case, tmp_path, epochs=3, batch=8, rate="0.002")
    if not plan.options.base:
        plan = forge(plan, replace(settings_of(plan), dropout=0))
    twin, update, gradients = TorchTwin(plan), AdamW.update, []

    def note(optimizer, tensors, *rest):
        flat = np.concatenate(tensors, axis=None)
        gradients.append(flat / max(1, np.linalg.norm(flat)))
        update(optimizer, tensors, *rest)

    def compare(steps, loss):
        expected = twin.step(steps - 1)
        if loss is not None:
            assert loss == pytest.approx(expected, rel=1e-3)
        if steps <= 2:  # A head of zeros passes no gradient on in the first step.
            clipped = np.concatenate([tensor.grad.numpy() for tensor in twin.parameters], axis=None)
            assert np.linalg.norm(gradients[-1] - clipped) < 2e-4 * np.linalg.norm(clipped)

    monkeypatch.setattr(AdamW, "update", note)
    monkeypatch.setattr(lora_gradients, "MICRO_BATCH_TOKENS", 64)
    monkeypatch.setattr(lora_gradients, "LOGITS_MAX", 3 * 258)
    weights = np.frombuffer(last_state(plan, on_step=compare).result.parameters, "<i4") / ONE
    assert np.linalg.norm(weights - twin.best) < 5e-3 * np.linalg.norm(twin.best)
