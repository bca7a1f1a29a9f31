"""Flower apps of our own, whose results can be calculated by hand. They run with the real Flower.

.ci/install wheel /tmp/aios && AIOS_WHEEL=/tmp/aios pytest tests/compute/flower
"""

import os
from pathlib import Path

import pytest

from compute.flower.child import InstalledApp
from compute.flower.project import read_project

PYTHON = Path(os.environ.get("AIOS_WHEEL", ""), "bin", "python").absolute()
needs_flower = pytest.mark.skipif(
    not os.environ.get("AIOS_WHEEL"), reason="AIOS_WHEEL names no environment with Flower"
)
PROJECT = """
[tool.flwr.app.components]
serverapp = "sums.app:server"
clientapp = "sums.app:client"
[tool.flwr.app.config]
num-server-rounds = 2
step.size = 0.5
fault = ""
"""
MESSAGES = """
import os, subprocess, sys, time
from pathlib import Path
import numpy as np
from flwr.app import Array, ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import ServerApp, strategy

client, server = ClientApp(), ServerApp()

@client.train()
def train(message, context):
    site, config = context.node_config["partition-id"], message.content["config"]
    if site == 0:
        exec(context.run_config["fault"])
    calls = context.state.setdefault("memory", ConfigRecord({"calls": 0}))
    calls["calls"] += 1
    old = {name: array.numpy() for name, array in message.content["arrays"].items()}
    new = {"weight": old["weight"] + config["lr"] * (site + 1), "batches": old["batches"] + site}
    arrays = ArrayRecord({name: Array(np.asarray(new[name])) for name in sorted(new)})
    metrics = {"calls": calls["calls"], "round": config["server-round"], "pair": [site, 1]}
    metrics["num-examples"] = 10 * (site + 1)
    return Message(RecordDict({"a": arrays, "m": MetricRecord(metrics)}), reply_to=message)

@client.evaluate()
def evaluate(message, context):
    seen = float(message.content["arrays"]["weight"].numpy()[0, 0])
    metrics = MetricRecord({"seen": seen, "num-examples": 5})
    return Message(RecordDict({"m": metrics}), reply_to=message)

def choose(grid):
    return strategy.FedAvg(fraction_evaluate=0.5)

@server.main()
def main(grid, context):
    weight, batches = np.array([[1000, 1e-12]], "f4"), np.array(7)
    start = ArrayRecord({"weight": Array(weight), "batches": Array(batches)})
    config = ConfigRecord({"lr": context.run_config["step.size"]})
    choose(grid).start(grid, start, context.run_config["num-server-rounds"], train_config=config)
"""
WITH_EVALUATE_FN = MESSAGES.replace("=config)", "=config, evaluate_fn=score)").replace(
    "def choose",
    """def score(number, arrays):
    return MetricRecord({"round": number, "first": float(arrays["weight"].numpy()[0, 0])})

def choose""",
)
NUMPY = """
import numpy as np
from flwr.client import ClientApp, NumPyClient
from flwr.server import ServerApp, ServerAppComponents, ServerConfig
from flwr.server.strategy import FedProx

class Site(NumPyClient):
    def get_parameters(self, config):
        return [np.full(2, float(place)) for place in range(11)]

    def fit(self, parameters, config):
        assert config["blob"] == b"\\xff"
        metrics = {"mu": config["proximal_mu"], "name": "a text", "diverged": float("nan")}
        return [array + config["lr"] for array in parameters], 20, metrics

def serve(context):
    configure = lambda number: {"lr": 1 / min(number, 2), "blob": b"\\xff"}
    strategy = FedProx(proximal_mu=0.25, on_fit_config_fn=configure)
    return ServerAppComponents(strategy=strategy, config=ServerConfig(3))

client = ClientApp(client_fn=lambda context: Site().to_client())
server = ServerApp(server_fn=serve)
"""


def write_app(folder, code=MESSAGES):
    (folder / "sums").mkdir(parents=True, exist_ok=True)
    (folder / "pyproject.toml").write_text(PROJECT)
    (folder / "sums" / "app.py").write_text(code)
    return folder


def install(folder, site=0, **node_config):
    config = {"partition-id": site, **node_config}
    return InstalledApp(folder, read_project(folder).hash, PYTHON, config, 1)
