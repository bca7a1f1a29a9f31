"""The command lines of all processes of a testnet: the Ray head, nodes and workers.

Each runs a module of AIOS with the current Python interpreter. PATH is not used.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from compute.cluster.environment import CLOSED_START, LEAN_START
from compute.contributor.offering import CAPACITY
from compute.studies.registry import KINDS
from compute.studies.rules import TABLE_TRAININGS, TRAININGS
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import AiosError, Corrupt, Invalid, Unavailable
from p2p_aios.node.identity import load_genesis
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.types.compute import SUBMITTERS_MAX
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.pretrained import TABLES_ONLY
from p2p_aios.units import Hash
from testnet.ensemble.ensemble import Stages
from testnet.ensemble.service import ServiceSpec
from testnet.folder.layout import (
    EXAMINING,
    RAY_HEAD,
    WALLETS,
    Layout,
    NodePlan,
    Plan,
    RayPlan,
    WorkerPlan,
    runtime_folder,
)
from testnet.folder.opening import find_open_rpc

AIOS: Final = python_command("p2p_aios.cli.main")
WORKER: Final = python_command("p2p_aios.cli.worker.commands")
"""`aios worker`."""
HOSTILE_WORKER: Final = python_command("p2p_aios.cli.attack.hostile_worker")
LYING_WORKER: Final = python_command("p2p_aios.cli.attack.lying_worker")
NODE_MODULES: Final = ("p2p_aios.cli.main", "p2p_aios.cli.node.commands", "p2p_aios.node.run")
WORKER_MODULES: Final = (
    "p2p_aios.cli.main",
    "p2p_aios.cli.worker.commands",
    "compute.contributor.worker",
    "compute.contributor.standalone.running",
    "compute.models.dense",
    "numpy.random",
)
TABLE_MODULES: Final = ("compute.contributor.data.file_rows", "pyarrow.parquet", "pandas")
"""For contributors with tables. Arrow imports pandas if it is installed."""
ALL_STUDIES: Final = "--allow-study=all"
ALL_MODELS: Final = (
    "--allow-trees",
    "--allow-wide-models",
    "--allow-publishing",
    "--allow-averaging",
)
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
    nodes = [_node(layout, plan, node) for node in plan.nodes]
    workers = [worker_service(layout, plan, plan.ray, worker) for worker in plan.workers]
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
    command = ("head", "--address", f"{ray.ip}:{ray.port}", *_ray_options(layout, plan, RAY_HEAD))
    return _service(layout, plan, RAY_HEAD, (*WORKER, *command))


def worker_service(
    layout: Layout,
    plan: Plan,
    ray: RayPlan | None,
    worker: WorkerPlan,
    attack: str = ATTACK,
    data: Mapping[str, str] | None = None,
) -> ServiceSpec:
    """A contributor with the key of its folder. Without `ray`, it is a standalone contributor.

    attack: what it does if hostile. data: options that name its data; by default, the file in its
    folder.
    """
    folder = layout.worker(worker.name)
    home = next(node for node in plan.nodes if node.name == worker.home)
    own = layout.worker_table(worker.name)
    own_options = dict(zip(plan.workers, plan.worker_options, strict=False)).get(worker, ())
    options = {
        "--key": str(folder / "key.pem"),
        **(data or {"--data": str(own)}),
        "--folder": str(folder),
        "--chain-id": chain_id_of(layout).hex(),
        "--rpc": home.url,
        "--rows-min": "1",  # the digits are public, and a worker may have few
    }
    preload: tuple[str, ...] = WORKER_MODULES + (TABLE_MODULES if plan.worker_options else ())
    if ALL_STUDIES in own_options:  # these name the data, and disclosure rules count the rows
        del options["--data"], options["--rows-min"]
        trains = ALL_MODELS[0] in own_options  # Other studies must not wait for Numba.
        preload += ("compute.contributor.studies.site",)
        preload += tuple(
            kind.module("algorithm")
            for kind in KINDS
            if kind.name in TABLE_TRAININGS * trains or kind.name not in (*TRAININGS, "flower")
        )
    named = (word for option in options.items() for word in option)
    accounts = [*dict.fromkeys((*_wallets(layout), *plan.submitters))][:SUBMITTERS_MAX]
    served = (word for account in accounts for word in ("--allow-submitter", account))
    modules = (word for each in plan.modules for word in ("--allow-module", each))
    bases = (f"--allow-base={name}" for name in plan.bases)
    if plan.batches is not None:
        # With more places, its bond would cover only cheaper single jobs.
        own_options = (f"--capacity={CAPACITY}", *batch_options(plan), *own_options)
    ray_options: tuple[str, ...] = ()
    if ray is not None:
        place = ("--address", f"{ray.ip}:{ray.port}", "--node-ip", worker.ray_ip)
        ray_options = (*place, *_ray_options(layout, plan, worker.name))
    command = ("join", *named, *served, *modules, *bases, *own_options, *ray_options, "--json")
    program = (*HOSTILE_WORKER, attack) if worker.is_hostile else WORKER
    return _service(layout, plan, worker.name, (*program, *command), preload)


def batch_options(plan: Plan) -> tuple[str, ...]:
    return tuple(f"--allow-batch={name}" for name in plan.batches or (TABLES_ONLY,))


def _wallets(layout: Layout) -> list[str]:
    """Addresses of the testnet's accounts. Its contributors train for all of them."""
    return [format_address(load_keystore(layout.wallet(name), None).address) for name in WALLETS]


def _ray_options(layout: Layout, plan: Plan, name: str) -> tuple[str, ...]:
    return (
        "--token-file",
        str(layout.ray_token),
        # Ray writes to the log of the service, so that each service has one log.
        "--log-file",
        str(layout.log(name)),
        "--ray-folder",
        str(runtime_folder(plan) / name),
    )


def _service(
    layout: Layout, plan: Plan, name: str, argv: tuple[str, ...], preload: tuple[str, ...] = ()
) -> ServiceSpec:
    kept = {key: v for key, v in child_environment().items() if key not in FORGOTTEN}
    # The profile of the user may name the checkpoint of another chain.
    kept["AIOS_HOME"] = str(layout.home)
    with suppress(AiosError):  # the node itself says what is wrong with its configuration
        if find_open_rpc(layout, plan):
            kept[CLOSED_START] = "1"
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


def chain_id_of(layout: Layout) -> Hash:
    """Raises Corrupt(`testnet_genesis_corrupt`)."""
    try:
        return chain_id(load_genesis(layout.genesis_file))
    except (Invalid, Unavailable) as error:
        raise Corrupt(
            "testnet_genesis_corrupt",
            f"{error.message}; restore it from a copy, or create another testnet with --dir",
        ) from None
