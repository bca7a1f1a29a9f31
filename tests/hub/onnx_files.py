"""Tiny ONNX models of a table, of texts and of images, for agents."""

import json

import numpy as np
import onnx
from onnx import parser
from PIL import Image
from tokenizers import Tokenizer, models, pre_tokenizers

CASE = {"age": 3, "sums": [1, 0.5]}
_HEAD = '<ir_version: 9, opset_import: ["": 20]>'
_GRAPHS = {
    "claims": """(float[N, 1] age, float[N, 2] sums) => (float[N, 2] logits, float[N, 2] total)
        { logits = Mul(age, sums)  total = Add(age, sums) }""",
    "moods": """(int64[N, T] input_ids) => (float[N, 2] logits)
        <float[3, 2] table = {0, 0, 2, 0, 0, 2}, int64[1] axes = {1}>
        { x = Gather(table, input_ids)  logits = ReduceSum<keepdims = 0>(x, axes) }""",
    "colours": """(float[N, 3, H, W] pixel_values) => (float[N, 3] logits) <int64[2] axes = {2, 3}>
        { logits = ReduceMean<keepdims = 0>(pixel_values, axes) }""",
    "towns": """(string[N, 1] town) => (bool[N, 1] known) <string[1] own = {"1010"}>
        { known = Equal(town, own) }""",
    "ones": """(int64[1] count) => (float total)
        { x = ConstantOfShape<value = float[1] {1}>(count)  total = ReduceSum<keepdims = 0>(x) }""",
}
_CLASSES = {
    "claims": ("pay", "check"),
    "moods": ("glad", "sad"),
    "colours": ("red", "green", "blue"),
}


def write_onnx_files(root):
    """Classifiers are folders, and the others files. Only the middle of photo.png is blue."""
    for name, graph in _GRAPHS.items():
        file = root / f"{name}.onnx"
        if name in _CLASSES:
            (root / name).mkdir()
            labels, file = dict(enumerate(_CLASSES[name])), root / name / "model.onnx"
            config = {"model_type": name, "id2label": labels}
            (root / name / "config.json").write_text(json.dumps(config))
        onnx.save(parser.parse_model(f"{_HEAD} {name} {graph}"), file)
    tokenizer = Tokenizer(models.WordLevel({"?": 0, "good": 1, "bad": 2}, unk_token="?"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.save(str(root / "moods/tokenizer.json"))
    write_shaping(root / "colours", 8)
    pixels = np.full((20, 100, 3), (255, 0, 0), np.uint8)
    pixels[:, 35:65] = 0, 0, 255
    Image.fromarray(pixels).save(root / "photo.png")


def write_shaping(folder, side, *, crops=True):
    settings = {"size": {"shortest_edge": side}, "do_center_crop": crops, "crop_size": side}
    (folder / "preprocessor_config.json").write_text(json.dumps(settings))
