"""The importer: what it keeps, what it rewrites and what it refuses."""

import hashlib
import os
import pickle
import re
from pathlib import Path
from random import Random

import joblib
import numpy as np
import onnx
import onnxruntime
import pytest
from onnx import helper, numpy_helper, parser

from compute.exact.graph.loops import reference
from compute.exact.graph.program import Program
from compute.exact.graph.registry import OPERATORS
from compute.formats.onnx.canonical import GRAPH_BYTES_MAX, decode_graph, encode_graph
from compute.formats.onnx.foreign import refuse_foreign
from compute.formats.onnx.importing import import_onnx, import_proto
from compute.formats.onnx.importing.assembly import VANISHING
from compute.formats.onnx.importing.opsets import DOMAINS, OPSETS
from p2p_aios.errors import Invalid

X = np.random.default_rng(0).normal(size=(1, 2, 5, 6)).astype(np.float32)
HASHES = {
    "cnn": "4d942894ddcb87af4e9a34cff663318d068a7f8a760f0fd3cfd20e931ad4884d",
    "forest_pipeline": "e3cff0af74a7bb4ff65232b7f454bd8ec8a5830cdb1282c3d9ae93df7e67e99b",
    "lightgbm": "beea0f9603b92854ba74a2fc1a9678d0039f98c47988e726a5dd8cedf89e9572",
    "logistic": "f5519d33dea568eb6c3f3f88c7c8f9a1fbdf84da0220971befd03f3d2bde91c0",
    "lstm": "2c4ec355c5d48439daf8c634529a3f385939ae2a17b1f3aaffbf0652409c9967",
    "mlp": "d87390feaca99e9a4e2816448161cf6b1b9e9ee42bc71914011b7589f71f6349",
    "tfidf": "270321eb41089bbed711e70b1d8cc76c0a13c686ff4cc6379b3c50f39e1f53fb",
    "xgboost": "81d899ecb47e954b1741ea94f616846c2ae6f6e3a754eee0e630b1982ac36ff7",
}
"""Receipts name models by their canonical bytes, so these never change."""
FUNCTION = '<domain: "own", opset_import: ["": 12, "own": 1]>'
SCALES = "s = Constant<value = float[4] {1, 1, %s}>()"
OLD_FORMS = [
    (11, "y = Softmax(x)"),
    (12, "y = Softmax<axis = -1>(x)"),
    (7, "y = LogSoftmax<axis = 2>(x)"),
    (11, "y = Hardmax<axis = -2>(x)"),
    (13, "y = Softmax<axis = 1>(x)"),
    (10, "y = Clip<max = 0.5>(x)"),
    (7, "y = Clip<min = 0.0, max = 0.5>(x)"),
    (10, "y = Pad<pads = [0, 0, 1, 2, 0, 0, 0, 1], value = 1.5>(x)"),
    (9, "y = Slice<starts = [1], ends = [-1], axes = [3]>(x)"),
    (9, "y, i = TopK<k = 2>(x)"),
    (12, "a, y = Split<axis = 2, split = [2, 3]>(x)"),
    (17, "y, b, c = Split<axis = 3>(x)"),
    (12, "a = Squeeze<axes = [0]>(x) y = Unsqueeze<axes = [2]>(a)"),
    (12, "y = ReduceSum<axes = [1, 3]>(x)"),
    (17, "y = ReduceMean<axes = [2], keepdims = 0>(x)"),
    (17, "y = ReduceMax(x)"),
    (7, "y = Upsample<scales = [1.0, 1.0, 2.0, 1.5]>(x)"),
    (9, SCALES % "2, 3" + 'y = Upsample<mode = "linear">(x, s)'),
    (10, SCALES % "2, 1.5" + "y = Resize(x, s)"),
    (10, SCALES % "0.7, 1.5" + "y = Resize(x, s)"),
    (10, SCALES % "0.7, 1.5" + 'y = Resize<mode = "linear">(x, s)'),
    (
        11,
        "e = Constant<value = float[0] {}>() n = Constant<value = int64[4] {1, 2, 3, 9}>()"
        "y = Resize(x, e, e, n)",
    ),
    (8, "c = Constant<value = float[2] {1, 2}>() y = BatchNormalization<spatial=1>(x, c, c, c, c)"),
    (10, "i = ArgMax<axis = 3>(x) u = ReduceMin<axes = [3]>(x) y = Scatter<axis = 3>(x, i, u)"),
    (16, 'g = Transpose<perm = [0, 2, 3, 1]>(x) y = GridSample<mode = "bilinear">(x, g)'),
    (7, "y, mask = Dropout<ratio = 0.5>(x)"),
    (12, "y, i = MaxPool<kernel_shape = [2, 2]>(x)"),
    (13, "y = Add(a, b) a = Neg(x) b = Constant<value_float = 2.0>()"),
]


