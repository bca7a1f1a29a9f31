"""Ends delivered confidential orders: pays for them, demands their outputs, or accuses a worker.

Each transaction is in the journal before it is sent, and its fee counts until it is known to be
void. An order has at most one under way.
"""

import math
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import trio

from compute.sdk.buying.confidential.book import ConfidentialOrder, Judgement
from compute.sdk.buying.confidential.desk import OrderDesk
from compute.sdk.buying.confidential.terms import DisputeOutcome, PartDispute
from compute.sdk.buying.journal import PartEntry
from compute.sdk.buying.prices import OnOrder
from compute.sdk.buying.signed import RESENDING_BLOCKS, is_decided, resend
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.storage.objects.part_keys import JobKey, envelope_of
from p2p_aios.types.confidential import (
    NOT_CHECKED,
    PAID_TOGETHER_MAX,
    Accusation,
    CheckStage,
    DisputePart,
    PayParts,
)
from p2p_aios.types.trainings import is_training_part
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.types.views import TransactionState
from p2p_aios.units import Amount, Hash

GATHERING_BLOCKS: Final = 40
"""So long a payment may wait for others, to share its fee."""
SHOWING_BLOCKS: Final = 20
"""So often the evidence of an accusation is offered again, since a node may lose it."""
FAILURES_MAX: Final = 3
"""Of the transactions about one order, in one run. After so many, a payment ends the run, and a
dispute is tried only once in `SHOWING_BLOCKS`."""
_PREFIX: Final = "sent "
_OUR_TURN: Final = (CheckStage.CHECKING, CheckStage.SERVED)


