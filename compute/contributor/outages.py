"""Keeps work away from a worker while its Ray is down: the chain is told that it has stopped.

Its parts then go to others, or wait for its return. A declined part could never come back to it.
"""

import logging
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from compute.contributor.agent import Agent
from compute.contributor.cluster_state import ClusterState
from compute.contributor.registration import find_place, report_pause, report_return
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.sdk.client import Client

LOOK_S: Final = 2.0
REPORTING_S_MAX: Final = 10.0
"""A connection from an address that is gone gets no answer, and no error."""

log = logging.getLogger(__name__)


class OutageReporter:
    """Of one worker. It outlives the change to another node."""

    def __init__(self, agent: Agent, state: ClusterState | None) -> None:
        """state: None for a worker without Ray."""
        self._agent, self._state = agent, state
        self._is_paused = False
        self._told = ""

    async def around(self, client: Client, keep_place: Callable[[], Awaitable[None]]) -> None:
        """Run `keep_place` to its end, but not while Ray is down, since it reports a return.

        Raises as `keep_place`.
        """
        if (state := self._state) is None:
            return await keep_place()
        while True:
            # The receipt of each standing job ends the absence, so one report is not enough.
            while self._is_paused or not state.takes_work:
                await self._report(client, takes_work=state.takes_work)
                await trio.sleep(LOOK_S)
            with state.until_change():
                return await keep_place()

    async def _report(self, client: Client, *, takes_work: bool) -> None:
        self._is_paused = True
        with trio.move_on_after(REPORTING_S_MAX):
            try:
                if (listed := await find_place(self._agent, client)) is None:
                    self._is_paused = not takes_work
                elif takes_work:
                    await report_return(self._agent, client, listed, is_start=True)
                    self._is_paused = False
                    self._tell("Ray is up, so this worker takes work again")
                else:
                    await report_pause(self._agent, client, listed)
                    self._tell("the chain gives this worker no jobs until its Ray is up")
            except (Invalid, Unavailable) as fault:
                self._tell(f"cannot tell the chain whether Ray is up: {fault}; trying again")

    def _tell(self, news: str) -> None:
        if news != self._told:
            log.info("%s", news)
        self._told = news