def parse(nodes: str, opset: int = 21, functions: str = "") -> onnx.ModelProto:
    head = f'<ir_version: 9, opset_import: ["": {opset}, "own": 1, "ai.onnx.ml": 1]>'
    return parser.parse_model(f"{head} g (float[N,2,5,6] x) => (float[] y) {{{nodes}}} {functions}")


def blobs_of(model: onnx.ModelProto) -> tuple[bytes, ...]:
    return encode_graph(import_proto(model).graph)


def refusal_of(model: onnx.ModelProto | Path, code: str) -> Invalid:
    with pytest.raises(Invalid) as caught:
        (import_onnx if isinstance(model, Path) else import_proto)(model)
    assert caught.value.code == code
    return caught.value


@pytest.mark.parametrize("name", HASHES)
def test_real_files_keep_their_canonical_bytes(shared, name):
    (blob,) = encode_graph(import_onnx(shared / "data" / "onnx" / f"{name}.onnx").graph)
    assert hashlib.sha256(blob).hexdigest() == HASHES[name]


@pytest.mark.parametrize(("opset", "nodes"), OLD_FORMS)
def test_an_old_form_means_what_it_means_in_onnx_runtime(opset, nodes):
    model = parse(nodes, opset)
    (right,) = onnxruntime.InferenceSession(model.SerializeToString()).run(None, {"x": X})
    (outcome,) = Program(decode_graph(blobs_of(model)), reference).run([X[None]])
    assert outcome.fault is None
    np.testing.assert_allclose(outcome.outputs[0][0], right, atol=1e-5, strict=True)


def test_names_metadata_and_dead_nodes_leave_no_trace():
    model = parse("secret = Neg(x) dead = RandomNormalLike(x) b = Identity(secret) y = Abs(b)")
    model.doc_string = model.graph.node[0].name = model.graph.node[0].doc_string = "C:/Users/ada"
    helper.set_model_props(model, {"source": "C:/Users/ada"})
    model.graph.initializer.append(numpy_helper.from_array(np.ones(3, np.float16), "unused"))
    model.graph.input.append(helper.make_tensor_value_info("unused", 10, [3]))
    assert blobs_of(model) == blobs_of(parse("a = Neg(x) y = Abs(a)"))
    imported = import_proto(model)
    assert imported.metadata == {"source": "C:/Users/ada"}
    assert imported.inputs == (("x", np.float32, (None, 2, 5, 6)),)
    assert imported.outputs == (("y", np.float32, None),)


def test_classes_come_from_a_zipmap_or_a_classifier(shared):
    nodes = 'z = ai.onnx.ml.ZipMap<classlabels_strings = ["no", "yes"]>(x) y = Identity(z)'
    zipped = import_proto(parse(nodes))
    assert (zipped.classes, zipped.outputs) == (("no", "yes"), (("y", np.float32, (None, 2)),))
    assert import_onnx(shared / "data/onnx/xgboost.onnx").classes == (0, 1)


def test_functions_are_inlined_with_their_attributes_and_defaults():
    functions = f"""
        {FUNCTION} Leak<slope: float = 0.5>(p) => (a) {{ a = LeakyRelu<alpha: float = @slope>(p) }}
        {FUNCTION} Outer<s>(p, low) => (y) {{ a = own.Leak<slope: float = @s>(p) y = Clip(a, low) }}
    """
    calls = parse("a = own.Outer<s = 0.25>(x) y = own.Outer(a)", 12, functions)
    flat = "a = LeakyRelu<alpha = 0.25>(x) b = Clip(a) c = LeakyRelu<alpha = 0.5>(b) y = Clip(c)"
    assert blobs_of(calls) == blobs_of(parse(flat))


