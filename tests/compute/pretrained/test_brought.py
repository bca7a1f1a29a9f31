"""Folders that travel in blobs: the same bits, nothing private, and a stranger's files."""

import json
import shutil
from base64 import b64encode
from dataclasses import replace
from types import SimpleNamespace

import ml_dtypes
import numpy as np
import pytest
import trio
from safetensors.numpy import load_file, save_file

from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows, open_engine
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.pretrained.api import find_base, open_pretrained, pack_folder, unpack_folder
from compute.pretrained.brought import packing, sandboxed, unpacking
from compute.pretrained.brought.document import decode_document, encode_document
from compute.pretrained.brought.repeatable import RepeatableCoder
from compute.pretrained.config import MemoryFile
from compute.sdk.answer_checks import recompute_pretrained
from compute.service.models import ServedModels
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained import tiny
from tests.compute.pretrained.headed import write_classifier, write_reranker
from tests.compute.pretrained.tiny import BERT, change, write_image_model, write_pretrained
from tests.compute.pretrained.tool_models import TAGGED, TOOLS, open_chat
from tests.hub.thinkers import SWITCHED, write_thinker

OPTED_IN = AllowedBases(brought_mib=8)
TEXTS = [{"text": "Wörld [SEP] 北京"}, {"text": "long " * 99}, {"text": "\ud800"}, {"text": 3}]
MESSAGES = [{"role": "user", "content": "a <|end|>"}]
CHAT = {"messages": MESSAGES, "max_tokens": 5}
CHATS = [CHAT, CHAT | {"logprobs": 2, "temperature": 1}, CHAT | {"schema": {"type": "boolean"}}, {}]
THIN = {"hidden_size": 1, "num_hidden_layers": 256, "head_dim": 32, "max_position_embeddings": 1024}
CASES = {
    "mpnet": ("embed", lambda path: write_pretrained(path, tiny.MPNET), TEXTS),
    "images": ("embed", write_image_model, [{"pixels": b64encode(b"abc" * 1024).decode()}]),
    "classifier": ("predict", write_classifier, TEXTS),
    "reranker": ("rerank", write_reranker, [{"query": "a", "document": "b c " * 99}]),
    "tools": (
        "chat",
        lambda path: open_chat(path, TAGGED).pretrained.folder,
        [CHAT | {"tools": TOOLS, "tool_choice": "required", "max_tokens": 60}],
    ),
    "qwen2": ("chat", lambda path: write_pretrained(path, tiny.QWEN2), CHATS),
    "thinker": (
        "chat",
        lambda path: write_thinker(path, SWITCHED),
        [CHAT | {"enable_thinking": True, "schema": {}, "logit_bias": {"H": 1}, "max_tokens": 9}],
    ),
}


def bring(task):
    return replace(task, model=task.model.brought())


def answer(task, rows, allowed=OPTED_IN):
    return list(answer_rows(task.spec, task.blobs, [json.dumps(r).encode() for r in rows], allowed))


def forge(task, file, **values):
    """The task with other keys in a file, past the buyer's checks."""
    document = decode_document(task.blobs[0])
    content = json.dumps(json.loads(document.files[file].content) | values).encode()
    files = document.files | {file: MemoryFile(file, content)}
    blobs = encode_document(replace(document, files=files)), *task.blobs[1:]
    return replace(task, model=replace(task.model, blobs=blobs))


@pytest.fixture(scope="module")
def chat(tmp_path_factory):
    return bring(choose_model("chat", write_pretrained(tmp_path_factory.mktemp("chat"))))


@pytest.mark.parametrize("case", CASES)
def test_blobs_alone_give_the_bits_and_prices_of_the_folder(tmp_path, case):
    name, write, rows = CASES[case]
    local = choose_model(name, write(tmp_path / "mine"))
    wanted, sent = answer(local, rows, None), bring(local)
    row = json.dumps(rows[0]).encode()
    assert sent.estimate_work(row) == local.estimate_work(row)
    shutil.rmtree(tmp_path / "mine")
    assert not wanted[0].error
    assert answer(sent, rows) == wanted


def test_the_packed_bytes_never_change(chat):
    assert [cid.hex()[-16:] for cid in chat.spec.blobs] == ["1ea4fefca0e7fb28", "b7f207a050fea5e4"]
    assert pack_folder(replace(chat.model.source, repository="known/too")) == chat.blobs


