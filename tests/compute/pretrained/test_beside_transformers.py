"""transformers is the oracle: for the files that it writes, for tokens, and for the results."""

import csv
import re

import numpy as np
import pytest
from tokenizers import Tokenizer, decoders
from tokenizers.models import BPE
from tokenizers.normalizers import Prepend, Replace, Sequence

from compute.answers.engine import Engine
from compute.answers.skills import canonical
from compute.exact.float32.tape import Node, Tape
from compute.exact.transformer.bert import relative_buckets
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.known import checked_kernels
from compute.exact.transformer.lora import linear_maps
from compute.exact.transformer.tensor_names import own_name
from compute.pretrained.bases import open_base
from compute.sdk.pretrained import Assistant, open_pretrained
from p2p_aios.errors import Unavailable
from p2p_aios.types.answers import ModelQuestion, Skill
from testnet.lab.bench.learning import transformer as bench
from tests.compute.pretrained.tiny import (
    BERT,
    LLAMA,
    SIZES,
    SPECIAL,
    change,
    real_cache,
    write_pretrained,
    write_tokenizer,
)
from tests.live.manual import follow, steps_of, text_of

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("numba")]
TOKENS = np.random.default_rng(1).integers(0, 258, 100).tolist()
CHAT = [
    {"role": "system", "content": " Be brief.\n"},
    {"role": "user", "content": "Grüße, <b> & 'co' 1234 "},
    {"role": "assistant", "content": "Hi"},
    {"role": "user", "content": "Why?"},
]
STRETCHED = {"rope_type": "llama3", "factor": 8.0, "low_freq_factor": 1.0, "high_freq_factor": 4.0}
STRETCHED |= {"original_max_position_embeddings": 64, "rope_theta": 500.0}
GROUPED = {"num_key_value_heads": 2}
WINDOW = {"use_sliding_window": True, "sliding_window": 101, "max_window_layers": 1}
DISTILLED = {"vocab_size": 258, "dim": 32, "hidden_dim": 48, "n_layers": 2, "n_heads": 4}
MINILM = bench.ENCODER + "@1110a243fdf4706b3f48f1d95db1a4f5529b4d41"
SMOLLM = bench.DECODER + "@12fd25f77366fa6b3b4b768ec3050bf629380bac"


@pytest.fixture(scope="module")
def transformers():
    return pytest.importorskip("transformers", reason="transformers is not installed")


@pytest.fixture(scope="module")
def torch(transformers):
    import torch

    assert transformers.is_torch_available()
    return torch


@pytest.fixture
def real(monkeypatch):
    from huggingface_hub import constants

    for name, value in {"HF_HUB_CACHE": real_cache(), "HF_HUB_OFFLINE": "1"}.items():
        monkeypatch.setattr(constants, name, value)
        monkeypatch.setenv(name, value)


def saved(torch, kind, folder, config, dtype="float32", **options):
    """A model with random weights, as it is read again from its folder."""
    torch.manual_seed(0)
    model = kind(kind.config_class(**config))
    for tensor in model.parameters():
        tensor.data += 0.2 * torch.randn_like(tensor)
    model.to(getattr(torch, dtype)).save_pretrained(folder, **options)
    write_tokenizer(folder)
    return kind.from_pretrained(folder, dtype="float32").requires_grad_(False)


def embedding_of(torch, peer, tokens):
    hidden = peer.base_model(torch.tensor([tokens]))[0][0]
    return torch.nn.functional.normalize(hidden.mean(0), dim=0).detach().numpy()


@pytest.mark.parametrize(
    ("kind", "config", "dtype"),
    [
        ("BertModel", SIZES, "float32"),
        ("BertForMaskedLM", SIZES | {"layer_norm_eps": 0.01}, "float16"),
        ("DistilBertForSequenceClassification", DISTILLED, "bfloat16"),
        ("RobertaForMaskedLM", SIZES | {"pad_token_id": 0, "type_vocab_size": 1}, "float32"),
        ("XLMRobertaModel", SIZES | {"max_position_embeddings": 102}, "float16"),
        ("MPNetForMaskedLM", SIZES | {"max_position_embeddings": 102}, "bfloat16"),
        ("MPNetModel", SIZES | {"pad_token_id": 0}, "float32"),
    ],
)
def test_encoders_agree(transformers, torch, tmp_path, kind, config, dtype):
    peer = saved(torch, getattr(transformers, kind), tmp_path, config, dtype)
    sequences = [TOKENS, TOKENS[:3], [7], [7, 1, 8, 0, 9]]  # 0 or 1 may be the token of padding
    ours = open_pretrained(tmp_path).load(Encoder).embed(sequences)
    assert np.allclose(ours, [embedding_of(torch, peer, own) for own in sequences], 0, 5e-5)


