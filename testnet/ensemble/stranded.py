"""Brings back a node that was away for longer than the other nodes of its testnet keep blocks.

It does what an operator would do: stop the node, and run `aios node snapshot` with a checkpoint
from another node. All nodes of a testnet belong to one user, so that checkpoint is trusted.
That node also gives the signed orders and dataset cards, which outlive their blocks but are in no
snapshot. `aios verify` needs them for earlier models and studies.
"""

import logging
import math
import shutil
import subprocess
from typing import Final

import trio

from p2p_aios.errors import AiosError
from p2p_aios.system.children import python_command
from testnet.ensemble.ensemble import Ensemble
from testnet.ensemble.logs import tail
from testnet.ensemble.processes import marked_environment
from testnet.ensemble.service import ServicePhase, ServiceProcess
from testnet.folder.layout import NodePlan

LOOK_S: Final = 15.0
LOG_LINES: Final = 200
"""Only if so many last lines of a log name the problem, the nodes are asked."""
SNAPSHOT_S_MAX: Final = 600.0
POLL_S: Final = 0.2
STRANDED: Final = "blocks_dropped"
"""The problem that such a node reports."""
LOG = logging.getLogger("aios.testnet")


async def rescue_stranded(ensemble: Ensemble) -> None:
    """Look for such nodes until cancelled. What fails is tried again."""
    while True:
        await trio.sleep(LOOK_S)
        logs = (tail(ensemble.layout.log(node.name), LOG_LINES) for node in ensemble.plan.nodes)
        try:
            if not any(STRANDED in line for lines in logs for line in lines):
                continue
            with trio.move_on_after(SNAPSHOT_S_MAX):
                await _rescue_one(ensemble)
        except subprocess.CalledProcessError as failure:
            LOG.warning("a node has not caught up: %s", failure.stderr.decode(errors="replace"))
        except (AiosError, OSError) as failure:
            LOG.warning("a node has not caught up: %s", failure)


async def _rescue_one(ensemble: Ensemble) -> None:
    # Imported here, so that the services start first.
    from testnet.health.status import ask_all, open_clients

    async with open_clients(ensemble.plan) as clients:
        statuses = {name: status for name, status in (await ask_all(clients)).items() if status}
    ahead = max(statuses, key=lambda name: statuses[name].height, default=None)
    for service in ensemble.services:
        status = statuses.get(service.spec.name)
        if status and any(problem.code == STRANDED for problem in status.problems):
            source = next(node for node in ensemble.plan.nodes if node.name == ahead)
            await _skip_ahead(ensemble, service, source)
            return


async def _skip_ahead(ensemble: Ensemble, node: ServiceProcess, source: NodePlan) -> None:
    """source: the node that gives the checkpoint and the lasting transactions."""
    from p2p_aios.node.api import copy_lasting, load_config
    from testnet.faults import kept_down

    name = node.spec.name
    folder = ensemble.layout.node(name)
    checkpoint, config_file = folder / "latest-checkpoint.json", folder / "config.toml"
    environment = marked_environment(ensemble.plan.id, f"snapshot-{name}", node.spec.environment)

    async def run(*words: str) -> None:
        command = python_command("p2p_aios.cli.main", "node", *words)
        await trio.run_process(command, env=environment, capture_stdout=True, capture_stderr=True)

    LOG.info("%s lacks blocks that no other node keeps, so it fetches a snapshot", name)
    config = load_config(config_file)
    users_folders = set(config.node.data.glob("until-*"))
    checkpoint.unlink(missing_ok=True)
    await run("checkpoint", "--rpc", source.url, "--out", str(checkpoint))
    with kept_down(ensemble.layout, name):
        while node.phase is ServicePhase.RUNNING:
            await trio.sleep(POLL_S)
        await run("snapshot", str(checkpoint), "--config", str(config_file))
        source_config = load_config(ensemble.layout.node(source.name) / "config.toml")
        await trio.to_thread.run_sync(copy_lasting, source_config, config)
    checkpoint.unlink()
    if config.store.keep_history_days not in (None, math.inf):  # It would drop these blocks, too.
        for earlier in set(config.node.data.glob("until-*")) - users_folders:
            shutil.rmtree(earlier)
