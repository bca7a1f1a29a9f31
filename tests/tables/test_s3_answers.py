"""Answers of S3 that the real server of the other tests never gives, from a mock on loopback."""

from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlsplit

import pytest

from p2p_aios.errors import Unavailable
from p2p_aios.tables import s3
from tests.s3_server import point_at


class Answers(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        while "Transfer-Encoding" in self.headers and (line := self.rfile.readline()):
            if len(self.rfile.read(int(line, 16) + 2)) == 2:
                break
        bucket = urlsplit(self.path).path.split("/")[1]
        region = "eu-west-1" if bucket == "far" else "us-east-1"
        status = {("HEAD", "busy"): 429, ("DELETE", "keep"): 403}.get((self.command, bucket), 200)
        self.server.logins.add(self.headers["Proxy-Authorization"])
        tag = "CompleteMultipartUploadResult"
        body = f"<{tag}><UploadId>1</UploadId><ETag>1</ETag></{tag}>".encode()
        self.send_response_only(status if region in self.headers["Authorization"] else 301)
        self.send_header("x-amz-bucket-region", region)
        self.send_header("ETag", '"1"')
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_HEAD = do_PUT = do_POST = do_DELETE = answer  # noqa: N815


@pytest.fixture(autouse=True)
def server(monkeypatch, tmp_path):
    (tmp_path / "rows").write_text("x\n1\n")
    with ThreadingHTTPServer(("127.0.0.1", 0), Answers) as server:
        server.logins = set()
        point_at(monkeypatch, f"http://127.0.0.1:{server.server_port}")
        Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def test_each_bucket_is_asked_in_its_region(tmp_path):
    s3.upload(tmp_path / "rows", "s3://far/a.csv")
    assert s3.exists("s3://near/a.csv")
    assert s3.exists("s3://far/a.csv")


def test_too_many_requests_are_no_refusal():
    with pytest.raises(Unavailable, match=r"s3_silent.*try again later"):
        s3.exists("s3://busy/a.csv")


def test_a_draft_that_stays_is_told_once(tmp_path, capsys):
    for name in ("near/out/a.csv", "keep/out/a.csv", "keep/out/b.csv"):
        s3.upload(tmp_path / "rows", f"s3://{name}")
    (warning,) = capsys.readouterr().err.splitlines()
    assert "s3://keep/out/.aios-draft-" in warning


def test_the_proxy_is_used_with_its_password(server, monkeypatch):
    monkeypatch.setenv("http_proxy", f"me:open%40sesame@127.0.0.1:{server.server_port}")
    assert s3.exists("s3://near/a.csv")
    assert server.logins == {None}, "loopback needs no proxy"
    # To curl this is loopback too, so even without the proxy no request would leave the machine.
    point_at(monkeypatch, f"http://127.1:{server.server_port}")
    assert s3.exists("s3://near/a.csv")
    assert f"Basic {b64encode(b'me:open@sesame').decode()}" in server.logins
    with pytest.raises(Unavailable, match=r"^(?!.*sesame).*NO_PROXY"):
        s3.exists("s3://busy/a.csv")
