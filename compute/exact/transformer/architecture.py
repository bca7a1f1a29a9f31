"""The sizes of a transformer, their limits, and its tensors."""

from collections.abc import Sequence
from dataclasses import dataclass
from math import prod
from typing import Final

from compute.exact.transformer import GGUF_VERSION
from p2p_aios.errors import Invalid

TERMS_MAX: Final = 1 << 13
"""Largest width and context. In version 1, so many products have an exact sum."""
GGUF_CONTEXT_MAX: Final = 1 << 20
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
ENCODER_VARIANTS: Final = ("roberta", "xlm-roberta", "mpnet")
DECODER_VARIANTS: Final = ("qwen2", "qwen3")
VARIANTS: Final = (*ENCODER_VARIANTS, *DECODER_VARIANTS)
"""The types of models that calculate a little otherwise than BERT or Llama."""
ROPE_DIVISORS: Final = "model.rope_divisors.weight"
RELATIVE_BIAS: Final = "encoder.relative_attention_bias.weight"
RELATIVE_BUCKETS: Final = 32
RELATIVE_CONTEXT_MAX: Final = 1 << 11
"""With a relative bias, all scores of a head are in memory at once."""


@dataclass(frozen=True, slots=True)
class Rope:
    """Rotary positions. The four numbers after `theta` stretch them as Llama 3.1 does."""

    theta: float
    factor: float = 1.0
    low_frequency: float = 1.0
    high_frequency: float = 4.0
    original_context: int = TERMS_MAX
    has_divisors: bool = False
    """Whether the tensor `ROPE_DIVISORS` slows each pair of a head. That is how GGUF stretches."""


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
    """Rows of an encoder's embedding of token types. A single text has only the first."""
    has_own_output: bool = False
    """Whether a decoder's logits have a matrix of their own, and not that of the embedding."""
    variant: str = ""
    """One of `VARIANTS`. Empty for BERT, DistilBERT and Llama."""
    padding: int | None = None
    """Of `ENCODER_VARIANTS`: the token of padding, which is also its position. The positions of
    the other tokens follow."""
    is_gguf: bool = False
    """Whether it is a decoder of version 3, whose matrices may be quantized."""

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
    def has_head_bias(self) -> bool:
        """Whether queries, keys and values have a bias."""
        return not self.is_decoder or self.variant == "qwen2"

    @property
    def has_head_norms(self) -> bool:
        """Whether each head of queries and keys gets an RMS norm."""
        return self.variant == "qwen3"

    @property
    def has_relative_bias(self) -> bool:
        """Whether the scores of attention get a bias for the distance of their tokens."""
        return self.variant == "mpnet"

    @property
    def positions(self) -> int:
        """Rows of an encoder's embedding of positions."""
        return self.context if self.padding is None else self.padding + 1 + self.context

    @property
    def oldest_arithmetic(self) -> int:
        """The first version of the exact pass that runs it."""
        return GGUF_VERSION if self.is_gguf else oldest_arithmetic_of(self.variant)

    @property
    def token_bytes(self) -> int:
        """What a token takes in a decoder's cache, since version 2."""
        value_bytes = 2 if self.is_gguf else 4
        return 2 * value_bytes * self.layers * self.key_heads * self.head_width

    @property
    def parameters(self) -> int:
        return sum(map(prod, self.shapes().values()))

    def shapes(self) -> dict[str, tuple[int, ...]]:
        """The tensors, by their names in the `BertModel` or `LlamaForCausalLM` of transformers."""
        return self._llama_shapes() if self.is_decoder else self._bert_shapes()

    def check_version(self, arithmetic: int) -> None:
        """Raises Invalid(`pretrained_unsupported`) if that version of the exact pass lacks it."""
        if self.is_gguf != (arithmetic == GGUF_VERSION):
            files = "GGUF files" if self.is_gguf else "safetensors files"
            raise unsupported(f"{files} do not run in version {arithmetic} of the exact pass")
        if arithmetic < self.oldest_arithmetic:
            raise unsupported(
                f"its architecture is {self.variant}, which needs version "
                f"{self.oldest_arithmetic} of the exact pass, not {arithmetic}"
            )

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
            ("context", self.context, 2, GGUF_CONTEXT_MAX if self.is_gguf else TERMS_MAX),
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
        if self.padding is not None:
            ranges.append(("pad_token_id", self.padding, 0, self.vocabulary - 1))
        if self.has_relative_bias:
            ranges.append(("context", self.context, 2, RELATIVE_CONTEXT_MAX))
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
        rows = {"word": self.vocabulary, "position": self.positions, "token_type": self.token_types}
        return {
            **{f"embeddings.{of}_embeddings.weight": (n, width) for of, n in rows.items() if n},
            **{f"{name}.weight": shape for name, shape in biased.items()},
            **{f"{name}.bias": shape[:1] for name, shape in biased.items()},
            **({RELATIVE_BIAS: (RELATIVE_BUCKETS, self.heads)} if self.has_relative_bias else {}),
        }

    def _llama_shapes(self) -> dict[str, tuple[int, ...]]:
        width, queries = self.width, self.heads * self.head_width
        shapes = {"model.embed_tokens": (self.vocabulary, width), "model.norm": (width,)}
        if self.has_own_output:
            shapes["lm_head"] = (self.vocabulary, width)
        if self.rope and self.rope.has_divisors:
            shapes[ROPE_DIVISORS.removesuffix(".weight")] = (self.head_width // 2,)
        for layer in range(self.layers):
            at = f"model.layers.{layer}."
            shapes[f"{at}input_layernorm"] = shapes[f"{at}post_attention_layernorm"] = (width,)
            shapes[f"{at}self_attn.q_proj"] = (queries, width)
            for name in ("k_proj", "v_proj"):
                shapes[f"{at}self_attn.{name}"] = (self.key_heads * self.head_width, width)
            shapes[f"{at}self_attn.o_proj"] = (width, queries)
            shapes[f"{at}mlp.gate_proj"] = shapes[f"{at}mlp.up_proj"] = (self.inner, width)
            shapes[f"{at}mlp.down_proj"] = (width, self.inner)
            if self.has_head_norms:
                for name in ("q_norm", "k_norm"):
                    shapes[f"{at}self_attn.{name}"] = (self.head_width,)
        biased = ("q_proj", "k_proj", "v_proj") if self.has_head_bias else ()
        return {
            **{f"{name}.weight": shape for name, shape in shapes.items()},
            **{f"{name}.bias": shapes[name][:1] for name in shapes if name.endswith(biased)},
        }


def oldest_arithmetic_of(model_type: str) -> int:
    """As `Architecture.oldest_arithmetic`, for a recipe whose base need not be at hand."""
    return 2 if model_type in VARIANTS else 1


def unsupported(why: str) -> Invalid:
    return Invalid("pretrained_unsupported", f"this model is not supported: {why}")
