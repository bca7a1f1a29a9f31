"""A node's routes and its job service, in one process and without workers."""

from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import trio

from compute.service.batch_api.calls import BatchApi
from compute.service.book import JobBook
from compute.service.desk import JobDesk
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.sdk import Client
from p2p_aios.system.job_disk import JobDisk
from p2p_aios.system.refusal import read_refusal
from p2p_aios.types.node_jobs import JobFault
from p2p_aios.types.pretrained import AllowedBases
from tests.rpc.serving import serving

TOKEN = "the-token-of-the-operator"
FILE_BYTES = 2 << 20
DISK_BYTES = 5 << 20


@asynccontextmanager
async def serving_jobs(folder, keys=(), is_private=False, is_confidential=False):
    """Yields the URL."""

    async def ask(question):
        if isinstance(answer := await api.answer(question), JobFault):
            raise read_refusal((answer.kind, answer.code, answer.message))
        return answer

    async with serving() as served, Client(served.url) as client, trio.open_nursery() as nursery:
        book, models = JobBook(folder, 1000, keys), AllowedBases(("/models/encoder",))
        disk = JobDisk(folder, FILE_BYTES, DISK_BYTES)
        api = BatchApi(JobDesk(client, None, book, disk, models, nursery, is_confidential), nursery)
        jobs = SimpleNamespace(folder=folder, disk=disk, api_keys=keys, ask=ask)
        jobs.is_confidential = is_confidential
        config = RpcConfig(port=0, token=TOKEN, is_private=is_private)
        serve = partial(serve_rpc, jobs=jobs)
        yield await nursery.start(serve, served.backend, served.backend.feed, config)
        nursery.cancel_scope.cancel()
    book.database.close()
