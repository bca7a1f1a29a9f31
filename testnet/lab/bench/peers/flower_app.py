"""A seeded Flower app that knows nothing of AIOS: an MLP for MNIST, with NumPyClient.

Only that kind of client works with Flower's SecAgg+. The benchmark copies this file into an app.
"""

import json
import time
from pathlib import Path
from typing import Any, Final

import numpy as np
from flwr.app import Context
from flwr.client import NumPyClient
from flwr.clientapp import ClientApp
from flwr.common import ndarrays_to_parameters
from flwr.server import LegacyContext, ServerApp, ServerConfig
from flwr.server.strategy import FedAvg
from flwr.server.workflow import DefaultWorkflow, SecAggPlusWorkflow

SHAPES: Final = ((784, 128), (128,), (128, 10), (10,))
BATCH: Final = 50


def forward(weights: list[Any], x: Any) -> tuple[Any, Any]:
    hidden = np.maximum(x @ weights[0] + weights[1], 0)
    scores = hidden @ weights[2] + weights[3]
    odds = np.exp(scores - scores.max(axis=1, keepdims=True))
    return hidden, odds / odds.sum(axis=1, keepdims=True)


class DigitsClient(NumPyClient):  # type: ignore[misc]
    def __init__(self, context: Context) -> None:
        self.rows = np.load(context.node_config["rows"])

    def fit(self, parameters: list[Any], config: dict[str, Any]) -> tuple[Any, int, Any]:
        x, y, weights = self.rows["x"], self.rows["y"], [it.astype("f4") for it in parameters]
        order = np.random.default_rng(config["round"]).permutation(len(y))
        for batch in np.array_split(order, len(y) // BATCH):
            hidden, outer = forward(weights, x[batch])
            outer[np.arange(len(batch)), y[batch]] -= 1
            inner = (outer @ weights[2].T) * (hidden > 0)
            slopes = x[batch].T @ inner, inner.sum(axis=0), hidden.T @ outer, outer.sum(axis=0)
            for array, slope in zip(weights, slopes, strict=True):
                array -= config["lr"] / len(batch) * slope
        return weights, len(y), {}

    def evaluate(self, parameters: list[Any], _config: Any) -> tuple[float, int, Any]:
        y, chances = self.rows["test_y"], forward(parameters, self.rows["test_x"])[1]
        loss = -np.log(chances[np.arange(len(y)), y] + 1e-12).mean()
        return float(loss), len(y), {"accuracy": float((chances.argmax(axis=1) == y).mean())}


def make_client(context: Context) -> Any:
    return DigitsClient(context).to_client()


client = ClientApp(client_fn=make_client)
server = ServerApp()


@server.main()  # type: ignore[untyped-decorator]
def serve(grid: Any, context: Context) -> None:
    """Leaves the first weights, and the accuracy and end of each round, in the folder `out`."""
    run, random, ends = context.run_config, np.random.default_rng(0), []

    def keep_weights(number: int, weights: list[Any], _config: Any) -> None:
        if number == 1:
            np.savez(Path(run["out"], "first.npz"), *weights)

    def average(replies: list[tuple[int, Any]]) -> dict[str, float]:
        right = sum(count * metrics["accuracy"] for count, metrics in replies)
        ends.append((right / sum(count for count, _ in replies), time.monotonic(), len(replies)))
        return {}

    start = [random.normal(0, 0.05, shape).astype("f4") for shape in SHAPES]
    strategy = FedAvg(
        **{f"min_{name}_clients": run["sites"] for name in ("fit", "evaluate", "available")},
        initial_parameters=ndarrays_to_parameters(start),
        on_fit_config_fn=lambda number: {"round": number, "lr": run["lr"]},
        evaluate_fn=keep_weights,
        evaluate_metrics_aggregation_fn=average,
    )
    masks = run["masked"] and SecAggPlusWorkflow(run["sites"], 2, max_weight=60_000)
    legacy = LegacyContext(context, ServerConfig(run["num-server-rounds"]), strategy)
    DefaultWorkflow(fit_workflow=masks or None)(grid, legacy)
    Path(run["out"], "rounds.json").write_text(json.dumps(ends))
