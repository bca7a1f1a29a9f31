"""Calls the job service of the stored node over HTTP: `job.run`, and OpenAI's Batch API."""

import tomllib

import httpx

from tests.releases.bought.stored import NODE_CONFIG
from tests.releases.studied.network import FOUNDER, WAIT_S_MAX, aios, wait_for

API_KEYS = {name: f"the-api-key-of-{name}" for name in ("alice", "bob")}
"""Only the first has files and batches."""
UNAVAILABLE = -32001


def read_rpc() -> dict:
    """Read where the node listens, and its token."""
    return tomllib.loads(NODE_CONFIG.read_text())["rpc"]


def request(method: str, path: str, token: str | None = None, **more) -> httpx.Response:
    """Ask the node, by default with the operator's token."""
    rpc = read_rpc()
    url, headers = (
        f"http://{rpc['listen']}{path}",
        {"authorization": f"Bearer {token or rpc['token']}"},
    )
    return httpx.request(method, url, headers=headers, timeout=WAIT_S_MAX, trust_env=False, **more)


def call(method: str, schema: int = 4, **params):
    """Call a method of the RPC. Repeat it while the job service is still starting."""

    def ask() -> dict | None:
        message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        answer = request("POST", f"/?schema={schema}", json=message).json()
        return None if answer.get("error", {}).get("code") == UNAVAILABLE else answer

    answer = wait_for(ask)
    assert "result" in answer, answer
    return answer["result"]


def adopt_chapters() -> None:
    """Vote for all chapters that are newer, and wait until the chain follows them."""
    epoch = call("node.status")["epoch"] + 4
    if aios(FOUNDER, f"chapter upgrade --epoch {epoch}"):
        wait_for(lambda: call("node.status")["epoch"] >= epoch)


def call_api(method: str, path: str, owner: str = "alice", **more) -> httpx.Response:
    """Use a route of the Batch API. It must succeed."""
    response = request(method, f"/v1/{path}", API_KEYS[owner], **more)
    assert response.is_success, response.text
    return response


def finish_job(id: str) -> dict:
    """Wait for the end of a job of `job.run`, and return its results."""
    wait_for(lambda: call("job.results", id=id)["state"] in ("done", "failed", "cancelled"))
    return call("job.results", id=id)


def finish_batch(id: str) -> dict:
    """Wait for the end of a batch of the API, and return it."""
    ended = ("completed", "failed", "cancelled", "expired")
    wait_for(lambda: call_api("GET", f"batches/{id}").json()["status"] in ended)
    return call_api("GET", f"batches/{id}").json()


def download(file: str) -> str:
    return call_api("GET", f"files/{file}/content").text
