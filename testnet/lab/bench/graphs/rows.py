"""Seeded inputs for the models. Each is an array whose first axis has the rows."""

import csv
from collections.abc import Sequence
from math import prod
from pathlib import Path

import numpy as np

from compute.exact.graph.form import TEXT, Tensor
from compute.formats.onnx.importing import Port

Feeds = dict[str, Tensor]


def vary_rows(sample: Path, ports: Sequence[Port], count: int) -> Feeds:
    """Make many different rows of the few in a CSV file.

    With repeated rows, the processor would learn the branches of a tree.
    """
    with sample.open(encoding="utf-8", newline="") as file:
        columns = {name: cells for name, *cells in zip(*csv.reader(file), strict=True)}
    draw, feeds = np.random.default_rng(0), {}
    for port in ports:
        shape = [length or 1 for length in (port.shape or ())[1:]]
        numbered = [f"{port.name}_{place}" for place in range(prod(shape))]
        vary = _vary_texts if port.dtype == TEXT else _vary_numbers
        names = [port.name] if port.name in columns else numbered
        varied = np.stack([vary(columns[name], count, draw) for name in names], axis=1)
        feeds[port.name] = varied.astype(port.dtype).reshape(count, *shape)
    return feeds


def draw_tokens(count: int, length: int = 48) -> Feeds:
    """Make texts for a BERT. They have one length, so that ONNX Runtime needs no padding."""
    ids = np.random.default_rng(0).integers(2000, 8000, (count, length))
    ids[:, 0], ids[:, -1] = 101, 102
    return {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": 0 * ids}


def crop_photos(count: int, side: int = 224) -> Feeds:
    """Cut normalized squares out of the two photos that come with scikit-learn."""
    from sklearn.datasets import load_sample_images

    photos = load_sample_images().images
    corners = enumerate(np.random.default_rng(0).integers(200, size=(count, 2)))
    crops = np.stack([photos[n % 2][y : y + side, x : x + side] for n, (y, x) in corners])
    return {"pixels": np.ascontiguousarray((crops.transpose(0, 3, 1, 2) - 115.0) / 58, np.float32)}


def draw_noise(name: str, *shape: int) -> Feeds:
    """Make sounds, or their spectrograms."""
    return {name: np.random.default_rng(0).standard_normal(shape, np.float32) / 2}


def _vary_numbers(cells: Sequence[str], count: int, draw: np.random.Generator) -> Tensor:
    """Gaps stay as frequent, and whole numbers stay whole, since they may be categories."""
    values = np.array([float(cell or "nan") for cell in cells])
    spread = np.nanstd(values) / 4 if np.nansum(values % 1) else 0
    varied: Tensor = draw.choice(values, count) + draw.normal(0, spread, count)
    return varied


def _vary_texts(cells: Sequence[str], count: int, draw: np.random.Generator) -> Tensor:
    """Each third of a text's words comes from another row."""
    thirds = [np.array_split(cell.split(" "), 3) for cell in cells]
    texts = [
        " ".join(word for place, row in enumerate(rows) for word in thirds[row][place])
        for rows in draw.integers(len(cells), size=(count, 3))
    ]
    return np.array(texts, TEXT)
