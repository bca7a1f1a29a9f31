"""Jobs of `job.run`, which a node has ordered and paid. The client needs that node's token."""

import math
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from p2p_aios.errors import Invalid
from p2p_aios.sdk.client import Client
from p2p_aios.types.node_jobs import JOB_FILES, PAGE_JOBS_MAX, JobPlace, JobResults, NodeJobs
from p2p_aios.units import Hash

FOLLOW_MS: Final = 1000


async def locate_node_job(client: Client, id: Hash) -> JobPlace | None:
    """Find its batch or trainings on the chain, without a token. None if the node knows none."""
    with suppress(Invalid):
        place: JobPlace = await client.request("job.locate", JobPlace, id=id.hex())
        return place
    return None


async def read_node_job(client: Client, id: Hash, timeout_ms: int = 0) -> JobResults:
    """Read all of a job but its rows. timeout_ms: how long the node waits for its end.

    Raises Invalid: `unknown_job`, `unauthorized`, `operator_only`, `jobs_off`.
    """
    job: JobResults = await client.request(
        "job.results", JobResults, id=id.hex(), timeout_ms=timeout_ms, limit=0
    )
    return job


async def wait_node_job(
    client: Client,
    id: Hash,
    timeout_s: float = math.inf,
    on_progress: Callable[[JobResults], None] = lambda _: None,
) -> JobResults:
    """Wait for the end of a job. After `timeout_s` it is still open. Raises as `read_node_job`."""
    job = await read_node_job(client, id)
    with trio.move_on_after(timeout_s):
        while job.state.is_open:
            on_progress(job)
            job = await read_node_job(client, id, FOLLOW_MS)
    return job


async def list_node_jobs(
    client: Client,
    before: Hash | None = None,
    limit: int = PAGE_JOBS_MAX,
    *,
    is_open: bool | None = None,
) -> NodeJobs:
    """List a page of jobs, the newest first. Raises as `read_node_job`."""
    page: NodeJobs = await client.request(
        "job.runs", NodeJobs, before=before.hex() if before else None, limit=limit, is_open=is_open
    )
    return page


async def cancel_node_job(client: Client, id: Hash, timeout_s: float) -> JobResults | None:
    """Cancel, and wait up to `timeout_s` until the cost is final. None for a job of the chain.

    Raises Invalid(`unknown_job`).
    """
    with suppress(Invalid):
        await client.job(id)
        return None
    try:
        job: JobResults = await client.request("job.cancel", JobResults, id=id.hex())
    except Invalid as fault:
        raise Invalid("unknown_job", f"the chain has no such job, and {fault.message}") from None
    return await wait_node_job(client, id, timeout_s) if job.state.is_open else job


async def fetch_job_files(client: Client, id: Hash, folder: Path) -> None:
    """Write the `JOB_FILES` of a whole job. Raises Invalid: `unknown_job`, `job_unfinished`."""
    for name in reversed(JOB_FILES):  # The input may be large, and every job has one.
        with (folder / name).open("w+b") as file:
            await client.blobs.download(f"/job/{id.hex()}/{name}", file)
