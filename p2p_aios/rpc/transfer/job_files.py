"""`GET /job/{id}/{file}`: input, output, record or model of a job of `job.run`."""

import re

import trio
from starlette.requests import Request
from starlette.responses import FileResponse, Response

from p2p_aios.errors import Invalid
from p2p_aios.rpc.http.access import caller_of
from p2p_aios.rpc.http.bodies import refuse
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.types.node_jobs import JOB_FILES, KEPT_DAYS, MODEL_ARCHIVE


async def answer_job_file(service: Service, request: Request) -> Response:
    id, name = request.path_params["id"], request.path_params["file"]
    try:
        path = service.for_client(caller_of(request)).require_jobs().folder / id / name
        is_named = re.fullmatch("[0-9a-f]{64}", id) and name in (*JOB_FILES, MODEL_ARCHIVE)
        if not (is_named and await trio.Path(path).is_file()):
            raise Invalid(
                "unknown_job",
                f"there is no such file; for {KEPT_DAYS} days, a job of job.run that is done has "
                f"{', '.join(JOB_FILES)}; a training has {MODEL_ARCHIVE}, for `aios verify model`",
            )
    except Invalid as fault:
        return refuse(fault)
    headers = {"cache-control": "no-store", "x-content-type-options": "nosniff"}
    return FileResponse(path, headers=headers, media_type="application/octet-stream")
