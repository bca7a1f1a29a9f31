"""A head with its ViT or DINOv2, as the tensors and settings of transformers. It needs no torch."""

from typing import Any, Final

import numpy as np

from compute.exact.transformer.image_architecture import POSITIONS, ImageArchitecture
from compute.exact.transformer.image_encoder import resize_positions
from compute.pretrained.api import Pretrained

_BILINEAR: Final = 2
"""Pillow's number for the filter that `compute.exact.pixels` follows."""


def encoder_tensors(pretrained: Pretrained, side: int) -> dict[str, Any]:
    """By their names in a classifier. The positions are those of this side: ViT takes no other."""
    sizes = pretrained.image_architecture
    with pretrained.open_tensors() as read:
        tensors = {name: read(name) for name in sizes.shapes()}
    positions = tensors[POSITIONS][0].astype(np.float64)
    tensors[POSITIONS] = resize_positions(positions, side // sizes.patch)[np.newaxis]
    if sizes.is_dinov2:  # Only pretraining uses it, but transformers would miss it.
        tensors["embeddings.mask_token"] = np.zeros((1, sizes.width))
    return {f"{sizes.model_type}.{name}": own.astype(np.float32) for name, own in tensors.items()}


def classifier_config(sizes: ImageArchitecture, side: int) -> dict[str, Any]:
    """Its config.json, without the classes."""
    kind = "Dinov2" if sizes.is_dinov2 else "ViT"
    ratio = sizes.inner // sizes.width
    return {
        "architectures": [f"{kind}ForImageClassification"],
        "model_type": sizes.model_type,
        "num_hidden_layers": sizes.layers,
        "hidden_size": sizes.width,
        **({"mlp_ratio": ratio} if sizes.is_dinov2 else {"intermediate_size": sizes.inner}),
        "num_attention_heads": sizes.heads,
        "layer_norm_eps": sizes.epsilon,
        "qkv_bias": sizes.has_head_bias,
        "patch_size": sizes.patch,
        "image_size": side,
    }


def preprocessor_config(sizes: ImageArchitecture, side: int) -> dict[str, Any]:
    """That of ViT serves DINOv2 too, because it resizes the whole image and does not crop."""
    return {
        "image_processor_type": "ViTImageProcessor",
        "do_convert_rgb": True,
        "size": {"height": side, "width": side},
        "resample": _BILINEAR,
        "rescale_factor": sizes.rescale,
        "image_mean": sizes.mean,
        "image_std": sizes.deviation,
    }
