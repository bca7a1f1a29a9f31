"""OWNER/NAME:TYPE, and models of both formats that are refused before their download."""

import shutil
from dataclasses import replace
from pathlib import Path

import huggingface_hub
import pytest
from huggingface_hub import constants

from compute.pretrained import bases, files, room
from compute.pretrained.api import find_base, memory_bytes, open_pretrained
from compute.pretrained.gguf import header
from compute.pretrained.gguf.names import choose_file
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.gguf_models import publish, write_gguf
from tests.compute.pretrained.test_hub import NAME, hub  # noqa: F401

# ruff: noqa: F811  The fixture is imported.
CHOSEN = {
    "F16": "z.f16.gguf",
    "bf16": "a-BF16.gguf",
    "Q4_K": None,
    "Q4_K_M": "large/a-Q4_K_M-00001-of-00002.gguf",
    "UD-Q6_K_XL": "a-UD-Q6_K_XL.gguf",
    "Q8_0": None,
    "IQ4_XS": "m_iq4_xs.gguf",
    "XS": None,
    "K_M": None,
    "Q2_K": "z-Q2_K.gguf",
}
OTHERS = ["mmproj-F16.gguf", "a-Q8_0-00002-of-00002.gguf", "imatrix-Q8_0.gguf", "a-Q8_0.gguf.md5"]
OTHERS += ["a_q2_k.gguf"]


@pytest.fixture(autouse=True)
def small_reads(monkeypatch):
    monkeypatch.setattr(header, "FIRST_BYTES", 1024)
    monkeypatch.setattr(bases, "_BY_NAME", {})


def has_only_peeked(hub):
    spans = [headers["Range"] for _, path, headers in hub.requests if path.startswith("/storage")]
    return all(span and int(span.split("-")[1]) < 16_000 for span in spans)


@pytest.mark.parametrize("kind", CHOSEN)
def test_a_type_chooses_the_first_file_of_a_model_that_has_it_as_a_word(kind):
    assert choose_file([*OTHERS, *filter(None, CHOSEN.values())], kind) == CHOSEN[kind]


@pytest.mark.parametrize("has_ranges", [True, False])
def test_a_split_model_in_a_subfolder_is_downloaded_once(hub, has_ranges):
    publish(hub)
    first, hub.has_ranges = (
        write_gguf(hub.folder / "q4/a.Q4_0.gguf", kind="Q4_0", split=8),
        has_ranges,
    )
    model = open_pretrained(f"{NAME}:q4_0")
    assert model.base == replace(open_pretrained(first).base, name=f"{NAME}:Q4_0@{hub.commit}")
    assert not hub.gets("tiny-q8_0.gguf")
    hub.requests.clear()
    for name in (f"{NAME}:Q4_0", model.base.name, model.path):
        assert open_pretrained(name).id == model.id
    with model.open_tensors() as read:
        assert read("lm_head.weight").shape == (258, 1)
    assert not hub.requests
    assert not huggingface_hub.scan_cache_dir(constants.HF_HUB_CACHE).warnings


def test_offline_it_takes_what_another_program_has_downloaded(hub, monkeypatch):
    name, other = publish(hub), publish(hub, kind="F16")
    monkeypatch.setattr(constants, "HF_HUB_ETAG_TIMEOUT", 60)  # A huge one makes httpx2 overflow.
    path = huggingface_hub.hf_hub_download(NAME, "tiny-q8_0.gguf")
    hub.requests.clear()
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    assert open_pretrained(name).path == Path(path)
    with pytest.raises(Unavailable, match="HF_HUB_OFFLINE"):
        open_pretrained(other)
    assert not hub.requests


def test_a_missing_type_gets_those_that_exist(hub):
    with pytest.raises(Invalid, match="has no GGUF file; name it without a type"):
        open_pretrained(f"{NAME}:Q8_0")
    config, hub.also_listed = hub.folder / "config.json", ["../a-Q5_0.gguf", "/a-Q5_0.gguf"]
    publish(hub)
    publish(hub, kind="F16", split=8)
    with pytest.raises(Invalid, match=r"unknown_pretrained.*type Q5_0, but has F16, Q8_0$"):
        open_pretrained(f"{NAME}:Q5_0")
    for missing in ("config.json", "tokenizer.json"):
        with pytest.raises(Invalid, match=f"no {missing}.* {NAME}:TYPE, with F16, Q8_0$"):
            open_pretrained(NAME)
        shutil.copy(config, hub.folder)
    with pytest.raises(Invalid, match=r"unknown_pretrained.*shows no model"):
        open_pretrained("owner/other:Q8_0")
    hub.commit = "../elsewhere"
    with pytest.raises(Unavailable, match="names no commit"):
        open_pretrained(f"{NAME}:Q8_0")


def test_a_damaged_file_is_noticed_and_renewing_mends_it(hub):
    model = open_pretrained(name := publish(hub))
    model.path.write_bytes(model.path.read_bytes()[:-99] + bytes(99))
    with pytest.raises(Invalid, match="is damaged in the cache"):
        open_pretrained(name)
    assert open_pretrained(name, renew=True).id == model.id


def test_an_unknown_type_in_the_last_file_is_refused_before_the_download(hub):
    with pytest.raises(Invalid, match=r"pretrained_unsupported.*MXFP4"):
        open_pretrained(publish(hub, split=8, kinds={"blk.1.ffn_down.weight": "MXFP4"}))
    assert has_only_peeked(hub)


@pytest.mark.parametrize("is_gguf", [True, False])
def test_what_does_not_fit_is_refused_before_the_download(hub, monkeypatch, is_gguf):
    name, disk = publish(hub) if is_gguf else NAME, shutil.disk_usage(".")._replace(free=1000)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: disk)
    with pytest.raises(Unavailable, match=r"disk_full: the download needs [\d.]+ kB"):
        open_pretrained(name)
    monkeypatch.setattr(room, "memory_bytes", lambda: 50_000)
    with pytest.raises(Unavailable, match=r"memory_exhausted.* [\d.]+ kB.*allows 50.0 kB"):
        open_pretrained(name)
    assert has_only_peeked(hub)


@pytest.mark.parametrize("is_gguf", [True, False])
def test_a_worker_downloads_no_more_than_it_has_allowed(hub, monkeypatch, is_gguf):
    monkeypatch.setattr(files, "HEAD_BYTES_MAX", 0)
    name = publish(hub) if is_gguf else NAME
    model = open_pretrained(hub.folder / "tiny-q8_0.gguf" if is_gguf else hub.folder)
    wanted, content = (
        replace(model.base, name=f"{name}@{hub.commit}"),
        model.weights[0].read_bytes(),
    )
    allowed = AllowedBases(("owner/*",), wanted.parameters)
    with pytest.raises(Invalid, match="more than 100 parameters"):
        find_base(replace(wanted, parameters=100), allowed)
    model.weights[0].write_bytes(content * 3)
    with pytest.raises(Invalid, match="is too long" if is_gguf else "B exceed"):
        find_base(wanted, allowed)
    assert has_only_peeked(hub)
    model.weights[0].write_bytes(content)
    assert find_base(wanted, allowed).base == wanted


@pytest.mark.parametrize(
    ("groups", "file"),
    [("0::/a/b", "a/memory.max"), ("2:memory:/x", "memory/memory.limit_in_bytes")],
)
def test_a_cgroup_limits_the_memory(tmp_path, groups, file):
    for name, text in {"proc/self/cgroup": groups, f"sys/fs/cgroup/{file}": "900\n"}.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    assert memory_bytes(tmp_path) == 900
