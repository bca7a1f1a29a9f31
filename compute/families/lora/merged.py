"""A fine-tuning or a head with its base, as one plain folder of transformers. It needs no torch."""

import json
import os
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import safetensors.numpy

from compute.exact.quantize import ONE, Float64s
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.tensor_names import own_name
from compute.export.api import TrainedModel, open_folder
from compute.families.vision.merged import classifier_config, encoder_tensors, preprocessor_config
from compute.features.document import ClassLabel, NumberLabel
from compute.models.lora.recipe import HEAD, LoraRecipe
from compute.models.vision.recipe import VisionRecipe
from compute.pretrained.api import (
    CROSS_ENCODER,
    PREPROCESSOR,
    Pretrained,
    find_base,
    read_settings,
    write_config,
)
from p2p_aios.errors import Invalid
from p2p_aios.system.drafts import FILE_MODE
from p2p_aios.system.files import write_new

_Tensors = dict[str, Any]
_TOKENIZER_SETTINGS: Final = "tokenizer_config.json"
_GAIN: Final = 1 << 16
"""By so much the mean outweighs the token that the pooling layer adds to it."""
_FLAT: Final = 1 << 12
"""Divided by this, all values lie where tanh changes none of them."""
_CLASSIFIERS: Final = {
    "": ("Bert", "bert", "bert.pooler.dense", "classifier"),
    "roberta": ("Roberta", "roberta", "classifier.dense", "classifier.out_proj"),
    "xlm-roberta": ("XLMRoberta", "roberta", "classifier.dense", "classifier.out_proj"),
    "mpnet": ("MPNet", "mpnet", "classifier.dense", "classifier.out_proj"),
}
"""By variant, in transformers: how the class begins, its encoder, and the maps around its tanh."""


def write_merged(model: TrainedModel, folder: str | os.PathLike[str]) -> None:
    """A decoder keeps its class, an encoder becomes one like `BertForSequenceClassification`, and a
    model of images a `ViTForImageClassification` or a `Dinov2ForImageClassification`.

    Raises Invalid: `pretrained_misfit`, and as `find_base` and `open_folder`.
    """
    recipe = model.family.recipe_of(LoraRecipe) or model.family.recipe_of(VisionRecipe)
    if recipe is None:
        raise Invalid("pretrained_misfit", "this model has no pretrained base to merge it with")
    pretrained = find_base(recipe.base)
    with open_folder(Path(folder)) as draft:
        if isinstance(recipe, VisionRecipe):
            tensors, config = _merge_images(model, recipe, pretrained, draft)
        else:
            tensors, config = _merge_texts(model, recipe, pretrained, draft)
        _write_settings(draft / "config.json", config | {"dtype": "float32"})
        weights = safetensors.numpy.save(tensors, {"format": "pt"})
        write_new(draft / "model.safetensors", weights, FILE_MODE)


def _merge_images(
    model: TrainedModel, recipe: VisionRecipe, pretrained: Pretrained, draft: Path
) -> tuple[_Tensors, dict[str, Any]]:
    """It writes the settings of the image processor."""
    sizes, side = pretrained.image_architecture, recipe.side
    recipe.check_fit(sizes)
    _write_settings(draft / PREPROCESSOR, preprocessor_config(sizes, side))
    weight, bias = recipe.split(model.parameters)
    head, labels = _classifier(model, weight / ONE, bias / ONE)
    return encoder_tensors(pretrained, side) | head, classifier_config(sizes, side) | labels


def _merge_texts(
    model: TrainedModel, recipe: LoraRecipe, pretrained: Pretrained, draft: Path
) -> tuple[_Tensors, dict[str, Any]]:
    """It copies the files of the tokenizer."""
    sizes = pretrained.architecture
    recipe.check_fit(sizes)
    with pretrained.open_tensors() as read:
        tensors = {name: read(name) for name in sizes.shapes()}
    for name, (a, b) in recipe.factors(model.parameters).items():
        key = f"{name}.weight"
        tensors[key] = (tensors[key].astype(np.float64) + b @ a).astype(np.float32)
    for name in pretrained.hashes:
        if name not in ("config.json", CROSS_ENCODER) and ".safetensors" not in name:
            (draft / name).parent.mkdir(exist_ok=True)
            shutil.copyfile(pretrained.folder / name, draft / name)
    if not recipe.is_chat:
        # transformers must cut a text, and read `[SEP]` in it, as the model has learned it.
        settings = pretrained.settings(_TOKENIZER_SETTINGS) | {
            "model_max_length": recipe.length,
            "truncation_side": "right",
            "split_special_tokens": True,
        }
        (draft / _TOKENIZER_SETTINGS).unlink(missing_ok=True)
        _write_settings(draft / _TOKENIZER_SETTINGS, settings)
        return _as_classifier(model, recipe, sizes, tensors)
    config = read_settings(pretrained.folder / "config.json")
    config.pop("torch_dtype", None)
    config.pop("transformers_weights", None)
    return tensors, config


def _as_classifier(
    model: TrainedModel, recipe: LoraRecipe, sizes: Architecture, encoder: _Tensors
) -> tuple[_Tensors, dict[str, Any]]:
    """transformers classifies by the first token. So one more layer gives it the normalized mean:
    without queries and keys, it attends equally to all tokens."""
    kind, prefix, pooler, last = _CLASSIFIERS[sizes.variant]
    types = sizes.token_types if sizes.variant else max(1, sizes.token_types)
    deeper = replace(sizes, layers=sizes.layers + 1, token_types=types)
    at, same = f"encoder.layer.{sizes.layers}.", np.eye(sizes.width, dtype=np.float32)
    tensors: _Tensors = {
        name: np.full(shape, name.endswith("LayerNorm.weight"), np.float32)
        for name, shape in deeper.shapes().items()
        if name not in encoder
    }
    tensors[f"{at}attention.self.value.weight"] = same
    tensors[f"{at}attention.output.dense.weight"] = same * _GAIN
    if sizes.has_relative_bias:
        # All layers share that bias. Beside equal scores of 2^32 or more, float32 rounds it away.
        for name in ("query", "key"):
            tensors[f"{at}attention.self.{name}.bias"] += _GAIN
    named = {f"{prefix}.{own_name(sizes.variant, n)}": t for n, t in (encoder | tensors).items()}
    named |= {f"{pooler}.weight": same / _FLAT, f"{pooler}.bias": same[0] * 0}
    weight, bias = map(recipe.split(model.parameters).__getitem__, HEAD)
    head, labels = _classifier(model, weight * _FLAT, bias, last)
    config = write_config(deeper) | {"architectures": [f"{kind}ForSequenceClassification"]} | labels
    return named | head, config


def _classifier(
    model: TrainedModel, weight: Float64s, bias: Float64s, layer: str = "classifier"
) -> tuple[_Tensors, dict[str, Any]]:
    """The last layer, and its part of config.json. A number gets the unit of its label."""
    label = model.features.label
    if isinstance(label, NumberLabel):
        weight, bias = weight * float(label.scale), bias * float(label.scale) + float(label.center)
    names = label.classes if isinstance(label, ClassLabel) else (label.name,)
    head = {f"{layer}.weight": weight, f"{layer}.bias": bias}
    return {name: values.astype(np.float32) for name, values in head.items()}, {
        "problem_type": "single_label_classification" if names[1:] else "regression",
        "id2label": dict(enumerate(names)),
        "label2id": {name: number for number, name in enumerate(names)},
    }


def _write_settings(path: Path, settings: dict[str, Any]) -> None:
    write_new(path, json.dumps(settings, indent=2, default=float).encode() + b"\n", FILE_MODE)
