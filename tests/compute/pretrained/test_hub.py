"""Downloads, from a server on loopback that answers as Hugging Face does."""

import hashlib
import json
import os
import re
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import huggingface_hub
import pytest
from huggingface_hub import constants

from compute.pretrained import hub as hub_module
from compute.pretrained.hashes import FileHasher
from compute.sdk.pretrained import open_pretrained
from p2p_aios.cli.shell import progress
from p2p_aios.errors import Invalid, Unavailable
from tests.compute.pretrained.tiny import LLAMA, change, write_image_model, write_pretrained

NAME, TOKEN, WEIGHTS = "owner/tiny", "hf_secret", "model.safetensors"


class Hub:
    """Large files lie on a second server, to which the first redirects."""

    def __init__(self, folder):
        self.folder, self.commit, self.status = folder, "c" * 40, 200
        self.requests, self.storage_url, self.also_listed = [], "", []
        self.refusals = {"HEAD": [], "GET": []}
        self.budget, self.step, self.has_ranges, self.is_lying = None, None, True, False

    def gets(self, file=WEIGHTS):
        return [headers for method, path, headers in self.requests if path == f"/storage/{file}"]

    def answer(self, method, path, headers):
        """Status, headers, body, and how much of it is sent."""
        self.requests.append((method, path, headers))
        if self.refusals[method]:
            return *self.refusals[method].pop(), b"", 0
        if path.startswith("/bert-tiny/"):
            return 307, {"Location": path.replace("bert-tiny", NAME)}, b"", 0
        revision = f"(?:main|v1|refs%2Fpr%2F1|{self.commit})"
        if re.fullmatch(f"/api/models/{NAME}/revision/{revision}", path):
            files = [str(file.relative_to(self.folder)) for file in self.folder.rglob("*.*")]
            siblings = [{"rfilename": file} for file in files + self.also_listed]
            body = json.dumps({"sha": self.commit, "siblings": siblings}).encode()
            return self.status, {}, body, len(body)
        file, is_known = re.subn(f"^/(?:{NAME}/resolve/{revision}|storage)/", "", path)
        if self.status != 200 or not is_known or not (self.folder / file).exists():
            return (404 if self.status == 200 else self.status), {}, b"", 0
        body = (self.folder / file).read_bytes()
        told = {"X-Repo-Commit": self.commit}
        if file != WEIGHTS and not file.endswith(".gguf"):
            told["ETag"] = '"' + hashlib.sha1(b"blob %d\0" % len(body) + body).hexdigest() + '"'
            return 200, told, body, len(body)
        if not path.startswith("/storage/"):
            told["X-Linked-Etag"] = f'"{hashlib.sha256(body).hexdigest()}"'
            told |= {"X-Linked-Size": len(body), "Location": f"{self.storage_url}/storage/{file}"}
            return 302, told, b"", 0
        span = headers.get("Range", "bytes=0-") if self.has_ranges else "bytes=0-"
        first, last = span.removeprefix("bytes=").split("-")
        start, end = int(first), int(last or len(body)) + 1
        body = (body[::-1] if self.is_lying else body)[start:end]
        sent = min(limit for limit in (len(body), self.budget, self.step) if limit is not None)
        if self.budget is not None:
            self.budget -= sent
        return (206 if start or last else 200), {}, body, sent


@contextmanager
def serving(hub, host):
    class Handler(BaseHTTPRequestHandler):
        def respond(self):
            status, headers, body, sent = hub.answer(self.command, self.path, self.headers)
            self.send_response_only(status)
            for name, value in {**headers, "Content-Length": len(body)}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body[:sent] if self.command == "GET" else b"")

        do_GET = do_HEAD = respond  # noqa: N815

    with ThreadingHTTPServer((host, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://{host}:{server.server_port}"
        finally:
            server.shutdown()


@pytest.fixture
def hub(tmp_path, monkeypatch):
    hub = Hub(write_pretrained(tmp_path / "source"))
    with serving(hub, "127.0.0.1") as url, serving(hub, "127.0.0.2") as hub.storage_url:
        monkeypatch.setattr(constants, "ENDPOINT", url)
        template = url + "/{repo_id}/resolve/{revision}/{filename}"
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "cache"))
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
        monkeypatch.setattr(constants, "HF_HUB_DISABLE_TELEMETRY", True)
        monkeypatch.setattr(hub_module, "PAUSE_S", 0.01)
        monkeypatch.setenv("HF_TOKEN", TOKEN)
        monkeypatch.setattr("compute.pretrained.bases._BY_NAME", {})  # NAME means another model.
        yield hub


def test_a_model_of_images_is_downloaded_without_a_tokenizer(hub, tmp_path):
    hub.folder = write_image_model(tmp_path / "images")
    base = open_pretrained(NAME)
    assert base.takes_images
    assert base.id == open_pretrained(hub.folder).id
    asked = {path.rpartition("/")[2] for _, path, _ in hub.requests}
    assert asked == {*base.hashes} == {"config.json", "preprocessor_config.json", WEIGHTS}


