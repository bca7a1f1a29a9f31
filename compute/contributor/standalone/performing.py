"""Does the duties of a standalone contributor through one node.

A duty is done when a proof shows that it is no longer due. If it fails, or the proof does not come,
the next node gets its turn. That is harmless: the agent keeps its work, and signs the same
transaction again.

An update leaves this machine only for a `RevealDuty`, a `MaskDuty` or a `ServeDuty`. They follow
from a proof that nobody can commit to the round any more. The state of a training leaves only for a
`ShowStateDuty`, which follows from a proof that both of its workers have sealed.
"""

import logging
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import Final, assert_never

import trio

from compute.contributor.agent import Agent
from compute.contributor.commitments import COMMITMENTS, CommitmentStore
from compute.contributor.data.slices import OFFERED, SliceStore
from compute.contributor.log.kinds import read_state
from compute.contributor.orders import ProvenOrders
from compute.contributor.requests import default_handlers
from compute.contributor.standalone.confidential import ConfidentialParts
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.hand_backs import HandBack, HandBacks, OrderedDuty, calculating
from compute.contributor.standalone.inputs import InputFetcher, JobInputs
from compute.contributor.standalone.sending import TransactionSender
from compute.contributor.standalone.watch import (
    DutyWatch,
    OwnDuty,
    RoundDuty,
    ServeDuty,
    WatchedRound,
    describe_duty,
)
from compute.contributor.trainings.seats import (
    CheckSeatDuty,
    SealPartDuty,
    ShowStateDuty,
)
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable, require
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.ledger.compute.records import ComputeJob
from p2p_aios.ledger.compute.trainings.records import TrainingStatus
from p2p_aios.ledger.learning.records import ROW_OFFERS, RoundPhase
from p2p_aios.node.work.worker_duties import (
    ExamineDuty,
    JobDuty,
    MaskDuty,
    RevealDuty,
    TrainDuty,
    order_job,
    order_mask_step,
    order_training,
    training_inputs,
)
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.types.gateway import Terms, WorkRequest
from p2p_aios.types.learning_work import RevealRound, RevealSlice
from p2p_aios.types.trainings import RevealPart, SealPart, part_seal
from p2p_aios.units import Address, Amount, Cid

