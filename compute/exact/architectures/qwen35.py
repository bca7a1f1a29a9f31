"""Qwen3.5 and 3.6: three of four layers are recurrent (Gated DeltaNet, arXiv:2412.06464).

The others are those of Qwen3, with a gate after attention. A mixture of experts has one more
expert, which every token uses. Layers that predict further tokens are left out.
"""

import math
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import numpy as np

from compute.exact.architectures import blocks
from compute.exact.architectures.blocks import Mixture
from compute.exact.architectures.design import Design
from compute.exact.architectures.settings import Settings
from compute.exact.architectures.sizes import read_layers, read_pattern, read_rope, read_sizes
from compute.exact.float32.cached import KeyHeads
from compute.exact.float32.decoding import DeltaRule
from compute.exact.float32.formulas import glu, swiglu
from compute.exact.float32.kernels import CHAINS
from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.frozen import FrozenReader
from compute.exact.transformer.functions import exp
from compute.exact.transformer.plan import Plan, Value

_SIZE_MAX: Final = 512
"""Of the heads of a recurrent layer, and of their widths."""
_UNIT_EPSILON: Final = 1e-6
"""It is added to the squared length of a query or a key."""


@dataclass(frozen=True, slots=True)
class Qwen35:
    is_recurrent: tuple[bool, ...]
    keys: KeyHeads
    values: KeyHeads
    convolved_tokens: int
    mixture: Mixture | None


