"""Fine-tuning with torch: it learns, it clips single rows, and transformers loads what it gives."""

from dataclasses import replace

import ml_dtypes
import numpy as np
import pyarrow as pa
import pytest
from safetensors.numpy import load_file, save_file

from compute.exact.quantize import ONE, dequantize
from compute.export.scoring import score_table
from compute.families.lora.adapter import adapter_files
from compute.families.lora.merged import write_merged
from compute.features.transform import transform_labelled
from compute.models.local_data import LocalData
from compute.models.lora.recipe import LoraRecipe
from compute.privacy.dp_sgd import DpSgd
from compute.sdk.pretrained import Assistant
from compute.training.local import train_update
from testnet.lab.attack.player import run_trial
from testnet.lab.attack.trial import Trial
from tests.compute.pretrained.test_beside_transformers import DISTILLED, MINILM, SMOLLM, STRETCHED
from tests.compute.pretrained.tiny import (
    BERT,
    LLAMA,
    MPNET,
    QWEN2,
    QWEN3,
    ROBERTA,
    XLM_ROBERTA,
    change,
    real_cache,
    write_pretrained,
    write_tokenizer,
)
from tests.compute.pretrained.tuning import chat, chats, model_of, plan, texts, write_lines

pytestmark = pytest.mark.slow
VARIANTS = {config["model_type"]: config for config in (ROBERTA, XLM_ROBERTA, MPNET)}


@pytest.fixture
def libraries():
    why = "transformers is not installed"
    return [pytest.importorskip(name, reason=why) for name in ("torch", "transformers", "peft")]


def train(planned, table, base=None, dp_sgd=None, **changes):
    rows, model = transform_labelled(planned.features, table), model_of(planned)
    base = model.parameters * 0 if base is None else base
    with model.family.allowed():
        training = replace(planned.task.plan, **changes)
        data = LocalData(rows.x, rows.y)
        return train_update(planned.task.model, training, base, data, b"seed", dp_sgd)


@pytest.mark.usefixtures("libraries")
@pytest.mark.parametrize(
    ("config", "table", "layers"),
    [
        (BERT, texts(), 1),
        (BERT, texts(), 0),
        (BERT, texts().set_column(1, "price", pa.array([0.5, 2.5, 9.0] * 30)), 2),
        (LLAMA | {"rope_scaling": STRETCHED, "tie_word_embeddings": True}, chats(), 1),
        (ROBERTA, texts(), 1),
        (MPNET, texts(), 1),
        (QWEN2, chats(), 1),
        (QWEN3, chats(), 1),
    ],
)
def test_a_step_follows_the_gradient_of_the_exact_loss(tmp_path, config, table, layers):
    """So torch and the exact pass calculate the same model, on the same tokens."""
    planned = plan(write_pretrained(tmp_path, config), table, lora_layers=layers, optimizer="sgd")
    start, rate = model_of(planned).parameters // 8, 0.002
    step = {"epochs": 1, "batch": table.num_rows, "learning_rate": round(rate * 1e9)}
    update = train(planned, table, start, **step)
    before, after = (
        score_table(model_of(planned, start + sign * update), table).score.loss for sign in (-1, 1)
    )
    expected = 2 * np.square(dequantize(update)).sum() / rate
    assert (before - after) / ONE / table.num_rows == pytest.approx(expected, rel=0.05)
    unclipped = train(planned, table, start, DpSgd(1e6, 0), **step)
    assert np.abs(unclipped - update).max() <= 4 + np.abs(update).max() / 1000
    step |= {"learning_rate": 10**9}
    moved = table.slice(1), table.slice(0, table.num_rows - 1)
    one, other = (dequantize(train(planned, rows, start, DpSgd(0.1, 0), **step)) for rows in moved)
    assert 0 < np.linalg.norm(one - other) <= 2.01 * 0.1 / (table.num_rows - 1)
    noisy = DpSgd(0.1, 2, np.random.default_rng(0).standard_normal)
    noise = dequantize(train(planned, moved[0], start, noisy, **step)) - one
    assert noise.std() == pytest.approx(2 * 0.1 / (table.num_rows - 1), rel=0.1)


@pytest.mark.usefixtures("libraries")
def test_a_flipped_sign_earns_less_on_a_chain(tmp_path):
    base, table = write_pretrained(tmp_path / "base", BERT), tmp_path / "texts.jsonl"
    write_lines(table, texts(300))
    given = {"base": str(base), "table": str(table), "test": str(table), "label": "intent"}
    trial = Trial(attack="sign-flip", honest=2, hostile=1, spread="gamma:1", rounds=2, **given)
    result = run_trial(trial)
    assert (result.voided, result.refused) == (0, 0)
    assert result.hostile_income < result.honest_income


def write_distilled(folder, transformers):
    config = transformers.DistilBertConfig(**DISTILLED, initializer_range=0.2)
    transformers.DistilBertModel(config).save_pretrained(folder)
    write_tokenizer(folder)
    return folder


