"""Checks the window and the blobs of a task or job before it is signed."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.params import Params
from p2p_aios.sdk.blobs import Blobs
from p2p_aios.types.action import Action
from p2p_aios.types.blob_checks import check_job, check_shard, check_task
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import UNSTATED, SubmitTask


async def prepare_action(
    blobs: Blobs, find_params: Callable[[], Awaitable[Params]], action: Action
) -> Action:
    """The action, with its test rows counted if it is a task. Raises as `check_inputs`."""
    if isinstance(action, SubmitTask):
        action = await count_test_rows(blobs, action)
    if isinstance(action, SubmitTask | SubmitJob):
        await check_inputs(blobs, await find_params(), action)
    return action


async def count_test_rows(blobs: Blobs, task: SubmitTask) -> SubmitTask:
    """The task with the number of rows in its test shard, if it does not state one."""
    if task.test_rows != UNSTATED or task.test_shard is None:
        return task
    shard, sensitive = await blobs.get(task.test_shard), len(columns_of(task.fairness))
    return replace(task, test_rows=check_shard(shard, task.model, sensitive))


async def check_inputs(blobs: Blobs, params: Params, action: SubmitTask | SubmitJob) -> None:
    """Check that there is enough time for the work, and that the blobs fit the model.

    Raises Invalid(`window_too_short`), and as `check_task` and `check_job`. Raises
    Unavailable(`blob_unavailable`) if a blob cannot be fetched.
    """
    # In this window, contributors train and then send data. To reveal, they only send data. So this
    # window cannot be shorter than the shortest one to reveal.
    least = params.reveal_blocks_min
    window = action.commit_blocks if isinstance(action, SubmitTask) else action.window_blocks
    if window < least:
        raise Invalid(
            "window_too_short", f"{window} blocks are too short for this; use {least} or more"
        )
    match action:
        case SubmitTask() as task:
            base = await blobs.get(task.base)
            shard = None if task.test_shard is None else await blobs.get(task.test_shard)
            check_task(task, base, shard)
        case SubmitJob() as job if envelope_of(job) is not None:
            pass  # No node serves its blobs before the order.
        case SubmitJob(kind=JobKind.BATCH) as job:
            for cid in job.inputs:  # the node checks the order, and a bad row only gets an error
                await blobs.get(cid)
        case SubmitJob() as job:
            check_job(job, [await blobs.get(cid) for cid in job.inputs])
