"""The sizes of a transformer, their limits, and its tensors."""

from collections.abc import Sequence
from dataclasses import dataclass
from math import prod
from typing import Final

from p2p_aios.errors import Invalid

TERMS_MAX: Final = 1 << 13
"""Largest width and context. In version 1, so many products have an exact sum."""
INNER_MAX: Final = 1 << 15
"""Longest row of a matrix."""
TABLE_BITS: Final = 34
"""Entries of tables are multiples of 2^-TABLE_BITS, and at most 1."""
VOCABULARY_MAX: Final = 1 << (53 - TABLE_BITS)
"""So many entries of a table have an exact sum."""
LAYERS_MAX: Final = 256
WEIGHT_MAX: Final = float(1 << 16)
"""With weights up to this size, no value of version 1 comes near the largest float64."""
BOUND_MIN: Final = 1 / (1 << 60)
"""The smallest divisor, and the smallest bound of a rounded row. It is far from subnormal."""


@dataclass(frozen=True, slots=True)
class Rope:
    """Rotary positions. The last four fields stretch them as Llama 3.1 does."""

    theta: float
    factor: float = 1.0
    low_frequency: float = 1.0
    high_frequency: float = 4.0
    original_context: int = TERMS_MAX


@dataclass(frozen=True, slots=True)
class Architecture:
    """Raises Invalid(`pretrained_unsupported`) for sizes that the exact pass does not cover."""

    vocabulary: int
    context: int
    """Most tokens of one sequence."""
    layers: int
    width: int
    inner: int
    """Width inside the feed-forward part of a layer."""
    heads: int
    key_heads: int
    """Heads of keys and values. Each serves heads / key_heads heads of queries."""
    head_width: int
    epsilon: float
    """Of the normalizations."""
    rope: Rope | None = None
    """Only a decoder has it."""
    token_types: int = 0
    """Rows of an encoder's embedding of token types. All tokens have the first."""
    has_own_output: bool = False
    """Whether a decoder's logits have a matrix of their own, and not that of the embedding."""

    def __post_init__(self) -> None:
        for name, value, lowest, highest in self._ranges():
            if not lowest <= value <= highest:
                raise unsupported(f"its {name} is {value}, but must be {lowest:g} to {highest:g}")
        if self.heads % self.key_heads:
            raise unsupported(f"its {self.heads} heads cannot share {self.key_heads} heads of keys")
        if self.rope is None:
            if (self.key_heads, self.heads * self.head_width) != (self.heads, self.width):
                raise unsupported(f"its {self.heads} heads do not divide its width of {self.width}")
        elif self.head_width % 2 or self.rope.low_frequency >= self.rope.high_frequency:
            raise unsupported("its rotary positions are not valid")

    @property
    def is_decoder(self) -> bool:
        return self.rope is not None

    @property
    def parameters(self) -> int:
        return sum(map(prod, self.shapes().values()))

    def shapes(self) -> dict[str, tuple[int, ...]]:
        """The tensors, by their names in the `BertModel` or `LlamaForCausalLM` of transformers."""
        return self._llama_shapes() if self.is_decoder else self._bert_shapes()

    def check_tokens(self, tokens: Sequence[int], before: int = 0) -> None:
        """Raises Invalid: `context_exceeded`, `tokens_malformed`."""
        if before + len(tokens) > self.context:
            raise Invalid(
                "context_exceeded",
                f"the text has {before + len(tokens)} tokens, but the model takes {self.context}",
            )
        if not len(tokens) or min(tokens) < 0 or max(tokens) >= self.vocabulary:
            raise Invalid(
                "tokens_malformed", f"a text is one or more tokens from 0 to {self.vocabulary - 1}"
            )

    def _ranges(self) -> list[tuple[str, float, float, float]]:
        ranges: list[tuple[str, float, float, float]] = [
            ("vocabulary", self.vocabulary, 2, VOCABULARY_MAX),
            ("context", self.context, 2, TERMS_MAX),
            ("number of layers", self.layers, 1, LAYERS_MAX),
            ("width", self.width, 1, TERMS_MAX),
            ("inner width", self.inner, 1, INNER_MAX),
            ("number of heads", self.heads, 1, TERMS_MAX),
            ("number of heads of keys", self.key_heads, 1, TERMS_MAX),
            ("width of a head", self.head_width, 1, TERMS_MAX),
            ("width of all heads", self.heads * self.head_width, 1, INNER_MAX),
            ("number of token types", self.token_types, 0, TERMS_MAX),
            ("epsilon", self.epsilon, BOUND_MIN, 1),
        ]
        if (rope := self.rope) is not None:
            ranges += [
                ("rope_theta", rope.theta, 1, 1e12),
                ("factor of positions", rope.factor, 1, 1e6),
                ("low_freq_factor", rope.low_frequency, 1e-3, 1e6),
                ("high_freq_factor", rope.high_frequency, 1e-3, 1e6),
                ("original context", rope.original_context, 1, 1e9),
            ]
        return ranges

    def _bert_shapes(self) -> dict[str, tuple[int, ...]]:
        width = self.width
        biased: dict[str, tuple[int, ...]] = {"embeddings.LayerNorm": (width,)}
        for layer in range(self.layers):
            at = f"encoder.layer.{layer}."
            for name in ("self.query", "self.key", "self.value", "output.dense"):
                biased[f"{at}attention.{name}"] = (width, width)
            biased[f"{at}attention.output.LayerNorm"] = biased[f"{at}output.LayerNorm"] = (width,)
            biased[f"{at}intermediate.dense"] = (self.inner, width)
            biased[f"{at}output.dense"] = (width, self.inner)
        rows = {"word": self.vocabulary, "position": self.context, "token_type": self.token_types}
        return {
            **{f"embeddings.{of}_embeddings.weight": (n, width) for of, n in rows.items() if n},
            **{f"{name}.weight": shape for name, shape in biased.items()},
            **{f"{name}.bias": shape[:1] for name, shape in biased.items()},
        }

    def _llama_shapes(self) -> dict[str, tuple[int, ...]]:
        width, queries = self.width, self.heads * self.head_width
        shapes = {"model.embed_tokens": (self.vocabulary, width), "model.norm": (width,)}
        if self.has_own_output:
            shapes["lm_head"] = (self.vocabulary, width)
        for layer in range(self.layers):
            at = f"model.layers.{layer}."
            shapes[f"{at}input_layernorm"] = shapes[f"{at}post_attention_layernorm"] = (width,)
            shapes[f"{at}self_attn.q_proj"] = (queries, width)
            for name in ("k_proj", "v_proj"):
                shapes[f"{at}self_attn.{name}"] = (self.key_heads * self.head_width, width)
            shapes[f"{at}self_attn.o_proj"] = (width, queries)
            shapes[f"{at}mlp.gate_proj"] = shapes[f"{at}mlp.up_proj"] = (self.inner, width)
            shapes[f"{at}mlp.down_proj"] = (width, self.inner)
        return {f"{name}.weight": shape for name, shape in shapes.items()}


def unsupported(why: str) -> Invalid:
    return Invalid("pretrained_unsupported", f"this model is not supported: {why}")
