"""Tells the chain which pretrained models this validator accepts, once it has them."""

import logging
import os
from dataclasses import dataclass, replace
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.learning.bases import bases_of, check_acceptance
from p2p_aios.ledger.state import State
from p2p_aios.node.work.kinds import Tools
from p2p_aios.system.process import WARM_UP
from p2p_aios.types.learning_work import BasesOpened, OpenBases
from p2p_aios.types.pretrained import AcceptBases, AcceptedBases, AllowedBases
from p2p_aios.units import Amount

DOWNLOAD_S_MAX: Final = 3600.0
"""After that, the next try goes on where this one has stopped."""
PAUSE_S: Final = 2.0
PAUSE_S_MAX: Final = 300.0
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class BasesWork:
    tools: Tools

    async def run(self) -> None:
        """Returns when the chain has what the operator allows."""
        bases, pause_s, told = None, PAUSE_S, ""
        while True:
            try:
                bases = bases or await self._open()
                if await self._state(bases):
                    return
                pause_s = PAUSE_S
            except (Invalid, Unavailable) as fault:
                if str(fault) != told:
                    log.warning("the chain is not told of compute.bases yet: %s", fault)
                told, pause_s = str(fault), min(2 * pause_s, PAUSE_S_MAX)
            await trio.sleep(pause_s)

    async def warm_up(self) -> None:
        """Have the loops of brought models compiled, so that no audit spends its time on that."""
        if (mib := self.tools.bases.brought_mib) and os.environ.get(WARM_UP) != "0":
            try:
                await self._ask_gateway(AllowedBases(brought_mib=mib))
            except (Invalid, Unavailable) as fault:
                log.warning("the warm-up for brought models has failed, as audits may: %s", fault)

    async def _open(self) -> AcceptedBases:
        allowed = self.tools.bases
        if not allowed.models:
            return allowed.of_owners
        log.info("getting the pretrained models %s", ", ".join(allowed.names))
        return await self._ask_gateway(replace(allowed, brought_mib=0))

    async def _ask_gateway(self, allowed: AllowedBases) -> AcceptedBases:
        if (gateway := self.tools.gateway).is_configured:
            with trio.move_on_after(PAUSE_S_MAX):
                await gateway.wait_up()
        asking = self.tools.calculator.ask(OpenBases(allowed), BasesOpened, None, DOWNLOAD_S_MAX)
        return (await asking).answer.bases

    async def _state(self, bases: AcceptedBases) -> bool:
        """Whether the chain has them already."""
        tools, action = self.tools, AcceptBases(bases)
        with tools.chain.state() as reader:
            state = State(reader)
            if bases_of(state, tools.key.address) == bases:
                return True
            if (active_version(state, "learning") or 1) < 2:
                return False
            check_acceptance(state, tools.key.address, action)
        sent = await tools.transactions.submit_own(tools.key, action, Amount(0))
        # A second one would never get into a block, and would hold up the validator's later ones.
        while tools.transactions.mempool.contains(sent):
            await trio.sleep(PAUSE_S)
        return False
