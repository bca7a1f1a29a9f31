"""A model that cannot do what is asked is refused before its download, with a near one."""

import json
from functools import partial
from pathlib import Path

import pytest

from compute.pretrained.api import check_use, open_pretrained
from compute.pretrained.files import HEADER_BYTES_MAX
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill
from tests.compute.pretrained.gguf_models import WIDE, publish
from tests.compute.pretrained.headed import write_classifier, write_reranker
from tests.compute.pretrained.test_hub import NAME, WEIGHTS, hub  # noqa: F401
from tests.compute.pretrained.tiny import BERT, change, write_image_model, write_pretrained

# ruff: noqa: F811
CHAT, ENCODER, CLASSIFIER, RERANKER = "SmolLM2", "all-MiniLM", "sst-2", "ms-marco"
SERVE, PULL = f"agent serve {NAME}", f"model pull {NAME}"
JOB = f"rows.csv --model {NAME} --local -o out.jsonl"
TRAIN = f"rows.csv --base {NAME} -o out"
write_encoder = partial(write_pretrained, config=BERT)


def with_config(**config):
    return lambda folder: change(write_classifier(folder) / "config.json", **config)


def without(file):
    return lambda folder: (write_reranker(folder) / file).unlink()


def write_with_dense(folder):
    modules = [{"type": kind} for kind in ("Transformer", "Pooling", "Dense")]
    (write_encoder(folder) / "modules.json").write_text(json.dumps(modules))


def write_without_template(folder):
    change(write_pretrained(folder) / "tokenizer_config.json", chat_template=None)


def write_sharded(folder):
    (write_reranker(folder) / WEIGHTS).rename(folder / "part.safetensors")
    index = {"weight_map": {"classifier.bias": "part.safetensors"}}
    (folder / f"{WEIGHTS}.index.json").write_text(json.dumps(index))


@pytest.mark.parametrize(
    ("write", "command", "why", "near"),
    [
        (with_config(model_type="gpt2", architectures=None), PULL, "gpt2", CHAT),
        (with_config(model_type="bart"), SERVE, "bart", CLASSIFIER),
        (with_config(model_type="x", architectures=None, num_channels=3), PULL, "is x", "dinov2"),
        (without("vocab.txt"), PULL, "no tokenizer.json", RERANKER),
        (without(WEIGHTS), PULL, f"no {WEIGHTS}", RERANKER),
        (with_config(architectures=["BertForTokenClassification"]), SERVE, "ForToken", ENCODER),
        (with_config(architectures=["BertModel"]), SERVE, "it has a head", ENCODER),
        (with_config(problem_type="multi_label_classification"), SERVE, "multi_label", CLASSIFIER),
        (partial(write_reranker, problem_type="regression"), SERVE, "regression", RERANKER),
        (write_with_dense, SERVE, "Dense", ENCODER),
        (write_image_model, SERVE, "takes images", ENCODER),
        (write_encoder, f"model chat {NAME}", "cannot chat", CHAT),
        (write_without_template, f"model chat {NAME}", "chat_template_missing", CHAT),
        (write_reranker, f"model predict {NAME} rows.csv", "cannot classify", CLASSIFIER),
        (write_reranker, f"job run embed {JOB}", "it has a head", ENCODER),
        (write_sharded, f"job run embed {JOB}", "it has a head", ENCODER),
        (write_pretrained, f"job run embed {JOB}", "no encoder", ENCODER),
        (write_encoder, f"job run chat {JOB}", "cannot chat", CHAT),
        (write_encoder, f"job run predict {JOB}", "cannot classify", CLASSIFIER),
        (write_classifier, f"job run rerank {JOB}", "cannot rerank", RERANKER),
        (write_encoder, f"job run train {TRAIN} --local", "--label", CHAT),
        (write_image_model, f"testnet train {TRAIN} --label y", "takes images", ENCODER),
        (write_pretrained, f"study train {TRAIN} --text text --label y", "no encoder", ENCODER),
        (write_encoder, f"study train {TRAIN}", "reads texts", "dinov2"),
    ],
)
def test_no_command_downloads_what_it_refuses(
    hub, run, tmp_path, monkeypatch, write, command, why, near
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("compute.pretrained.bases._BY_NAME", {})
    Path("rows.csv").write_text("text,y\na,b\n")
    hub.folder = tmp_path / "published"
    write(hub.folder)
    refused = run(*command.split())
    assert (bool(refused.code), why in refused.err, near in refused.err) == (True,) * 3, refused.err
    assert all(int(get["Range"].removeprefix("bytes=0-")) < HEADER_BYTES_MAX for get in hub.gets())
    assert not any("Authorization" in get for get in hub.gets())
    assert not list((tmp_path / "cache").rglob("*.safetensors"))


@pytest.mark.parametrize(
    ("command", "use"),
    [
        (f"model predict {NAME} rows.csv", "classify"),
        (f"job run embed {JOB}", "embed"),
        (f"job run rerank {JOB}", "rerank"),
        (f"job run train {TRAIN} --local", "be fine-tuned"),
        (f"testnet train {TRAIN} --label y", "be fine-tuned"),
        (f"study train {TRAIN} --text text --label y", "be fine-tuned"),
    ],
)
def test_a_gguf_file_is_refused_for_all_but_writing(hub, run, tmp_path, monkeypatch, command, use):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("compute.pretrained.bases._BY_NAME", {})
    Path("rows.csv").write_text("text,y\na,b\n")
    for name in (publish(hub, WIDE), f"{hub.folder.name}/tiny-q8_0.gguf"):
        refused = run(*command.replace(NAME, name).split())
        assert "pretrained_misfit" in refused.err
        assert f"cannot {use}" in refused.err
    assert not list((tmp_path / "cache").rglob("*.gguf"))


def test_a_head_that_only_the_config_names_is_none(hub, tmp_path):
    config = BERT | {"architectures": ["BertForSequenceClassification"]}
    hub.folder = write_pretrained(tmp_path / "published", config)
    assert open_pretrained(NAME, check=partial(check_use, skill=Skill.EMBED)).head is None


def test_a_model_in_the_cache_is_checked_without_a_request(hub, tmp_path):
    hub.folder, hub.has_ranges = write_reranker(tmp_path / "published"), False
    assert open_pretrained(NAME, check=check_use).id == open_pretrained(hub.folder).id
    hub.requests.clear()
    assert open_pretrained(NAME, check=check_use).skill is Skill.RERANK
    with pytest.raises(Invalid, match="it has a head"):
        open_pretrained(NAME, check=partial(check_use, skill=Skill.EMBED))
    assert not hub.requests
