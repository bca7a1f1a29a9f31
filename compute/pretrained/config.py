"""Reads config.json. What would change the calculation, and is not built, is refused by name.

Keys that have no effect in transformers are ignored. Absent keys have the defaults of transformers.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from compute.exact.transformer.architecture import (
    DECODER_VARIANTS,
    ENCODER_VARIANTS,
    RELATIVE_BUCKETS,
    TERMS_MAX,
    Architecture,
    Rope,
    unsupported,
)
from compute.exact.transformer.image_architecture import CHANNELS, Colour, ImageArchitecture
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    parse_json,
    read_file,
)
from p2p_aios.errors import Invalid

SETTINGS_BYTES_MAX: Final = 16 << 20
IMAGE_FAMILIES: Final = ("vit", "dinov2")
DECODER_FAMILIES: Final = ("llama", *DECODER_VARIANTS)
FAMILIES: Final = ("bert", "distilbert", *ENCODER_VARIANTS, *DECODER_FAMILIES, *IMAGE_FAMILIES)
PREPROCESSOR: Final = "preprocessor_config.json"
_SHOWN_CHARS: Final = 40
_QWEN_DEFAULTS: Final = {
    "vocab_size": 151936,
    "intermediate_size": 22016,
    "num_key_value_heads": 32,
    "max_position_embeddings": 32768,
    "sliding_window": 4096,
}
_DEFAULTS: Final[Mapping[str, Mapping[str, int]]] = {
    "roberta": {"vocab_size": 50265},
    "mpnet": {"vocab_size": 30527},
    "qwen2": _QWEN_DEFAULTS,
    "qwen3": _QWEN_DEFAULTS | {"head_dim": 128},
}
"""Those that differ from the defaults of BERT or Llama."""


@dataclass(frozen=True, slots=True)
class MemoryFile:
    """A file of a model that has come with a job."""

    name: str
    content: bytes


ModelFile = Path | MemoryFile


@dataclass(frozen=True, slots=True)
class _Config:
    values: Mapping[str, Any]
    file: str = "config.json"

    def overridden(self, **values: Any) -> "_Config":
        return replace(self, values={**self.values, **values})

    def count(self, key: str, default: int) -> int:
        value = default if self.values.get(key) is None else self.values[key]
        if type(value) is not int or not 0 < value < 1 << 63:
            raise malformed(f"{key} in {self.file} must be a whole number above 0")
        return value

    def number(self, key: str, default: float | None = None) -> float:
        value = self.values.get(key, default)
        try:
            return float(str(value) if not isinstance(value, str) else "")
        except ValueError:
            raise malformed(f"{key} in {self.file} must be a number") from None

    def square(self, key: str, default: int) -> int:
        """A side, which may be given as height and width."""
        if not isinstance(sides := self.values.get(key), list):
            return self.count(key, default)
        if len(sides) != 2 or sides[0] != sides[1]:
            raise unsupported(f"its {key} is {_shown(sides)}, not a square")
        return _Config({key: sides[0]}).count(key, default)

    def colour(self, key: str, default: float | None) -> Colour:
        given = default if self.values.get(key) is None else self.values[key]
        values = given if isinstance(given, list) else [given] * CHANNELS
        if len(values) != CHANNELS:
            raise malformed(f"{key} in {self.file} must be {CHANNELS} numbers")
        return tuple(_Config({key: value}, self.file).number(key) for value in values)

    def choice(self, key: str, *built: Any) -> Any:
        """The first of the values that are built is the default."""
        value = built[0] if self.values.get(key) is None else self.values[key]
        if value not in built:
            raise unsupported(f"its {key} is {_shown(value)}, not {' or '.join(map(str, built))}")
        return value


def read_config(path: ModelFile) -> Architecture | ImageArchitecture:
    """For images, `read_preprocessor` completes it.

    Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`.
    """
    config = _Config(read_settings(path))
    family = config.values.get("model_type")
    if family not in FAMILIES:
        raise unsupported(f"its architecture is {_shown(family)}; AIOS runs {', '.join(FAMILIES)}")
    if config.values.get("auto_map"):
        raise unsupported("it brings code of its own (auto_map), which AIOS never runs")
    if config.values.get("quantization_config"):
        raise unsupported("it is quantized; use the model from which it was made")
    config.choice("transformers_weights", "model.safetensors", "model.safetensors.index.json")
    config.choice("is_causal", family in DECODER_FAMILIES)
    config = _Config({**_DEFAULTS.get(family, {}), **config.values})
    if family in ENCODER_VARIANTS:
        return _mpnet(config) if family == "mpnet" else _roberta(config, family)
    if family in DECODER_VARIANTS:
        return _qwen(config, family)
    if family in IMAGE_FAMILIES:
        return _image_encoder(config, family)
    if family == "llama":
        return _llama(config)
    return _bert(config) if family == "bert" else _distilbert(config)


def read_preprocessor(path: ModelFile, sizes: ImageArchitecture) -> ImageArchitecture:
    """How pixels are normalized. How the makers resize and crop them does not count.

    Raises as `read_config`.
    """
    config = _Config(read_settings(path), PREPROCESSOR)
    kind = config.values.get("image_processor_type") or config.values.get("feature_extractor_type")
    if kind is not None and not str(kind).startswith(("ViT", "DeiT", "Bit")):
        raise unsupported(f"its image processor is {_shown(kind)}, not that of ViT, DeiT or BiT")
    is_rescaled = config.choice("do_rescale", True, False)
    sizes = replace(sizes, rescale=config.number("rescale_factor", 1 / 255) if is_rescaled else 1.0)
    if not config.choice("do_normalize", True, False):
        return replace(sizes, mean=(0.0,) * CHANNELS, deviation=(1.0,) * CHANNELS)
    usual = None if str(kind).startswith("Bit") or (kind is None and sizes.is_dinov2) else 0.5
    mean, deviation = (config.colour(key, usual) for key in ("image_mean", "image_std"))
    return replace(sizes, mean=mean, deviation=deviation)


def write_config(sizes: Architecture) -> dict[str, Any]:
    """The config.json of a model with these sizes. A DistilBERT becomes a BERT."""
    shared = {
        "vocab_size": sizes.vocabulary,
        "max_position_embeddings": sizes.positions,
        "num_hidden_layers": sizes.layers,
        "hidden_size": sizes.width,
        "intermediate_size": sizes.inner,
        "num_attention_heads": sizes.heads,
    }
    if (rope := sizes.rope) is None:
        own = {"layer_norm_eps": sizes.epsilon, "type_vocab_size": max(1, sizes.token_types)}
        if sizes.padding is not None:
            own["pad_token_id"] = sizes.padding
        return {"model_type": sizes.variant or "bert", **shared, **own}
    stretched = {
        "rope_type": "llama3",
        "factor": rope.factor,
        "low_freq_factor": rope.low_frequency,
        "high_freq_factor": rope.high_frequency,
        "original_max_position_embeddings": rope.original_context,
    }
    kind = {"rope_type": "default"} if rope.factor == 1 else stretched
    return {
        "model_type": sizes.variant or "llama",
        **shared,
        "num_key_value_heads": sizes.key_heads,
        "head_dim": sizes.head_width,
        "rms_norm_eps": sizes.epsilon,
        "rope_parameters": {"rope_theta": rope.theta, **kind},
        "tie_word_embeddings": not sizes.has_own_output,
    }


def read_settings(path: ModelFile | None) -> dict[str, Any]:
    """A JSON object of a model; empty for None. Raises Invalid(`pretrained_malformed`)."""
    if path is None:
        return {}
    if not isinstance(settings := read_document(path), dict):
        raise malformed(f"{path.name} is no JSON object")
    return settings


def read_document(path: ModelFile) -> Any:
    """Raises Invalid(`pretrained_malformed`)."""
    try:
        return parse_json(read_text(path))
    except FileMalformed as fault:
        raise malformed(f"{path.name}: {fault}") from None


def read_text(path: ModelFile, bytes_max: int = SETTINGS_BYTES_MAX) -> str:
    """Raises Invalid(`pretrained_malformed`)."""
    try:
        if not isinstance(path, MemoryFile):
            return decode_text(read_file(path, bytes_max))
        if len(path.content) > bytes_max:
            raise FileMalformed(f"it is larger than {bytes_max} bytes")
        return decode_text(path.content)
    except (FileMalformed, FileMissing, FileUnreadable) as fault:
        raise malformed(f"{path.name}: {fault}") from None


def malformed(why: str) -> Invalid:
    return Invalid("pretrained_malformed", f"the model's files cannot be used: {why}")


def _bert(config: _Config) -> Architecture:
    config.choice("hidden_act", "gelu")
    config.choice("position_embedding_type", "absolute")
    config.choice("is_decoder", False)
    return _encoder(
        config,
        config.count("num_hidden_layers", 12),
        config.count("hidden_size", 768),
        config.count("intermediate_size", 3072),
        config.count("num_attention_heads", 12),
        config.number("layer_norm_eps", 1e-12),
        config.count("type_vocab_size", 2),
    )


def _roberta(config: _Config, variant: str) -> Architecture:
    padding = config.values.get("pad_token_id", 1)
    positions = config.count("max_position_embeddings", 512)
    if type(padding) is not int or not 0 <= padding < positions - 1:
        raise malformed("pad_token_id in config.json must be one of the first positions")
    sizes = _bert(config.overridden(max_position_embeddings=positions - padding - 1))
    return replace(sizes, variant=variant, padding=padding)


def _mpnet(config: _Config) -> Architecture:
    """In transformers, its positions follow token 1, whatever its config.json says."""
    config.choice("relative_attention_num_buckets", RELATIVE_BUCKETS)
    return replace(_roberta(config.overridden(pad_token_id=1), "mpnet"), token_types=0)


def _distilbert(config: _Config) -> Architecture:
    config.choice("activation", "gelu")
    layers, width = config.count("n_layers", 6), config.count("dim", 768)
    inner, heads = config.count("hidden_dim", 3072), config.count("n_heads", 12)
    return _encoder(config, layers, width, inner, heads, epsilon=1e-12, types=0)


def _encoder(
    config: _Config, layers: int, width: int, inner: int, heads: int, epsilon: float, types: int
) -> Architecture:
    sizes = config.count("vocab_size", 30522), config.count("max_position_embeddings", 512)
    return Architecture(
        *sizes, layers, width, inner, heads, heads, width // heads, epsilon, token_types=types
    )


def _image_encoder(config: _Config, family: str) -> ImageArchitecture:
    config.choice("hidden_act", "gelu")
    config.choice("num_channels", CHANNELS)
    width, heads = config.count("hidden_size", 768), config.count("num_attention_heads", 12)
    config.choice("head_dim", width // heads)
    if is_dinov2 := family == "dinov2":
        config.choice("use_swiglu_ffn", False)
        inner = width * config.count("mlp_ratio", 4)
    else:
        inner = config.count("intermediate_size", 3072)
    patch = config.square("patch_size", 14 if is_dinov2 else 16)
    return ImageArchitecture(
        model_type=family,
        layers=config.count("num_hidden_layers", 12),
        width=width,
        inner=inner,
        heads=heads,
        epsilon=config.number("layer_norm_eps", 1e-6 if is_dinov2 else 1e-12),
        patch=patch,
        grid=config.square("image_size", 224) // patch,
        has_head_bias=config.choice("qkv_bias", True, False),
    )


def _llama(config: _Config) -> Architecture:
    config.choice("hidden_act", "silu")
    config.choice("attention_bias", False)
    config.choice("mlp_bias", False)
    config.choice("partial_rotary_factor", 1)
    width, heads = config.count("hidden_size", 4096), config.count("num_attention_heads", 32)
    context = min(config.count("max_position_embeddings", 2048), TERMS_MAX)
    return Architecture(
        vocabulary=config.count("vocab_size", 32000),
        context=min(context, config.count("sliding_window", context)),
        layers=config.count("num_hidden_layers", 32),
        width=width,
        inner=config.count("intermediate_size", 11008),
        heads=heads,
        key_heads=config.count("num_key_value_heads", heads),
        head_width=config.count("head_dim", max(1, width // heads)),
        epsilon=config.number("rms_norm_eps", 1e-6),
        rope=_rope(config),
        has_own_output=not config.choice("tie_word_embeddings", False, True),
    )


def _qwen(config: _Config, variant: str) -> Architecture:
    """A sliding window that is in use bounds the context, so that it never hides a token."""
    built = ["full_attention"]
    if config.choice("use_sliding_window", False, True):
        built.append("sliding_attention")
    else:
        config = config.overridden(sliding_window=None)
    kinds = config.values.get("layer_types")
    for kind in kinds if isinstance(kinds, list) else [kinds]:
        _Config({"layer_types": kind}).choice("layer_types", *built)
    if variant == "qwen2":
        config = config.overridden(attention_bias=None)  # Its biases do not depend on this key.
    return replace(_llama(config), variant=variant)


def _rope(config: _Config) -> Rope:
    """Version 5 of transformers writes `rope_parameters`; older ones wrote `rope_scaling`."""
    given = config.values.get("rope_scaling") or config.values.get("rope_parameters") or {}
    if not isinstance(given, dict):
        raise malformed("the settings of rope in config.json must be an object")
    rope = _Config({"rope_type": given.get("type"), **given})
    rope.choice("partial_rotary_factor", 1)
    theta = rope.number("rope_theta", config.number("rope_theta", 1e4))
    if rope.choice("rope_type", "default", "llama3") == "default":
        return Rope(theta)
    factor, low, high = map(rope.number, ("factor", "low_freq_factor", "high_freq_factor"))
    key = "original_max_position_embeddings"
    original = config.count(key, rope.count(key, config.count("max_position_embeddings", 2048)))
    return Rope(theta, factor, low, high, original)


def _shown(value: Any) -> str:
    return "not named" if value is None else str(value)[:_SHOWN_CHARS]