@pytest.mark.usefixtures("hub")
def test_a_read_only_cache_names_the_variable_that_moves_it(monkeypatch):
    monkeypatch.setattr(hub_module, "is_writable", lambda _: False)
    with pytest.raises(PermissionError, match="set HF_HUB_CACHE"):
        open_pretrained(NAME)


def test_a_large_download_is_told_also_without_a_terminal(hub, monkeypatch, capsys):
    with (hub.folder / "config.json").open("a") as file:
        file.write(" " * 2 * 10**6)
    monkeypatch.setattr(progress, "LINE_S", 0)
    monkeypatch.setattr(progress, "current", lambda: SimpleNamespace(is_json=False))
    with progress.open_steps() as show:
        hub_module.HubSnapshot(NAME, FileHasher(show)).fetch("config.json")
    first, second, *_ = capsys.readouterr().err.splitlines()
    assert first == f"downloading config.json of {NAME} (2 MB)"
    assert second.endswith(" left")


def test_a_model_is_downloaded_once_and_the_library_of_the_hub_finds_it(hub):
    steps = []
    base = open_pretrained(NAME, on_progress=lambda *step: steps.append(step))
    assert (base.id, base.commit) == (open_pretrained(hub.folder).id, hub.commit)
    assert (f"downloading {WEIGHTS}", 1.0) in steps
    assert hub.requests[0][2]["Authorization"] == f"Bearer {TOKEN}"
    assert [headers["Authorization"] for headers in hub.gets()] == [None]
    hub.requests.clear()
    assert open_pretrained(NAME).id == open_pretrained(f"{NAME}@{hub.commit}").id == base.id
    found = huggingface_hub.hf_hub_download(NAME, WEIGHTS, local_files_only=True)
    assert found == str(base.folder / WEIGHTS)
    assert not huggingface_hub.scan_cache_dir(constants.HF_HUB_CACHE).warnings
    assert not hub.requests


@pytest.mark.parametrize("has_ranges", [True, False])
def test_an_interrupted_download_goes_on(hub, has_ranges):
    hub.budget, hub.has_ranges = 50_000, has_ranges
    with pytest.raises(Unavailable, match=f"hub_unavailable.*from byte 50000 of {WEIGHTS}"):
        open_pretrained(NAME)
    hub.budget, hub.requests = None, []
    assert open_pretrained(NAME).id == open_pretrained(hub.folder).id
    assert [headers["Range"] for headers in hub.gets()] == ["bytes=50000-"]


def test_a_connection_may_break_often_while_bytes_arrive(hub):
    hub.step = 10_000
    assert open_pretrained(NAME).id == open_pretrained(hub.folder).id
    assert len(hub.gets()) > 2 * hub_module.TRIES_MAX


def test_processes_that_start_together_share_one_download(hub):
    with ThreadPoolExecutor(4) as pool:
        ids = {base.id for base in pool.map(open_pretrained, [NAME] * 4)}
    assert (ids, len(hub.gets())) == ({open_pretrained(hub.folder).id}, 1)


def test_wrong_bytes_are_not_kept(hub):
    hub.is_lying = True
    with pytest.raises(Unavailable, match=r"hub_unavailable.*wrong hash"):
        open_pretrained(NAME)
    hub.is_lying = False
    assert open_pretrained(NAME).id == open_pretrained(hub.folder).id


@pytest.mark.parametrize(("file", "gets"), [("config.json", 1), (WEIGHTS, 2)])
def test_a_damaged_file_is_noticed_and_renewing_mends_it(hub, file, gets):
    base = open_pretrained(NAME)
    content = (base.folder / file).read_bytes()
    (base.folder / file).write_bytes(content[:-1] + b" }"[file == WEIGHTS :])
    with pytest.raises(Invalid, match=f"pretrained_malformed.*{file} is damaged"):
        open_pretrained(NAME)
    assert open_pretrained(NAME, renew=True).id == base.id
    assert len(hub.gets()) == gets


def test_a_file_that_is_missing_for_a_while_is_not_given_up(hub):
    (hub.folder / WEIGHTS).rename(hub.folder / "away")
    with pytest.raises(Invalid, match="pretrained_unsupported"):
        open_pretrained(NAME)
    (hub.folder / "away").rename(hub.folder / WEIGHTS)
    base = open_pretrained(NAME)
    (hub.folder / "tokenizer_config.json").unlink()
    assert open_pretrained(NAME, renew=True).id == base.id
    assert huggingface_hub.try_to_load_from_cache(NAME, "chat_template.jinja") is None


def test_a_name_keeps_its_commit_until_a_newer_one_is_whole(hub):
    old = open_pretrained(NAME)
    hub.commit, hub.budget = "d" * 40, 100
    write_pretrained(hub.folder, LLAMA | {"intermediate_size": 8})
    with pytest.raises(Unavailable, match="hub_unavailable"):
        open_pretrained(NAME, renew=True)
    assert open_pretrained(NAME).id == old.id
    hub.budget = None
    assert (
        open_pretrained(NAME, renew=True).id
        == open_pretrained(NAME).id
        == open_pretrained(f"{NAME}@v1").id
    )
    assert open_pretrained(f"{NAME}@{old.commit}").id == old.id != open_pretrained(NAME).id


