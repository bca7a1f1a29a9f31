"""Calculates and delivers confidential parts, for every kind of worker.

They come over the RPC, never through the gateway of a node. This process sees only ciphertext: it
unwraps the key of a part, and the child of its pool decrypts, calculates and encrypts.
"""

from collections.abc import Sequence
from functools import partial

import trio

from compute.contributor.agent import Agent
from compute.contributor.batches.turns import PartTurns, rank_part
from compute.contributor.log.store import NO_COST
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.hand_backs import calculating
from compute.contributor.standalone.inputs import JobInputs
from compute.contributor.standalone.sending import TransactionSender
from compute.receipts import make_receipt
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.records import ComputeJob
from p2p_aios.node.work.worker_duties import JobDuty, order_job
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.transit import MEETING_S
from p2p_aios.storage.objects.part_keys import PartKey
from p2p_aios.types.compute import JobId, SubmitReceipt
from p2p_aios.types.gateway import Terms
from p2p_aios.types.job_work import RunJob
from p2p_aios.units import Cid


class ConfidentialParts:
    """Those of one agent."""

    def __init__(
        self, agent: Agent, contact: NodeContact, sender: TransactionSender, inputs: JobInputs
    ) -> None:
        self._agent, self._contact, self._sender = agent, contact, sender
        self._turns = PartTurns()
        self._inputs = inputs

    async def deliver(
        self, client: Client, params: Params, duty: JobDuty, job: ComputeJob, held: dict[Cid, bytes]
    ) -> None:
        """Upload the output, and send the receipt. held: the inputs, from one attempt to the next.

        Raises as `Agent.admit`, `TransitCalls`, `WorkPool.answer` and `TransactionSender`.
        """
        agent = self._agent
        asked = order_job(duty, job.order, await self._sender.choose_terms(params))
        with calculating(job):
            agent.admit(asked.worker, asked.terms, asked.kind)
            if (output := await trio.to_thread.run_sync(agent.outputs.load, job.id)) is None:
                key = agent.unwrap_part_key(job.submitter, part_of(job.order))
                output = await self._calculate(
                    asked, job, key, await self._fetch(client, job, held)
                )
        receipt = SubmitReceipt(make_receipt(asked, cid_of(output), part_of(job.order).rows))
        agent.log.note(job.id, **NO_COST)
        agent.log.record_action(receipt, output)
        await self.upload(client, job.id, output)

        async def sign(terms: Terms) -> bytes:
            return agent.sign_offer(terms, receipt).raw

        await self._sender.send_signed(client, params, sign)

    async def upload(self, client: Client, job: JobId, output: bytes) -> None:
        """Give a node an output that the log names already. Raises as `TransitCalls.put`."""
        with self._contact.patiently(MEETING_S, len(output)):
            await client.transit.put(output, job)

    async def _fetch(self, client: Client, job: ComputeJob, held: dict[Cid, bytes]) -> list[bytes]:
        async def fetch(cid: Cid, bytes_max: int) -> bytes:
            try:
                with self._contact.patiently(MEETING_S, bytes_max):
                    return await client.transit.fetch(job.id, cid)
            except Invalid as fault:  # The node is at fault, not the part.
                raise Unavailable(fault.code, fault.message, *fault.traits) from None

        return await self._inputs.gather(job, held, fetch)

    async def _calculate(
        self, asked: RunJob, job: ComputeJob, key: PartKey, inputs: Sequence[bytes]
    ) -> bytes:
        agent, part = self._agent, part_of(job.order)

        def calculate() -> bytes:
            # An attempt through the previous node may have ended meanwhile.
            if (output := agent.outputs.load(job.id)) is None:
                output = agent.once(asked, partial(agent.pool.answer, part, inputs, key))
                agent.outputs.put(job.id, output)
            return output

        with agent.until_over(asked):
            return await self._turns.run(*rank_part(job), calculate)
