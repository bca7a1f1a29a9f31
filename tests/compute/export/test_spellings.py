"""ONNX Runtime finds the category that `predict` finds, in cells that nobody has prepared."""

from dataclasses import replace
from hashlib import sha256
from unicodedata import normalize

import numpy as np
import onnx
import pytest

from compute.export.graph import encode_onnx
from compute.features.document import CategoryFeature, NumberFeature
from compute.studies.model_folder import describe_model
from compute.verify.findings import FolderFindings
from compute.verify.folder_files import compare_exports
from p2p_aios.types.model import ModelKind
from p2p_aios.units import ZERO_HASH
from tests.compute.export.test_trained_model import run_onnx, untrained
from tests.compute.export.training import FEATURES

pytestmark = pytest.mark.filterwarnings("ignore::compute.export.odd_values.OddValueWarning")
NAMES = (
    *("New York", "New", "Köln", "Großstadt", "strasse", "İzmir", "ΟΔΟΣ", "Việt", "서울", "東京"),
    *("a.b", "[^x]\\E|(*", "37℃", "it\u00b4s", "\u00b4x y", "😀", "NA", "1.3.2024"),
    *("7", "70", "0", "-0.5"),
)


def model_of(marks_missing=True):
    features = replace(FEATURES, features=(CategoryFeature("town", NAMES, marks_missing),))
    return untrained(features, ModelKind.MLP, 8, 3)


def check_agreement(model, cells):
    probabilities = run_onnx(model, {"town": np.array(cells, object)})[1]
    errors = abs(probabilities - model.predict_proba({"town": cells})).max(axis=1)
    assert [cell for cell, error in zip(cells, errors, strict=True) if error > 1e-5] == []


def test_control_characters_and_blanks_in_every_place():
    signs = map(chr, [*range(0x100), *range(0x2000, 0x2070), 0x1680, 0x3000, 0xFEFF])
    forms = ("_", "_New", "New_", "New_York", "New__York", "New_x", "N_ew", "_n/a_")
    check_agreement(model_of(), [form.replace("_", sign) for sign in signs for form in forms])


@pytest.mark.parametrize("marks_missing", [True, False])
def test_case_accents_and_zeros(marks_missing):
    names = [name for name in NAMES if name != "\u00b4x y"]
    cells = [case(name) for name in names for case in (str, str.upper, str.lower, str.swapcase)]
    cells += [normalize("NFD", name) for name in NAMES]
    cells += ["Straße", "\uff2eew", "axb", "Koln", "37°C", "nUlL", "", "NewYork"]
    cells += ["007", "+7.00", "7.", "700", "-7", "-.50", ".5", "-0.0", ".", "7 0"]
    check_agreement(model_of(marks_missing), cells + [f"\0 {cell}\r\n" for cell in cells])


def test_no_rows():
    assert run_onnx(model_of(), {"town": np.array([], object)})[1].shape == (0, 3)


def test_only_categories_need_a_newer_runtime():
    features = replace(FEATURES, features=(NumberFeature("age", "40", "10", False),))
    content = encode_onnx(untrained(features, ModelKind.LINEAR, 3), has_patterns=True)
    assert onnx.load_from_string(content).opset_import[0].version == 17


def test_the_patterns_never_change():
    assert sha256(encode_onnx(model_of(), has_patterns=True)).hexdigest()[:16] == "6c59b835d99babbf"


@pytest.mark.parametrize("has_patterns", [True, False])
def test_both_graphs_verify_but_no_other(tmp_path, has_patterns):
    model = model_of()
    content = encode_onnx(model, has_metadata=True, has_patterns=has_patterns)
    for written, count in ((content, 0), (content.replace(b"York", b"Cork"), 1)):
        (tmp_path / "model.onnx").write_bytes(written)
        findings = FolderFindings()
        compare_exports(tmp_path, describe_model(model, ZERO_HASH, ZERO_HASH), model, findings)
        assert len(findings.differences) == count
