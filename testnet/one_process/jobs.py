"""What the node of a network in one process does for jobs: it audits them, and sells them as JSON.

Gateway and job service are children, as at every node, and start with their first work. So an audit
shares no loaded model with the buyer, and the job service has a working folder of its own.
"""

from pathlib import Path
from typing import Any, Final

import trio

from compute.engines import list_engines
from p2p_aios.errors import Unavailable
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.node.config import load_config
from p2p_aios.node.program import WORK
from p2p_aios.node.serving.job_child import JobChild
from p2p_aios.node.serving.settings import job_settings_of, rpc_config_of
from p2p_aios.node.work.bases import BasesWork
from p2p_aios.node.work.calculator import Calculator
from p2p_aios.node.work.dispatcher import Dispatcher
from p2p_aios.node.work.engines import EngineListing
from p2p_aios.node.work.gateway import GATEWAY_LOG, Gateway, GatewayConfig
from p2p_aios.node.work.kinds import make_tools
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.solo.chain import Solo

OPENING_S_MAX: Final = 300.0
"""Time for the validator to open its pretrained models."""


async def run_duties(
    solo: Solo, config_file: Path, task_status: Any = trio.TASK_STATUS_IGNORED
) -> None:
    """Do the duties of a validator without Ray, until cancelled.

    It has started when the chain knows which engines and models it audits. Raises as `load_config`,
    and Unavailable(`testnet_slow`).
    """
    config = load_config(config_file)
    config.node.data.mkdir(exist_ok=True)
    calculator = Calculator(Gateway(None), Gateway(GatewayConfig(config.node.data / GATEWAY_LOG)))
    tools = make_tools(
        solo.key,
        solo.chain,
        solo.transactions,
        solo.blob_service,
        gateway=None,
        modules=config.allowed_modules,
        calculator=calculator,
        bases=config.allowed_bases,
        transit=solo.transit,
    )
    dispatcher = Dispatcher(tools, WORK)
    solo.finality.listen(lambda final, _: dispatcher.wake(final))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(calculator.run)
        nursery.start_soon(dispatcher.run)
        listing = EngineListing(
            solo.key, solo.chain, solo.transactions, list_engines(), tools.bases.brought_mib
        )
        await nursery.start(listing.run, solo.finality)
        with trio.move_on_after(OPENING_S_MAX) as opening:
            await BasesWork(tools).run()
        if opening.cancelled_caught:
            why = f"the validator has not opened {', '.join(tools.bases.names)}; see network.log"
            raise Unavailable("testnet_slow", why)
        task_status.started()


async def serve_jobs(
    solo: Solo, config_file: Path, task_status: Any = trio.TASK_STATUS_IGNORED
) -> None:
    """Serve the RPC with the node's token, limits and job service, until cancelled.

    Raises as `load_config` and `serve_rpc`.
    """
    config = load_config(config_file)
    rpc, settings = rpc_config_of(config), job_settings_of(config, *config.rpc.address)
    jobs = None if settings is None else JobChild(settings)
    async with trio.open_nursery() as nursery:
        if jobs is not None:
            nursery.start_soon(jobs.run)
        await serve_rpc(solo, solo.feed, rpc, explorer_routes(), jobs=jobs, task_status=task_status)