def test_tensors_keep_their_types_across_the_ends_of_blobs(tmp_path, monkeypatch):
    for module in (packing, unpacking):
        monkeypatch.setattr(module, "BLOB_BYTES", 1_100_001)
    file = write_pretrained(tmp_path, BERT | {"vocab_size": 40_000}) / "model.safetensors"
    types = ["f4", "f2", ml_dtypes.bfloat16]
    tensors = {name: t.astype(types[len(name) % 3]) for name, t in load_file(file).items()}
    save_file(tensors, file)
    blobs = pack_folder(open_pretrained(tmp_path))
    assert len(blobs) > 3
    with unpack_folder(blobs).open_tensors() as read:
        assert all(read(name).tobytes() == tensor.tobytes() for name, tensor in tensors.items())
    monkeypatch.setattr(packing, "WEIGHT_BYTES_MAX", 10**6)
    with pytest.raises(Invalid, match=r"only 1\.0 MB can travel"):
        pack_folder(open_pretrained(tmp_path))


def test_paths_secrets_and_unused_tensors_stay_at_home(tmp_path):
    plain, secret = pack_folder(open_pretrained(write_pretrained(tmp_path, BERT))), "/srv/mine"
    change(tmp_path / "config.json", _name_or_path=secret, run={"folder": secret})
    change(tmp_path / "tokenizer_config.json", tokenizer_file=secret, use_auth_token=secret)
    (tmp_path / "trainer_state.json").write_text(secret)
    tensors = load_file(file := tmp_path / "model.safetensors")
    save_file(tensors | {"cls.bias": tensors["embeddings.LayerNorm.bias"]}, file, {"from": secret})
    assert pack_folder(open_pretrained(tmp_path)) == plain


@pytest.mark.parametrize(
    ("values", "why"),
    [
        ({"vocab_size": 500_000}, "size of the weights"),
        ({"num_hidden_layers": 3}, "types of the tensors"),
        ({"num_hidden_layers": 10**9}, "number of layers"),
        (
            {"num_attention_heads": 8192, "head_dim": 2, "max_position_embeddings": 8192},
            "much work",
        ),
        (THIN | {"num_key_value_heads": 256, "num_attention_heads": 256}, "much memory"),
        (THIN | {"intermediate_size": 32768}, "much memory"),
        ({"model_type": "vit"}, "is missing"),
        ({"filler": "a" * (4 << 20)}, "is larger than"),
        ({"model_type": []}, "its architecture"),
    ],
)
def test_a_forged_configuration_is_refused(chat, values, why):
    with pytest.raises(Invalid, match=why):
        answer(forge(chat, "config.json", **values), [CHAT])


def test_a_document_may_be_long_but_not_cut(chat):
    blobs = forge(chat, "tokenizer.json", filler="a" * (5 << 20)).blobs
    assert unpack_folder(blobs).sizes == chat.model.source.sizes
    for length in (0, 3, 50, -1):
        with pytest.raises(Invalid, match=r"cbor|stated sizes"):
            decode_document(blobs[0][:length])


def test_a_job_must_state_the_true_size(chat):
    for base in (None, replace(chat.spec.base, parameters=1)):
        with pytest.raises(Invalid, match="true size"):
            open_engine(replace(chat.spec, base=base), chat.blobs, OPTED_IN)


@pytest.mark.parametrize(
    "body",
    [
        "{% for _ in range(99) %}{% set n.s = n.s ~ n.s %}{% endfor %}",
        "{% for _ in range(99999) %}{% set x = (n.s * 9000000) | upper %}{% endfor %}",
    ],
    ids=["memory", "time"],
)
def test_a_costly_template_ends_only_the_sandbox(chat, monkeypatch, body):
    costly = "{% if messages[0].content == 'go' %}{% set n = namespace(s='ä') %}" + body
    task = forge(chat, "tokenizer_config.json", chat_template=costly + "{% endif %}a")
    (before,) = answer(task, [CHAT])
    with monkeypatch.context() as patch:
        patch.setattr(sandboxed, "ANSWER_S_MAX", 1.0)
        with pytest.raises(Unavailable, match="sandbox_ended") as ended:
            answer(task, [CHAT, {"messages": [{"role": "user", "content": "go"}]}])
    assert ended.value.has(Trait.UNFIT)
    assert (answer(task, [CHAT]), before.error) == ([before], "")


