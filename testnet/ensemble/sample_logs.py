"""Bounds the audit logs of the workers that train on the sample digits.

The chain gives each worker standing work in every epoch, and its log has an entry for each receipt.
With a testnet's short epochs, that is 4 MB a day. These logs concern no data of the user, so a
testnet that drops its old blocks drops them too. A worker then begins a new one.
"""

import logging
import math
from contextlib import suppress
from typing import Final

import trio

from p2p_aios.errors import AiosError
from testnet.folder.layout import SITE_FILE, Layout, Plan

LOOK_S: Final = 3600.0
SAMPLE_LOG_BYTES_MAX: Final = 32 << 20

log = logging.getLogger("aios.testnet")


async def bound_sample_logs(layout: Layout, plan: Plan) -> None:
    """Run until cancelled."""
    while True:
        await trio.sleep(LOOK_S)
        with suppress(AiosError, OSError):  # The node says what is wrong with its configuration.
            drop_long_logs(layout, plan)


def drop_long_logs(layout: Layout, plan: Plan) -> None:
    """Raises OSError, and as `load_config`."""
    # Imported here, so that the services start first.
    from compute.contributor.owner.api import SiteLog
    from p2p_aios.node.config import load_config

    config = load_config(layout.node(plan.nodes[0].name) / "config.toml")
    if plan.has_tables or config.store.keep_history_days in (None, math.inf):
        return
    for worker in plan.workers:
        path = SiteLog(layout.worker(worker.name)).path
        is_long = path.exists() and path.stat().st_size > SAMPLE_LOG_BYTES_MAX
        if is_long and _has_only_samples(layout, worker.name):
            path.unlink()
            log.info("%s begins a new audit log", worker.name)


def _has_only_samples(layout: Layout, worker: str) -> bool:
    """The user may have given it other data in its configuration."""
    from compute.contributor.api import SiteData, read_site_config

    data = read_site_config(layout.worker(worker) / SITE_FILE).data
    return data == SiteData.of(layout.worker_table(worker))