@pytest.mark.parametrize(
    ("kind", "config", "dtype", "options"),
    [
        ("Qwen2", GROUPED | {"tie_word_embeddings": True}, "bfloat16", {}),
        ("Qwen2", GROUPED | WINDOW, "float32", {}),
        ("Qwen3", GROUPED | {"head_dim": 16, "rms_norm_eps": 0.1}, "bfloat16", {}),
        ("Llama", {}, "float32", {"max_shard_size": "30KB"}),
        ("Llama", {"num_key_value_heads": 1, "tie_word_embeddings": True}, "bfloat16", {}),
        ("Llama", GROUPED | {"head_dim": 16, "rope_parameters": STRETCHED}, "float16", {}),
    ],
)
def test_decoders_agree(transformers, torch, tmp_path, kind, config, dtype, options):
    causal = getattr(transformers, f"{kind}ForCausalLM")
    peer = saved(torch, causal, tmp_path, SIZES | config, dtype, **options)
    base, ids = open_pretrained(tmp_path), torch.tensor([TOKENS])
    assert (len(base.weights) > 1) == bool(options)
    assert base.architecture.parameters == peer.num_parameters()
    expected, decoder = peer(ids, labels=ids), base.load(Decoder)
    assert np.allclose(np.concatenate(list(decoder.logits(TOKENS))), expected.logits[0], 0, 2e-3)
    assert abs(decoder.losses([TOKENS])[0].mean() - expected.loss.item()) < 1e-4
    asked = canonical({"prompt": TOKENS, "echo": True, "logprobs": 5, "max_tokens": 0})
    engine, logprobs = Engine(open_base(str(tmp_path)).base), expected.logits[0].log_softmax(-1)
    entries = engine.answer(ModelQuestion(Skill.COMPLETE, asked, version=2)).output["logprobs"]
    for entry, token, row in zip(entries[1:], TOKENS[1:], logprobs[:-1], strict=True):
        ours = [own["logprob"] for own in (entry, *entry["top_logprobs"])]
        assert np.allclose(ours, [row[token], *row.topk(5).values], 0, 4e-3)


def random_adapters(peer, maps):
    """The adapters for a tape, and the parameters of peft for their B."""
    peft = pytest.importorskip("peft", reason="peft is not installed")
    targets = [own_name(peer.config.model_type, name) for name in maps]
    config = peft.LoraConfig(r=3, lora_alpha=3, target_modules=targets, init_lora_weights=False)
    peft.inject_adapter_in_model(config, peer)
    adapters, parameters = {}, []
    for name, target in zip(maps, targets, strict=True):
        a, b = (peer.get_parameter(f"{target}.lora_{factor}.default.weight") for factor in "AB")
        adapters[name] = Node(a.detach().numpy()), Node(b.detach().numpy(), is_trained=True)
        parameters.append(b)
    return adapters, parameters


def test_each_distance_has_the_bucket_that_mpnet_gives_it(torch):
    from transformers.models.mpnet.modeling_mpnet import MPNetEncoder

    offsets = torch.arange(-2048, 2048)
    expected = MPNetEncoder.relative_position_bucket(offsets)
    assert relative_buckets(offsets.numpy()).tolist() == expected.tolist()


@pytest.mark.parametrize("family", ["Bert", "Roberta", "MPNet", "Llama", "Qwen2", "Qwen3"])
def test_gradients_agree_and_inference_has_the_bits_of_training(
    transformers, torch, tmp_path, family
):
    kind = Encoder if family in ("Bert", "Roberta", "MPNet") else Decoder
    ending, config = ("Model", SIZES) if kind is Encoder else ("ForCausalLM", SIZES | GROUPED)
    peer = saved(torch, getattr(transformers, family + ending), tmp_path, config)
    model, tape = open_pretrained(tmp_path).load(kind, 2), Tape(checked_kernels())
    network, layers = model.network, range(model.architecture.layers)
    adapters, theirs = random_adapters(peer, linear_maps(model.architecture, layers))
    ours = [b for _, b in adapters.values()]
    adapted = model.adapted({name: (a.value, b.value) for name, (a, b) in adapters.items()})
    texts, lengths = [TOKENS, TOKENS[:3]], [100, 3]
    x = network.forward(tape, Node(network.embedded(texts)), lengths, layers, adapters)
    assert np.concatenate(adapted.through(texts, layers)).tobytes() == x.value.tobytes()
    outputs = [peer(torch.tensor([text]))[0][0] for text in texts]
    if kind is Decoder:
        logits, expected = network.head(tape, x), torch.cat(outputs)
    else:
        head = torch.nn.Linear(model.architecture.width, 5)
        theirs += head.parameters()
        ours += [Node(tensor.detach().numpy(), is_trained=True) for tensor in head.parameters()]
        logits = network.head(tape, x, lengths, *ours[-2:])
        means = torch.stack([states.mean(0) for states in outputs])
        expected = head(torch.nn.functional.layer_norm(means, means.shape[1:], eps=1e-12))
    gradient = torch.randn_like(expected)
    expected.backward(gradient)
    tape.backward(logits, gradient.numpy())
    assert np.allclose(logits.value, expected.detach(), 0, 1e-4)
    for node, parameter in zip(ours, theirs, strict=True):
        assert np.linalg.norm(node.gradient - parameter.grad.numpy()) < 2e-5 * parameter.grad.norm()


