"""A contributor's part in compute jobs: it runs those that the chain has assigned to it."""

from collections import OrderedDict
from collections.abc import Sequence
from functools import partial
from typing import Final

import trio

from compute.contributor.agent import Agent, check_blobs, without_terms
from compute.jobs import JobOutput, run_job
from compute.receipts import make_receipt
from p2p_aios.codec.cid import cid_of
from p2p_aios.types.compute import JobKind, SubmitReceipt
from p2p_aios.types.gateway import Answered, Signed
from p2p_aios.types.job_work import RunJob

FINISHED_MAX: Final = 8
"""Outputs kept to be signed again; a forgotten one is only computed again."""
FINISHED_BYTES_MAX: Final = 64 << 20
"""Of all of them together, if there are several."""


class AssignedJobs:
    """Runs each job once, as long as it remembers the output."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._finished: OrderedDict[RunJob, JobOutput] = OrderedDict()

    async def run(self, asked: RunJob, blobs: Sequence[bytes]) -> Answered[Signed]:
        """Raises Invalid: as `Agent.admit` and `Agent.check_submitter`, `blob_mismatch`, and the
        codes of `run_job`."""
        self._agent.admit(asked.worker, asked.terms, asked.kind)
        output = self._finished.get(without_terms(asked))
        if output is None:
            if asked.kind is JobKind.TRAIN and self._agent.orders is not None:
                submitter = await self._agent.orders.submitter_of_job(asked)
                self._agent.check_submitter(submitter, is_task=False)
                await self._agent.settle_budget()
            run = partial(self._run, asked, blobs)
            if asked.kind is JobKind.STANDING:
                # It takes milliseconds, and must not be late because of a long training.
                output = await trio.to_thread.run_sync(run)
            else:
                output = await self._agent.in_turn(asked, run)
        receipt = make_receipt(asked, cid_of(output.blob), output.units)
        return self._agent.sign(asked.terms, SubmitReceipt(receipt), output.blob)

    def _run(self, asked: RunJob, blobs: Sequence[bytes]) -> JobOutput:
        job = without_terms(asked)
        if job not in self._finished:
            check_blobs(asked.inputs, blobs)
            self._remember(job, self._agent.once(asked, partial(self._calculate, asked, blobs)))
        return self._finished[job]

    def _calculate(self, asked: RunJob, blobs: Sequence[bytes]) -> JobOutput:
        trainer = self._agent.trainer
        if asked.kind in (JobKind.TRAIN, JobKind.STANDING):
            return run_job(asked, blobs, trainer)
        return trainer.runner(partial(run_job, asked, blobs, None))

    def _remember(self, job: RunJob, output: JobOutput) -> None:
        finished = self._finished
        finished[job] = output
        while len(finished) > 1 and (
            len(finished) > FINISHED_MAX
            or sum(len(o.blob) for o in finished.values()) > FINISHED_BYTES_MAX
        ):
            finished.popitem(last=False)
