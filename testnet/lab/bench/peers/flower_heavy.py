"""A Flower app with a large model and almost no training, so that the protocol is what costs.

The benchmark copies this file into an app.
"""

import time
from pathlib import Path
from typing import Any, Final

import numpy as np
from flwr.app import Array, ArrayRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import ServerApp
from flwr.serverapp.strategy import FedAvg

LAYER_VALUES: Final = 1_000_000

client = ClientApp()
server = ServerApp()


@client.train()  # type: ignore[untyped-decorator]
def train(message: Message, context: Context) -> Message:
    """Each round waits at a gate in the folder `out`, while the benchmark reads its counters."""
    out, site = Path(context.run_config["out"]), context.node_config["partition-id"]
    number, arrays = message.content["config"]["server-round"], message.content["arrays"]
    (out / f"waits-{number}-{site}").touch()
    while not (out / f"open-{number}").exists():
        time.sleep(0.1)
    random = np.random.default_rng([site, number])
    for name in list(arrays):
        old = arrays[name].numpy()
        arrays[name] = Array(old + (random.random(old.shape, np.float32) - 0.5) / 100)
    metrics = MetricRecord({"num-examples": 100 * (site + 1)})
    return Message(RecordDict({"arrays": arrays, "metrics": metrics}), reply_to=message)


@server.main()  # type: ignore[untyped-decorator]
def serve(grid: Any, context: Context) -> None:
    run, random, start = context.run_config, np.random.default_rng(0), ArrayRecord()
    for first in range(0, run["values"], LAYER_VALUES):
        count = min(LAYER_VALUES, run["values"] - first)
        start[f"layer-{first}"] = Array(random.standard_normal(count, np.float32) / 30)
    strategy = FedAvg(
        fraction_evaluate=0.0, min_train_nodes=run["sites"], min_available_nodes=run["sites"]
    )
    strategy.start(grid, start, run["num-server-rounds"])