def test_functions_cannot_grow_without_end(monkeypatch):
    monkeypatch.setattr("compute.formats.onnx.importing.drafts._ITEMS_MAX", 10_000)
    circle = parse("y = own.F(x)", 12, f"{FUNCTION} F(x) => (y) {{ y = own.F(x) }}")
    assert "call themselves" in refusal_of(circle, "graph_unsupported").message
    doubling = "".join(
        f"{FUNCTION} F{n}(x) => (y) {{ a = own.F{n + 1}(x) y = own.F{n + 1}(a) }}"
        for n in range(30)
    )
    fault = refusal_of(parse("y = own.F0(x)", 12, doubling), "graph_unsupported")
    assert "too many nodes" in fault.message


def test_one_refusal_names_everything_with_remedies():
    nodes = """
        noise = RandomNormalLike(x) half = Cast<to = 10>(x) a = own.Relu(half)
        b = GridSample<mode = "quintic", padding_mode = "spiral">(a, a)
        on = Constant<value = bool {1}>() c = Dropout(b, , on)
        y = If<then_branch = t () => (float[] z) { z = Neg(noise) }>(c)
    """
    fault = refusal_of(parse(nodes), "graph_unsupported")
    assert fault.details["unsupported"] == [
        "Dropout in training mode",
        "GridSample with mode = 'quintic'",
        "GridSample with padding_mode = 'spiral'",
        "If",
        "RandomNormalLike",
        "Relu of the domain own",
        "the type float16",
    ]
    remedies = ["unroll", "noise an input", "in float32", "model.eval()", "custom operators"]
    assert all(words in fault.message for words in fault.details["unsupported"] + remedies)


def test_the_refusal_of_a_scan_names_the_estimator_that_needs_one():
    nodes = "y = Scan<body = t (float[] a) => (float[] z) { z = Neg(a) }, num_scan_inputs = 1>(x)"
    assert "nearest neighbours" in refusal_of(parse(nodes), "graph_unsupported").message


@pytest.mark.parametrize(
    ("opset", "nodes", "cause"),
    [
        (6, "y = Add(x, x)", "opset 6"),
        (29, "y = Add(x, x)", "opset 29"),
        (8, "y = BatchNormalization<spatial = 0>(x, x, x, x, x)", "spatial"),
        (9, "y, a, b, c, d = BatchNormalization(x, x, x, x, x)", "training_mode"),
        (18, "y = GroupNormalization<num_groups = 1>(x, x, x)", "opset 18"),
        (12, "a, y = Dropout(x)", "2 outputs"),
        (12, "y = Constant<value = float[0, 4000000000000] {}>()", "larger than"),
    ],
)
def test_what_has_no_known_meaning_is_refused(opset, nodes, cause):
    assert cause in refusal_of(parse(nodes, opset), "graph_unsupported").message


@pytest.mark.parametrize(
    "nodes",
    [
        "y = Neg(a) a = Neg(y)",
        "y = Neg(nothing)",
        "y = Neg(x) y = Abs(x)",
        "y = Constant<value = float[3] {1, 2}>()",
        "y = Constant<value = int8[1] {300}>()",
    ],
)
def test_a_broken_graph_is_malformed(nodes):
    refusal_of(parse(nodes), "graph_malformed")


@pytest.mark.parametrize("seed", range(3))
def test_a_damaged_file_is_imported_or_refused(tmp_path, seed):
    random, path, codes = Random(seed), tmp_path / "model.onnx", set()
    for opset, nodes in OLD_FORMS * 20:
        data = bytearray(parse(nodes, opset).SerializeToString())
        data[random.randrange(len(data))] = random.randrange(random.choice([16, 256]))
        path.write_bytes(data)
        try:
            blobs = encode_graph(import_onnx(path).graph)
        except Invalid as fault:
            codes.add(fault.code)
        else:
            assert encode_graph(decode_graph(blobs)) == blobs
    assert codes == {"graph_malformed", "graph_unsupported"}


def test_short_files_pointers_and_large_files_say_what_they_are(tmp_path):
    path, model = tmp_path / "model.onnx", parse("y = Neg(x)")
    del model.opset_import[1:]
    for size in range(model.ByteSize()):
        path.write_bytes(model.SerializeToString()[:size])
        assert "cut short" in refusal_of(path, "graph_malformed").message
    path.write_text("version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 9\n")
    assert "git lfs pull" in refusal_of(path, "graph_malformed").message
    os.truncate(path, GRAPH_BYTES_MAX + 1)
    assert "945 MiB" in refusal_of(path, "graph_unsupported").message


