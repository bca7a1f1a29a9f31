"""Reads config.json. What would change the calculation, and is not built, is refused by name.

Keys that have no effect in transformers are ignored. Absent keys have the defaults of transformers.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from compute.exact.architectures import BY_MODEL_TYPE
from compute.exact.architectures.design import Design
from compute.exact.architectures.settings import Settings, shown
from compute.exact.transformer.architecture import (
    ENCODER_VARIANTS,
    RELATIVE_BUCKETS,
    Architecture,
    unsupported,
)
from compute.exact.transformer.architecture import malformed as malformed
from compute.exact.transformer.image_architecture import CHANNELS, Colour, ImageArchitecture
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    parse_json,
    read_file,
)

SETTINGS_BYTES_MAX: Final = 16 << 20
IMAGE_FAMILIES: Final = ("vit", "dinov2")
DECODER_FAMILIES: Final = tuple(BY_MODEL_TYPE)
FAMILIES: Final = ("bert", "distilbert", *ENCODER_VARIANTS, *DECODER_FAMILIES, *IMAGE_FAMILIES)
PREPROCESSOR: Final = "preprocessor_config.json"
GENERATION_CONFIG: Final = "generation_config.json"
_DEFAULTS: Final[Mapping[str, Mapping[str, int]]] = {
    "roberta": {"vocab_size": 50265},
    "mpnet": {"vocab_size": 30527},
}
"""Those that differ from the defaults of BERT."""


@dataclass(frozen=True, slots=True)
class MemoryFile:
    """A file of a model that has come with a job."""

    name: str
    content: bytes


ModelFile = Path | MemoryFile


def read_config(path: ModelFile) -> Architecture | ImageArchitecture:
    """For images, `read_preprocessor` completes it.

    Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`.
    """
    config = Settings(read_settings(path))
    family = config.values.get("model_type")
    if family not in FAMILIES:
        known = ", ".join(name for name in FAMILIES if not name.endswith("_text"))
        raise unsupported(f"its architecture is {shown(family)}; AIOS runs {known}")
    design = BY_MODEL_TYPE.get(family)
    if config.values.get("auto_map") and not (design and design.ignores_own_code):
        raise unsupported("it brings code of its own (auto_map), which AIOS never runs")
    if config.values.get("quantization_config"):
        raise unsupported("it is quantized; use the model from which it was made")
    config.choice("transformers_weights", "model.safetensors", "model.safetensors.index.json")
    config.choice("is_causal", family in DECODER_FAMILIES)
    if design:
        return _decoder(config, design)
    config = config.with_defaults(_DEFAULTS.get(family, {}))
    if family in ENCODER_VARIANTS:
        return _mpnet(config) if family == "mpnet" else _roberta(config, family)
    if family in IMAGE_FAMILIES:
        return _image_encoder(config, family)
    return _bert(config) if family == "bert" else _distilbert(config)


def read_preprocessor(path: ModelFile, sizes: ImageArchitecture) -> ImageArchitecture:
    """How pixels are normalized. Whoever reads the images resizes and crops them.

    Raises as `read_config`.
    """
    config = Settings(read_settings(path), PREPROCESSOR)
    kind = config.values.get("image_processor_type") or config.values.get("feature_extractor_type")
    if kind is not None and not str(kind).startswith(("ViT", "DeiT", "Bit")):
        raise unsupported(f"its image processor is {shown(kind)}, not that of ViT, DeiT or BiT")
    is_rescaled = config.choice("do_rescale", True, False)
    sizes = replace(sizes, rescale=config.number("rescale_factor", 1 / 255) if is_rescaled else 1.0)
    if not config.choice("do_normalize", True, False):
        return replace(sizes, mean=(0.0,) * CHANNELS, deviation=(1.0,) * CHANNELS)
    usual = None if str(kind).startswith("Bit") or (kind is None and sizes.is_dinov2) else 0.5
    mean, deviation = (_colour(config, key, usual) for key in ("image_mean", "image_std"))
    return replace(sizes, mean=mean, deviation=deviation)


def read_suppressed(tokens: object) -> tuple[int, ...]:
    """Read `suppress_tokens`. As in transformers, what is no token of the model has no effect."""
    numbers = tokens if isinstance(tokens, list) else []
    return tuple(
        sorted({token for token in numbers if type(token) is int and 0 <= token < 1 << 31})
    )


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


def _bert(config: Settings) -> Architecture:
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


def _roberta(config: Settings, variant: str) -> Architecture:
    padding = config.values.get("pad_token_id", 1)
    positions = config.count("max_position_embeddings", 512)
    if type(padding) is not int or not 0 <= padding < positions - 1:
        raise malformed("pad_token_id in config.json must be one of the first positions")
    sizes = _bert(config.overridden(max_position_embeddings=positions - padding - 1))
    return replace(sizes, variant=variant, padding=padding)


def _mpnet(config: Settings) -> Architecture:
    """In transformers, its positions follow token 1, whatever its config.json says."""
    config.choice("relative_attention_num_buckets", RELATIVE_BUCKETS)
    return replace(_roberta(config.overridden(pad_token_id=1), "mpnet"), token_types=0)


def _distilbert(config: Settings) -> Architecture:
    config.choice("activation", "gelu")
    layers, width = config.count("n_layers", 6), config.count("dim", 768)
    inner, heads = config.count("hidden_dim", 3072), config.count("n_heads", 12)
    return _encoder(config, layers, width, inner, heads, epsilon=1e-12, types=0)


def _encoder(
    config: Settings, layers: int, width: int, inner: int, heads: int, epsilon: float, types: int
) -> Architecture:
    sizes = config.count("vocab_size", 30522), config.count("max_position_embeddings", 512)
    return Architecture(
        *sizes, layers, width, inner, heads, heads, width // heads, epsilon, token_types=types
    )


def _image_encoder(config: Settings, family: str) -> ImageArchitecture:
    config.choice("hidden_act", "gelu")
    config.choice("num_channels", CHANNELS)
    width, heads = config.count("hidden_size", 768), config.count("num_attention_heads", 12)
    config.choice("head_dim", width // heads)
    if is_dinov2 := family == "dinov2":
        config.choice("use_swiglu_ffn", False)
        inner = width * config.count("mlp_ratio", 4)
    else:
        inner = config.count("intermediate_size", 3072)
    patch = _square(config, "patch_size", 14 if is_dinov2 else 16)
    return ImageArchitecture(
        model_type=family,
        layers=config.count("num_hidden_layers", 12),
        width=width,
        inner=inner,
        heads=heads,
        epsilon=config.number("layer_norm_eps", 1e-6 if is_dinov2 else 1e-12),
        patch=patch,
        grid=_square(config, "image_size", 224) // patch,
        has_head_bias=config.choice("qkv_bias", True, False),
    )


def _decoder(config: Settings, design: Design) -> Architecture:
    """A model that also reads images runs as its decoder alone."""
    if config.get("text_config") and not design.is_released:
        is_tied = config.get("tie_word_embeddings")
        config = config.part("text_config")
        if is_tied is not None:
            config = config.overridden(tie_word_embeddings=is_tied)
    return design.read_sizes(config)


def _square(config: Settings, key: str, default: int) -> int:
    """A side, which may be given as height and width."""
    if not isinstance(sides := config.get(key), list):
        return config.count(key, default)
    if len(sides) != 2 or sides[0] != sides[1]:
        raise unsupported(f"its {key} is {shown(str(sides))}, not a square")
    return Settings({key: sides[0]}).count(key, default)


def _colour(config: Settings, key: str, default: float | None) -> Colour:
    given = default if config.get(key) is None else config.get(key)
    values = given if isinstance(given, list) else [given] * CHANNELS
    if len(values) != CHANNELS:
        raise malformed(f"{key} in {config.place} must be {CHANNELS} numbers")
    return tuple(config.overridden(**{key: value}).number(key) for value in values)
