"""The chain of a network in one process, and when it makes a block."""

import time
from dataclasses import replace
from functools import partial
from typing import BinaryIO, Final

import trio

from p2p_aios.node.chain.candidate import Slot
from p2p_aios.rpc.chain.history import prove_state
from p2p_aios.solo.chain import Solo
from p2p_aios.types.proof import StateProof
from p2p_aios.types.studies import AnswerStep, JoinStudy, OfferStudies, SignResult
from p2p_aios.units import Cid, Height, Millis

IDLE_S: Final = 0.5
"""Longest time between two blocks."""
SHARED: Final = (OfferStudies, JoinStudy, AnswerStep, SignResult)
"""What every site sends in turn."""


class OnDemandChain(Solo):
    """A small chain for light work. Its reads are quicker than a hand-over to a thread."""

    async def prove_state(self, key: bytes, height: Height | None) -> StateProof:
        return self._prove(partial(prove_state, key=key), height)

    async def open_blob(self, cid: Cid, fetched_bytes_max: int = 0) -> BinaryIO | None:
        del fetched_bytes_max  # It has no peers.
        path = self.blobs.lend(cid)
        return None if path is None else self._open(path)

    def next_slot(self) -> Slot:
        """Take the time of the clock, which a study's report names."""
        now_ms = max(time.time_ns() // 10**6, self.chain.tip.timestamp_ms + 1)
        return replace(super().next_slot(), timestamp_ms=Millis(now_ms))

    async def run_for_jobs(self) -> None:
        """Make blocks until cancelled. One with transactions is followed at once by another, which
        draws the workers of new jobs and opens the audits of delivered ones."""
        while True:
            self._news = trio.Event()
            if not (await self.finalize()).block.transactions:
                with trio.move_on_after(IDLE_S):
                    await self._news.wait()

    async def run_for_studies(self, sites: int) -> None:
        """Make blocks until cancelled. The answers of all sites to a step share one."""
        while True:
            await self.finalize()
            with trio.move_on_after(IDLE_S):
                while not self._has_work(sites):
                    self._news = trio.Event()
                    await self._news.wait()

    def _has_work(self, sites: int) -> bool:
        waiting = self.waiting
        return len(waiting) >= sites or any(
            not isinstance(it.body.action, SHARED) for it in waiting
        )
