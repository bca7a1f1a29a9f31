"""The folder of a tiny transformer with seeded weights, as transformers stores it."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from safetensors.numpy import save_file
from tokenizers import Tokenizer, decoders, models, pre_tokenizers, processors

from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.known import seeded_tensors
from compute.exact.transformer.tensor_names import own_name
from compute.pretrained.api import read_config

SPECIAL: Final = ["<|start|>", "<|end|>"]
START: Final = 256
END: Final = 257
TEMPLATE: Final = (
    "{% for message in messages %}"
    "{{ bos_token + message['role'][:1] + message.content + eos_token }}"
    "{% endfor %}{% if add_generation_prompt %}{{ bos_token }}a{% endif %}"
)
SIZES: Final = {
    "vocab_size": 258,
    "hidden_size": 32,
    "intermediate_size": 48,
    "num_hidden_layers": 2,
    "num_attention_heads": 4,
    "max_position_embeddings": 128,
}
LLAMA: Final = {"model_type": "llama", "num_key_value_heads": 2, "eos_token_id": END, **SIZES}


def write_pretrained(folder: Path, config: Mapping[str, object] = LLAMA) -> Path:
    """Write a model with this configuration, by default one that chats. Returns the folder."""
    write_tokenizer(folder)
    (folder / "config.json").write_text(json.dumps(config))
    sizes = read_config(folder / "config.json")
    assert isinstance(sizes, Architecture)
    tensors = {own_name(sizes.variant, name): t for name, t in seeded_tensors(sizes).items()}
    save_file(tensors, folder / "model.safetensors")
    return folder


def write_tokenizer(folder: Path) -> None:
    """Write a tokenizer that has one token for each byte."""
    alphabet = sorted(pre_tokenizers.ByteLevel.alphabet())
    tokenizer = Tokenizer(models.BPE({letter: n for n, letter in enumerate(alphabet)}, []))
    tokenizer.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False)
    tokenizer.decoder = decoders.ByteLevel()
    tokenizer.add_special_tokens(SPECIAL)
    tokenizer.post_processor = processors.TemplateProcessing(
        "<|start|> $A <|end|>", special_tokens=list(zip(SPECIAL, (START, END), strict=True))
    )
    folder.mkdir(parents=True, exist_ok=True)
    tokenizer.save(str(folder / "tokenizer.json"))
    settings: dict[str, object] = {"bos_token": {"__type": "AddedToken", "content": SPECIAL[0]}}
    settings |= {"eos_token": SPECIAL[1], "chat_template": TEMPLATE}
    (folder / "tokenizer_config.json").write_text(json.dumps(settings))