def test_another_architecture_is_refused_before_its_weights_are_asked_for(hub):
    change(hub.folder / "config.json", model_type="t5")
    with pytest.raises(Invalid, match=r"pretrained_unsupported.*t5"):
        open_pretrained(NAME)
    assert {path.rpartition("/")[2] for _, path, _ in hub.requests} == {"config.json"}


@pytest.mark.parametrize(
    ("status", "code"),
    [
        (401, "unknown_pretrained"),
        (403, "unknown_pretrained"),
        (404, "unknown_pretrained"),
        (503, "hub_unavailable"),
    ],
)
def test_a_refusal_has_a_code_and_no_token(hub, status, code):
    hub.status = status
    with pytest.raises((Invalid, Unavailable), match=code) as raised:
        open_pretrained(NAME)
    assert TOKEN not in str(raised.value)


@pytest.mark.parametrize(
    "name", ["", "tiny", "a/b@c/../d", "a/b/c", "../x", "a/b@../c", "a/b--c", "a/b?c", "a/é"]
)
def test_what_is_no_name_is_not_asked_for(hub, name):
    with pytest.raises(Invalid, match="unknown_pretrained"):
        open_pretrained(name)
    assert not hub.requests


@pytest.mark.parametrize("route", ["another machine", "HTTP_PROXY", "ALL_PROXY"])
def test_the_token_never_takes_a_plain_connection(hub, monkeypatch, route):
    huggingface_hub.get_session()  # The proxy is only named, so that the hub gets the requests.
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    if route.endswith("_PROXY"):
        monkeypatch.setenv(route, hub.storage_url)
    else:
        monkeypatch.setattr(hub_module, "is_this_machine", lambda _: False)
    assert open_pretrained(NAME).commit == hub.commit
    hub.status = 401
    with pytest.raises(Invalid, match=r"unknown_pretrained.*HF_ENDPOINT begins with https"):
        open_pretrained(NAME, renew=True)
    assert {(method, told["Authorization"]) for method, _, told in hub.requests} == {
        ("HEAD", None),
        ("GET", None),
    }


def test_a_commit_that_is_a_path_is_refused(hub):
    hub.commit = "../../elsewhere"
    with pytest.raises(Unavailable, match=r"hub_unavailable.*no commit"):
        open_pretrained(NAME)


def test_offline_nothing_is_asked(hub, monkeypatch):
    base, hub.requests = open_pretrained(f"{NAME}@v1"), []
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    assert open_pretrained(f"{NAME}@v1", renew=True).id == base.id
    with pytest.raises(Unavailable, match=r"hub_unavailable.*HF_HUB_OFFLINE"):
        open_pretrained(NAME)
    assert not hub.requests


@pytest.mark.parametrize("method", ["HEAD", "GET"])
def test_a_busy_hub_is_asked_again_after_the_time_that_it_names(hub, monkeypatch, method):
    waits = []
    monkeypatch.setattr(hub_module, "time", SimpleNamespace(sleep=waits.append, time=lambda: 0))
    hub.refusals[method] = [(429, {"Retry-After": "Thu, 01 Jan 1970 01:00:00 GMT"})]
    with pytest.raises(Unavailable, match="it answers 429; try again in 3600 s"):
        open_pretrained(NAME)
    hub.refusals[method] = [(429, {"RateLimit": '"api";r=0;t=7'}), (503, {"Retry-After": "4"})]
    assert open_pretrained(NAME).commit == hub.commit
    assert [int(wait) for wait in waits if wait > 1] == [4, 7]


@pytest.mark.parametrize("name", ["bert-tiny", f"{NAME}@refs/pr/1"])
def test_an_old_name_and_a_pull_request_give_a_name_that_tasks_accept(hub, monkeypatch, name):
    assert open_pretrained(name).base.name == f"{NAME}@{hub.commit}"
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    assert open_pretrained(name).base.name == f"{NAME}@{hub.commit}"
    assert not huggingface_hub.scan_cache_dir(constants.HF_HUB_CACHE).warnings


@pytest.mark.parametrize(
    ("status", "cause", "said"),
    [(403, "GatedRepo", "accept its terms"), (404, "RevisionNotFound", "not this revision")],
)
def test_a_refusal_names_its_cause(hub, status, cause, said):
    hub.refusals["HEAD"] = [(status, {"X-Error-Code": cause})]
    with pytest.raises(Invalid, match=f"unknown_pretrained.*{said}"):
        open_pretrained(NAME)


@pytest.mark.parametrize(("scheme", "said"), [("socks5", "socksio"), ("socks", "socks5://")])
def test_a_proxy_that_cannot_be_used_has_a_code(hub, monkeypatch, scheme, said):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("ALL_PROXY", hub.storage_url.replace("http://", f"{scheme}://me:{TOKEN}@"))
    monkeypatch.setitem(sys.modules, "socksio", None)
    huggingface_hub.close_session()
    with pytest.raises(Unavailable, match=f"hub_unavailable.*{said}") as raised:
        open_pretrained(NAME)
    assert TOKEN not in str(raised.value)
