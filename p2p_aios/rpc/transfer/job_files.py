"""`GET /job/{id}/{file}`: input, output, record or model of a job of `job.run`."""

import re
from pathlib import Path

import trio
from starlette.requests import Request
from starlette.responses import FileResponse, Response

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.http.access import AccessControl, caller_of
from p2p_aios.rpc.http.bodies import refuse
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.types.batch_api import BATCH_PREFIX, BatchApiAction, BatchApiCall
from p2p_aios.types.node_jobs import JOB_FILES, KEPT_DAYS, MODEL_ARCHIVE


async def answer_job_file(service: Service, access: AccessControl, request: Request) -> Response:
    id, name = request.path_params["id"], request.path_params["file"]
    caller, jobs = caller_of(request), service.jobs
    try:
        if caller.key_name and jobs is not None:
            access.charge(caller, 1)
            # This refuses all but the key's own batches.
            await jobs.ask(
                BatchApiCall(caller.key_name, BatchApiAction.GET_BATCH, BATCH_PREFIX + id)
            )
        else:
            jobs = service.for_client(caller).require_jobs()
        path = jobs.folder / id / name
        is_named = re.fullmatch("[0-9a-f]{64}", id) and name in (*JOB_FILES, MODEL_ARCHIVE)
        if not (is_named and await trio.Path(path).is_file()):
            raise Invalid(
                "unknown_job",
                f"there is no such file; for {KEPT_DAYS} days, a job of job.run that is done has "
                f"{', '.join(JOB_FILES)}; a training has {MODEL_ARCHIVE}, for `aios verify model`",
            )
    except (Invalid, Unavailable) as fault:
        return refuse(fault)
    return send_private_file(path)


def send_private_file(path: Path) -> Response:
    headers = {"cache-control": "no-store", "x-content-type-options": "nosniff"}
    return FileResponse(path, headers=headers, media_type="application/octet-stream")
