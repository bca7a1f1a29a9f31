"""Recognizes the files in which libraries save models, to say how to export them instead.

It looks only at the name and the first bytes. Loading a pickle would run its author's code.
"""

import re
from pathlib import Path
from typing import Final, NamedTuple

from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import join_lines

_START_BYTES: Final = 1024


class _Kind(NamedTuple):
    name: str
    start: bytes
    """A pattern for its first bytes."""
    export: tuple[str, str]
    suffixes: tuple[str, ...] = ()


def _export_booster(library: str) -> tuple[str, str]:
    types = 'initial_types=[("X", FloatTensorType([None, X.shape[1]]))]'
    return (
        "import onnx, onnxmltools as ml; from onnxmltools.convert.common.data_types import *",
        f'onnx.save(ml.convert_{library}(model, {types}), "model.onnx")',
    )


_SKLEARN: Final = (
    "import onnx, skl2onnx",
    'onnx.save(skl2onnx.to_onnx(model, X[:1].astype("float32")), "model.onnx")',
)
_PICKLE: Final = rb"\x80[\x02\x03][c}\](]|\x80[\x04\x05]\x95|ccopy_?reg\n"
_COMPRESSED: Final = rb"\x78[\x01\x5e\x9c\xda]|\x1f\x8b|BZh|\xfd7zXZ|\x5d\0\0|\x04\x22\x4d\x18"
_KINDS: Final = (
    _Kind(
        "a file of torch.save",
        rb"PK\x03\x04.*/data(\.pkl|/0)|\x80\x02\x8a\x0a\x6c\xfc\x9c",
        ("import torch", 'torch.onnx.export(model.eval(), (example,), "model.onnx")'),
        (".pt", ".pth"),
    ),
    _Kind(
        "a file of Keras",
        rb"\x89HDF\r\n|PK\x03\x04.*keras_version",
        ("model(example)", 'model.export("model.onnx", format="onnx")'),
        (".keras",),
    ),
    _Kind(
        "a file of XGBoost",
        rb'\{\s*"learner"|\{L\0{7}\x07learner|\x80.{1,14}xgboost\.',
        _export_booster("xgboost"),
    ),
    _Kind(
        "a file of LightGBM",
        rb"tree\r?\nversion=|\x80.{1,14}lightgbm\.",
        _export_booster("lightgbm"),
    ),
    _Kind(
        "a pickle or joblib file",
        _PICKLE,
        _SKLEARN,
        (".pkl", ".pickle", ".joblib"),
    ),
    _Kind("a compressed file, perhaps of joblib", _COMPRESSED, _SKLEARN),
)
_SAFETENSORS: Final = rb'.{4}\0{4}\{"'
"""It begins with a size, which can look like any of the above."""


def refuse_foreign(path: Path) -> None:
    """Raise Invalid(`model_not_exported`) for such a file. Any other path passes."""
    if not path.is_file():
        return
    with path.open("rb") as file:
        start = file.read(_START_BYTES)
    kinds = [kind for kind in _KINDS if re.match(kind.start, start, re.DOTALL)]
    kinds += [kind for kind in _KINDS if path.suffix.lower() in kind.suffixes]
    if kinds and not re.match(_SAFETENSORS, start, re.DOTALL):
        why = f"{path.name} is {kinds[0].name}, which AIOS never loads. Export the model as ONNX:"
        lines = (f"    {line}" for line in kinds[0].export)
        more = "docs/computing/own-model.md has whole examples, also with columns of texts."
        raise Invalid("model_not_exported", join_lines(why, *lines, more))