def test_a_slow_pattern_ends_only_the_sandbox(chat, monkeypatch):
    monkeypatch.setattr(sandboxed, "ANSWER_S_MAX", 0.5)
    step = {"type": "Replace", "pattern": {"Regex": "(a|aa)+\\1$"}, "content": ""}
    task = forge(
        chat, "tokenizer.json", normalizer={"type": "Sequence", "normalizers": [step] * 99}
    )
    with pytest.raises(Unavailable, match="no answer in time"):
        unpack_folder(task.blobs).coder.encode_texts([("a" * 24 + "b") * 2000], 9)


def test_an_encoder_can_be_stopped_at_each_layer(tmp_path):
    blobs, steps = pack_folder(open_pretrained(write_classifier(tmp_path))), []
    unpack_folder(blobs, lambda: steps.append(1)).load_classifier().logits([[1, 2]])
    assert len(steps) == 1 + BERT["num_hidden_layers"]


def test_the_opening_of_a_template_can_be_stopped(chat):
    steps = []
    decoder = unpack_folder(chat.blobs, lambda: steps.append(1)).load(Decoder).adapted({})
    decoder.next_logits([1, 2], KeyValueCache())
    assert steps == [1]


def test_an_image_encoder_can_be_stopped_between_its_passes(tmp_path):
    blobs, steps = pack_folder(open_pretrained(write_image_model(tmp_path))), []
    encoder = unpack_folder(blobs, lambda: steps.append(1)).load_image_encoder()
    encoder.embed(np.zeros((600, 32, 32, 3), np.uint8))
    assert len(steps) > 1


def test_a_template_cannot_print_what_differs_between_machines(chat):
    shown = (
        "messages",
        *("raise_exception", "debug()", "messages.append", "messages[0].get", "messages[0].copy"),
        *("messages[0].keys().isdisjoint", "messages[0].items()[0].count", "strftime_now('%Y')"),
        *("messages[0].get(1, [1]).pop", "strftime_now", "messages | tojson(sort_keys=true)"),
    )
    task = forge(chat, "tokenizer_config.json", chat_template="{{" + "}}{{".join(shown) + "}}")
    files = decode_document(task.blobs[0]).files
    coder = RepeatableCoder(files, chat.model.source.architecture)
    text = coder.decode_more(coder.encode_chat(MESSAGES), 0, True)
    assert "0x" not in text
    assert text.endswith(json.dumps(MESSAGES, sort_keys=True))
    of_unicode_15 = [{"role": "user", "content": "\U0001fae8"}]
    assert "'\U0001fae8'" in coder.decode_more(coder.encode_chat(of_unicode_15), 0, True)


def test_two_tokens_with_one_number_do_not_travel(tmp_path):
    file = write_pretrained(tmp_path, tiny.LLAMA | {"vocab_size": 300}) / "tokenizer.json"
    model = json.loads(file.read_text())["model"]
    change(file, model=model | {"vocab": model["vocab"] | {"twin": 5}})
    with pytest.raises(Invalid, match="same number"):
        pack_folder(open_pretrained(tmp_path))


@pytest.mark.parametrize(("name", "path"), [("acme/own",) * 2, ("acme/own:q8", "acme/own:Q8")])
def test_an_allowed_owner_opens_no_folder_of_this_machine(tmp_path, monkeypatch, name, path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("compute.pretrained.bases._BY_NAME", {})
    base, allowed = (
        open_pretrained(write_pretrained(tmp_path / path)).base,
        AllowedBases(("acme/*",)),
    )
    served = ServedModels(client=None, allowed=allowed, root=tmp_path)
    claim = SimpleNamespace(base=replace(base, name=f"{name}@{'d' * 40}"), embedding=None)
    shutil.copytree(path, f"{path}@{'d' * 40}")
    for attempt in (
        lambda: find_base(replace(base, name=f"{name}@{'c' * 40}"), allowed),
        lambda: find_base(replace(base, name=name)),
        lambda: recompute_pretrained(None, SimpleNamespace(claim=claim)),
        lambda: trio.run(served.open, "chat", name),
        lambda: trio.run(served.fetch_base, name),
    ):
        with pytest.raises(Invalid, match="a local path has that name"):
            attempt()
    with pytest.raises(Invalid, match="unknown_model"):
        served.resolve_base(name)
    assert find_base(base, AllowedBases((path,))).folder == tmp_path / path
