"""One round of Flower's SecAgg+, with its own workflow and its own mod, in one process.

`python -m peers.flower_masks CLIENTS PARAMETERS DROPOUTS SHARES THRESHOLD` prints a line of JSON:
the processor seconds of the four stages, and the largest error of the mean. Messages are handed
over in memory, and nothing is trained.
"""

import json
import random
import sys
import time
from collections.abc import Iterable
from copy import deepcopy
from typing import Any

import numpy as np
from flwr.app import ConfigRecord, Context, Message, RecordDict
from flwr.client.mod import secaggplus_mod
from flwr.common import Code, FitRes, Status, ndarrays_to_parameters
from flwr.common.secure_aggregation.secaggplus_constants import RECORD_KEY_CONFIGS, Key, Stage
from flwr.compat.common import recorddict_compat as compat
from flwr.server import LegacyContext
from flwr.server.compat.grid_client_proxy import GridClientProxy
from flwr.server.strategy import FedAvg
from flwr.server.workflow import SecAggPlusWorkflow, constant
from flwr.supercore.task_identity import TaskIdentity

FIRST_NODE = 100
WEIGHT = 1000
"""The largest that the workflow takes by default, so it rounds least."""


class MemoryGrid:
    """The clients. The first ones drop out after they have shared their keys."""

    def __init__(self, clients: int, parameters: int, dropouts: int) -> None:
        nodes = range(FIRST_NODE, FIRST_NODE + clients)
        self.contexts = {node: Context(1, node, {}, RecordDict(), {}) for node in nodes}
        normals = np.random.default_rng(7).standard_normal
        self.updates = {node: normals(parameters, np.float32) / 50 for node in nodes[dropouts:]}

    def send_and_receive(self, messages: Iterable[Message], **_: Any) -> list[Message]:
        replies = []
        for message in messages:
            node, records = message.metadata.dst_node_id, message.content.config_records
            stage = records[RECORD_KEY_CONFIGS][Key.STAGE]
            if node in self.updates or stage in (Stage.SETUP, Stage.SHARE_KEYS):
                # The messages of the first stage share a record, and the mod changes it.
                own = deepcopy(message) if stage == Stage.SETUP else message
                replies.append(secaggplus_mod(own, self.contexts[node], self._fit))
        return replies

    def _fit(self, message: Message, context: Context) -> Message:
        update = ndarrays_to_parameters([self.updates[context.node_id]])
        result = FitRes(Status(Code.OK, ""), update, WEIGHT, {})
        return Message(compat.fitres_to_recorddict(result, False), reply_to=message)


class FirstResult(FedAvg):  # type: ignore[misc]
    """Each result already holds the mean. FedAvg would average these copies again."""

    def aggregate_fit(self, _round: int, results: Any, _failures: Any) -> Any:
        return results[0][1].parameters, {}


def run_round(
    clients: int, parameters: int, dropouts: int, shares: int, threshold: int
) -> dict[str, float]:
    random.seed(7)  # for the graph: in a sparse one, some draws lose too many neighbours
    TaskIdentity.task_id = TaskIdentity.run_id = TaskIdentity.node_id = 1
    grid, state = MemoryGrid(clients, parameters, dropouts), RecordDict()
    state[constant.MAIN_CONFIGS_RECORD] = ConfigRecord({constant.Key.CURRENT_ROUND: 1})
    empty = ndarrays_to_parameters([np.zeros(1)])
    state[constant.MAIN_PARAMS_RECORD] = compat.parameters_to_arrayrecord(empty, True)
    context = LegacyContext(Context(1, 1, {}, state, {}), strategy=FirstResult())
    for node in grid.contexts:
        context.client_manager.register(GridClientProxy(node, grid, 1))
    began_s = time.process_time()
    SecAggPlusWorkflow(shares, threshold)(grid, context)
    seconds = time.process_time() - began_s
    (mean,) = state[constant.MAIN_PARAMS_RECORD].to_numpy_ndarrays()
    if len(mean) != parameters:
        sys.exit("the round has not ended")
    error = np.abs(mean - np.mean(list(grid.updates.values()), axis=0)).max()
    return {"masked_round_s": seconds, "sum_error": float(error)}


if __name__ == "__main__":
    print(json.dumps(run_round(*map(int, sys.argv[1:]))))
