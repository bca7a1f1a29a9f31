"""Jobs of `job.run`, which a node has ordered and paid. The client needs that node's token."""

from contextlib import suppress
from pathlib import Path

import trio

from p2p_aios.errors import Invalid
from p2p_aios.sdk.client import Client
from p2p_aios.types.node_jobs import JOB_FILES, WAIT_MS_MAX, JobResults
from p2p_aios.units import Hash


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
    with trio.move_on_after(timeout_s):
        while job.state.is_open:
            job = await client.request(
                "job.results", JobResults, id=id.hex(), timeout_ms=WAIT_MS_MAX, limit=0
            )
    return job


async def fetch_job_files(client: Client, id: Hash, folder: Path) -> None:
    """Write the `JOB_FILES` of a job that is done. Raises Invalid(`unknown_job`)."""
    for name in JOB_FILES:
        with (folder / name).open("w+b") as file:
            await client.blobs.download(f"/job/{id.hex()}/{name}", file)
