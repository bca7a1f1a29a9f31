"""Finds the job whose rows end the process, as by lack of memory, so that it fails alone.

A reading is counted before it begins, and forgotten when the process survives it or is stopped.
A job with a count was thus being read at a crash. From then on, nothing is read beside it.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import trio

from compute.service.book import JobBook
from p2p_aios.errors import Unavailable
from p2p_aios.units import Hash

CRASHES_MAX: Final = 4
"""Only the first can be that of another job's reading."""


class JobReadings:
    def __init__(self, book: JobBook) -> None:
        self._book = book
        self._entering = trio.Lock()
        self._running: set[trio.Event] = set()

    @asynccontextmanager
    async def counted(self, id: Hash) -> AsyncIterator[None]:
        """Wait for a job's turn to read its model and rows. Raises Unavailable(`job_crashed`)."""
        if (crashes := self._book.get(id).readings) >= CRASHES_MAX:
            raise Unavailable(
                "job_crashed",
                f"the job service crashed or was killed {crashes} times in a row while it read "
                "this job's model and rows; the node may lack the memory for them",
            )
        async with self._alone() if crashes else self.shared():
            self._book.note(id, readings=crashes + 1)
            try:
                yield
            finally:
                self._book.note(id, readings=0)

    @asynccontextmanager
    async def shared(self) -> AsyncIterator[None]:
        """Wait until no job has to be read alone. Also for a file that is no job yet."""
        async with self._entering:
            self._running.add(ended := trio.Event())
        try:
            yield
        finally:
            self._running.remove(ended)
            ended.set()

    @asynccontextmanager
    async def _alone(self) -> AsyncIterator[None]:
        async with self._entering:
            for ended in list(self._running):
                await ended.wait()
            yield
