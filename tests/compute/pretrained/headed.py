"""Tiny classifiers and cross-encoders with seeded weights."""

import string
from pathlib import Path

import numpy as np
from safetensors.numpy import load_file, save_file

from compute.exact.transformer.heads import HeadLayout
from tests.compute.pretrained.tiny import BERT, write_pretrained

CLASSES = ("low", "middle", "high")


def write_classifier(folder: Path, classes=CLASSES, **config) -> Path:
    named = {"architectures": ["BertForSequenceClassification"]}
    write_pretrained(folder, BERT | named | {"id2label": dict(enumerate(classes))} | config)
    write_vocabulary(folder)
    shapes = HeadLayout("pooler.dense", "classifier").shapes(BERT["hidden_size"], len(classes))
    draw = np.random.RandomState(0).randint
    head = {name: (draw(-32, 33, shape) / 128).astype("f4") for name, shape in shapes.items()}
    save_file(load_file(folder / "model.safetensors") | head, folder / "model.safetensors")
    return folder


def write_reranker(folder: Path, **config) -> Path:
    return write_classifier(folder, ["LABEL_0"], **config)


def write_vocabulary(folder: Path) -> None:
    """BERT's tokenizer in its old form, with one token for each letter."""
    letters = string.ascii_lowercase + string.digits
    special = ["[UNK]", "[PAD]", "[CLS]", "[SEP]", "[MASK]"]
    tokens = [*special, *letters, *(f"##{letter}" for letter in letters), *string.punctuation]
    (folder / "tokenizer.json").unlink(missing_ok=True)
    (folder / "vocab.txt").write_text("\n".join(tokens) + "\n")
    (folder / "tokenizer_config.json").write_text('{"tokenizer_class": "BertTokenizer"}')
