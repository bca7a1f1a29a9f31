"""Prints the Ray nodes that the head of a cluster knows, as JSON, oldest first.

    python -m compute.cluster.node_table HOST:PORT < TOKEN

It makes the call behind `ray.nodes()`, but starts no driver, which would take seconds. Like
`knocking`, it is a process of its own. It depends on the pinned version of Ray.
"""

import json
import sys
from importlib import import_module
from importlib.util import find_spec, module_from_spec
from typing import Any, Final

from compute.cluster.environment import machine_address
from compute.cluster.knocking import headers_of, knock

METHOD: Final = "/ray.rpc.NodeInfoGcsService/GetAllNodeInfo"
ANSWER_S_MAX: Final = 10.0


def list_nodes(address: str, token: str) -> list[dict[str, Any]]:
    """Empty if the head does not let this process in."""
    verdict, channel = knock(address, token)
    if channel is None:
        return []
    headers = headers_of("" if verdict == "open" else token)
    answer = channel.unary_unary(METHOD)(b"", timeout=ANSWER_S_MAX, metadata=headers)
    nodes = _load_messages().GetAllNodeInfoReply.FromString(answer).node_info_list
    return [
        {
            "host": node.node_manager_hostname,
            "ip": machine_address(node.node_manager_address, node.node_name),
            "cores": int(node.resources_total.get("CPU", 0)),
            "is_on": node.state == node.ALIVE,
            "labels": dict(node.labels),
        }
        for node in sorted(nodes, key=lambda node: node.start_time_ms)
    ]


def _load_messages() -> Any:
    """Without running `ray/__init__.py`, which takes longer than all the rest."""
    spec = find_spec("ray")
    assert spec is not None
    sys.modules["ray"] = module_from_spec(spec)
    return import_module("ray.core.generated.gcs_service_pb2")


if __name__ == "__main__":
    json.dump(list_nodes(sys.argv[1], sys.stdin.read()), sys.stdout)