def read(settings: Settings, has_experts: bool = False) -> Architecture:
    settings.get(gguf="rope.dimension_sections")  # The axes of positions are equal in a text.
    predicting = settings.count("", 0, gguf="nextn_predict_layers", least=0)
    settings = settings.overridden(block_count=read_layers(settings) - predicting)
    if has_experts:  # The inner width of the model is that of the shared expert.
        keys = "shared_expert_intermediate_size", "expert_shared_feed_forward_length"
        inner = settings.count(keys[0], 512, gguf=keys[1])
        settings = settings.overridden(intermediate_size=inner, feed_forward_length=inner)
    count = partial(settings.count, most=_SIZE_MAX)
    heads = count("linear_num_value_heads", gguf="ssm.time_step_rank")
    width = count("linear_value_head_dim", settings.count("", 1, gguf="ssm.inner_size") // heads)
    period = settings.count("full_attention_interval", 4, gguf="full_attention_interval")
    own = Qwen35(
        read_pattern(settings, "linear_attention", "attention.recurrent_layers", period),
        KeyHeads(
            count("linear_num_key_heads", gguf="ssm.group_count"),
            count("linear_key_head_dim", gguf="ssm.state_size"),
        ),
        KeyHeads(heads, width),
        settings.count("linear_conv_kernel_dim", gguf="ssm.conv_kernel", most=16),
        blocks.read_mixture(settings) if has_experts else None,
    )
    if width % CHAINS or heads % own.keys.number or all(own.is_recurrent):
        raise unsupported("the sizes of its recurrent layers are not valid, or it has no others")
    return replace(read_sizes(settings, read_rope(settings, may_be_partial=True)), details=own)


def build(plan: Plan) -> None:
    x, own = plan.embed(), plan.sizes.details_as(Qwen35)
    for number, at in plan.layers():
        normed = plan.norm(x, f"{at}.input_layernorm")
        if own.is_recurrent[number]:
            x = plan.add(x, _recur(plan, normed, f"{at}.linear_attn", own))
        else:
            x = plan.add(x, _attend(plan, normed, at))
        normed = plan.norm(x, f"{at}.post_attention_layernorm")
        if own.mixture:
            x = plan.add(x, _mix_experts(plan, normed, at, own.mixture))
        else:
            x = plan.add(x, blocks.feed_forward(plan, normed, f"{at}.mlp"))
    plan.logits(x)


def _attend(plan: Plan, x: Value, at: str) -> Value:
    """Each head of queries is followed by its gate."""
    sizes, stem = plan.sizes, f"{at}.self_attn"
    queries, keys = sizes.heads * sizes.head_width, sizes.key_heads * sizes.head_width
    outputs = {f"{stem}.q_proj": 2 * queries, f"{stem}.k_proj": keys, f"{stem}.v_proj": keys}
    both = plan.linear(x, outputs)
    halves = np.arange(2 * queries).reshape(sizes.heads, 2, -1)
    heads = plan.pick(both, np.r_[halves[:, 0].ravel(), 2 * queries : both.width])
    heads = blocks.norm_heads(plan, heads, at)
    attended = plan.attend(heads, KeyHeads(sizes.key_heads, sizes.head_width), sizes.rope)
    gated = plan.gate(glu, plan.pick(both, halves[:, 1].ravel()), attended)
    return blocks.mix_heads(plan, gated, at)


def _recur(plan: Plan, x: Value, at: str, own: Qwen35) -> Value:
    (heads, value_width), key_width = own.values, own.keys.width
    keys, values = own.keys.number * key_width, heads * value_width
    widths = {"qkv": 2 * keys + values, "z": values, "b": heads, "a": heads}
    inputs = plan.linear(x, {f"{at}.in_proj_{name}": width for name, width in widths.items()})
    mixed = plan.columns(inputs, 0, widths["qkv"])
    mixed = plan.convolve(mixed, f"{at}.conv1d.weight", own.convolved_tokens)
    # With these gains, an RMS norm gives keys the length 1, and queries 1 / √width.
    for first, gain in ((0, 1 / key_width), (keys, 1 / math.sqrt(key_width))):
        columns, gains = slice(first, first + keys), plan.constant(gain, key_width)
        mixed = plan.norm_heads(mixed, columns, gains, _UNIT_EPSILON / key_width)
    shapes = {f"{at}.A_log": (heads,), f"{at}.dt_bias": (heads,)}
    rule = plan.declare(shapes, partial(_read_rule, at, own, plan.sizes.is_gguf))
    gates = plan.columns(inputs, inputs.width - 2 * heads, 2 * heads)
    y = plan.recur(mixed, gates, rule, (heads, key_width, value_width))
    y = plan.norm_heads(y, slice(values), plan.vector(f"{at}.norm.weight", value_width))
    gated = plan.gate(swiglu, plan.columns(inputs, widths["qkv"], values), y)
    return plan.linear(gated, {f"{at}.out_proj": x.width})


def _read_rule(at: str, own: Qwen35, is_gguf: bool, read: FrozenReader) -> DeltaRule:
    """GGUF stores the rates and not their logarithms, and orders the heads of values otherwise."""
    rates, numbers = read.array(f"{at}.A_log"), np.arange(own.values.number)
    if is_gguf:
        key_heads = numbers % own.keys.number
    else:
        key_heads = numbers // (own.values.number // own.keys.number)
        rates = -exp(np.clip(rates, -80, 80).astype(np.float64)).astype(np.float32)
    if rates.max() > 0:
        raise unsupported(f"the states of {at} grow, and do not decay")
    biases = read.array(f"{at}.dt_bias")
    return DeltaRule(own.keys.width, own.values.width, key_heads, rates, biases)


def _mix_experts(plan: Plan, x: Value, at: str, mixture: Mixture) -> Value:
    mixed = blocks.mix_experts(plan, x, at, mixture)
    shared = blocks.feed_forward(plan, x, f"{at}.mlp.shared_expert")
    gate = plan.linear(x, {f"{at}.mlp.shared_expert_gate": 1})
    return plan.add(mixed, plan.gate(glu, plan.pick(gate, np.zeros(x.width, np.int64)), shared))


_DEFAULTS: Final = {
    "vocab_size": 248320,
    "num_attention_heads": 16,
    "head_dim": 256,
    "max_position_embeddings": 32768,
    "partial_rotary_factor": 0.25,
    "linear_conv_kernel_dim": 4,
    "linear_key_head_dim": 128,
    "linear_value_head_dim": 128,
    "linear_num_key_heads": 16,
    "linear_num_value_heads": 32,
}
QWEN35: Final = Design(
    name="qwen35",
    model_types=("qwen3_5", "qwen3_5_text"),
    read=read,
    build=build,
    defaults={**_DEFAULTS, "intermediate_size": 12288, "num_key_value_heads": 4},
    gguf_names={
        "post_attention_layernorm": "post_attention_norm",
        "linear_attn.in_proj_qkv": "attn_qkv",
        "linear_attn.in_proj_z": "attn_gate",
        "linear_attn.in_proj_qkvz": "attn_qkv_gate",
        "linear_attn.in_proj_b": "ssm_beta",
        "linear_attn.in_proj_a": "ssm_alpha",
        "linear_attn.in_proj_ba": "ssm_beta_alpha",
        "linear_attn.conv1d": "ssm_conv1d",
        "linear_attn.A_log": "ssm_a",
        "linear_attn.dt_bias": "ssm_dt.bias",
        "linear_attn.norm": "ssm_norm",
        "linear_attn.out_proj": "ssm_out",
    },
    unused=lambda sizes: [f"blk.{sizes.layers}."],
    has_centered_gains=True,
)
QWEN35_MOE: Final = replace(
    QWEN35,
    name="qwen35moe",
    model_types=("qwen3_5_moe", "qwen3_5_moe_text"),
    read=partial(read, has_experts=True),
    defaults={
        **_DEFAULTS,
        "hidden_size": 2048,
        "num_hidden_layers": 40,
        "num_key_value_heads": 2,
        "moe_intermediate_size": 512,
        "num_experts": 256,
        "num_experts_per_tok": 8,
    },
)