def write_adapter(folder, model):
    folder.mkdir()
    for name, content in adapter_files(
        model.family.recipe_of(LoraRecipe), model.parameters
    ).items():
        (folder / name).write_bytes(content)
    return folder


@pytest.mark.parametrize("kind", ["bert", "distilbert", "numbers", "head", *VARIANTS])
def test_transformers_classifies_as_the_exact_pass(libraries, tmp_path, kind):
    torch, transformers, peft = libraries
    base, table = tmp_path / "base", texts(30)
    if kind == "distilbert":
        write_distilled(base, transformers)
    else:
        write_pretrained(base, VARIANTS.get(kind, BERT))
    if kind == "numbers":
        table = table.set_column(1, "price", pa.array([0.5, 2.5, 9.0] * 10))
    model = model_of(plan(base, table, lora_layers=0 if kind == "head" else None))
    write_merged(model, tmp_path / "merged")
    coder = transformers.PreTrainedTokenizerFast.from_pretrained(tmp_path / "merged")
    merged = transformers.AutoModelForSequenceClassification.from_pretrained(tmp_path / "merged")
    adapted = transformers.AutoModel.from_pretrained(base)
    if kind != "head":
        adapted = peft.PeftModel.from_pretrained(
            adapted, write_adapter(tmp_path / "adapter", model)
        )
    assert model.family.recipe is None
    head = model.family.recipe_of(LoraRecipe).split(model.parameters)
    for row, text in enumerate(table["text"].to_pylist()[:4]):
        ids = torch.tensor([coder(text)["input_ids"]])
        with torch.no_grad():
            (logits,), (states,) = merged(ids).logits, adapted(ids).last_hidden_state
        pooled = torch.nn.functional.layer_norm(states.mean(0), (32,), eps=1e-12).numpy()
        own = torch.tensor(head["head.weight"] @ pooled + head["head.bias"])
        if kind == "numbers":
            assert float(logits) == pytest.approx(model.predict(table)[row], abs=2e-3)
            continue
        for result in (logits, own):
            assert np.allclose(result.softmax(0), model.predict_proba(table)[row], atol=2e-4)
        assert merged.config.id2label[int(logits.argmax())] == model.predict(table)[row]


def test_a_merged_model_reads_and_cuts_texts_as_ours(libraries, tmp_path):
    base = write_pretrained(tmp_path / "base", BERT)
    settings = {"tokenizer_class": "PreTrainedTokenizerFast", "truncation_side": "left"}
    change(base / "tokenizer_config.json", **settings)
    model = model_of(plan(base, texts(30), max_tokens=16))
    write_merged(model, tmp_path / "merged")
    classify = libraries[1].pipeline("text-classification", str(tmp_path / "merged"))
    for text in ("abba " * 3 + "xyz " * 20, "a <|end|> b"):
        ours = model.predict_proba(pa.table({"text": [text]})).max()
        assert classify(text, truncation=True)[0]["score"] == pytest.approx(ours, abs=2e-4)


@pytest.mark.parametrize("config", [LLAMA, QWEN2, QWEN3], ids=lambda config: config["model_type"])
def test_transformers_chats_as_the_exact_pass(libraries, tmp_path, config):
    torch, transformers, peft = libraries
    base = write_pretrained(tmp_path / "base", config | {"rms_norm_eps": 1e-5})
    weights = load_file(base / "model.safetensors")
    short = {name: values.astype(ml_dtypes.bfloat16) for name, values in weights.items()}
    save_file(short, base / "model.safetensors")
    model = model_of(plan(base, chats()))
    model = replace(model, parameters=8 * model.parameters)
    answer = Assistant(model).answer(chat("Hello"), tokens_max=6)
    assert answer.tokens != Assistant(base).answer(chat("Hello"), tokens_max=6).tokens
    write_merged(model, tmp_path / "merged")
    load = transformers.AutoModelForCausalLM.from_pretrained
    adapter = write_adapter(tmp_path / "adapter", model)
    adapted = peft.PeftModel.from_pretrained(load(base, dtype=torch.float32), adapter)
    for loaded in (adapted, load(tmp_path / "merged")):
        (logits,) = loaded(torch.tensor([[*answer.prompt, *answer.tokens[:-1]]])).logits
        assert tuple(logits[len(answer.prompt) - 1 :].argmax(1).tolist()) == answer.tokens


@pytest.mark.usefixtures("libraries")
@pytest.mark.parametrize(("base", "table"), [(MINILM, texts(48)), (SMOLLM, chats(9))])
def test_a_real_model_learns(monkeypatch, base, table):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", real_cache())
    planned = plan(base, table)
    update = train(planned, table, epochs=3)
    before, after = (score_table(model_of(planned, p), table).score for p in (update * 0, update))
    assert after.loss < before.loss / 2
    assert after.correct > before.correct
