"""The RPC process's side of the job service. `types.node_jobs` has their protocol.

The child starts with the first call, or at once if jobs are unfinished, and ends when it is idle.
Only it opens the wallet.
"""

import fcntl
import itertools
import logging
import math
import shutil
import subprocess
import time
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.frames import encode_frame
from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.node.streams import FrameReader
from p2p_aios.node.supervision import Supervisor
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.system.idle import idle_s
from p2p_aios.system.job_disk import JobDisk
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.types.node_jobs import (
    DRAFT_PREFIX,
    ENDED,
    INPUT,
    JOB_FRAME_BYTES_MAX,
    JOBS_LOCK,
    JOBS_STOPPED,
    KEPT_DAYS,
    UNUSED_DAYS,
    UPLOAD_PREFIX,
    JobAnswer,
    JobCall,
    JobFault,
    JobQuestion,
    JobReply,
    JobSettings,
    JobTicket,
    RunRows,
)

PROGRAM: Final = "compute.service"
SWEEP_S: Final = 3600

log = logging.getLogger(__name__)


class JobChild:
    def __init__(self, settings: JobSettings) -> None:
        self.folder = Path(settings.folder)
        self.api_keys = settings.api_keys
        self.is_confidential = settings.confidential
        self.disk = JobDisk(self.folder, settings.file_bytes_max, settings.disk_bytes_max)
        self._settings = settings
        self._broken_uploads = list(self.folder.glob(f"{DRAFT_PREFIX}*"))
        self._needed = trio.Event()
        self._asked_s, self._askers = 0.0, 0
        self._numbers = itertools.count()
        # Without a buffer: a call that gives up while the child starts must order nothing later.
        self._calls, self._unsent = trio.open_memory_channel[
            tuple[int, bytes, trio.MemorySendChannel[JobAnswer]]
        ](0)
        self._sent: dict[int, trio.MemorySendChannel[JobAnswer]] = {}

    async def ask(self, question: JobQuestion) -> JobAnswer:
        """Raises the child's refusal, and Unavailable(`jobs_interrupted`)."""
        number = next(self._numbers)
        call = schema.encode(JobCall(number, question))
        if len(call) > JOB_FRAME_BYTES_MAX:
            raise Invalid("job_too_large", "the rows are too large; upload them as a file")
        self._needed.set()
        self._askers += 1
        try:
            return await self._await_answer(question, number, call)
        finally:
            self._askers -= 1
            self._asked_s = trio.current_time()

    async def _await_answer(self, question: JobQuestion, number: int, call: bytes) -> JobAnswer:
        reply, replies = trio.open_memory_channel[JobAnswer](1)
        await self._calls.send((number, call, reply))
        try:
            answer = await replies.receive()
        except trio.Cancelled:
            if isinstance(question, RunRows) and question.request_id is None:
                replies.close()  # The caller never learns the id, and would pay again.
            raise
        except trio.EndOfChannel:
            why = "the job service starts again; repeat the call, with the same request_id"
            raise Unavailable("jobs_interrupted", why, Trait.UNDECIDED) from None
        if isinstance(answer, JobFault):
            # Never Corrupt: a damaged job must not end the RPC process.
            kind = Invalid if answer.kind == Invalid.kind else Unavailable
            raise kind(answer.code, answer.message)
        return answer

    async def run(self) -> None:
        """Run until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._sweep)
            while True:
                await self._needed.wait()
                async with trio.open_nursery() as service:
                    service.start_soon(Supervisor("job service", self._start, self._serve).run)
                    await self._await_idle()
                    self._needed = trio.Event()
                    service.cancel_scope.cancel()
                log.info("the job service ends, since it is idle")

    async def _await_idle(self) -> None:
        """Return when no job is unfinished, and nobody has called for a while."""
        busy_s = trio.current_time()
        while trio.current_time() < max(busy_s, self._asked_s) + idle_s() or self._askers:
            await trio.sleep(idle_s() / 10)
            if await trio.to_thread.run_sync(_has_unfinished, self.folder):
                busy_s = trio.current_time()

    async def _sweep(self) -> None:
        for draft in self._broken_uploads:
            await trio.to_thread.run_sync(partial(shutil.rmtree, draft, ignore_errors=True))
        while True:
            try:
                if await trio.to_thread.run_sync(sweep_jobs, self.folder):
                    self._needed.set()
            except OSError as error:
                log.error("the files of old jobs cannot be removed: %s", error)
            await trio.sleep(SWEEP_S)

    async def _start(self) -> trio.Process:
        await trio.Path(self.folder).mkdir(mode=0o700, exist_ok=True)
        return await trio.lowlevel.open_process(
            python_command(PROGRAM),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=self.folder,  # so that no OWNER/NAME of a caller is a folder of the operator
            env=public_environment() | ONE_THREAD,
        )

    async def _serve(self, process: trio.Process) -> None:
        pipe = require(process.stdin, "it is a pipe")
        frames = FrameReader(require(process.stdout, "it is a pipe"), JOB_FRAME_BYTES_MAX)
        await pipe.send_all(encode_frame(schema.encode(self._settings)))
        if await anext(frames, None) is None:
            return
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._send_calls, pipe)
                async for frame in frames:
                    reply = schema.decode(JobReply, frame, JOB_FRAME_BYTES_MAX)
                    try:
                        self._sent.pop(reply.number).send_nowait(reply.answer)
                    except trio.BrokenResourceError:
                        nursery.start_soon(self._cancel_orphan, reply.answer)
                nursery.cancel_scope.cancel()
        finally:
            note_clean_stop(self.folder)
            while self._sent:
                self._sent.popitem()[1].close()

    async def _cancel_orphan(self, answer: JobAnswer) -> None:
        if isinstance(answer, JobTicket):
            with suppress(Invalid, Unavailable):
                await self.ask(answer)

    async def _send_calls(self, pipe: trio.abc.SendStream) -> None:
        with suppress(trio.BrokenResourceError):
            async for number, call, reply in self._unsent:
                self._sent[number] = reply
                await pipe.send_all(encode_frame(call))


def note_clean_stop(root: Path) -> None:
    """If this task is cancelled while the job service lives, note that its end is no crash.

    The service cannot do that itself, because it may be killed at once.
    """
    if trio.current_effective_deadline() != -math.inf:
        return
    with suppress(OSError), (root / JOBS_LOCK).open("rb") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            (root / JOBS_STOPPED).touch()


def sweep_jobs(root: Path) -> bool:
    """Remove the folders whose time is over. Returns whether a job is unfinished."""
    has_unfinished, used = False, set()
    uploads = set(root.glob(f"{UPLOAD_PREFIX}*/"))
    for folder in root.glob("*/"):
        if folder.name.startswith((UPLOAD_PREFIX, DRAFT_PREFIX)):
            continue
        if not (folder / ENDED).exists():
            has_unfinished = True
        elif _is_older(folder, KEPT_DAYS):
            shutil.rmtree(folder)
        with suppress(OSError):  # Most inputs are no links.
            used.add(root / (folder / INPUT).readlink().parent.name)
    for folder in uploads - used:
        if not (folder / ENDED).exists() or _is_older(folder, UNUSED_DAYS):
            shutil.rmtree(folder)
    return has_unfinished


def _has_unfinished(root: Path) -> bool:
    jobs = (it for it in root.glob("*/") if not it.name.startswith((UPLOAD_PREFIX, DRAFT_PREFIX)))
    return not all((folder / ENDED).exists() for folder in jobs)


def _is_older(folder: Path, days: int) -> bool:
    return time.time() > (folder / ENDED).stat().st_mtime + days * 86_400
