"""A tiny model that knows tools. Its weights are set by hand, so that its answers end soon.

It closes each string and object at once. Where it is offered tools, it says "!" and makes as many
calls as it may. Elsewhere it says "?".
"""

import numpy as np
from safetensors.numpy import load_file, save_file
from tokenizers import Tokenizer

from tests.compute.pretrained.tiny import LLAMA, change, write_pretrained

TEMPLATE = (
    "{% set cue = '#' if tools else '=' %}"
    "{% for tool in tools or [] %}{{ tool.function.name }};{% endfor %}"
    "{% for message in messages %}{{ bos_token + message.role[:1] + cue + message.content }}"
    "{% for call in message.tool_calls or [] %}"
    "<call>{{ call.function.name }} {{ call.function.arguments | tojson }}"
    "{% endfor %}{{ eos_token }}{% endfor %}"
    "{% if add_generation_prompt %}{{ bos_token }}a{{ cue }}{% endif %}"
)
LIKED = ("<call>", "<|end|>", "}", '"', "{", ":", ",")
FOLLOWING = {"#": "!", "=": "?", "?": "<|end|>"}


def write_eager_model(folder):
    sizes = {"vocab_size": 259, "max_position_embeddings": 1024, "tie_word_embeddings": False}
    write_pretrained(folder, LLAMA | sizes)
    change(folder / "tokenizer_config.json", chat_template=TEMPLATE)
    tokenizer = Tokenizer.from_file(str(folder / "tokenizer.json"))
    tokenizer.add_special_tokens(["<call>"])
    tokenizer.save(str(folder / "tokenizer.json"))
    tensors = {
        name: np.full_like(tensor, "norm" in name)
        for name, tensor in load_file(folder / "model.safetensors").items()
    }
    (embedding,) = (tensors[name] for name in tensors if "embed_tokens" in name)
    head, number = tensors["lm_head.weight"], tokenizer.token_to_id
    embedding[:, 0] = 1
    head[list(map(number, LIKED)), 0] = np.linspace(1, 0.25, len(LIKED))
    for axis, (token, following) in enumerate(FOLLOWING.items(), 1):
        embedding[number(token), axis], head[number(following), axis] = 1, 2
    save_file(tensors, folder / "model.safetensors")
    return folder
