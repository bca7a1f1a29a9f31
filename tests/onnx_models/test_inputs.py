"""How tables, arrays, texts and images become the inputs of a graph."""

import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from PIL import Image
from tokenizers import Tokenizer, models, pre_tokenizers, processors

from compute.answers.api import recognize_format
from compute.batch.api import ReadingOptions, read_rows
from p2p_aios import jobs
from tests.onnx_models.applying import WIDE, fit, predict, refusal, save, table
from tests.onnx_models.applying import here as here

NAMED = """(float[N,1] mean_age, int64[N] id, string[N,1] zip)
    => (float[N,1] a, int64[N] b, string[N,1] c)
    {a = Identity(mean_age) b = Identity(id) c = Identity(zip)}"""
TOKENS = """(int64[N,T] input_ids, int64[N,T] attention_mask) => (int64[N,T] ids, int64[N,T] mask)
    {ids = Identity(input_ids) mask = Identity(attention_mask)}"""
PIXELS = "(float[N,C,H,W] pixel_values) => (float[N,C,H,W] y) {y = Identity(pixel_values)}"


@pytest.mark.parametrize(
    "name", ["cnn", "forest_pipeline", "lightgbm", "logistic", "lstm", "mlp", "tfidf", "xgboost"]
)
def test_exported_models_give_the_columns_of_onnx_runtime(shared, name):
    stem = shared / "data" / "onnx" / name
    ours = pd.DataFrame(predict(f"{stem}.input.csv", f"{stem}.onnx")).drop(columns="error")
    theirs = pd.read_csv(f"{stem}.onnxruntime.csv")
    if "label" in theirs.columns[0]:
        assert [*ours.pop("prediction")] == [*theirs.pop(theirs.columns[0])]
        assert ours.columns.str.startswith("probability_").all()
    else:
        assert [*ours] == [*theirs]
    np.testing.assert_allclose(ours, theirs, atol=1e-4)


def test_columns_go_by_name_and_a_bad_cell_fails_only_its_row():
    save(NAMED)
    lines = "007;private;9007199254740993;1,5", ";private;2;", "1;private;;2,5", "1;private;4;old"
    source = table("ZIP;remark;id;Mean Age", *lines, "1;private;5;NA")
    out = predict(source)
    np.testing.assert_equal(out["a"], [1.5, np.nan, None, None, np.nan])
    assert (out["b"][:2], out["c"][:2]) == ([2**53 + 1, 2], ["007", ""])
    assert out["error"] == [None, None, "cell_unfit", "cell_unfit", None]
    first, *_ = read_rows(source, fit(source), ReadingOptions())
    assert first.question == b'{"0":"1,1:AADAPwAA","1":"1:AQAAAAAAIAAA","2":"007"}'
    assert predict(table("zip,id,mean_age", "1,1.5,1", "1,2.0,1"))["b"] == [None, 2]
    assert "no column 'id', 'zip'" in refusal(table("mean_age,a,b", "1,2,3"))


@pytest.mark.parametrize(
    ("header", "columns", "has_note"),
    [
        ("X_2,id,X_0,X_1", (), False),
        ("x3,id,x1,x2", (), False),
        ("f2,id,f0,f1", (), True),
        ("z,id,x,y", ("x", "y", "z"), False),
        ("X_0,id,X_2,X_1", ("X_2", "X_1", "X_0"), False),
    ],
)
def test_a_wide_input_takes_numbered_or_listed_columns(header, columns, has_note):
    save(WIDE)
    out = predict(table(header, "3,9,1,2"), notes=(notes := []), columns=columns)
    assert out == {"y_0": [1], "y_1": [2], "y_2": [3], "error": [None]}
    assert bool(notes) == has_note


@pytest.mark.parametrize("header", ["a,b,c", "x,y,z", "X_0,X_1,X_3", "a1,a2,a3,b1,b2,b3"])
def test_nothing_is_matched_by_position(header):
    save(WIDE)
    source = table(header, ",".join("1" for _ in header.split(",")))
    assert "--columns" in refusal(source)
    assert "2 columns are named" in refusal(source, columns=tuple(header.split(",")[:2]))


