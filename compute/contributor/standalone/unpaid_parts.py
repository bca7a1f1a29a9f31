"""Keeps the outputs of confidential parts where the chain says that they are, until they close.

Buyers and validators ask the node in the worker's contact. So the contact follows the worker to
another node, and a node that lacks an output gets it again.
"""

import logging
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

import trio

from compute.contributor.agent import Agent
from compute.contributor.registration import move_contact
from compute.contributor.standalone.errands import Errand, NodeVisit
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.confidential.records import CONFIDENTIAL_WORKERS
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.sdk.client import Client
from p2p_aios.types.compute import JobId, RegisterWorker
from p2p_aios.types.confidential import CHECK_BLOCKS, OUTPUT_DOUBTED, OUTPUT_WITHHELD, OUTPUT_WRONG
from p2p_aios.units import Cid

SHOW_S: Final = 10.0
"""Time between two checks that the node has all outputs. Validators wait much longer."""
UNPAID_BECAUSE: Final = {
    OUTPUT_WRONG: "this worker has lost its bond",
    OUTPUT_DOUBTED: "some validators have found a result wrong",
    OUTPUT_WITHHELD: "validators could not get its output from this worker's node, which can also "
    "cost a fine",
}

log = logging.getLogger(__name__)


class OutputKeeper:
    """It asks its node nothing while the worker has no confidential part."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self.errand = Errand("the outputs of confidential parts", self._find_due, is_free=False)
        self._shows_at_s = 0.0
        agent.outputs.remove_old()

    async def _find_due(self, visit: NodeVisit) -> RegisterWorker | None:
        kept, watch = self._agent.outputs.cids(), visit.watch
        if not kept and not any(envelope_of(job.order) for job in watch.jobs.values()):
            return None
        own = (await watch.prove(CONFIDENTIAL_WORKERS, self._agent.address)).record
        for id in kept.keys() - (own.parts if own else ()):
            await self._close(visit, id)
        if own is None or not own.parts:
            return None
        with visit.contact.patiently():
            has_moved = await visit.client.transit.node() != own.contact.node
            if has_moved and own.is_offered:
                return await move_contact(self._agent, visit.client)
        if trio.current_time() >= self._shows_at_s:
            delivered = {id: kept[id] for id in own.parts if id in kept and id not in watch.jobs}
            if has_moved:
                await self._show_at_former(visit, own.contact.node, delivered)
            else:
                await self._show(visit, visit.client, delivered)
            self._shows_at_s = trio.current_time() + SHOW_S
        return None

    async def _close(self, visit: NodeVisit, id: JobId) -> None:
        """The absence of a job proves nothing: the node may be behind."""
        job = (await visit.watch.prove(JOBS, id)).record
        if job is None:
            self._agent.outputs.remove_old()
        elif not job.status.is_open:
            if because := UNPAID_BECAUSE.get(job.code or ""):
                log.warning("job %s: not paid, because %s", id.hex()[:16], because)
            self._agent.outputs.remove(id)

    async def _show(self, visit: NodeVisit, client: Client, outputs: Mapping[JobId, Cid]) -> None:
        for id, cid in outputs.items():
            with visit.contact.patiently():
                if await client.transit.has(cid):
                    continue
            await self._close(visit, id)  # A node drops an output as soon as it is paid.
            if (output := await trio.to_thread.run_sync(self._agent.outputs.load, id)) is not None:
                await visit.performer.confidential.upload(client, id, output)
                log.info("job %s: the node lacked its output, and has it again", id.hex()[:16])

    async def _show_at_former(
        self, visit: NodeVisit, node: str, outputs: Mapping[JobId, Cid]
    ) -> None:
        """A retired worker cannot name another node without coming back."""
        for other in visit.contact.open_others():
            with suppress(Invalid, Unavailable):
                async with other:
                    with visit.contact.patiently():
                        is_named = await other.transit.node() == node
                    if is_named:
                        return await self._show(visit, other, outputs)
        return await self._show(visit, visit.client, outputs)  # It may only have a new address.


def warn_of_unpaid(agent: Agent) -> None:
    """Tell the owner what is at stake while the worker is off."""
    if count := len(agent.outputs.cids()):
        log.warning(
            "confidential parts that are not paid yet: %d. They are paid within %d blocks "
            "unless they are disputed or have a large model. If the node loses an output "
            "meanwhile, that part can cost a fine; only a running worker uploads it again",
            count,
            CHECK_BLOCKS,
        )
