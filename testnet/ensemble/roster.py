"""The command lines of all processes of a testnet: the Ray head, nodes and workers.

Each runs a module of AIOS with the current Python interpreter. PATH is not used.
"""

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from compute.cluster.environment import LEAN_START
from compute.studies.registry import KINDS
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.files import replace_file
from p2p_aios.system.process import ONE_THREAD
from testnet.ensemble.ensemble import Stages
from testnet.ensemble.service import ServiceSpec
from testnet.folder.layout import (
    EXAMINING,
    RAY_HEAD,
    SITE_FILE,
    Layout,
    NodePlan,
    Plan,
    RayPlan,
    WorkerPlan,
    chain_id_of,
    runtime_folder,
)

AIOS: Final = python_command("p2p_aios.cli.main")
WORKER: Final = python_command("p2p_aios.cli.worker.commands")
"""`aios worker`."""
HOSTILE_WORKER: Final = python_command("p2p_aios.cli.attack.hostile_worker")
LYING_WORKER: Final = python_command("p2p_aios.cli.attack.lying_worker")
NODE_MODULES: Final = ("p2p_aios.cli.main", "p2p_aios.cli.node.commands", "p2p_aios.node.run")
WORKER_MODULES: Final = (
    "p2p_aios.cli.main",
    "p2p_aios.cli.worker.commands",
    "compute.contributor.api",
    "compute.models.dense",
    "numpy.random",
)
TABLE_MODULES: Final = ("compute.contributor.data.file_rows", "pyarrow.parquet", "pandas")
"""For contributors with tables. Arrow imports pandas if it is installed."""
ATTACK: Final = "sign-flip"
"""What the hostile workers of a testnet do."""
RAY_SETTINGS: Final = {
    "RAY_ENABLE_UV_RUN_RUNTIME_ENV": "0",
    "RAY_USAGE_STATS_ENABLED": "0",
    LEAN_START: "1",
}
"""Otherwise Ray starts its workers through uv, each with a copy of the working folder."""
FORGOTTEN: Final = (
    "RAY_ADDRESS",
    "RAY_AUTH_TOKEN",
    "AIOS_RPC",
    "AIOS_PROFILE",
    "AIOS_CHECKPOINT",
    "AIOS_RAY_ADDRESS",
    "AIOS_RAY_TOKEN_FILE",
)
"""Variables that a child must not inherit: they would connect it to another network."""
STOP_S: Final = 12.0
"""Time from SIGTERM to SIGKILL. Stopping a raylet takes up to 8 s."""


def stages_of(layout: Layout, plan: Plan) -> Stages:
    """The Ray head is in the first stage, because it must stop last."""
    chain_id_of(layout)  # A damaged genesis is named before anything starts.
    nodes = [_node(layout, plan, node) for node in plan.nodes]
    workers = [worker_service(layout, plan, worker) for worker in plan.workers]
    if plan.ray is None:
        return [[*nodes, *workers]]
    if plan.has_digits:
        examiners = python_command("testnet.ensemble.examiners", str(layout.root))
        workers.append(_service(layout, plan, EXAMINING, examiners, WORKER_MODULES))
    return [[_head(layout, plan, plan.ray)], [*nodes, *workers]]


def _node(layout: Layout, plan: Plan, node: NodePlan) -> ServiceSpec:
    folder = layout.node(node.name)
    command = ("node", "run", "--config", str(folder / "config.toml"))
    return _service(layout, plan, node.name, (*AIOS, *command), NODE_MODULES)


def _head(layout: Layout, plan: Plan, ray: RayPlan) -> ServiceSpec:
    command = (
        *("head", "--address", ray.address, "--token-file", str(layout.ray_token)),
        *("--ray-folder", str(runtime_folder(plan) / RAY_HEAD)),
        *("--log-file", str(layout.log(RAY_HEAD))),  # so that each service has one log
    )
    return _service(layout, plan, RAY_HEAD, (*WORKER, *command))


def worker_service(
    layout: Layout, plan: Plan, worker: WorkerPlan, program: tuple[str, ...] | None = None
) -> ServiceSpec:
    """A contributor with the key and the configuration in its folder.

    program: takes the place of `aios worker`.
    """
    folder = layout.worker(worker.name)
    settings = ["--config", str(folder / SITE_FILE)]
    if not (folder / SITE_FILE).exists() and (plan.worker_options or not plan.has_tables):
        from testnet.ensemble.old_workers import convert_worker

        settings = convert_worker(layout, plan, worker)
    elif not plan.has_tables:
        _open_digits(folder / SITE_FILE)
    program = program or ((*HOSTILE_WORKER, ATTACK) if worker.is_hostile else WORKER)
    argv = (*program, "join", *settings, "--key", str(folder / "key.pem"), "--json")
    return _service(layout, plan, worker.name, argv, _worker_modules(plan))


def _open_digits(file: Path) -> None:
    """Up to 0.15.0, a worker's file did not have to say that its public digits need no ε."""
    with suppress(OSError, ValueError, LookupError, TypeError):  # The worker reports such a file.
        config = json.loads(file.read_bytes())
        has_digits = config["data"]["tables"] == {"main": "./data.npz"}
        if has_digits and "is_private_only" not in config["consent"]:
            config["consent"]["is_private_only"] = False
            replace_file(file, f"{json.dumps(config, indent=1)}\n".encode())


def _worker_modules(plan: Plan) -> tuple[str, ...]:
    modules = [*WORKER_MODULES, *(TABLE_MODULES if plan.has_tables else ())]
    if plan.studies:
        modules.append("compute.contributor.studies.site")
    modules += (kind.module("algorithm") for kind in KINDS if kind.name in plan.studies)
    return tuple(modules)


def _service(
    layout: Layout, plan: Plan, name: str, argv: tuple[str, ...], preload: tuple[str, ...] = ()
) -> ServiceSpec:
    kept = {key: v for key, v in child_environment().items() if key not in FORGOTTEN}
    # The profile of the user may name the checkpoint of another chain.
    kept["AIOS_HOME"] = str(layout.home)
    if plan.search_path:
        kept["PYTHONPATH"] = os.pathsep.join(plan.search_path)
    return ServiceSpec(
        name=name,
        argv=argv,
        log=layout.log(name),
        folder=layout.root,
        environment=kept | ONE_THREAD | RAY_SETTINGS,
        stop_s=STOP_S,
        hold=layout.hold(name),
        preload=preload,
    )
