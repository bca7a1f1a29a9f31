"""The large models. Each is downloaded or exported once, as its users would do it."""

import shutil
import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

from testnet.lab.bench.graphs.rows import Feeds, crop_photos, draw_noise, draw_tokens

_MINILM: Final = "Xenova/all-MiniLM-L6-v2"


@dataclass(frozen=True, slots=True)
class LargeModel:
    rows: Callable[[], Feeds]
    repository: str
    """Of Hugging Face. Empty for MobileNetV2, which gets seeded weights."""
    source: str
    """An ONNX file of the repository, or else the class of transformers that loads it."""
    output: str = "logits"
    is_traced: bool = False
    """Whether PyTorch's older exporter writes it."""


LARGE_MODELS: Final = {
    "resnet50": LargeModel(
        partial(crop_photos, 8), "microsoft/resnet-50", "ResNetForImageClassification"
    ),
    "mobilenet": LargeModel(
        partial(crop_photos, 16), "", "MobileNetV2ForImageClassification", is_traced=True
    ),
    "dinov2": LargeModel(
        partial(crop_photos, 4), "facebook/dinov2-small", "Dinov2Model", "pooler_output"
    ),
    "ner": LargeModel(
        partial(draw_tokens, 8), "dslim/bert-base-NER", "BertForTokenClassification", is_traced=True
    ),
    "minilm": LargeModel(partial(draw_tokens, 32), _MINILM, "onnx/model.onnx", ""),
    "minilm_int8": LargeModel(partial(draw_tokens, 32), _MINILM, "onnx/model_quantized.onnx", ""),
    "whisper_encoder": LargeModel(
        partial(draw_noise, "mel", 2, 80, 3000),
        "openai/whisper-tiny",
        "WhisperModel",
        "last_hidden_state",
    ),
    "wav2vec2": LargeModel(
        partial(draw_noise, "samples", 2, 32_000),
        "facebook/wav2vec2-base-960h",
        "Wav2Vec2ForCTC",
        is_traced=True,
    ),
}


def export_model(model: LargeModel, path: Path) -> None:
    """Write its ONNX file, which appears whole. Raises ImportError and OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_suffix(".draft")
    if model.source.endswith(".onnx"):
        from huggingface_hub import hf_hub_download

        shutil.copyfile(hf_hub_download(model.repository, model.source), draft)
    else:
        with redirect_stdout(sys.stderr):  # The standard output may be JSON.
            _export_module(model, draft)
    draft.replace(path)


def _export_module(model: LargeModel, path: Path) -> None:
    import torch

    feeds = model.rows()
    example = tuple(torch.from_numpy(x[:2]) for x in feeds.values())
    options: dict[str, Any] = {"input_names": list(feeds), "dynamo": not model.is_traced}
    if model.is_traced:
        free = {0: "batch", 1: "length"} if "input_ids" in feeds else {0: "batch"}
        options["dynamic_axes"] = dict.fromkeys(feeds, free)
    else:
        options |= {"dynamic_shapes": (({0: "batch"},),), "external_data": False, "verbose": False}
    with torch.no_grad():
        outer = torch.nn.ModuleList([_load_module(model, example)]).eval()
        outer.forward = lambda *inputs: outer[0](*inputs)[model.output]
        torch.onnx.export(outer, example, path, **options)


def _load_module(model: LargeModel, example: tuple[Any, ...]) -> Any:
    import torch
    import transformers

    kind = getattr(transformers, model.source)
    if model.repository:
        module = kind.from_pretrained(model.repository)
        return module.encoder if model.source == "WhisperModel" else module
    torch.manual_seed(0)
    module = kind(kind.config_class(num_labels=100)).train()
    module(*example)  # Its normalizations learn the scale of the photos.
    return module