def test_a_cell_may_be_a_list():
    save("(float[N,T] x) => (float[N,T] y) {y = Neg(x)}")
    source = table('{"x": [1, 2]}', '{"x": [3]}', '{"x": [4, 5]}', name="rows.jsonl")
    assert predict(source)["y"] == [[-1, -2], [-3], [-4, -5]]


def test_arrays_go_by_name_and_are_never_unpickled():
    save("(float[N,2,3] a, uint8[N] b) => (float[N,2,3] y, uint8[N] z) {y = Neg(a) z = Abs(b)}")
    a = np.arange(12).reshape(2, 2, 3)
    np.savez("rows.npz", b=[7, 256], a=np.asfortranarray(a, ">f8"), id=[5, 6])
    out = predict("rows.npz", keep=("id",))
    assert [*out.values()] == [[5, 6], [(-a[0]).tolist(), None], [7, None], [None, "cell_unfit"]]
    for arrays, why in [
        ({"arr_0": a, "arr_1": [1, 2]}, "no array 'a', 'b'"),
        ({"a": a, "b": [1]}, "the same rows"),
        ({"a": a.swapaxes(1, 2), "b": [1, 2]}, "takes 2 × 3 numbers, not 3 × 2"),
        ({"a": a.astype(object), "b": [1, 2]}, "not plain numbers"),
    ]:
        np.savez("rows.npz", **arrays)
        assert why in refusal("rows.npz")