def test_a_library_that_turns_on_flush_to_zero_is_noticed(torch, tmp_path):
    encoder = open_pretrained(write_pretrained(tmp_path, BERT)).load(Encoder, 2)
    assert torch.set_flush_denormal(True)
    try:
        for use in (checked_kernels, lambda: encoder.embed([[1, 2]])):
            with pytest.raises(Unavailable, match=r"arithmetic_differs: .*flush-to-zero"):
                use()
    finally:
        torch.set_flush_denormal(False)


@pytest.mark.parametrize(
    "template",
    [
        "{{- bos_token }}\r\n{%- if messages[0]['role'] == 'system' %}\r\n"
        "  {%- set system = messages[0]['content'] | trim %}{%- set messages = messages[1:] %}\r\n"
        "{% endif %}\r\n{{ system }}\r\n{% if tools is not none %}tools{% endif %}\r\n"
        "  {% for m in messages %}\r\n{{ m.content.strip() + '\\n' }}{{ loop.index0 % 2 }}\r\n"
        "  {% endfor %}\r\n",
        "{% set ns = namespace(n=0) %}{% for m in messages[::-1] %}{% set ns.n = ns.n + 1 %}"
        "{% if m.role.startswith('sys') %}{% continue %}{% endif %}{{ m.role.title() }}: "
        "{%- generation %} {{ m.content.split(',')[-1] }}{% endgeneration -%} "
        "{% endfor %}{{ ns.n }}{{ messages[1] | tojson }}{{ documents is none }}",
    ],
)
def test_templates_give_the_same_tokens(transformers, tmp_path, template):
    change(write_pretrained(tmp_path) / "tokenizer_config.json", chat_template=template)
    peer = transformers.PreTrainedTokenizerFast.from_pretrained(tmp_path)
    expected = peer.apply_chat_template(CHAT, add_generation_prompt=True)["input_ids"]
    assert open_pretrained(tmp_path).coder.encode_chat(CHAT) == expected
    peer.save_pretrained(tmp_path)
    assert "chat_template.jinja" in open_pretrained(tmp_path).hashes
    assert open_pretrained(tmp_path).coder.encode_chat(CHAT) == expected


@pytest.mark.parametrize("settings", [{}, {"legacy": True}, {"add_prefix_space": False}])
def test_the_first_tokenizers_of_llama_give_the_same_tokens(transformers, tmp_path, settings):
    """Their files still put a space after each special token."""
    letters = ["<unk>", *SPECIAL, "▁", *map(chr, range(33, 127)), "<0x0A>"]
    model = BPE({letter: n for n, letter in enumerate(letters)}, [], byte_fallback=True)
    tokenizer = Tokenizer(model)
    tokenizer.normalizer = Sequence([Prepend("▁"), Replace(" ", "▁")])
    tokenizer.decoder = decoders.Sequence([decoders.Replace("▁", " "), decoders.ByteFallback()])
    tokenizer.add_special_tokens(SPECIAL)
    tokenizer.save(str(write_pretrained(tmp_path) / "tokenizer.json"))
    change(tmp_path / "tokenizer_config.json", tokenizer_class="LlamaTokenizer", **settings)
    peer, chat = transformers.LlamaTokenizer.from_pretrained(tmp_path), [CHAT[0], *CHAT[2:]]
    expected = peer.apply_chat_template(chat, add_generation_prompt=True)["input_ids"]
    coder = open_pretrained(tmp_path).coder
    assert coder.encode_chat(chat) == expected
    prompt = coder.encode_prompt("a b\n<|end|>")
    assert prompt == peer.encode("a b\n<|end|>")
    assert b"".join(map(coder.token_bytes, prompt)).lstrip() == b"a b\n<|end|>"