@dataclass
class OrderSettler:
    """Sends what follows from the judgements in the book."""

    desk: OrderDesk
    job_key: JobKey
    may_accuse: bool
    tell: Callable[[str], None]

    def __post_init__(self) -> None:
        self._client, self._book = self.desk.client, self.desk.book
        entries = self._book.journal.read_records(_PREFIX, PartEntry)
        self.pending = {require(entry.job, "it is signed"): entry for entry in entries}
        """Transactions whose fate is unknown, by their ids."""
        self._sent_s: dict[Hash, float] = {}
        self._shown_s: dict[Hash, float] = {}
        self._failures: Counter[Hash] = Counter()
        self._resting_s: dict[Hash, float] = {}
        self._gathering_s = math.inf

    def list_unsettled(self) -> list[ConfidentialOrder]:
        """List the open orders for which no transaction is under way."""
        busy = self._list_busy()
        return [order for order in self._book.list_open() if order.job not in busy]

    def list_unpaid(self) -> list[ConfidentialOrder]:
        """List the open orders for which no payment is under way."""
        actions = (entry.read_signed().action for entry in self.pending.values())
        paid = {job for it in actions if isinstance(it, PayParts) for job in it.jobs}
        return [order for order in self._book.list_open() if order.job not in paid]

    def wants_evidence(self, order: ConfidentialOrder) -> bool:
        """Tell whether a wrong row of this order would lead to an accusation."""
        is_first = order.worker not in self._book.accusations and not any(
            other.worker == order.worker and other.judgement is Judgement.WRONG
            for other in self._book.list_open()
        )
        return self.may_accuse and order.is_open and is_first

    async def look(self) -> None:
        """Find out what became of the transactions. Raises Invalid if payments keep failing."""
        for id, entry in [*self.pending.items()]:
            body, jobs = entry.read_signed(), _jobs_of(entry)
            if not is_decided(
                body, await self._client.unproven.account(address_of(body.sender), None)
            ):
                continue
            code = None
            try:
                status = await self._client.transaction(id)
                if status.state is TransactionState.PENDING:
                    continue
                is_included = status.state is TransactionState.FINALIZED
                code = status.receipt.code if status.receipt else None
            except Invalid:  # It has reached no block, or the node has dropped that block.
                view = await self._client.job(jobs[0])
                is_included = not view.state.is_open and view.code != NOT_CHECKED
            self._drop(id, is_included=is_included)
            self.desk.forget(jobs)
            if code:
                fault = Invalid(code, "the chain refuses to settle a part")
                self._count_failure(jobs[0], fault, is_payment=isinstance(body.action, PayParts))

    async def send_again(self) -> None:
        """Repeat the undecided transactions, but no accusation that this run forbids."""
        due_s = trio.current_time() - RESENDING_BLOCKS * self.desk.block_s
        for id, entry in sorted(self.pending.items(), key=lambda it: it[1].read_signed().nonce):
            action = entry.read_signed().action
            if isinstance(action, DisputePart) and action.accusation and not self.may_accuse:
                continue
            if self._sent_s.get(id, due_s) <= due_s:
                if self._book.orders[job := _jobs_of(entry)[0]].shown_rows:
                    await self._show_again(self._book.orders[job])
                await resend(self._client, entry)
                self._sent_s[id] = trio.current_time()

    async def settle(self, key: KeyPair, approve: OnOrder, *, may_gather: bool) -> None:
        """Send what is due. may_gather: nothing waits for a payment.

        Raises as `approve`, but not while a dispute is open: its refund may leave enough.
        """
        await self._pay(key, approve, may_gather)
        faults: list[Unavailable] = []
        for job in [order.job for order in self.list_unsettled()]:
            try:
                if trio.current_time() >= self._resting_s.get(job, -math.inf):
                    await self._defend(key, approve, self._book.orders[job])
            except Unavailable as fault:  # The time of the other orders runs, too.
                faults.append(fault)
        if faults:
            raise faults[0]

    async def _defend(self, key: KeyPair, approve: OnOrder, order: ConfidentialOrder) -> None:
        stage, is_withheld = self.desk.stage_of(order.job), order.job in self.desk.withheld
        if stage is CheckStage.ACCUSED:
            await self._show_again(order)
        elif stage in _OUR_TURN and self._is_accusable(order):
            await self._accuse(key, approve, order)
        elif stage is CheckStage.CHECKING and order.is_unchecked and is_withheld:
            await self._demand(key, approve, order)

    def _is_accusable(self, order: ConfidentialOrder) -> bool:
        is_only = self._book.accusations.get(order.worker, order.job) == order.job
        return self.may_accuse and order.judgement is Judgement.WRONG and is_only

    async def _pay(self, key: KeyPair, approve: OnOrder, may_gather: bool) -> None:
        """A liar's parts wait for its verdict. Without one, the chain would pay them anyway."""
        suspects = {
            order.worker
            for order in self._book.list_open()
            if order.worker in self._book.liars
            and (self._is_accusable(order) or (order.is_unchecked and self.wants_evidence(order)))
        }
        due = [
            order
            for order in self.list_unsettled()
            if not (order.is_unchecked or order.worker in suspects)
            and self.desk.stage_of(order.job) in _OUR_TURN
        ]
        now_s = trio.current_time()
        self._gathering_s = min(self._gathering_s, now_s) if due else math.inf
        is_early = now_s < self._gathering_s + GATHERING_BLOCKS * self.desk.block_s
        if may_gather and is_early and len(due) < PAID_TOGETHER_MAX // 4:
            return
        self._gathering_s = math.inf
        for start in range(0, len(due), PAID_TOGETHER_MAX):
            jobs = sorted(order.job for order in due[start : start + PAID_TOGETHER_MAX])
            await self._send(key, approve, PayParts(tuple(jobs)))

    async def _demand(self, key: KeyPair, approve: OnOrder, order: ConfidentialOrder) -> None:
        if await self._send(key, approve, DisputePart(order.job, None), is_demanded=True):
            self.tell(f"the validators are asked for the output of part {order.number + 1}")

    async def _accuse(self, key: KeyPair, approve: OnOrder, order: ConfidentialOrder) -> None:
        client, part = self._client, order.part
        view = await client.job(order.job)  # No row is shown for a part that has just closed.
        if view.check is None or view.check.stage not in _OUR_TURN:
            return
        node = await client.transit.node()
        if not await self._show_output(order) and view.check.stage is CheckStage.CHECKING:
            return await self._demand(key, approve, order)
        try:
            await self._show_inputs(order)
        except Invalid as fault:
            return self._count_failure(order.job, fault, is_payment=False)
        if await client.transit.node() != node:
            return
        (chain, _), committee = await client.chain(), await client.committee()
        secret, size = self.job_key.part_key(chain, order.buyer, part), envelope_of(part).group_rows
        group = order.wrong_row // size
        keys = tuple(secret.disclose(order.job, group, it.public_key) for it in committee.members)
        action = DisputePart(order.job, Accusation(order.wrong_row, committee.epoch, keys, node))
        shown = min(size, part.rows - group * size)
        if not await self._send(key, approve, action, shown_rows=shown):
            return
        rows = "one row" if shown == 1 else f"{shown} rows"
        rows = "all rows" if is_training_part(part) else f"{rows} of part {part.part}"
        self.tell(f"{format_address(order.worker)} is accused, which shows the validators {rows}")

    async def _show_output(self, order: ConfidentialOrder) -> bool:
        """False if the node refuses it. Validators must then get it from its worker."""
        try:
            await self._client.transit.put(self._book.load_output(order.job), order.job)
        except Invalid:
            return False
        return True

    async def _show_inputs(self, order: ConfidentialOrder) -> None:
        for blob in await self.desk.make_inputs(order):
            await self._client.transit.put(blob, order.job)
        self._shown_s[order.job] = trio.current_time()

    async def _show_again(self, order: ConfidentialOrder) -> None:
        due_s = trio.current_time() - SHOWING_BLOCKS * self.desk.block_s
        if order.is_open and order.output and self._shown_s.get(order.job, due_s) <= due_s:
            with suppress(Invalid, Unavailable):  # The next step tries again.
                await self._show_output(order)
                await self._show_inputs(order)

    async def _send(
        self, key: KeyPair, approve: OnOrder, action: PayParts | DisputePart, **changes: Any
    ) -> bool:
        """False if it has to wait. changes: of the disputed order."""
        journal, signings = self._book.journal, list[Hash]()

        def record(signed: CheckedTransaction) -> None:
            if signings:  # Another program has taken its nonce.
                self._drop(signings.pop(), is_included=False)
            approve(Amount(0), signed.body.fee)
            entry = PartEntry(0, 0, 0, signed.id, signed.raw)
            with journal.together():
                journal.note_fact(_PREFIX + signed.id.hex(), schema.encode(entry))
                journal.add_fee(signed.body.fee)
                if isinstance(action, DisputePart):
                    self._book.change(action.job, **changes)
            self.pending[signed.id] = entry
            signings.append(signed.id)

        try:
            id = await self._client.sender(key).send_recorded(action, record)
        except Invalid as refusal:
            if not signings:
                if self._has_open_dispute():
                    return False
                raise
            jobs = _jobs_of(self.pending[signings[0]])  # They may just have closed.
            self._drop(signings[0], is_included=False)
            self.desk.forget(jobs)
            self._count_failure(jobs[0], refusal, is_payment=isinstance(action, PayParts))
        else:
            self._sent_s[id] = trio.current_time()
        return True

    def _has_open_dispute(self) -> bool:
        """An order without a view has just been sent a transaction, and counts too."""
        disputed = (it for it in self._book.list_open() if it.is_demanded or it.shown_rows)
        busy = self._list_busy()
        return any(it.job in busy or self.desk.stage_of(it.job) not in _OUR_TURN for it in disputed)

    def _list_busy(self) -> set[Hash]:
        return set[Hash]().union(*map(_jobs_of, self.pending.values()))

    def _drop(self, id: Hash, *, is_included: bool) -> None:
        journal, entry = self._book.journal, self.pending.pop(id)
        self._sent_s.pop(id, None)
        with journal.together():
            journal.drop_fact(_PREFIX + id.hex())
            if not is_included:
                journal.add_fee(-entry.read_signed().fee)

    def _count_failure(self, job: Hash, fault: Invalid, *, is_payment: bool) -> None:
        """A payment fails only because of the account. A dispute concerns its order alone."""
        self._failures[job] += 1
        if self._failures[job] < FAILURES_MAX:
            return
        if is_payment:
            raise fault
        self._resting_s[job] = trio.current_time() + SHOWING_BLOCKS * self.desk.block_s
        part = self._book.orders[job].number + 1
        self.tell(f"part {part} cannot be disputed now, and may be paid unchecked: {fault.message}")




def _jobs_of(entry: PartEntry) -> tuple[Hash, ...]:
    action = entry.read_signed().action
    assert isinstance(action, PayParts | DisputePart)
    return action.jobs if isinstance(action, PayParts) else (action.job,)
