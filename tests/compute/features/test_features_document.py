"""The features document as bytes and as JSON, also when a stranger has written it."""

import json
import random
from dataclasses import replace

import pyarrow as pa
import pytest

from compute.features.document import CategoryFeature, ClassLabel, NumberFeature, TextFeature
from compute.features.encoding import (
    decode_features,
    encode_features,
    format_features,
    numbered_features,
    parse_features,
    read_features,
)
from compute.features.transform import transform
from p2p_aios.codec import cbor
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from tests.compute.features.samples import DOCUMENT, ROWS


def test_the_format_never_changes():
    assert format_cid(DOCUMENT.cid) == "bafkreicdemyit62bphucqgar4zuhddqmgr5lbq7wn2ndjunod75rc2g5rq"
    assert json.loads(format_features(numbered_features(64, 2))) == {
        "version": 1,
        "label": {"type": "ClassLabel", "name": "y", "classes": ["0", "1"]},
        "features": [{"type": "VectorFeature", "name": "x", "size": 64}],
        "missing": [],
        "clip": 127,
    }


def test_the_cid_does_not_depend_on_how_the_json_is_written(tmp_path):
    text = json.dumps(json.loads(format_features(DOCUMENT)), sort_keys=True, indent=7)
    (tmp_path / "f.json").write_text(text.replace("\n", "\r\n"), "utf-8-sig")
    assert read_features(tmp_path / "f.json") == DOCUMENT
    assert decode_features(encode_features(DOCUMENT)) == DOCUMENT


@pytest.mark.parametrize(
    ("feature", "code"),
    [
        (NumberFeature("a", "0", "0", False), "features_malformed"),
        (NumberFeature("a", "0", "-1", False), "features_malformed"),
        (NumberFeature("a", "1.50", "1", False), "features_malformed"),
        (NumberFeature("a", "-0", "1", False), "features_malformed"),
        (NumberFeature("a", "nan", "1e3", False), "features_malformed"),
        (NumberFeature(" PAID", "0", "1", False), "features_malformed"),
        (NumberFeature("\x1b[2J", "0", "1", False), "features_malformed"),
        (NumberFeature(" ", "0", "1", False), "features_malformed"),
        (CategoryFeature("a", ("x", "X "), False), "features_malformed"),
        (CategoryFeature("a", ("1", "1.0"), False), "features_malformed"),
        (TextFeature("a", 1 << 30), "features_malformed"),
        (
            CategoryFeature("a", tuple(f"{n:0256}" for n in range(4096)), False),
            "features_too_large",
        ),
    ],
)
def test_a_wrong_feature_is_refused(feature, code):
    document = replace(DOCUMENT, features=(feature,))
    with pytest.raises(Invalid, match=code):
        decode_features(encode_features(document))
    with pytest.raises(Invalid, match=code):
        parse_features(json.loads(format_features(document)))


def test_classes_must_differ_in_more_than_a_full_stop():
    with pytest.raises(Invalid, match="are the same"):
        decode_features(encode_features(replace(DOCUMENT, label=ClassLabel("y", ("a", "a.")))))


def test_a_small_document_cannot_ask_for_much_memory():
    wide = [TextFeature(f"c{n}", 1 << 16) for n in range(17)]
    with pytest.raises(Invalid, match="features_too_large"):
        decode_features(encode_features(replace(DOCUMENT, features=tuple(wide))))
    with pytest.raises(Invalid, match=r"too_many_rows.*at most 8,192 rows"):
        transform(replace(DOCUMENT, features=(wide[0],)), pa.table({"c0": pa.nulls(10_000)}))


def test_a_newer_version_says_so():
    with pytest.raises(Invalid, match="features_too_new"):
        decode_features(cbor.encode([5, "anything"]))
    with pytest.raises(Invalid, match="features_too_new"):
        parse_features({"version": 5})


def test_damaged_bytes_are_refused_or_usable():
    chance, table, codes = random.Random(1), pa.table(ROWS), set()
    for _ in range(1500):
        data = bytearray(encode_features(DOCUMENT))
        data[chance.randrange(len(data))] = chance.randrange(128)
        try:
            document = decode_features(bytes(data))
            assert abs(transform(document, table)).max() < 128
        except Invalid as fault:
            codes.add(fault.code)
    assert {"features_malformed", "column_missing"} <= codes
    assert codes <= {"features_malformed", "features_too_new", "column_missing", "cell_unfit"}
