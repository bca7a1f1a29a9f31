"""A chat whose values exceed float32 harms no other one, in a hub or before a panel."""

import numpy as np
import pyarrow as pa
import pytest
from safetensors.numpy import load_file, save_file

from compute.answers.api import Engine
from compute.exact.quantize import INT32_MAX, quantize
from compute.features.api import transform
from compute.models.lora.recipe import LoraRecipe
from compute.models.lora.scoring import LoraScorer
from compute.pretrained.api import open_base, open_pretrained
from tests.compute.pretrained.tiny import write_pretrained
from tests.compute.pretrained.tuning import chat, chats, model_of, plan
from tests.hub.test_written_answers import asking


@pytest.fixture
def pretrained(tmp_path):
    """Only the character # has a first component, which the first layer enlarges beyond float32."""
    token = open_pretrained(write_pretrained(tmp_path)).coder.encode_prompt("#")[1]
    tensors = load_file(tmp_path / "model.safetensors")
    tensors["model.embed_tokens.weight"][:, 0] = 0
    tensors["model.embed_tokens.weight"][token, 0] = 1
    tensors["model.layers.0.self_attn.o_proj.weight"][0] = 0
    for name in ("post_attention_layernorm", "mlp.gate_proj", "mlp.up_proj"):
        tensors[f"model.layers.0.{name}.weight"][..., 0] = 60_000
    save_file(tensors, tmp_path / "model.safetensors")
    return open_base(str(tmp_path))


def test_an_answer_overflows_alone(pretrained):
    engine, good = Engine(pretrained.base), asking("a", max_tokens=1, logprobs=1)
    steps = engine.step({0: asking(prompt="a#a", echo=True, logprobs=1), 1: good})
    assert steps[0].fault[0] == "pass_overflow"
    assert steps[1].output == engine.answer(good).require().output


def test_a_test_row_that_overflows_gets_the_highest_loss(pretrained):
    model = model_of(plan(pretrained.folder, chats()))
    table = pa.table({"messages": [chat("#", "b"), chat("a", "b")]})
    x, scorer = (
        quantize(transform(model.features, table)),
        LoraScorer(model.family.recipe_of(LoraRecipe), pretrained),
    )
    scores = scorer.outputs(model.parameters, x, is_kept=True)
    assert scores[0].tolist() == [INT32_MAX, 0]
    assert np.array_equal(scores[1:], scorer.outputs(model.parameters, x[1:], is_kept=False))
