"""What AIOS 0.14.0 has made of a file keeps its id and its results, beside the corrected model."""

import pytest
from tokenizers import Tokenizer, models

from compute.answers.api import ModelUse, claimed_base, open_claimed, open_model
from compute.answers.skills import TOKENS
from p2p_aios.types.pretrained import PretrainedBase
from tests.onnx_models.applying import CLASSIFIER, save
from tests.onnx_models.applying import here as here
from tests.onnx_models.test_originals import ask

CODES = """(float[N] code) => (float[N,2] y) {whole = Cast<to = 7>(code)
    y = ai.onnx.ml.OneHotEncoder<cats_int64s = [0, 1]>(whole)}"""
FLAGS = """(string[N] flag) => (float[N,2] y) {
    y = ai.onnx.ml.OneHotEncoder<cats_strings = ["False", "True"]>(flag)}"""
PADDED = "(int64[N,3] input_ids) => (int64[N,3] y) {y = Identity(input_ids)}"
RELEASED_IDS = {
    CLASSIFIER: "3464b2e26accf5c8fa69f46b1296284e0b7920005b4141f8127e7b35b8b40898",
    CODES: "2865c49ee8fe5650351a1eb5103467954b4e0280d571ec29143883bd4dad5c04",
    FLAGS: "f50811db98fb241be3ffc5e8656f5842fd0fa28bef963bc0cbb27a757d3d59eb",
    PADDED: "e26403f4e378e9392c6a797025d7c9e1e602e8e2d30f38336bff84da79bc083e",
}


def open_released(graph):
    base = PretrainedBase("", bytes.fromhex(RELEASED_IDS[graph]), 0)
    return open_claimed(base, "model.onnx", ModelUse())


def test_a_model_that_was_right_keeps_its_id():
    save(CLASSIFIER)
    model = open_model("model.onnx", ModelUse())
    assert claimed_base(model).id.hex() == RELEASED_IDS[CLASSIFIER]
    assert (model.version, model.find_former(), model.notes) == (1, None, ())


@pytest.mark.parametrize(
    ("graph", "question", "version", "then", "now"),
    [(CODES, {"code": None}, 1, [1, 0], [0, 0]), (FLAGS, {"flag": "true"}, 2, [0, 0], [0, 1])],
    ids=["graph", "spelling"],
)
def test_a_receipt_finds_the_model_that_has_answered(graph, question, version, then, now):
    save(graph)
    former, model = open_released(graph), open_model("model.onnx", ModelUse())
    assert (former.version, model.version) == (1, version)
    assert "began with AIOS 0.14" in former.notes[0]
    assert ask(question, model=former)[0]["outputs"] == {"y": then}
    found = open_claimed(claimed_base(model), "model.onnx", ModelUse())
    assert ask(question, model=found)[0]["outputs"] == {"y": now}


def test_a_receipt_keeps_the_padding_of_its_version():
    save(PADDED)
    tokenizer = Tokenizer(models.WordLevel({"?": 0, "_": 1, "a": 2}, "?"))
    tokenizer.enable_padding(pad_id=1, pad_token="_")
    tokenizer.save("tokenizer.json")
    both = open_released(PADDED), open_model("model.onnx", ModelUse())
    tokens = [model.list_skills()[0].tokenize({"text": "a"})[TOKENS] for model in both]
    assert tokens == [{"input_ids": [2, 0, 0]}, {"input_ids": [2, 1, 1]}]
