"""Reads preprocessor_config.json. A step that is not built is refused by its name."""

import re
from collections.abc import Mapping
from dataclasses import replace
from decimal import Decimal
from typing import Any, Final

import numpy as np

from compute.formats.onnx.document import GraphInput, InputSource
from compute.images.shaping import ImageShaping
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

SIDE_MAX: Final = 4096
_IMAGENET: Final = {"image_mean": [0.485, 0.456, 0.406], "image_std": [0.229, 0.224, 0.225]}
_CROPPING: Final = {"do_center_crop": True, "crop_size": 224}
_CLIP: Final = {
    **_CROPPING,
    "resample": 3,
    "image_mean": [0.48145466, 0.4578275, 0.40821073],
    "image_std": [0.26862954, 0.26130258, 0.27577711],
}
_DETR: Final = {**_IMAGENET, "size": 800, "max_size": 1333}
_SQUARING: Final[Mapping[str, Mapping[str, Any]]] = {
    "": {},
    "ViT": {},
    "Siglip": {"resample": 3},
    "DeiT": {**_CROPPING, "size": 256, "resample": 3},
    "Segformer": {**_IMAGENET, "size": 512},
}
"""The defaults of the processors for which a single size means a square."""
_PROCESSORS: Final[Mapping[str, Mapping[str, Any]]] = {
    **_SQUARING,
    "ConvNext": {"size": 384, "crop_pct": 0.875, "resample": 3},
    "MobileNetV1": {**_CROPPING, "size": 256},
    "MobileNetV2": {**_CROPPING, "size": 256},
    "Bit": _CLIP,
    "CLIP": _CLIP,
    "Detr": _DETR,
}
_DEFAULTS: Final = {
    **dict.fromkeys(("do_resize", "do_rescale", "do_normalize"), True),
    **dict.fromkeys(("image_mean", "image_std"), 0.5),
    "size": 224,
    "resample": 2,
    "rescale_factor": 1 / 255,
}
_STEPS: Final = "resize center_crop rescale normalize convert_rgb convert_annotations reduce_labels"
_READ: Final = """
    crop_size feature_extractor_type image_mean image_processor_type image_std resample
    rescale_factor size data_format format input_data_format processor_class return_tensors
""".split()  # noqa: SIM905
"""Beside the steps. The last five change no pixel."""
_TIMM_NAMES: Final = {"mean": "image_mean", "std": "image_std"}
_WARPED_SIDE: Final = 384
"""From this size on, ConvNext's processor does not crop."""


def read_shaping(given: Mapping[str, Any], pixels: GraphInput | None = None) -> ImageShaping:
    """Find how images are resized. Raises Invalid: `graph_unsupported`, `pretrained_malformed`."""
    kind, settings = _complete(given)
    if settings["resample"] not in range(6):
        raise _malformed("resample must be a filter of Pillow, from 0 to 5")
    shaping, size = ImageShaping(int(settings["resample"])), settings["size"]
    if kind not in _SQUARING and not isinstance(size, dict | list):
        size = {"shortest_edge": size, "longest_edge": settings.get("max_size")}
    if settings.get("do_center_crop"):
        shaping = replace(shaping, crop=_sides(settings.get("crop_size")))
    if settings["do_resize"] and isinstance(size, dict) and size.get("shortest_edge"):
        side, longest = _side(size["shortest_edge"]), size.get("longest_edge")
        if kind != "ConvNext":
            shaping = replace(shaping, shortest=side, longest=_side(longest) if longest else 0)
        elif side >= _WARPED_SIDE:
            shaping = replace(shaping, size=(side, side))
        elif isinstance(share := settings["crop_pct"], int | float | Decimal) and 0.1 <= share <= 1:
            shaping = replace(shaping, shortest=int(side / float(share)), crop=(side, side))
        else:
            raise _malformed("crop_pct must be a number from 0.1 to 1")
    elif settings["do_resize"]:
        shaping = replace(shaping, size=_sides(size))
    if pixels and (sides := shaping.crop or shaping.size):
        shape = (1, 3, *sides) if pixels.source is InputSource.PIXELS else (1, *sides, 3)
        if not pixels.takes(shape):
            raise _malformed(f"it makes images of the shape {shape}; the model takes {pixels.axes}")
    return shaping


def read_shades(given: Mapping[str, Any]) -> bytes:
    """Rescale and normalise each value of each colour. Raises as `read_shaping`."""
    _, settings = _complete(given)
    shades = np.tile(np.arange(256.0), (3, 1))
    with np.errstate(all="ignore"):
        if settings["do_rescale"]:
            shades *= _colours(settings, "rescale_factor")
        floats = shades.astype(np.float32)
        if settings["do_normalize"]:
            floats -= _colours(settings, "image_mean").astype(np.float32)
            floats /= _colours(settings, "image_std").astype(np.float32)
    if not np.isfinite(floats).all():
        raise _malformed("its scaling gives no finite numbers")
    return floats.tobytes()


def rename_keys(given: Mapping[str, Any]) -> dict[str, Any]:
    """Take timm's names for the colours. A processor of transformers would ignore them."""
    kind, _ = _complete(given)
    names = {key: own for key, own in _TIMM_NAMES.items() if not kind and own not in given}
    return {names.get(key, key): value for key, value in given.items()}


def list_unread(given: Mapping[str, Any]) -> list[str]:
    """List the keys that neither `read_shaping` nor `read_shades` follows. Raises as these."""
    kind, settings = _complete(given)
    read = {*_READ, *_PROCESSORS[kind]}
    if kind not in _SQUARING:
        read.add("max_size")
    if not kind and "do_center_crop" not in settings:
        read.remove("crop_size")
    stated = (key for key, value in given.items() if value is not None)
    return [key for key in stated if key not in read and not key.startswith(("do_", "_"))]


def _complete(given: Mapping[str, Any]) -> tuple[str, dict[str, Any]]:
    named = str(given.get("image_processor_type") or given.get("feature_extractor_type") or "")
    kind = re.sub("(ImageProcessor|FeatureExtractor).*", "", named)
    built = {f"do_{step}" for step in _STEPS.split()}
    if kind == "Detr":
        built.add("do_pad")  # It pads to the largest image of a batch, so never a single one.
    steps = [key for key in given if key.startswith("do_") or key == "pad_size"]
    lacking = [key for key in steps if given[key] and key not in built]
    if lacking or kind not in _PROCESSORS:
        raise Invalid(
            "graph_unsupported",
            f"preprocessor_config.json asks for {quoted((*lacking, named)[0])}, which AIOS lacks; "
            "remove that file, and give the prepared pixels as .npz",
        )
    stated = {key: value for key, value in given.items() if value is not None}
    return kind, {**_DEFAULTS, **_PROCESSORS[kind], **stated}


def _sides(size: object) -> tuple[int, int]:
    if isinstance(size, dict):
        size = [size.get("height"), size.get("width")]
    height, width = size if isinstance(size, list) and len(size) == 2 else (size, size)
    return _side(height), _side(width)


def _side(length: object) -> int:
    if type(length) is not int or not 0 < length <= SIDE_MAX:
        raise _malformed(f"a size needs height and width, or shortest_edge, from 1 to {SIDE_MAX}")
    return length


def _colours(settings: Mapping[str, Any], key: str) -> np.ndarray:
    try:
        return np.broadcast_to(np.array(settings[key], np.float64), 3)[:, np.newaxis]
    except TypeError, ValueError, OverflowError:
        raise _malformed(f"{key} must be one number or three") from None


def _malformed(why: str) -> Invalid:
    return Invalid("pretrained_malformed", f"preprocessor_config.json cannot be used: {why}")
