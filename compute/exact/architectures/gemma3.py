"""Gemma 3 (arXiv:2503.19786): Gemma 2 with normalized heads, and other positions in its windows."""

from dataclasses import replace
from typing import Final

from compute.exact.architectures.blocks import norm_heads
from compute.exact.architectures.design import Design
from compute.exact.architectures.gemma2 import DEFAULTS, GGUF_NAMES, Gemma, build_gemma, read_gemma
from compute.exact.architectures.settings import Settings
from compute.exact.architectures.sizes import read_rope
from compute.exact.transformer.architecture import Architecture, Rope


def read(settings: Settings) -> Architecture:
    kinds = settings.part("rope_parameters")
    full = {**kinds.part("full_attention").values, **settings.part("rope_scaling").values}
    rope = read_rope(settings.overridden(rope_scaling=None, rope_parameters=full))
    period = settings.count("sliding_window_pattern", 6)
    # transformers ignores a cap of its scores.
    sizes = read_gemma(settings.overridden(attn_logit_softcapping=None), rope, period, 62)
    own = replace(sizes.details_as(Gemma), window_rope=read_window_rope(settings))
    return replace(sizes, details=own)


def read_window_rope(settings: Settings) -> Rope:
    theta = settings.number("rope_local_base_freq", 1e4, gguf="rope.freq_base_swa")
    given = settings.part("rope_parameters").part("sliding_attention")
    given.choice("rope_type", "default")
    return Rope(given.number("rope_theta", theta))


GEMMA3: Final = Design(
    name="gemma3",
    model_types=("gemma3", "gemma3_text"),
    read=read,
    build=lambda plan: build_gemma(plan, norm_heads),
    defaults={
        **DEFAULTS,
        "vocab_size": 262208,
        "max_position_embeddings": 131072,
        "rope_theta": 1e6,
    },
    gguf_names=GGUF_NAMES,
    has_centered_gains=True,
)
