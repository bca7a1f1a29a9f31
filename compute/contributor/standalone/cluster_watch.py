"""Finds out whether a worker can use a Ray cluster that it has not started, and so cannot mend."""

import logging
import math
import socket
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from compute.cluster.environment import is_listening, parse_host_port
from compute.contributor.cluster_state import ClusterState
from compute.contributor.machines import ask_head
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.addresses import describe_gone, is_address_gone

LOOK_S: Final = 3.0
CONNECT_S_MAX: Final = 5.0
LISTING_S: Final = 60.0
"""Time between two questions for the machines of a cluster that works. Each starts a process."""

log = logging.getLogger(__name__)


class ClusterWatch:
    """It notes an outage only if that is certain, because a wrong one would keep all work away."""

    def __init__(self, state: ClusterState) -> None:
        self._state, self._address = state, state.cluster.address
        self._host = parse_host_port(self._address)[0]
        self._was_head_here = not is_address_gone(self._host)
        self._was_listed = False
        self._listed_s = -math.inf

    async def run(self) -> None:
        """Keep the state up to date, until cancelled."""
        while True:
            await trio.sleep(LOOK_S)
            outage = await self._find_outage()
            if outage is None:
                self._state.note_up(self._state.cluster)
            elif str(outage) != str(self._state.outage):
                log.warning("%s", outage.message)
                self._state.note_down(outage)

    async def _find_outage(self) -> Unavailable | None:
        if self._was_head_here and is_address_gone(self._host):
            then = "start your Ray at the new one, and restart this command with it in --ray"
            return Unavailable("address_gone", f"{describe_gone(self._host)}; {then}")
        knock = partial(is_listening, self._address, CONNECT_S_MAX)
        if not await trio.to_thread.run_sync(knock, abandon_on_cancel=True):  # type: ignore[call-arg]
            return Unavailable("head_unreachable", f"no Ray cluster answers at {self._address}")
        if self._state.outage is None and trio.current_time() < self._listed_s + LISTING_S:
            return None
        self._listed_s = trio.current_time()
        with suppress(OSError):
            return await self._check_raylet()
        return self._state.outage

    async def _check_raylet(self) -> Unavailable | None:
        try:
            nodes = await ask_head(self._address, self._state.cluster.token_file)
        except (Invalid, Unavailable) as fault:
            # A head may fail to list its machines, although it works.
            is_certain = isinstance(fault, Invalid) or fault.has(Trait.AGAIN)
            return Unavailable(fault.code, fault.message) if is_certain else None
        if any(node["is_on"] and node["host"] == socket.gethostname() for node in nodes):
            self._was_listed = True
        elif self._was_listed:
            return Unavailable(
                "ray_failed", f"this machine has left the Ray cluster at {self._address}"
            )
        return None
