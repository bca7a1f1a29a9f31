"""Hands back the jobs and seats that a worker has found over the RPC, and cannot or will not do."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

import trio

from compute.contributor.declining import tell_hand_back
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.sending import TransactionSender
from compute.contributor.standalone.watch import DutyWatch, describe_duty
from compute.contributor.trainings.seats import CheckSeatDuty, SealPartDuty
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.chapter import COMPUTE_5
from p2p_aios.ledger.compute.records import DECLINES
from p2p_aios.node.work.hand_backs import (
    InputPatience,
    OrderedWork,
    is_hopeless,
    is_urgent,
    lowest_payment,
)
from p2p_aios.node.work.worker_duties import JobDuty
from p2p_aios.params import Params
from p2p_aios.sdk.chapters import follows_chapter
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.transit import is_unreachable
from p2p_aios.types.compute import DeclineJob, DeclineReason
from p2p_aios.units import Amount, format_amount

OrderedDuty = JobDuty | CheckSeatDuty | SealPartDuty
"""Work that can still be handed back."""


class HandBack(NamedTuple):
    duty: OrderedDuty
    reason: DeclineReason
    detail: str = ""


@contextmanager
def calculating(work: OrderedWork) -> Iterator[None]:
    """Mark the final refusals of this work as `Trait.UNFIT`, to tell them from those of a node."""
    try:
        yield
    except (Invalid, Unavailable) as fault:
        if is_hopeless(work, fault):
            fault.mark(Trait.UNFIT)
        raise


class HandBacks:
    """Those of one worker. Before version 5 of `compute` there are none."""

    def __init__(
        self, contact: NodeContact, watch: DutyWatch, sender: TransactionSender, price_min: Amount
    ) -> None:
        self._contact, self._watch, self._sender = contact, watch, sender
        self._price_min = price_min
        self._is_adopted = False
        self._patience = InputPatience()
        self._turn = trio.Lock()
        """So a receipt waits for at most one of them."""

    def forget_searches(self) -> None:
        """Begin the searches anew, because the time without a node must not count."""
        self._patience = InputPatience()

    async def are_possible(self, client: Client) -> bool:
        """Tell whether the chain takes them."""
        if not self._is_adopted:
            with self._contact.patiently():
                self._is_adopted = await follows_chapter(client, COMPUTE_5.name, COMPUTE_5.version)
        return self._is_adopted

    async def for_price(self, client: Client, params: Params, duty: OrderedDuty) -> HandBack | None:
        """Decide whether work pays too little."""
        work = self._work_of(duty)
        lowest = lowest_payment(work, duty.worker, self._price_min, params)
        if work.order.payment >= lowest or not await self.are_possible(client):
            return None
        detail = f"{format_amount(work.order.payment)} AIOS, not {format_amount(lowest)}"
        return HandBack(duty, DeclineReason.PRICE_TOO_LOW, detail)

    async def for_fault(
        self, client: Client, duty: OrderedDuty, fault: AiosError
    ) -> HandBack | None:
        """Decide what follows from a fault. None: search for the inputs again.

        Raises the fault if it is no reason for a hand-back.
        """
        if not fault.has(Trait.UNFIT, Trait.UNSERVED) or not await self.are_possible(client):
            raise fault
        work = self._work_of(duty)
        if is_hopeless(work, fault):
            return HandBack(duty, DeclineReason.CANNOT_RUN, str(fault))
        if not fault.has(Trait.UNSERVED):
            raise fault
        is_late = is_urgent(work, duty.worker, self._watch.height)
        is_apart = is_unreachable(fault)
        reason = DeclineReason.NODE_UNREACHABLE if is_apart else DeclineReason.INPUTS_MISSING
        search = work.submitted, _name_work(duty, reason)
        if self._patience.is_spent(work.submitter, search, trio.current_time(), is_urgent=is_late):
            return HandBack(duty, reason)
        return None

    async def send(self, client: Client, params: Params, decided: HandBack) -> None:
        """Hand the work back, unless it has ended meanwhile.

        Raises Unavailable(`transaction_pending`), and as `TransactionSender`.
        """
        duty = decided.duty
        action = _name_work(duty, decided.reason)
        async with self._turn:
            if not await self._is_due(duty):
                return
            before = await self._count_declines(duty, action)
            try:
                await self._sender.send_perishable(client, params, action)
            except Invalid:
                if await self._is_due(duty):
                    raise
            is_done = await self._count_declines(duty, action) > before
        if is_done:
            tell_hand_back(describe_duty(duty), decided.reason, decided.detail)
            self._watch.trainings.records.pop(action.job, None)  # Its end needs no second line.
        if await self._is_due(duty) and not is_done:  # A seat can come back at once.
            raise Unavailable("transaction_pending", "its hand-back is in no block")

    async def _count_declines(self, duty: OrderedDuty, action: DeclineJob) -> int:
        declines = (await self._watch.prove(DECLINES, action.job)).record
        return sum(it.worker == duty.worker for it in declines.declined) if declines else 0

    async def _is_due(self, duty: OrderedDuty) -> bool:
        if isinstance(duty, JobDuty):
            await self._watch.read_job(duty.job)
        else:
            await self._watch.trainings.read(duty.part.training)
        return duty in self._watch.due()

    def _work_of(self, duty: OrderedDuty) -> OrderedWork:
        if isinstance(duty, JobDuty):
            return self._watch.job_of(duty)
        return self._watch.trainings.training_of(duty)


def _name_work(duty: OrderedDuty, reason: DeclineReason) -> DeclineJob:
    if isinstance(duty, JobDuty):
        return DeclineJob(duty.job, duty.assignment, reason)
    return DeclineJob(duty.part.training, duty.part.number, reason)
