"""Tiny models that think, with templates that do what those of the known families do."""

from itertools import pairwise
from pathlib import Path

import numpy as np
from safetensors.numpy import load_file, save_file
from tokenizers import AddedToken, Tokenizer

from compute.answers.chat import ChatSkill
from compute.answers.engine import skills_of
from compute.pretrained.bases import open_base
from p2p_aios.types.answers import Skill
from tests.compute.pretrained.tiny import LLAMA, QWEN3, change, write_pretrained

_FRAME = (
    "{% for tool in tools or [] %}{{ tool.function | tojson }}{% endfor %}"
    "{% for m in messages %}{{ bos_token + m.role[:1] }}:CONTENT"
    "{% for call in m.tool_calls or [] %}<call>{{ call.function | tojson }}</call>{% endfor %}"
    "{{ eos_token }}{% endfor %}{% if add_generation_prompt %}{{ bos_token }}a:OPENING{% endif %}"
)
ALWAYS = _FRAME.replace("OPENING", "<think>").replace(
    "CONTENT", "{{ m.content.split('</think>')[-1] if m.role == 'assistant' else m.content }}"
)
"""As R1's, it opens a thought, and drops the earlier ones."""
SWITCHED = _FRAME.replace(
    "OPENING", "{{ '<think></think>\n' if enable_thinking is false else '' }}"
).replace(
    "CONTENT",
    "{% if m.reasoning_content and messages[-1].role == 'tool' %}"
    "<think>{{ m.reasoning_content }}</think>"
    "{% elif loop.last and m.role == 'assistant' %}{{ '<think></think>\n' }}{% endif %}"
    "{{ m.content.split('</think>')[-1] if m.role == 'assistant' else m.content }}",
)
"""As Qwen3's, it has a switch, and keeps the thoughts before a result of a tool."""
CHANNEL = _FRAME.replace(
    "OPENING", "{{ '' if enable_thinking else '<|channel>thought\n<channel|>' }}"
).replace("CONTENT", "{{ m.content.split('<channel|>')[-1] }}")
"""With the marks and the label of Gemma 4."""
SCRIPT = (":", "<think>", "H", "m", "</think>", "\n", "t", "r", "u", "e", "<|end|>")
_ADDED = ("<call>", "</call>", "<think>", "</think>", "<|channel>", "<channel|>")


def write_thinker(folder: Path, template: str, is_scripted: bool = True, **config) -> Path:
    """If it is scripted, it goes on with `SCRIPT` after each token of that, or else likes `f`."""
    sizes = {"vocab_size": 258 + len(_ADDED), "max_position_embeddings": 1024}
    write_pretrained(folder, (LLAMA if template == ALWAYS else QWEN3) | sizes | config)
    tokenizer = Tokenizer.from_file(str(folder / "tokenizer.json"))
    tokenizer.add_tokens([AddedToken(name, normalized=False) for name in _ADDED])
    tokenizer.save(str(folder / "tokenizer.json"))
    change(folder / "tokenizer_config.json", chat_template=template)
    if is_scripted:
        words = (*SCRIPT, "f")
        *script, liked = (tokenizer.encode(word, add_special_tokens=False).ids[0] for word in words)
        _follow_script(folder / "model.safetensors", script, liked)
    return folder


def open_thinker(folder: Path, template: str, version: int = 5) -> ChatSkill:
    return skills_of(open_base(str(write_thinker(folder, template))).base, version)[Skill.CHAT]


def _follow_script(file: Path, script: list[int], liked: int) -> None:
    """Each token of the script has a dimension of its own, and no layer adds anything."""
    tensors = {name: np.zeros_like(tensor) for name, tensor in load_file(file).items()}
    embedding, head = tensors["model.embed_tokens.weight"], tensors["lm_head.weight"]
    tensors["model.norm.weight"][:] = 1
    embedding[:, 0], head[liked, 0] = 1, 0.5
    for place, (before, after) in enumerate(pairwise(script), 1):
        embedding[before, place], head[after, place] = 1, 4
    save_file(tensors, file)
