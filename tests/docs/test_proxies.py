"""No `curl` of the README or the manual hands its request, and so its token, to a proxy."""

import os
import re
import shutil
import subprocess
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest

from tests.sources import ROOT, shown

CURL = re.compile(r"^ *(?:\w+=\$\()?curl [-'\"h].*(?:\n  .*)*", re.M)
PAGES = [
    page
    for page in (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))
    if CURL.search(page.read_text())
]
TOKEN = "the-token-that-spends-coins"

pytestmark = pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")


class Recorder(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # An upload would else wait a second for "100 Continue".

    def do_GET(self):
        self.server.seen.append(self.headers["Authorization"])
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.send_response(200)
        self.send_header("Connection", "close")
        self.end_headers()

    def do_POST(self):
        self.do_GET()

    def do_PUT(self):
        self.do_GET()


@contextmanager
def recording():
    """Yields the URL of a server on loopback, and the authorization of each of its requests."""
    with HTTPServer(("127.0.0.1", 0), Recorder) as server:
        server.seen = []
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", server.seen
        finally:
            server.shutdown()


def run_behind_proxy(command, folder):
    """Returns what the server has seen, and what the proxy has."""
    for upload in re.findall(r" -T (\S+)", command):
        (folder / upload).write_text("text\n")
    with recording() as (url, at_server), recording() as (proxy, at_proxy):
        variables = {"AIOS_RPC": url, "HUB": url, "AIOS_TOKEN": TOKEN, "KEY": TOKEN, "ID": "1"}
        variables |= {"http_proxy": proxy, "all_proxy": proxy, "PATH": os.environ["PATH"]}
        command = re.sub(r"http://127\.0\.0\.1:\d+", url, command)
        subprocess.run(["sh", "-c", command], cwd=folder, env=variables, check=True)
    return at_server, at_proxy


@pytest.mark.parametrize("page", PAGES, ids=shown)
def test_the_proxy_sees_nothing(page, tmp_path):
    for command in CURL.findall(page.read_text()):
        at_server, at_proxy = run_behind_proxy(command, tmp_path)
        assert at_proxy == [], command
        assert set(at_server) == {f"Bearer {TOKEN}" if "Bearer" in command else None}, command


def test_without_the_option_it_would_see_the_token(tmp_path):
    assert ROOT / "README.md" in PAGES
    command = CURL.findall((ROOT / "docs/start/quickstart.md").read_text())[0]
    careless = command.replace("--noproxy '*'", "")
    assert run_behind_proxy(careless, tmp_path) == ([], [f"Bearer {TOKEN}"])
