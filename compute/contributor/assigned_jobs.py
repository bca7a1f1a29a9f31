"""A contributor's part in compute jobs: it runs those that the chain has assigned to it."""

import logging
from collections import OrderedDict
from collections.abc import Hashable, Sequence
from dataclasses import replace
from functools import partial
from threading import Lock
from typing import Final

import trio

from compute.contributor.agent import Agent, check_blobs, without_terms
from compute.contributor.batches.turns import PartTurns, rank_part
from compute.contributor.commitments import CommittedUpdate, make_committed
from compute.contributor.log.store import NO_COST
from compute.contributor.outbox import ResultOutbox
from compute.jobs import JobOutput, run_job
from compute.receipts import make_receipt
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import decode_part
from p2p_aios.types.compute import JobKind, SubmitReceipt
from p2p_aios.types.gateway import Answered, Signed
from p2p_aios.types.job_work import RunJob

FINISHED_MAX: Final = 8
"""Outputs kept to be signed again; a forgotten one is only computed again."""
FINISHED_BYTES_MAX: Final = 64 << 20
"""Of all of them together, if there are several."""
TRAINED: Final = "jobs"
"""Folder in a worker's folder, for the outputs of TRAIN jobs. Each begins with its units."""
_UNITS_BYTES: Final = 8

log = logging.getLogger(__name__)


class AssignedJobs:
    """Runs each job once, as long as it remembers the output. That of a training is on disk."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._outbox = ResultOutbox(agent.folder, TRAINED, agent.budget)
        self._finished: OrderedDict[RunJob, JobOutput] = OrderedDict()
        self._remembering = Lock()
        self._parts = PartTurns()

    async def run(self, asked: RunJob, blobs: Sequence[bytes]) -> Answered[Signed]:
        """Raises Invalid: as `Agent.admit` and `Agent.check_submitter`, `blob_mismatch`, and the
        codes of `run_job` and `WorkPool.answer`."""
        self._agent.admit(asked.worker, asked.terms, asked.kind)
        output = self._finished.get(without_terms(asked))
        if asked.kind is JobKind.TRAIN:
            output = await self._train(asked, blobs)
        elif output is None:
            # Anybody in a cluster can claim the id of a training for another job.
            if "version" not in self._agent.log.facts(asked.job):
                self._agent.log.note(asked.job, **NO_COST)
            run = partial(self._run, asked, blobs)
            if asked.kind is JobKind.STANDING:
                # It takes milliseconds, and must not be late because of a long training.
                output = await trio.to_thread.run_sync(run)
            elif asked.kind is JobKind.BATCH:
                batch, rank = await self._rank_part(asked)
                with self._agent.until_over(asked):
                    output = await self._parts.run(batch, rank, run)
                if self._agent.orders is None:  # It cannot learn the outcome from the chain.
                    log.info("job %s: handed to the node", asked.job.hex()[:16])
            else:
                output = await self._agent.in_turn(asked, run)
        receipt = SubmitReceipt(make_receipt(asked, cid_of(output.blob), output.units))
        if asked.kind is JobKind.STANDING:
            self._agent.log.mark_standing(asked.terms.nonce, receipt)
        return self._agent.sign(asked.terms, receipt, output.blob)

    async def _rank_part(self, asked: RunJob) -> tuple[Hashable, tuple[int, int]]:
        """Prove a part, and place it as `rank_part` does. Raises as `Orders`."""
        agent, part = self._agent, decode_part(asked.arguments)
        if agent.orders is None:
            return part.batch, (0, part.part)
        job = await agent.orders.assigned_job(asked)
        agent.outcomes.expect(job)
        submitter = await agent.orders.confirm_submitter(asked.job, job.submitter, job.order)
        agent.log.note_submitter(asked.job, submitter)
        return rank_part(job)

    async def _train(self, asked: RunJob, blobs: Sequence[bytes]) -> JobOutput:
        agent, outbox = self._agent, self._outbox
        if agent.gate is not None:
            raise Invalid("task_not_approved", "a TRAIN job cannot wait for an approval")
        place = (asked.job, 0, cid_of(schema.encode(without_terms(asked))))

        def note(cost: int) -> None:
            data, is_strict = agent.table().used(None), agent.trainer.is_strict(None)
            agent.log.note_data(asked.job, None, data, cost=cost, is_strict=is_strict)

        def make() -> CommittedUpdate:
            output, charge = agent.table().use_rows(
                asked.job, partial(run_job, asked, blobs, agent.trainer), note
            )
            blob = output.units.to_bytes(_UNITS_BYTES) + output.blob
            outbox.save(made := replace(make_committed(*place, blob), charge=charge))
            return made

        stored = await trio.to_thread.run_sync(outbox.released.find, *place)
        if stored is None:
            if agent.orders is not None:
                submitter = await agent.orders.submitter_of_job(asked)
                agent.log.note_submitter(asked.job, submitter)
                agent.check_submitter(submitter, is_task=False)
                await agent.open_table()
            agent.table().check_private(None)
            await trio.to_thread.run_sync(check_blobs, asked.inputs, blobs)
            made = await agent.in_turn(
                asked, lambda: outbox.find(*place) or agent.once(asked, make)
            )
            stored = await trio.to_thread.run_sync(outbox.release, made)
        return JobOutput(stored.blob[_UNITS_BYTES:], int.from_bytes(stored.blob[:_UNITS_BYTES]))

    def _run(self, asked: RunJob, blobs: Sequence[bytes]) -> JobOutput:
        job = without_terms(asked)
        if (output := self._finished.get(job)) is None:
            # Rows may come without their brought model, which the pool then has or asks for.
            is_brought = (
                asked.kind is JobKind.BATCH and decode_part(asked.arguments).spec.brought_mib
            )
            check_blobs(asked.inputs[:1] if is_brought and len(blobs) == 1 else asked.inputs, blobs)
            output = self._agent.once(asked, partial(self._calculate, asked, blobs))
            with self._remembering:
                self._remember(job, output)
        return output

    def _calculate(self, asked: RunJob, blobs: Sequence[bytes]) -> JobOutput:
        trainer = self._agent.trainer
        if asked.kind is JobKind.STANDING:
            return run_job(asked, blobs, trainer)
        if asked.kind is JobKind.BATCH:
            arguments = decode_part(asked.arguments)
            if not blobs or asked.inputs[1:] != arguments.spec.blobs:
                raise Invalid("job_inputs", "a part needs its rows, then the files of its model")
            return JobOutput(self._agent.pool.answer(arguments, blobs), arguments.rows)
        return trainer.runner(partial(run_job, asked, blobs, None))

    def _remember(self, job: RunJob, output: JobOutput) -> None:
        finished = self._finished
        finished[job] = output
        while len(finished) > 1 and (
            len(finished) > FINISHED_MAX
            or sum(len(o.blob) for o in finished.values()) > FINISHED_BYTES_MAX
        ):
            finished.popitem(last=False)
