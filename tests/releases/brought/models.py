"""Writes the ONNX models that users bring. Some have gaps, margins or padding to interpret."""

import json
from pathlib import Path

import onnx
import pandas as pd
from skl2onnx import to_onnx
from sklearn.compose import make_column_transformer
from sklearn.ensemble import RandomForestClassifier
from sklearn.impute import SimpleImputer
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder
from sklearn.svm import SVC
from tokenizers import Tokenizer

from tests.hub.onnx_files import write_onnx_files
from tests.releases.trained.tables import people

PADDED = """<ir_version: 9, opset_import: ["": 20]> padded
    (int64[N, 5] input_ids) => (float[N, 5] seen) { seen = Cast<to = 1>(input_ids) }"""


def write_models(folder: Path) -> None:
    """Those of `write_onnx_files`, and `forest.onnx`, `svm.onnx` and `padded/`."""
    folder.mkdir()
    write_onnx_files(folder)
    _write_converted(folder)
    _write_padded(folder)


def make_claims(count: int, seed: int) -> pd.DataFrame:
    """The columns `income`, `town` and `ward` have gaps. The last has numbers as its categories."""
    rows = pd.DataFrame(people(count, seed)).replace("", None)
    rows["ward"] = [(0, 1, None)[number % 3] for number in range(count)]
    types = dict.fromkeys(("age", "income", "ward"), "float32") | {"town": object}
    return rows.astype(types)[[*types, "approved"]]


def _write_converted(folder: Path) -> None:
    rows = make_claims(60, 0).fillna({"town": "Oslo"})
    labels = rows.pop("approved").mask(rows["ward"].isna(), "no")
    prepare = make_column_transformer(
        (SimpleImputer(), ["age", "income"]),
        (OneHotEncoder(handle_unknown="ignore"), ["town"]),
        (OneHotEncoder(handle_unknown="ignore"), ["ward"]),
    )
    forest = make_pipeline(prepare, RandomForestClassifier(5, max_depth=4, random_state=0))
    forest.fit(rows.fillna({"ward": 2}), labels)
    onnx.save(to_onnx(forest, rows[:1]), folder / "forest.onnx")
    svm = make_pipeline(make_column_transformer((SimpleImputer(), ["age", "income"])), SVC())
    numbers = rows[["age", "income"]]
    onnx.save(to_onnx(svm.fit(numbers, labels), numbers[:1]), folder / "svm.onnx")


def _write_padded(folder: Path) -> None:
    """Its tokenizer and its configuration name different tokens for the padding."""
    (padded := folder / "padded").mkdir()
    onnx.save(onnx.parser.parse_model(PADDED), padded / "model.onnx")
    (padded / "config.json").write_text(json.dumps({"model_type": "padded"}))
    tokenizer = Tokenizer.from_file(str(folder / "moods/tokenizer.json"))
    tokenizer.enable_padding(pad_id=2, pad_token="bad", length=5)
    tokenizer.save(str(padded / "tokenizer.json"))
