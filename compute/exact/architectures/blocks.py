"""The parts of layers that most architectures share. `at` is how their tensors' names begin."""

from dataclasses import dataclass

from compute.exact.architectures.settings import Settings
from compute.exact.float32 import formulas
from compute.exact.float32.cached import KeyHeads
from compute.exact.float32.decoding import Gate
from compute.exact.quantize import Float32s
from compute.exact.transformer.architecture import INNER_MAX, Rope
from compute.exact.transformer.plan import EXPERTS_MAX, Plan, Value, Weight


@dataclass(frozen=True, slots=True)
class Mixture:
    """The sizes of a mixture of experts (Shazeer et al. 2017, arXiv:1701.06538)."""

    experts: int
    used: int
    """By one token."""
    inner: int


def read_mixture(settings: Settings, used: str = "num_experts_per_tok", inner: int = 0) -> Mixture:
    """used: its key in config.json. inner: unless the experts have a setting of their own."""
    named = "num_local_experts" if settings.get("num_local_experts") else "num_experts"
    keys = "moe_intermediate_size", "expert_feed_forward_length"
    return Mixture(
        settings.count(named, gguf="expert_count", most=EXPERTS_MAX),
        settings.count(used, gguf="expert_used_count"),
        inner or settings.count(keys[0], gguf=keys[1], most=INNER_MAX),
    )


def project_heads(plan: Plan, x: Value, at: str, has_bias: bool = False) -> Value:
    """Queries, keys and values, side by side."""
    sizes = plan.sizes
    counts = {"q": sizes.heads, "k": sizes.key_heads, "v": sizes.key_heads}
    outputs = {f"{at}.self_attn.{name}_proj": n * sizes.head_width for name, n in counts.items()}
    return plan.linear(x, outputs, has_bias)


def norm_heads(plan: Plan, heads: Value, at: str, keys: KeyHeads | None = None) -> Value:
    """Normalize each head of queries and keys. keys: if they differ among the layers."""
    count, width = keys or (plan.sizes.key_heads, plan.sizes.head_width)
    first_key = plan.sizes.heads * width
    heads = plan.norm_heads(heads, slice(first_key), plan.gain(f"{at}.self_attn.q_norm", width))
    key_columns = slice(first_key, first_key + count * width)
    return plan.norm_heads(heads, key_columns, plan.gain(f"{at}.self_attn.k_norm", width))


def attend(
    plan: Plan,
    heads: Value,
    at: str,
    rope: Rope | None,
    scale: float | None = None,
    window: int = 0,
    limit: float = 0.0,
) -> Value:
    """Attend as `Plan.attend` does, and mix the heads."""
    keys = KeyHeads(plan.sizes.key_heads, plan.sizes.head_width)
    attended = plan.attend(heads, keys, rope, scale=scale, window=window, limit=limit)
    return mix_heads(plan, attended, at)


def mix_heads(plan: Plan, attended: Value, at: str) -> Value:
    return plan.linear(attended, {f"{at}.self_attn.o_proj": plan.sizes.width})


def feed_forward(
    plan: Plan, x: Value, at: str, inner: int = 0, formula: Gate = formulas.swiglu
) -> Value:
    """A gated feed-forward network, by default with the model's inner width."""
    inner = inner or plan.sizes.inner
    both = plan.linear(x, {f"{at}.gate_proj": inner, f"{at}.up_proj": inner})
    if formula is formulas.swiglu:
        gated = plan.swiglu(both)
    else:
        gated = plan.gate(formula, plan.columns(both, 0, inner), plan.columns(both, inner, inner))
    return plan.linear(gated, {f"{at}.down_proj": x.width})


def route(plan: Plan, x: Value, at: str, mixture: Mixture) -> Value:
    """The logit of each expert."""
    return plan.linear(x, {f"{at}.mlp.gate": mixture.experts})


def mix_experts(
    plan: Plan,
    x: Value,
    at: str,
    mixture: Mixture,
    logits: Value | None = None,
    formula: Gate = formulas.swiglu,
    scales: Weight[Float32s] | None = None,
) -> Value:
    """logits: if they do not come from x."""
    return plan.mix_experts(
        x,
        logits or route(plan, x, at, mixture),
        f"{at}.mlp.experts",
        inner=mixture.inner,
        used=mixture.used,
        formula=formula,
        scales=scales,
    )
