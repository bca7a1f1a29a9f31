"""Gemma 4: Gemma 3 with wider heads in the layers that see all tokens, and normalized values.

The small models also embed each token anew for each layer, and their last layers reuse earlier
keys and values. The large ones use their keys as values, and one has a mixture of experts.
"""

import math
from typing import Final

import numpy as np

from compute.exact.architectures import blocks
from compute.exact.architectures.blocks import Mixture
from compute.exact.architectures.design import Design
from compute.exact.architectures.gemma2 import DEFAULTS, GGUF_NAMES, Gemma, cap_logits
from compute.exact.architectures.gemma4_settings import Gemma4, Layer, read
from compute.exact.float32.formulas import geglu
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.plan import Plan, Value


def build(plan: Plan) -> None:
    own = plan.sizes.details_as(Gemma4)
    x = plan.scale(plan.embed(), math.sqrt(plan.sizes.width))
    inputs = _embed_for_layers(plan, x, own.input_width) if own.input_width else None
    for number, at in plan.layers():
        normed = plan.norm(x, f"{at}.input_layernorm")
        attended = _attend(plan, normed, at, own.layers[number], own.shared, number)
        x = plan.add(x, plan.norm(attended, f"{at}.post_attention_layernorm"))
        fed = _feed_forward(plan, x, at, own.layers[number].inner, own.mixture)
        x = plan.add(x, plan.norm(fed, f"{at}.post_feedforward_layernorm"))
        if inputs:
            gate = plan.linear(x, {f"{at}.per_layer_input_gate": own.input_width})
            embedded = plan.columns(inputs, number * own.input_width, own.input_width)
            gated = plan.gate(geglu, gate, embedded)
            projected = plan.linear(gated, {f"{at}.per_layer_projection": x.width})
            x = plan.add(x, plan.norm(projected, f"{at}.post_per_layer_input_norm"))
        x = plan.scale(x, plan.vector(f"{at}.layer_scalar", 1))
    cap_logits(plan, x, own.shared)


def _embed_for_layers(plan: Plan, x: Value, width: int) -> Value:
    whole = plan.sizes.layers * width
    projected = plan.linear(x, {"model.per_layer_model_projection": whole})
    gain = plan.gain("model.per_layer_projection_norm", width)
    normed = plan.norm_heads(plan.scale(projected, 1 / math.sqrt(x.width)), slice(whole), gain)
    embedded = plan.scale(plan.embed("model.embed_tokens_per_layer", whole), math.sqrt(width))
    return plan.scale(plan.add(normed, embedded), math.sqrt(0.5))


def _attend(plan: Plan, x: Value, at: str, layer: Layer, shared: Gemma, number: int) -> Value:
    stem, width = f"{at}.self_attn", layer.keys.width
    queries, keys = plan.sizes.heads * width, layer.keys.number * width
    if layer.source is not None:
        heads = plan.linear(x, {f"{stem}.q_proj": queries})
        heads = plan.norm_heads(heads, slice(queries), plan.gain(f"{stem}.q_norm", width))
    else:
        outputs = {f"{stem}.q_proj": queries, f"{stem}.k_proj": keys}
        if layer.has_values:
            heads = plan.linear(x, outputs | {f"{stem}.v_proj": keys})
        else:
            heads = plan.linear(x, outputs)
            heads = plan.pick(heads, np.r_[: queries + keys, queries : queries + keys])
        heads = blocks.norm_heads(plan, heads, at, layer.keys)
        heads = plan.norm_heads(heads, slice(queries + keys, None), plan.constant(1, width))
    window = shared.windows[number]
    rope = shared.window_rope if window else plan.sizes.rope
    attended = plan.attend(
        heads, layer.keys, rope, scale=1.0, window=window, shared_layer=layer.source
    )
    return blocks.mix_heads(plan, attended, at)


def _feed_forward(plan: Plan, x: Value, at: str, inner: int, mixture: Mixture | None) -> Value:
    normed = plan.norm(x, f"{at}.pre_feedforward_layernorm")
    fed = blocks.feed_forward(plan, normed, f"{at}.mlp", inner, geglu)
    if mixture is None:
        return fed
    routed = plan.norm(x, plan.vector(f"{at}.router.scale", x.width))
    logits = blocks.route(plan, plan.scale(routed, 1 / math.sqrt(x.width)), at, mixture)
    normed = plan.norm(x, f"{at}.pre_feedforward_layernorm_2")
    scales = plan.vector(f"{at}.router.per_expert_scale", mixture.experts)
    mixed = blocks.mix_experts(plan, normed, at, mixture, logits, geglu, scales)
    dense = plan.norm(fed, f"{at}.post_feedforward_layernorm_1")
    return plan.add(dense, plan.norm(mixed, f"{at}.post_feedforward_layernorm_2"))


def list_unused(sizes: Architecture) -> list[str]:
    """Some files have keys and values also for the layers that reuse earlier ones."""
    layers = enumerate(sizes.details_as(Gemma4).layers)
    numbers = [number for number, layer in layers if layer.source is not None]
    return [f"blk.{number}.attn_{part}." for number in numbers for part in ("k", "k_norm", "v")]


GEMMA4: Final = Design(
    name="gemma4",
    model_types=("gemma4", "gemma4_text"),
    read=read,
    build=build,
    defaults={
        **DEFAULTS,
        "vocab_size": 262144,
        "num_hidden_layers": 30,
        "max_position_embeddings": 131072,
        "sliding_window": 512,
        "hidden_size_per_layer_input": 256,
    },
    gguf_names={
        **GGUF_NAMES,
        "embed_tokens_per_layer": "per_layer_token_embd",
        "per_layer_model_projection": "per_layer_model_proj",
        "per_layer_projection_norm": "per_layer_proj_norm",
        "per_layer_input_gate": "inp_gate",
        "per_layer_projection": "proj",
        "post_per_layer_input_norm": "post_norm",
        "pre_feedforward_layernorm_2": "pre_ffw_norm_2",
        "post_feedforward_layernorm_1": "post_ffw_norm_1",
        "post_feedforward_layernorm_2": "post_ffw_norm_2",
        "layer_scalar": "layer_output_scale.weight",
        "router.scale": "ffn_gate_inp.scale",
        "router.per_expert_scale": "ffn_down_exps.scale",
    },
    renamed={r"(?<=\d)\.experts": ".mlp.experts", r"router\.proj": "mlp.gate"},
    unused=list_unused,
)
