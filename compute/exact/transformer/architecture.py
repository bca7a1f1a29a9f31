"""The sizes of a transformer, their limits, and its tensors."""

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from math import prod
from pkgutil import resolve_name
from typing import Final, Literal, TypeVar

from compute.exact.transformer import (
    EXTENDED_GGUF_VERSION,
    EXTENDED_VERSION,
    GGUF_VERSION,
    GGUF_VERSIONS,
)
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
"""The types of encoders that calculate a little otherwise than BERT."""
ROPE_DIVISORS: Final = "model.rope_divisors.weight"
RELATIVE_BIAS: Final = "encoder.relative_attention_bias.weight"
RELATIVE_BUCKETS: Final = 32
RELATIVE_CONTEXT_MAX: Final = 1 << 11
"""With a relative bias, all scores of a head are in memory at once."""
_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class Rope:
    """Rotary positions. The four numbers after `theta` stretch them by `scaling`."""

    theta: float
    factor: float = 1.0
    low_frequency: float = 1.0
    """A pair that turns less often in the original context is slowed by the whole factor."""
    high_frequency: float = 4.0
    original_context: int = TERMS_MAX
    has_divisors: bool = False
    """Whether the tensor `ROPE_DIVISORS` slows each pair of a head. That is how GGUF stretches."""
    scaling: Literal["llama3", "linear", "yarn"] = "llama3"
    divisors: tuple[float, ...] = ()
    """As that tensor, if the settings have them."""
    magnitude: float = 1.0
    """Of the cosines and sines."""
    width: int = 0
    """Only so many first values of a head are rotated. 0: all."""

    @property
    def is_extended(self) -> bool:
        """Whether versions 2 and 3 of the pass lack its speeds."""
        return self.scaling != "llama3" or bool(self.divisors) or self.magnitude != 1

    def check(self, head_width: int) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        check_range("rope_theta", self.theta, 1, 1e12)
        check_range("factor of positions", self.factor, 1, 1e6)
        check_range("low_freq_factor", self.low_frequency, 1e-3, 1e6)
        check_range("high_freq_factor", self.high_frequency, 1e-3, 1e6)
        check_range("original context", self.original_context, 1, 1e9)
        width = self.width or head_width
        if (
            width % 2
            or width > head_width
            or self.low_frequency >= self.high_frequency
            or (self.divisors and (2 * len(self.divisors) != width or min(self.divisors) < 0.5))
            or (self.scaling == "yarn" and self.theta < 2)
        ):
            raise unsupported("its rotary positions are not valid")


@dataclass(frozen=True, slots=True)
class Outline:
    """What follows from a decoder's `Plan` and `Design`, which explain these fields."""

    shapes: Mapping[str, tuple[int, ...]]
    parameters: int
    idle_parameters: int
    token_bytes: int
    state_size: int
    is_extended: bool
    is_trainable: bool
    needs_naming: bool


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
    """One of `ENCODER_VARIANTS`, or the name of a decoder's `Design`. Empty for BERT, DistilBERT
    and Llama."""
    padding: int | None = None
    """Of `ENCODER_VARIANTS`: the token of padding, which is also its position. The positions of
    the other tokens follow."""
    is_gguf: bool = False
    """Whether it is a decoder from a GGUF file, whose matrices may be quantized."""
    details: Hashable = None
    """The settings that only the file of its architecture knows."""
    has_later_types: bool = False
    """Whether it has a type of weights that version 3 lacks."""

    def __post_init__(self) -> None:
        for name, value, lowest, highest in self._ranges():
            check_range(name, value, lowest, highest)
        if self.heads % self.key_heads:
            raise unsupported(f"its {self.heads} heads cannot share {self.key_heads} heads of keys")
        if self.rope is None:
            if (self.key_heads, self.heads * self.head_width) != (self.heads, self.width):
                raise unsupported(f"its {self.heads} heads do not divide its width of {self.width}")
        else:
            self.rope.check(self.head_width)

    @property
    def is_decoder(self) -> bool:
        return self.rope is not None

    @property
    def outline(self) -> Outline:
        """Of a decoder. Raises Invalid(`pretrained_unsupported`)."""
        return _find_outline(self)

    def details_as(self, kind: type[_T]) -> _T:
        assert isinstance(self.details, kind)
        return self.details

    @property
    def has_head_bias(self) -> bool:
        """Whether queries, keys and values have a bias."""
        return not self.is_decoder or any(
            name.endswith("q_proj.bias") for name in self.outline.shapes
        )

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
        is_extended = self.is_decoder and (self.outline.is_extended or self.has_later_types)
        if self.is_gguf:
            return EXTENDED_GGUF_VERSION if is_extended else GGUF_VERSION
        if is_extended:
            return EXTENDED_VERSION
        return 1 if self.variant in ("", "bert", "distilbert", "llama") else 2

    @property
    def token_bytes(self) -> int:
        """What a token takes in a decoder's cache, since version 2."""
        return self.outline.token_bytes

    @property
    def parameters(self) -> int:
        if self.is_decoder:
            return self.outline.parameters
        return sum(map(prod, self.shapes().values()))

    @property
    def idle_parameters(self) -> int:
        """Those that one token does not need. Prices count only the others."""
        return self.outline.idle_parameters if self.is_decoder else 0

    @property
    def is_trainable(self) -> bool:
        """Whether a fine-tuning can follow its operations, if it comes from safetensors."""
        return not self.is_decoder or self.outline.is_trainable

    @property
    def needs_naming(self) -> bool:
        """As in `Design`."""
        return self.is_decoder and self.outline.needs_naming

    def shapes(self) -> dict[str, tuple[int, ...]]:
        """The tensors, by their names in `BertModel` of transformers, or in a decoder's plan."""
        return dict(self.outline.shapes) if self.is_decoder else self._bert_shapes()

    def check_version(self, arithmetic: int) -> None:
        """Raises Invalid(`pretrained_unsupported`) if that version of the exact pass lacks it."""
        if self.is_gguf != (arithmetic in GGUF_VERSIONS):
            files = "GGUF files" if self.is_gguf else "safetensors files"
            raise unsupported(f"{files} do not run in version {arithmetic} of the exact pass")
        if arithmetic < self.oldest_arithmetic:
            cause = f"its architecture is {self.variant}, which" if self.variant else "it"
            raise unsupported(
                f"{cause} needs version {self.oldest_arithmetic} of the exact pass, "
                f"not {arithmetic}"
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


@lru_cache(maxsize=16)
def _find_outline(sizes: Architecture) -> Outline:
    """The files of the architectures build on this one, so they are named by their path."""
    outline: Outline = resolve_name("compute.exact.architectures:make_outline")(sizes)
    return outline


def check_range(name: str, value: float, lowest: float, highest: float) -> None:
    """Raises Invalid(`pretrained_unsupported`)."""
    if not lowest <= value <= highest:
        raise unsupported(f"its {name} is {value}, but must be {lowest:g} to {highest:g}")


def unsupported(why: str) -> Invalid:
    return Invalid("pretrained_unsupported", f"this model is not supported: {why}")


def malformed(why: str) -> Invalid:
    return Invalid("pretrained_malformed", f"the model's files cannot be used: {why}")
