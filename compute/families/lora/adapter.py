"""The files with which peft loads a fine-tuning beside its base."""

import json

import numpy as np
import safetensors.numpy

from compute.exact.quantize import Int32s
from compute.exact.transformer.tensor_names import own_name
from compute.export.manifest import ADAPTER_CONFIG_FILE, ADAPTER_FILE
from compute.models.lora.recipe import FACTOR_B, LoraRecipe, frozen_factors


def adapter_files(recipe: LoraRecipe, parameters: Int32s, folder: str = "") -> dict[str, bytes]:
    """By their names. A head alone has none. folder: of a base that has no name."""
    if not recipe.maps:
        return {}
    trained, tensors, targets = recipe.split(parameters), {}, []
    for name, a in frozen_factors(recipe).items():
        targets.append(own_name(recipe.model_type, name))
        for factor, values in (("A", a), ("B", trained[name + FACTOR_B])):
            key = f"base_model.model.{targets[-1]}.lora_{factor}.weight"
            tensors[key] = values.astype(np.float32)
    repository, _, commit = recipe.base.name.partition("@")
    config = {
        "peft_type": "LORA",
        "task_type": "CAUSAL_LM" if recipe.is_chat else "FEATURE_EXTRACTION",
        "base_model_name_or_path": repository or folder,
        "revision": commit or None,
        "r": recipe.rank,
        "lora_alpha": recipe.alpha,
        "target_modules": targets,
        "inference_mode": True,
    }
    return {
        ADAPTER_CONFIG_FILE: json.dumps(config, indent=2).encode() + b"\n",
        ADAPTER_FILE: bytes(safetensors.numpy.save(tensors, {"format": "pt"})),
    }