SHOWN_BLOCKS_MIN: Final = 4
"""A transaction gets so many blocks, or a quarter of those up to its deadline."""
PART_SHOWN_BLOCKS: Final = 16
"""The same for the seal or reveal of a training's part, whose deadline is far."""
REST_S: Final = 0.5
REST_S_MAX: Final = 4.0
BONDED: Final = (RevealDuty, MaskDuty, ExamineDuty, ServeDuty)
"""Duties whose failure costs a bond, or the work of a whole group."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class DutyProgress:
    """What is kept of a duty from one node to the next."""

    failed_at: set[str] = field(default_factory=set)
    """URLs of nodes."""
    inputs: dict[Cid, bytes] = field(default_factory=dict)
    rest_s: float = REST_S
    told: str = ""


class DutyPerformer:
    """The duties of one agent."""

    def __init__(
        self,
        agent: Agent,
        orders: ProvenOrders,
        contact: NodeContact,
        watch: DutyWatch,
        price_min: Amount,
    ) -> None:
        self._agent = agent
        self.log = agent.log
        self._orders = orders
        self._contact = contact
        self._watch = watch
        self._handlers = default_handlers(agent)
        self._progress: dict[OwnDuty, DutyProgress] = {}
        self._looked = trio.Event()
        self.sender = TransactionSender(agent, orders, contact, watch)
        self._job_inputs = JobInputs()
        self.confidential = ConfidentialParts(agent, contact, self.sender, self._job_inputs)
        self._inputs = InputFetcher(contact)
        self._hand_backs = HandBacks(contact, watch, self.sender, price_min)
        self._uploaded: set[Cid] = set()
        """What the node in use has got."""

    async def run(self, client: Client, params: Params) -> None:
        """Do what is due. Ends only by raising the reason to leave this node."""
        self.sender.forget_nonce()
        self._hand_backs.forget_searches()
        self._uploaded.clear()
        under_way: dict[OwnDuty, trio.CancelScope] = {}
        self._watch.hurry()
        async with trio.open_nursery() as nursery:
            while True:
                await self._watch.look(params.block_interval_ms / 1000)
                due = self._watch.due()
                self._progress = {duty: self._progress.get(duty) or DutyProgress() for duty in due}
                for duty in under_way.keys() - due:
                    under_way.pop(duty).cancel()
                self._agent.trainings.keep(self._watch.trainings.parts())
                for duty in due:
                    if duty not in under_way or under_way[duty].cancel_called:
                        under_way[duty] = trio.CancelScope()
                        nursery.start_soon(self._do, client, params, duty, under_way[duty])
                if not due:
                    self._uploaded.clear()
                self._looked.set()
                self._looked = trio.Event()
                await self._watch.wait()

    async def _do(
        self, client: Client, params: Params, duty: OwnDuty, scope: trio.CancelScope
    ) -> None:
        """scope: is cancelled when the duty is no longer due, or must begin again."""
        decided = None
        with scope:
            await trio.lowlevel.checkpoint()
            progress = self._progress[duty]
            decided = await self._repeat(client, params, duty, progress)
        if decided is not None:
            try:  # Outside the scope: its nonce must be settled, also if the work ends first.
                await self._hand_backs.send(client, params, decided)
            except (Invalid, Unavailable) as fault:
                await self._fail(duty, progress, fault)
                await trio.sleep(REST_S)
            scope.cancel()

    async def _repeat(
        self, client: Client, params: Params, duty: OwnDuty, progress: DutyProgress
    ) -> HandBack:
        """Try until cancelled, or until the work is to be handed back."""
        while True:
            try:
                if not isinstance(duty, OrderedDuty):
                    await self._perform(client, params, duty)
                elif decided := await self._try_ordered(client, params, duty):
                    return decided
            except (Invalid, Unavailable) as fault:
                await self._fail(duty, progress, fault)
            except Corrupt:
                raise
            except Exception:  # boundary: one job's failure must not end the agent
                log.exception("%s failed", describe_duty(duty))
            await trio.sleep(progress.rest_s)
            progress.rest_s = min(2 * progress.rest_s, REST_S_MAX)

    async def _try_ordered(
        self, client: Client, params: Params, duty: OrderedDuty
    ) -> HandBack | None:
        if decided := await self._hand_backs.for_price(client, params, duty):
            return decided
        try:
            await self._perform(client, params, duty)
        except (Invalid, Unavailable) as fault:
            return await self._hand_backs.for_fault(client, duty, fault)
        return None

    async def _fail(
        self, duty: OwnDuty, progress: DutyProgress, fault: Invalid | Unavailable
    ) -> None:
        """Raises Unavailable(`duty_failed`) if another node should get its turn.

        Strangers can order jobs that always fail. So without a bond at stake, each node gets one
        turn, and only while no other bond is at stake.
        """
        self.sender.forget_nonce()
        # The duty may have ended a moment ago.
        self._watch.hurry()
        await self._looked.wait()
        contact, is_bonded = self._contact, isinstance(duty, BONDED)
        progress.failed_at.add(contact.url)
        may_leave = is_bonded or not self.has_bond_at_stake
        if may_leave and not progress.failed_at.issuperset(contact.urls):
            raise Unavailable("duty_failed", f"{describe_duty(duty)}: {fault}")
        if is_bonded:
            progress.failed_at.clear()
        if str(fault) != progress.told:
            log.warning("%s: %s; trying again", describe_duty(duty), fault)
        progress.told = str(fault)

    async def _perform(self, client: Client, params: Params, duty: OwnDuty) -> None:
        """Raises Invalid or Unavailable, unless it is cancelled before."""
        order: Callable[[Terms], WorkRequest]
        inputs: list[bytes] = []
        match duty:
            case TrainDuty():
                seen = self._round_of(duty)
                order = partial(order_training, duty, seen.spec, seen.record.base, seen.proof)
                for cid, bytes_max in training_inputs(seen.spec, seen.record.base):
                    inputs.append(await self._fetch(client, duty, cid, bytes_max))
            case RevealDuty():
                base = self._round_of(duty).record.base
                order = partial(
                    RevealRound, duty.worker, task=duty.task, round=duty.round, base=base
                )
            case MaskDuty():
                order = partial(order_mask_step, duty, self._round_of(duty).proof)
            case ExamineDuty():
                order = partial(RevealSlice, duty.worker, task=duty.task, round=duty.round)
            case JobDuty():
                return await self._run_job(client, params, duty)
            case CheckSeatDuty():
                return await self._check_seat(client, duty)
            case ServeDuty():
                return await self._serve(client, duty)
            case SealPartDuty():
                return await self._seal_part(client, params, duty)
            case ShowStateDuty():
                return await self._show_state(client, params, duty)
            case _:
                assert_never(duty)
        await self._submit(client, params, order, inputs)
        log.info("%s: sent", describe_duty(duty))
        return await self._await_proof(duty)

    async def _run_job(self, client: Client, params: Params, duty: JobDuty) -> None:
        job = self._watch.job_of(duty)
        if job.is_part:
            self._agent.outcomes.expect(job)
        self.log.note_submitter(duty.job, await self._find_submitter(duty, job))
        if envelope_of(job.order) is not None:
            await self.confidential.deliver(client, params, duty, job, self._progress[duty].inputs)
            await self._await_proof(duty)
            return
        with calculating(job):
            fetch = partial(self._inputs.fetch, client)
            inputs = await self._job_inputs.gather(job, self._progress[duty].inputs, fetch)
        await self._submit(client, params, partial(order_job, duty, job.order), inputs, job)
        if job.is_standing:
            log.debug("%s: sent (the chain's standing work)", describe_duty(duty))
        elif not job.is_part:
            log.info("%s: sent", describe_duty(duty))
        await self._await_proof(duty)

    async def _check_seat(self, client: Client, duty: CheckSeatDuty) -> None:
        if await self._hand_backs.are_possible(client):
            for cid in duty.part.blobs:
                if self._agent.trainings.store.size(cid) is None:
                    await self._inputs.probe(client, cid)
        await trio.sleep_forever()

    async def _seal_part(self, client: Client, params: Params, duty: SealPartDuty) -> None:
        part, agent, training = duty.part, self._agent, self._watch.trainings.training_of(duty)
        self.log.note_submitter(part.training, training.submitter)
        with calculating(training):
            outcome = await agent.trainings.calculate(part, partial(self._inputs.fetch, client))
        seal = part_seal(agent.chain_id, part.training, part.number, agent.address, outcome)
        await self.sender.send(
            client, params, SealPart(part.training, part.number, seal), is_free=False
        )
        await self._await_blocks(PART_SHOWN_BLOCKS)
        raise _pending(PART_SHOWN_BLOCKS)

    async def _show_state(self, client: Client, params: Params, duty: ShowStateDuty) -> None:
        """It calculates only if the outcome was lost from the folder."""
        part, trainings = duty.part, self._agent.trainings
        outcome = await trainings.calculate(part, partial(self._inputs.fetch, client))
        state = await trio.to_thread.run_sync(trainings.store.load, outcome.state)
        self.log.record(read_state(part, outcome.state), len(state))
        await self._upload_result(client, state)
        if await self._is_unrevealed(duty):
            reveal = RevealPart(part.training, part.number, outcome)
            await self.sender.send(client, params, reveal, is_free=False)
            await self._await_blocks(PART_SHOWN_BLOCKS)
            if await self._is_unrevealed(duty):
                raise _pending(PART_SHOWN_BLOCKS)
        await trio.sleep_forever()

    async def _is_unrevealed(self, duty: ShowStateDuty) -> bool:
        await self._watch.trainings.read(duty.part.training)
        return self._watch.trainings.training_of(duty).status is TrainingStatus.SEALED

    def _round_of(self, duty: RoundDuty) -> WatchedRound:
        if (seen := self._watch.rounds.get((duty.task, duty.round))) is None:
            raise Unavailable("unknown_round", "the round is over")
        return seen

    async def _find_submitter(self, duty: JobDuty, job: ComputeJob) -> Address | None:
        if job.is_standing:  # The chain gives out this work, and nobody signs it.
            return duty.worker
        with self._contact.patiently():
            return await self._orders.confirm_submitter(duty.job, job.submitter, job.order)

    async def _fetch(self, client: Client, duty: OwnDuty, cid: Cid, bytes_max: int) -> bytes:
        held = self._progress[duty].inputs
        if cid not in held:
            # The blobs of a round wait for no turn, because strangers can order jobs.
            held[cid] = await self._inputs.download(client, cid, bytes_max)
        return held[cid]

    async def _submit(
        self,
        client: Client,
        params: Params,
        order: Callable[[Terms], WorkRequest],
        inputs: Sequence[bytes],
        job: ComputeJob | None = None,
    ) -> None:
        """Have the work done and signed, upload its blobs, and submit the transaction.

        The nonce is not reserved during the work, because a reveal must not wait for a training.
        """
        asked = order(terms := await self.sender.choose_terms(params))
        answer = self._handlers[type(asked)]
        with nullcontext() if job is None else calculating(job):
            signed = await answer(asked, inputs)
        upload = self._upload_result if job and job.is_part else self._upload
        for blob in signed.blobs:
            await upload(client, blob)

        async def sign(latest: Terms) -> bytes:
            again = signed if latest == terms else await answer(order(latest), inputs)
            raw: bytes = again.answer.raw
            return raw

        await self.sender.send_signed(client, params, sign)

    async def upload(self, client: Client, blob: bytes, cid: Cid | None = None) -> None:
        """cid: of the blob, if it is known. Raises as `SiteLog` and `Client.put_blob`."""
        self.log.record_blob(blob, cid)
        with self._contact.patiently(size_bytes=len(blob)):
            await client.put_blob(blob)

    @property
    def has_bond_at_stake(self) -> bool:
        return any(isinstance(duty, BONDED) for duty in self._progress)

    async def _upload_result(self, client: Client, blob: bytes) -> None:
        """Beyond the quota each part has one upload, so a repeated one would take another's."""
        with self._contact.patiently():
            is_there = await client.has_blob(cid_of(blob))
        if not is_there:
            await self._upload(client, blob)

    async def _upload(self, client: Client, blob: bytes) -> None:
        if (cid := cid_of(blob)) not in self._uploaded:
            try:
                await self.upload(client, blob)
            except Unavailable as fault:
                # Beyond its quota a seat has one upload, whose answer may have been lost.
                with self._contact.patiently():
                    if not (fault.has(Trait.ELSEWHERE) and await client.has_blob(cid)):
                        raise
            self._uploaded.add(cid)

    async def _await_proof(self, duty: RoundDuty | JobDuty) -> None:
        record = (
            self._watch.job_of(duty) if isinstance(duty, JobDuty) else self._round_of(duty).record
        )
        # It has waited for the answer of the node, so only the next look tells the height.
        await self._looked.wait()
        blocks = max(SHOWN_BLOCKS_MIN, (record.deadline - self._watch.height) // 4)
        await self._await_blocks(blocks)
        raise _pending(blocks)

    async def _await_blocks(self, blocks: int) -> None:
        last = self._watch.height + blocks
        while self._watch.height < last:
            await self._looked.wait()

    async def _serve(self, client: Client, duty: ServeDuty) -> None:
        """The panel gives up after half of its window. Before that, other nodes get the blob."""
        if duty.blob not in self._uploaded:
            await self._upload(client, await self._read_revealed(duty))
        if len(self._progress[duty].failed_at | {self._contact.url}) == len(self._contact.urls):
            await trio.sleep_forever()
        while True:
            seen = self._round_of(duty)
            is_late = 4 * (seen.record.deadline - self._watch.height) <= 3 * seen.spec.attest_blocks
            if seen.record.phase is RoundPhase.INSPECT and is_late:
                raise Unavailable("blob_absent", "the panel may not get it from this node")
            await self._looked.wait()

    async def _read_revealed(self, duty: ServeDuty) -> bytes:
        round_, folder = self._round_of(duty).record, self._agent.folder
        for seat in round_.rows:
            if seat.owner == duty.worker and seat.rows == duty.blob:
                offer = await self._orders.read_once(ROW_OFFERS, seat.offer)
                root = require(offer, "an open task uses it").terms.root
                find = SliceStore(folder / OFFERED).find
                return (await trio.to_thread.run_sync(find, root, seat.slice))[0]
        self._agent.check_release(duty.task)
        store = CommitmentStore(folder / COMMITMENTS)
        committed = await trio.to_thread.run_sync(store.find, duty.task, duty.round, round_.base)
        if committed is None:
            raise Invalid("not_committed", f"the update is not in {folder}")
        return committed.blob


def _pending(blocks: int) -> Unavailable:
    return Unavailable("transaction_pending", f"it is in none of {blocks} blocks")
