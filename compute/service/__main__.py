"""`python -P -m compute.service`. `p2p_aios.types.node_jobs` describes what it reads and writes.

It ends at once when its standard input does: all that it has promised is on disk.
"""

import logging
import os
import signal
from contextlib import suppress
from pathlib import Path

import trio

from compute.service.batch_api.calls import BatchApi
from compute.service.book import JobBook
from compute.service.desk import JobDesk
from compute.service.faults import describe_fault
from p2p_aios.codec import schema
from p2p_aios.codec.frames import encode_frame
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import read_keystore
from p2p_aios.crypto.passphrase import read_passphrase_file
from p2p_aios.node.config import LogSection
from p2p_aios.node.logs import configure_logging
from p2p_aios.node.streams import FrameReader
from p2p_aios.sdk import Client
from p2p_aios.system.job_disk import JobDisk
from p2p_aios.types.node_jobs import (
    JOB_FRAME_BYTES_MAX,
    JOBS_STOPPED,
    JobCall,
    JobFault,
    JobReply,
    JobSettings,
)

log = logging.getLogger("compute.service")


async def serve_jobs() -> None:
    frames = FrameReader(trio.lowlevel.FdStream(0), JOB_FRAME_BYTES_MAX)
    replies, writing = trio.lowlevel.FdStream(os.dup(1)), trio.Lock()
    os.dup2(2, 1)  # What a library prints must not get between the frames.
    settings = schema.decode(JobSettings, await anext(frames))
    configure_logging(LogSection(settings.log_level, settings.log_format))
    signal.signal(signal.SIGTERM, lambda *_: _stop(Path(settings.folder)))

    async def send(frame: bytes) -> None:
        async with writing:
            with suppress(trio.BrokenResourceError):  # The parent has ended, and so will the input.
                await replies.send_all(encode_frame(frame))

    async def reply(desk: BatchApi | JobFault, call: JobCall) -> None:
        answer = desk if isinstance(desk, JobFault) else await desk.answer(call.question)
        await send(schema.encode(JobReply(call.number, answer)))

    async with Client(settings.url, settings.token) as client, trio.open_nursery() as nursery:
        desk = _open_desk(settings, client, nursery)
        log.info("job service process=%d serves", os.getpid())
        await send(b"")
        async for frame in frames:
            nursery.start_soon(reply, desk, schema.decode(JobCall, frame, JOB_FRAME_BYTES_MAX))
        os._exit(0)


def _stop(root: Path) -> None:
    """End cleanly if all processes get the signal at once, as when the machine shuts down."""
    with suppress(OSError):
        (root / JOBS_STOPPED).touch()
    os._exit(0)


def _open_desk(settings: JobSettings, client: Client, nursery: trio.Nursery) -> BatchApi | JobFault:
    try:
        key = _open_wallet(settings)
        book = JobBook(Path(settings.folder), settings.limit, settings.api_keys)
        disk = JobDisk(book.root, settings.file_bytes_max, settings.disk_bytes_max)
        desk = JobDesk(client, key, book, disk, settings.models, nursery, settings.confidential)
        return BatchApi(desk, nursery)
    except Exception as error:  # noqa: BLE001
        # Boundary: callers learn the cause, instead of waiting for a child that ends at each start.
        fault = describe_fault(error)
        log.error("no job can run: %s", fault.message)
        return fault


def _open_wallet(settings: JobSettings) -> KeyPair:
    keystore, file = read_keystore(Path(settings.key_file)), settings.passphrase_file
    if keystore.is_encrypted and file is not None:
        return keystore.open(read_passphrase_file(Path(file)))
    return keystore.open(None)


if __name__ == "__main__":
    trio.run(serve_jobs)
