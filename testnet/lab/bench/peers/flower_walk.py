"""A small Flower app that now and then fails, and whose weights are whole units and a bit.

Each step depends on the weights, the site and `context.state`. So a turn that is lost or done twice
changes all later weights. The benchmark copies this file into an app.
"""

import zlib
from pathlib import Path
from typing import Any, Final

import numpy as np
from flwr.app import Array, ArrayRecord, ConfigRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import ServerApp
from flwr.serverapp.strategy import FedAvg

UNIT: Final = 2.0**-14
MARGIN: Final = 0.1
"""Of a unit. It keeps a mean above a whole number of units, however the sites round."""

client = ClientApp()
server = ServerApp()


@client.train()  # type: ignore[untyped-decorator]
def train(message: Message, context: Context) -> Message:
    """Leaves a line with the round and a checksum of its weights in the folder `out`."""
    run, site = context.run_config, context.node_config["partition-id"]
    number, old = message.content["config"]["server-round"], message.content["arrays"]["w"].numpy()
    with Path(run["out"], f"seen-{site}").open("a") as seen:
        seen.write(f"{number} {zlib.crc32(old.tobytes())}\n")
    memory = context.state.setdefault("memory", ConfigRecord({"turns": 0}))
    memory["turns"] += 1
    failure = Path(run["out"], f"failed-{number}")
    is_due = number % run["fails-every"] == 0 and number // run["fails-every"] % 3 == site
    if is_due and not failure.exists():
        failure.touch()
        raise MemoryError("as when another job has taken the GPU for a moment")
    units = (old // UNIT + np.arange(old.size) * (site + 1) + memory["turns"]) % 1021
    arrays = ArrayRecord({"w": Array(((units + MARGIN) * UNIT).astype("f4"))})
    metrics = MetricRecord({"num-examples": context.node_config["examples"]})
    return Message(RecordDict({"arrays": arrays, "metrics": metrics}), reply_to=message)


@server.main()  # type: ignore[untyped-decorator]
def serve(grid: Any, context: Context) -> None:
    start = ArrayRecord({"w": Array(np.zeros(context.run_config["values"], "f4"))})
    FedAvg(fraction_evaluate=0.0).start(grid, start, context.run_config["num-server-rounds"])