def test_the_buyer_tokenizes_and_pads_only_for_a_fixed_length():
    save(TOKENS, "bert/onnx/model.onnx")
    source = table("id,text", "1,a b", "2,", "3,b a b a b")
    assert "tokenizer.json" in refusal(source, "bert")
    tokenizer = Tokenizer(models.WordLevel({"?": 0, "[CLS]": 1, "a": 2, "b": 3}, "?"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.post_processor = processors.TemplateProcessing("[CLS] $A", "$A $B", [("[CLS]", 1)])
    tokenizer.enable_padding(length=16)
    tokenizer.save("bert/tokenizer.json")
    Path("bert/config.json").write_text('{"max_position_embeddings": 4}')
    out = predict(source, "bert", notes := [])
    assert out["ids"] == [[1, 2, 3], None, [1, 3, 2, 3]]
    assert out["is_cut"] == [False, False, True]
    assert notes == ["texts that are cut at 4 tokens: 1"]
    assert not any(b"[CLS]" in blob for blob in fit(source, "bert").blobs)
    pairs = table("query,document", "a,b b", name="pairs.csv")
    assert predict(pairs, "bert", columns=("document", "query"))["ids"] == [[3, 3, 2]]
    frame = pd.DataFrame({"text": ["a"], "body": ["b"]})
    assert [*jobs.predict(frame, model="bert", text="body", local=True).ids[0]] == [1, 3]
    save(TOKENS.replace("T]", "4]"), "bert/onnx/model.onnx")
    assert predict(source, "bert")["mask_3"] == [0, None, 1]


def write_photos():
    Path("photos").mkdir()
    random = np.random.default_rng(0)
    sizes = (31, 47, 3), (90, 23, 3), (9, 9, 3)
    images = [Image.fromarray(random.integers(256, size=size, dtype=np.uint8)) for size in sizes]
    for number, image in enumerate(images):
        image.save(f"photos/{number}.png")
    return images


@pytest.mark.parametrize(
    ("kind", "settings"),
    [
        ("ViT", {"size": 16}),
        ("ViT", {"size": {"height": 8, "width": 12}, "do_normalize": False}),
        ("ConvNext", {"size": 16, "crop_pct": 0.8, "resample": 3, "image_std": [0.2, 0.3, 0.4]}),
        ("ConvNext", {"size": 16}),
        ("Detr", {"size": {"shortest_edge": 16, "longest_edge": 27}, "do_pad": True}),
        ("Bit", {"size": 18, "crop_size": 15}),
        ("CLIP", {"size": 12, "crop_size": 15}),
        ("DeiT", {"size": 18, "crop_size": 15}),
        ("MobileNetV1", {"size": 18, "crop_size": 15}),
        ("MobileNetV2", {"size": 18, "crop_size": 15}),
        ("Siglip", {"size": {"height": 8, "width": 8}}),
        ("Segformer", {"size": 16}),
    ],
)
def test_images_become_the_pixels_of_transformers(kind, settings):
    peer = getattr(pytest.importorskip("transformers"), f"{kind}ImageProcessorPil")(**settings)
    save(PIXELS, preprocessor_config=settings | {"image_processor_type": f"{kind}ImageProcessor"})
    images = write_photos()
    for image, ours in zip(images, predict("photos")["y"], strict=True):
        np.testing.assert_allclose(ours, peer(image)["pixel_values"][0], atol=1e-6)


def test_images_travel_as_bytes_with_their_mask():
    graph = """(float[N,H,W,3] x, int64[N,H,W] pixel_mask) => (float[N,H,W,3] y, int64 area)
        {y = Identity(x) area = ReduceSum<keepdims = 0>(pixel_mask)}"""
    save(graph, preprocessor_config={"do_resize": False, "image_mean": [0, 1, 2], "image_std": 1})
    first, *_ = write_photos()
    Path("photos/3.png").write_text("no image")
    out = predict("photos")
    assert (out["area"], out["file"][3]) == ([31 * 47, 90 * 23, 81, None], "3.png")
    np.testing.assert_allclose(out["y"][0], np.array(first) / 255 - [0, 1, 2], atol=1e-6)
    row, *_ = read_rows("photos", fit("photos"), ReadingOptions())
    assert len(row.question) < 6 * 31 * 47
    assert jobs.predict(["photos/2.png"], model=".", local=True)["area"].to_pylist() == [81]


@pytest.mark.parametrize(
    ("settings", "why"),
    [
        ({"do_flip_channel_order": True}, "'do_flip_channel_order', which AIOS lacks"),
        ({"image_processor_type": "DonutImageProcessor"}, "Donut"),
        ({"size": "large"}, "a size needs"),
        ({"image_std": 0}, "no finite numbers"),
    ],
)
def test_an_unknown_preprocessing_is_refused(settings, why):
    save(PIXELS, preprocessor_config=settings)
    assert why in refusal("photos")


def test_a_folder_that_transformers_runs_keeps_its_format():
    save(WIDE, "both/model.onnx", config={"model_type": "bert"})
    assert recognize_format("both") == "onnx"
    Path("both/model.safetensors").touch()
    assert [*map(recognize_format, ["both", "both/model.onnx"])] == ["transformers", "onnx"]
    Path("both/config.json").write_text(json.dumps({"model_type": "resnet"}))
    assert recognize_format("both") == "onnx"


@pytest.mark.parametrize("family", ["linear", "mlp"])
def test_the_export_of_aios_predicts_as_its_folder(family):
    random, count = np.random.default_rng(0), 200
    frame = pd.DataFrame(
        {
            "prediction": random.normal(size=count).round(3),
            "city": random.choice(["Pune", "Oslo", "Lima"], count),
            "day": pd.date_range("2024-01-01", periods=count),
            "remark": [f"the case number {n} came in rather late today" for n in range(count)],
        }
    )
    frame["sick"] = np.where(frame.prediction + (frame.city == "Oslo") > 0, "yes", "no")
    jobs.train(frame, label="sick", model=family, local=True, out="model")
    frame.loc[3, ["prediction", "city", "day"]] = None
    frame.loc[100:101, "city"] = ["OSLO", "Rome"]
    frame.to_csv("rows.csv", index=False)
    assert recognize_format("model") == "trained"
    ours, theirs = (pd.DataFrame(predict("rows.csv", it)) for it in ("model/model.onnx", "model"))
    pd.testing.assert_frame_equal(ours, theirs, atol=1e-4)
