"""`ray start`, changed so that it comes up on a busy machine and opens fewer ports.

    python -m compute.cluster.ray_start OPTIONS...

Ray has no options for this:

- A raylet ends if its two agents have not told their ports after 15 s. Here it knows them at once.
- The dashboard and its agents run only if the head asks for a dashboard. Ray would else run them
  for usage statistics. See also `ray_dashboard`.
- There is no Ray Client server, which would be a second entrance to the cluster, on port 10001.
- The monitor behind `ray status` serves no metrics, which would need no token.
- Ray's other commands are not imported: they would load Ray Serve and pandas.

The lean start is for a testnet, which has many raylets on one machine. It has `refusing_agent` in
place of the agent for runtime environments, and starts its workers through `lean_ray`.

Ray listens on all interfaces, unless its address is exactly 127.0.0.1. No other machine could use a
raylet that has any loopback address, so such a one is *closed*: it gets 127.0.0.1 instead, and
keeps the given address as its name. A closed head answers there through a `relay`.

This module replaces functions inside Ray. If a new version of Ray does not have them any more,
`tests/compute/cluster/test_ray_start.py` fails.
"""

import re
import shlex
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from compute.cluster import lean_ray
from compute.cluster.environment import LOCALHOST, is_closed, is_lean_start

if __name__ == "__main__":
    lean_ray.import_ray()

import ray._private.node as node
import ray._private.services as services
import ray._raylet
from ray._private.utils import get_dashboard_dependency_error

from compute.cluster.refusing_agent import start_refusing
from compute.cluster.relay import start_relay

NO_PORT: Final = -1
"""Ray's sign that a server does not run."""
start_raylet = node.Node.start_raylet
start_api_server = node.Node.start_api_server
start_ray_process = services.start_ray_process
IDLE: Final = '/bin/sh -c "read nothing"'
"""A command that does nothing until the raylet ends. Ray ends a raylet without its agents."""
DASHBOARD_AGENT: Final = "--dashboard_agent_command"
ENVIRONMENT_AGENT: Final = "--runtime_env_agent_command"
"""Options with which a raylet learns how to start its agents."""
WORKER_SCRIPT: Final = re.compile(r"""(?<= )("[^"]*|[^\s"]*)/default_worker\.py""")
"""The path of Ray's worker in a command line. It is in quotes if it has spaces."""
OTHER_COMMANDS: Final = (
    "ray.util.state.state_cli",
    "ray.dashboard.modules.job.cli",
    "ray.serve.scripts",
)
"""Ray's command line goes on without these modules if it cannot import them."""
_RAYLET: Any = ray._raylet
"""Without types."""


def leave_out(closes: bool = False) -> None:
    """Make `ray start` in this process start as described above."""
    sys.modules.update(dict.fromkeys(OTHER_COMMANDS))  # type: ignore[arg-type]  # None: absent
    from ray.scripts import scripts

    node.Node.start_raylet = _start_at_once
    services.start_ray_process = _start_process
    node.Node.start_api_server = _start_wanted_dashboard
    # Ray starts the server if its dependencies are installed.
    scripts.get_ray_client_dependency_error = _miss_ray_client
    if closes:
        services.resolve_ip_for_localhost = lambda _host: LOCALHOST


def _start_at_once(self: node.Node, *arguments: object, **options: object) -> None:
    """Write the ports that the agents would write, and then start the raylet. It waits for them."""
    given = self._ray_params
    ports = {
        _RAYLET.METRICS_AGENT_PORT_NAME: given.metrics_agent_port,
        _RAYLET.METRICS_EXPORT_PORT_NAME: NO_PORT,
        _RAYLET.DASHBOARD_AGENT_LISTEN_PORT_NAME: given.dashboard_agent_listen_port,
        _RAYLET.RUNTIME_ENV_AGENT_PORT_NAME: given.runtime_env_agent_port,
    }
    idle = []
    if not _serves_dashboard(self):
        idle.append(DASHBOARD_AGENT)
        given.metrics_agent_port = given.dashboard_agent_listen_port = 0
        ports[_RAYLET.METRICS_AGENT_PORT_NAME] = NO_PORT
        ports[_RAYLET.DASHBOARD_AGENT_LISTEN_PORT_NAME] = NO_PORT
    if is_lean_start():
        idle.append(ENVIRONMENT_AGENT)
        start_refusing(given.node_ip_address, given.runtime_env_agent_port)
    if given.node_ip_address == LOCALHOST and self.head:
        start_relay(given.node_name, given.gcs_server_port)
    for name, port in ports.items():
        _RAYLET.persist_port(self.get_session_dir_path(), self._node_id, name, port)
    services.start_ray_process = partial(_start_process, idle=idle)
    start_raylet(self, *arguments, **options)


def _serves_dashboard(machine: node.Node) -> bool:
    """Whether the cluster has a dashboard, and this machine has the packages for its agent."""
    url = machine.get_gcs_client().internal_kv_get(b"webui:url", b"dashboard")
    return bool(url) and get_dashboard_dependency_error() is None


def _start_process(
    command: list[str], *arguments: Any, idle: Sequence[str] = (), **options: Any
) -> Any:
    """Start a process of Ray. idle: the agents in whose place a raylet starts `IDLE`."""
    script = shlex.quote(str(Path(lean_ray.__file__).resolve()))
    changed = []
    for part in command:
        option = part.partition("=")[0]
        if option == "--monitor-ip":
            continue
        if option in idle:
            changed.append(f"{option}={IDLE}")
        elif part.endswith("/dashboard/dashboard.py"):
            changed += [str(Path(__file__).with_name("ray_dashboard.py")), part]
        elif is_lean_start():
            changed.append(WORKER_SCRIPT.sub(lambda found: f"{script} {found[0]}", part))
        else:
            changed.append(part)
    return start_ray_process(changed, *arguments, **options)


def _start_wanted_dashboard(self: node.Node, **options: Any) -> None:
    if options["include_dashboard"]:
        start_api_server(self, **options)


def _miss_ray_client() -> ImportError:
    return ImportError("AIOS does not use Ray Client")


def _find_node_name(arguments: Sequence[str]) -> str:
    return dict(argument.partition("=")[::2] for argument in arguments).get("--node-name", "")


if __name__ == "__main__":
    leave_out(is_closed(_find_node_name(sys.argv[1:])))
    from ray.scripts.scripts import main

    sys.argv = ["ray", "start", *sys.argv[1:]]
    sys.exit(main())
