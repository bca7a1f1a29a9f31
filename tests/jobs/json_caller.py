"""Calls the JSON jobs of a node, and checks each answer against its OpenRPC description."""

import json
import ssl

import httpx
import pytest
import tomlkit

from p2p_aios.crypto.keystore import load_keystore
from testnet.folder.layout import read_token
from tests.jobs.buying import ask
from tests.rpc.test_openrpc import DESCRIBED, validator

EMBEDDING = {"task": "embed", "model": "encoder"}
API_KEY = {"name": "alice", "key": "the-api-key-of-alice", "limit": "5"}


def configure(layout, section, **values):
    file = layout.node("node-0") / "config.toml"
    config = tomlkit.parse(file.read_text())
    config[section].update(values)
    file.write_text(tomlkit.dumps(config))


def message(method, **params):
    return {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}


class JsonCaller:
    def __init__(self, net, has_tls=False):
        self.net, url = net, net.plan.nodes[0].url
        self.http = httpx.Client(
            base_url=url.replace("http:", "https:") if has_tls else url,
            headers={"authorization": f"Bearer {read_token(net.layout, net.plan)}"},
            verify=not has_tls
            or ssl.create_default_context(cafile=net.layout.root / "tls/rpc.crt"),
            timeout=60,
            trust_env=False,
        )

    def call(self, method, **params):
        """The result, or the code of the refusal."""
        content, headers = (
            json.dumps(message(method, **params), default=str),
            {"content-type": "application/json"},
        )
        answer = self.http.post("/", content=content, headers=headers).json()
        if "error" in answer:
            return answer["error"]["data"]["code"]
        validator(DESCRIBED[method]["result"]["schema"]).validate(answer["result"])
        return answer["result"]

    def start(self, **params):
        return self.call("job.run", **EMBEDDING | params)["id"]

    def end(self, id):
        for _ in range(8):
            job = self.call("job.results", id=id, timeout_ms=25_000)
            if job["state"] in ("done", "failed", "cancelled"):
                return job
        pytest.fail(str(job))

    def upload(self, content):
        return self.http.put("/blob", content=content).json()["cid"]

    def wallet(self):
        key = load_keystore(self.net.layout.node("node-0") / "jobs.pem", None)
        return ask(self.net, lambda client: client.account(key.address))
