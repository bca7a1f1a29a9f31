"""A fine-tuning with its base as one plain folder of transformers. It needs no torch."""

import json
import os
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import safetensors.numpy

from compute.exact.transformer.architecture import Architecture
from compute.export.drafts import FILE_MODE
from compute.export.model import TrainedModel
from compute.export.place import open_folder
from compute.features.document import ClassLabel, NumberLabel
from compute.models.lora.recipe import HEAD, LoraRecipe
from compute.pretrained.bases import find_base
from compute.pretrained.config import read_settings, write_config
from compute.pretrained.weights import open_tensors
from p2p_aios.errors import Invalid
from p2p_aios.system.files import write_new

_Tensors = dict[str, Any]
_GAIN: Final = 1 << 16
"""By so much the mean outweighs the token that the pooling layer adds to it."""
_FLAT: Final = 1 << 12
"""Divided by this, all values lie where tanh changes none of them."""


def write_merged(model: TrainedModel, folder: str | os.PathLike[str]) -> None:
    """A decoder becomes a `LlamaForCausalLM`, and an encoder a `BertForSequenceClassification`.

    Raises Invalid: `pretrained_misfit`, and as `find_base` and `open_folder`.
    """
    if (recipe := model.family.recipe_of(LoraRecipe)) is None:
        raise Invalid("pretrained_misfit", "this model has no pretrained base to merge it with")
    pretrained = find_base(recipe.base)
    sizes = pretrained.architecture
    recipe.check_fit(sizes)
    with open_folder(Path(folder)) as draft:
        with open_tensors(pretrained.weights, sizes) as read:
            tensors = {name: read(name) for name in sizes.shapes()}
        for name, (a, b) in recipe.factors(model.parameters).items():
            key = f"{name}.weight"
            tensors[key] = (tensors[key].astype(np.float64) + b @ a).astype(np.float32)
        if recipe.is_chat:
            config = read_settings(pretrained.folder / "config.json")
            config.pop("torch_dtype", None)
            config.pop("transformers_weights", None)
        else:
            tensors, config = _as_classifier(model, recipe, sizes, tensors)
        for name in pretrained.hashes:
            if name != "config.json" and ".safetensors" not in name:
                shutil.copyfile(pretrained.folder / name, draft / name)
        text = json.dumps(config | {"dtype": "float32"}, indent=2, default=float)
        write_new(draft / "config.json", text.encode() + b"\n", FILE_MODE)
        weights = safetensors.numpy.save(tensors, {"format": "pt"})
        write_new(draft / "model.safetensors", weights, FILE_MODE)


def _as_classifier(
    model: TrainedModel, recipe: LoraRecipe, sizes: Architecture, encoder: _Tensors
) -> tuple[_Tensors, dict[str, Any]]:
    """transformers classifies by the first token. So one more layer gives it the normalized mean:
    without queries and keys, it attends equally to all tokens."""
    deeper = replace(sizes, layers=sizes.layers + 1, token_types=max(1, sizes.token_types))
    at, same = f"encoder.layer.{sizes.layers}.", np.eye(sizes.width, dtype=np.float32)
    tensors: _Tensors = {
        name: np.full(shape, name.endswith("LayerNorm.weight"), np.float32)
        for name, shape in deeper.shapes().items()
        if name not in encoder
    }
    tensors[f"{at}attention.self.value.weight"] = same
    tensors[f"{at}attention.output.dense.weight"] = same * _GAIN
    tensors |= {"pooler.dense.weight": same / _FLAT, "pooler.dense.bias": same[0] * 0}
    weight, bias = map(recipe.split(model.parameters).__getitem__, HEAD)
    label = model.features.label
    if isinstance(label, NumberLabel):
        weight, bias = weight * float(label.scale), bias * float(label.scale) + float(label.center)
    names = label.classes if isinstance(label, ClassLabel) else (label.name,)
    head = {"classifier.weight": weight * _FLAT, "classifier.bias": bias}
    config = write_config(deeper) | {
        "architectures": ["BertForSequenceClassification"],
        "problem_type": "single_label_classification" if names[1:] else "regression",
        "id2label": dict(enumerate(names)),
        "label2id": {name: number for number, name in enumerate(names)},
    }
    whole = {f"bert.{name}": values for name, values in (encoder | tensors).items()}
    return whole | {name: values.astype(np.float32) for name, values in head.items()}, config