@pytest.mark.parametrize(
    "settings", [{}, {"do_lower_case": False}, {"do_lower_case": True, "strip_accents": False}]
)
def test_the_settings_of_bert_s_tokenizer_apply(transformers, tmp_path, settings):
    words = ["[UNK]", "[CLS]", "[SEP]", "[PAD]", "[MASK]", "cafe", "café", "Café"]
    vocabulary = {word: n for n, word in enumerate(words)}
    transformers.BertTokenizer(vocabulary).save_pretrained(write_pretrained(tmp_path, BERT))
    change(tmp_path / "tokenizer_config.json", **settings)
    expected = transformers.BertTokenizer.from_pretrained(tmp_path)(["Café"])["input_ids"]
    assert open_pretrained(tmp_path).coder.encode_texts(["Café"], 9) == (expected, 0)


@pytest.mark.usefixtures("torch")
def test_the_benchmark_compares_with_pytorch(tmp_path, monkeypatch):
    monkeypatch.setattr(bench, "REPEATS", 1)
    monkeypatch.setattr(bench, "SETTINGS", bench.SETTINGS[:1])
    (tmp_path / "banking77").mkdir()
    (tmp_path / "banking77" / "test.csv").write_text("text,category\n" + "Where is it?,a\n" * 40)
    encoder, decoder = (
        write_pretrained(tmp_path / "e", BERT),
        write_pretrained(tmp_path / "d", LLAMA),
    )
    figures, peers = bench.measure(tmp_path, str(encoder), str(decoder))
    assert (figures["hash_settings"], figures["distinct_hashes"]) == (3, 1)
    assert figures["top_choice_percent"] == 100
    assert max(figures["loss_gap_ppm"], figures["cosine_gap_ppm"]) < 100
    assert figures["encode_two_threads_speedup"] > 0
    assert sum("uses_" in name for name in figures | peers) == 2
    for work in ("encode", "prefill", "decode", "verify"):
        assert min(figures[f"{work}_ratio"], peers[f"numpy_{work}_ratio"]) > 0


@pytest.mark.usefixtures("real")
@pytest.mark.parametrize(
    ("arithmetic", "expected"),
    [
        (1, "e0f645c91d1246252235c92f1a7022b361075f8c48fea4d1a36beea5742ecbad"),
        (2, "534f4582fe65cf428518a7094b5986d8a380657e8f2de86648fae1786f6c2e4e"),
    ],
)
def test_the_real_models_keep_their_bits(arithmetic, expected):
    pair = open_pretrained(MINILM), open_pretrained(SMOLLM)
    assert bench.fingerprint(*pair, arithmetic=arithmetic) == expected


@pytest.mark.usefixtures("real")
def test_minilm_agrees(transformers, torch, shared):
    with (shared / "data" / "banking77" / "test.csv").open() as file:
        texts = [row["text"] for row in csv.DictReader(file)][::300]
    base = open_pretrained(MINILM)
    sequences, _ = base.coder.encode_texts(texts, 512)
    assert sequences == transformers.AutoTokenizer.from_pretrained(base.folder)(texts)["input_ids"]
    peer = transformers.AutoModel.from_pretrained(base.folder)
    expected = [embedding_of(torch, peer, tokens) for tokens in sequences]
    assert np.allclose(base.load(Encoder).embed(sequences), expected, 0, 5e-5)


@pytest.mark.usefixtures("real")
def test_smollm_gives_the_answer_of_transformers(transformers):
    base = open_pretrained(SMOLLM)
    answer = Assistant(base).answer(CHAT, tokens_max=8)
    tokenizer = transformers.AutoTokenizer.from_pretrained(base.folder)
    asked = tokenizer.apply_chat_template(CHAT, add_generation_prompt=True, return_tensors="pt")
    peer = transformers.AutoModelForCausalLM.from_pretrained(base.folder, dtype="float32")
    (expected,) = peer.generate(**asked, max_new_tokens=8, do_sample=False).tolist()
    assert [*answer.prompt, *answer.tokens] == expected


@pytest.mark.usefixtures("real")
def test_the_page_of_the_manual(tmp_path):
    printed = follow(tmp_path, *steps_of("services/agents.md", "Try a pretrained model"))
    assert "Paris" in printed
    (program,) = re.findall(
        r"^```python\n(.*?)^```$",
        text_of("services/agents.md", "Try a pretrained model"),
        re.M | re.S,
    )
    names = {}
    exec(program, names)
    assert names["assistant"].check(names["messages"], names["answer"])
    assert names["vectors"].shape == (2, 384)