def save_external(folder: Path, location: str) -> Path:
    model = parse("y = Add(x, w)")
    weights = model.graph.initializer.add(name="w", data_type=1, dims=X.shape, data_location=1)
    weights.external_data.add(key="location", value=location)
    weights.external_data.add(key="offset", value="3")
    folder.mkdir()
    (folder / "weights").write_bytes(b"abc" + X.tobytes())
    (folder / "model.onnx").write_bytes(model.SerializeToString())
    return folder / "model.onnx"


def test_external_data_is_read_also_through_the_links_of_a_cache(tmp_path):
    path = save_external(tmp_path / "blobs", "weights")
    (snapshot := tmp_path / "snapshots" / "main").mkdir(parents=True)
    for name in ("model.onnx", "weights"):
        (snapshot / name).symlink_to(f"../../blobs/{name}")
    for model in (path, snapshot / "model.onnx"):
        np.testing.assert_array_equal(import_onnx(model).graph.constants[0], X)
    os.truncate(path.with_name("weights"), X.nbytes)
    assert "cut short" in refusal_of(path, "graph_malformed").message
    path.with_name("weights").unlink()
    assert "is missing" in refusal_of(path, "graph_malformed").message


@pytest.mark.parametrize("location", ["../private", "{}/private", "link", "up/private", "a\0"])
def test_external_data_stays_inside_the_folder(tmp_path, location):
    (tmp_path / "private").write_bytes(bytes(1000))
    path = save_external(tmp_path / "model", location.format(tmp_path))
    path.with_name("link").symlink_to("../private")
    path.with_name("up").symlink_to("..")
    assert "inside the model's folder" in refusal_of(path, "graph_malformed").message


class Trap:
    def __init__(self, path: Path) -> None:
        self.path = path

    def __reduce__(self):
        return os.mkdir, (str(self.path),)


@pytest.mark.parametrize("how", [2, 3, 4, 5, False, "zlib", "gzip", "bz2", "xz", "lzma"])
def test_a_pickle_is_never_loaded(tmp_path, how):
    path, trap = tmp_path / "model.onnx", Trap(tmp_path / "sprung")
    if type(how) is int:
        path.write_bytes(pickle.dumps(trap, how))
    else:
        joblib.dump(trap, path, compress=how)
    assert "skl2onnx.to_onnx" in refusal_of(path, "model_not_exported").message
    assert not trap.path.exists()


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize(
    ("library", "name", "save"),
    [
        ("sklearn.linear_model", "LogisticRegression", joblib.dump),
        ("xgboost", "XGBClassifier", joblib.dump),
        ("xgboost", "XGBClassifier", lambda model, path: model.save_model(path)),
        ("lightgbm", "LGBMClassifier", joblib.dump),
        ("lightgbm", "LGBMClassifier", lambda model, path: model.booster_.save_model(path)),
    ],
)
def test_the_two_lines_of_the_error_export_the_model(tmp_path, monkeypatch, library, name, save):
    monkeypatch.chdir(tmp_path)
    rows = X.reshape(-1, 1)
    threads = {} if library.startswith("sklearn") else {"n_jobs": 1}
    model = getattr(pytest.importorskip(library), name)(**threads).fit(rows, np.arange(60) % 2)
    save(model, "saved")
    _, first, second, _ = refusal_of(Path("saved"), "model_not_exported").message.splitlines()
    exec(f"{first.strip()}\n{second.strip()}", {"model": model, "X": rows})
    assert import_onnx(Path("model.onnx")).classes == (0, 1)


def test_safetensors_are_not_taken_for_a_compressed_file(tmp_path):
    (path := tmp_path / "model").write_bytes((0x0178).to_bytes(8, "little") + b'{"w":')
    assert refuse_foreign(path) is None


def test_the_manual_lists_exactly_what_runs():
    page = (Path(__file__).parents[2] / "docs/reference/onnx.md").read_text()
    table = page.partition("| group | operators |")[2].partition("\n\n")[0]
    names = {name for name, _ in OPERATORS} | {*VANISHING, "Upsample", "Scatter"}
    assert set(re.findall(r"`(\w+)`", table)) == names
    assert f"opsets {OPSETS[''][0]} to {OPSETS[''][-1]}" in page
    assert all(onnx.defs.has(name, DOMAINS.get(name, "")) for name in names - {"Tokenizer"})
