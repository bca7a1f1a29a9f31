"""Does the duties of a standalone contributor through one node.

A duty is done when a proof shows that it is no longer due. If it fails, or the proof does not come,
the next node gets its turn. That is harmless: the agent keeps its work, and signs the same
transaction again.

An update leaves this machine only for a `RevealDuty`, a `MaskDuty` or a `ServeDuty`. They follow
from a proof that nobody can commit to the round any more. The state of a training leaves only for a
`ShowStateDuty`, which follows from a proof that both of its workers have sealed.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final, assert_never

import trio

from compute.contributor.agent import Agent
from compute.contributor.commitments import COMMITMENTS, CommitmentStore
from compute.contributor.data.slices import OFFERED, SliceStore
from compute.contributor.log.kinds import read_state
from compute.contributor.orders import ProvenOrders
from compute.contributor.requests import default_handlers
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.watch import (
    DutyWatch,
    OwnDuty,
    RoundDuty,
    ServeDuty,
    WatchedRound,
)
from compute.contributor.trainings.seats import SealPartDuty, ShowStateDuty, TrainingDuty, name_part
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable, require
from p2p_aios.ledger.compute.records import ComputeJob
from p2p_aios.ledger.compute.trainings.records import TrainingJob, TrainingStatus
from p2p_aios.ledger.learning.records import ROW_OFFERS, RoundPhase
from p2p_aios.ledger.money.records import ACCOUNTS
from p2p_aios.ledger.signing import choose_terms, lifetime
from p2p_aios.node.work.worker_duties import (
    ExamineDuty,
    JobDuty,
    MaskDuty,
    RevealDuty,
    TrainDuty,
    gather_inputs,
    order_job,
    order_mask_step,
    order_training,
    training_inputs,
)
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.types.action import Action
from p2p_aios.types.compute import JobKind
from p2p_aios.types.gateway import Terms, WorkRequest
from p2p_aios.types.learning_work import RevealRound, RevealSlice
from p2p_aios.types.trainings import RevealPart, SealPart, part_seal
from p2p_aios.units import Address, Amount, Cid, Height

SIGNINGS_MAX: Final = 4
"""Nonces that are tried for one transaction, if other programs use the same key."""
SHOWN_BLOCKS_MIN: Final = 4
"""A transaction gets so many blocks, or a quarter of those up to its deadline."""
PART_SHOWN_BLOCKS: Final = 16
"""The same for the seal or reveal of a training's part, whose deadline is far."""
FINDING_S: Final = 3.0
"""Time for a node to get a blob from its peers."""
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
        self, agent: Agent, orders: ProvenOrders, contact: NodeContact, watch: DutyWatch
    ) -> None:
        self._agent = agent
        self.log = agent.log
        self._orders = orders
        self._contact = contact
        self._watch = watch
        self._handlers = default_handlers(agent)
        self._progress: dict[OwnDuty, DutyProgress] = {}
        self._looked = trio.Event()
        self._signing = trio.Lock()
        self._nonce: int | None = None
        """The next one. None: as the chain says."""
        self._uploaded: set[Cid] = set()
        """What the node in use has got."""
        self._model: dict[Cid, bytes] = {}
        """The blobs of the latest batch's model, which all its parts need."""

    async def run(self, client: Client, params: Params) -> None:
        """Do what is due. Ends only by raising the reason to leave this node."""
        self._nonce = None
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
                    if duty not in under_way:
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
        """scope: is cancelled when the duty is no longer due."""
        with scope:
            await trio.lowlevel.checkpoint()
            progress = self._progress[duty]
            while True:
                try:
                    await self._perform(client, params, duty)
                except (Invalid, Unavailable) as fault:
                    await self._fail(duty, progress, fault)
                except Corrupt:
                    raise
                except Exception:  # boundary: one job's failure must not end the agent
                    log.exception("%s failed", _describe(duty))
                await trio.sleep(progress.rest_s)
                progress.rest_s = min(2 * progress.rest_s, REST_S_MAX)

    async def _fail(
        self, duty: OwnDuty, progress: DutyProgress, fault: Invalid | Unavailable
    ) -> None:
        """Raises Unavailable(`duty_failed`) if another node should get its turn.

        Strangers can order jobs that always fail. So without a bond at stake, each node gets one
        turn, and only while no other bond is at stake.
        """
        self._nonce = None
        # The duty may have ended a moment ago.
        self._watch.hurry()
        await self._looked.wait()
        contact, is_bonded = self._contact, isinstance(duty, BONDED)
        progress.failed_at.add(contact.url)
        may_leave = is_bonded or not self.has_bond_at_stake
        if may_leave and not progress.failed_at.issuperset(contact.urls):
            raise Unavailable("duty_failed", f"{_describe(duty)}: {fault}")
        if is_bonded:
            progress.failed_at.clear()
        if str(fault) != progress.told:
            log.warning("%s: %s; trying again", _describe(duty), fault)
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
                job = self._job_of(duty)
                if job.is_part:
                    self._agent.outcomes.expect(job)
                self.log.note_submitter(duty.job, await self._find_submitter(duty, job))
                order = partial(order_job, duty, job.order)
                inputs = await self._fetch_inputs(client, duty, job.order.inputs)
                if job.order.kind is JobKind.BATCH:
                    self._model = dict(zip(job.order.inputs[1:], inputs[1:], strict=True))
            case ServeDuty():
                return await self._serve(client, duty)
            case SealPartDuty():
                return await self._seal_part(client, params, duty)
            case ShowStateDuty():
                return await self._show_state(client, params, duty)
            case _:
                assert_never(duty)
        await self._submit(client, params, order, inputs)
        if isinstance(duty, JobDuty) and job.order.kind is JobKind.STANDING:
            log.info("%s: sent (the chain's standing work)", _describe(duty))
        elif not (isinstance(duty, JobDuty) and job.is_part):
            log.info("%s: sent", _describe(duty))
        return await self._await_proof(duty)

    async def _seal_part(self, client: Client, params: Params, duty: SealPartDuty) -> None:
        part, agent = duty.part, self._agent
        self.log.note_submitter(part.training, self._training_of(duty).submitter)
        outcome = await agent.trainings.calculate(part, partial(self._download, client))
        seal = part_seal(agent.chain_id, part.training, part.number, agent.address, outcome)
        await self.send(client, params, SealPart(part.training, part.number, seal), is_free=False)
        await self._await_blocks(PART_SHOWN_BLOCKS)
        raise _pending(PART_SHOWN_BLOCKS)

    async def _show_state(self, client: Client, params: Params, duty: ShowStateDuty) -> None:
        """It calculates only if the outcome was lost from the folder."""
        part, trainings = duty.part, self._agent.trainings
        outcome = await trainings.calculate(part, partial(self._download, client))
        state = await trio.to_thread.run_sync(trainings.store.load, outcome.state)
        self.log.record(read_state(part, outcome.state), len(state))
        await self._upload(client, state)
        if await self._is_unrevealed(duty):
            reveal = RevealPart(part.training, part.number, outcome)
            await self.send(client, params, reveal, is_free=False)
            await self._await_blocks(PART_SHOWN_BLOCKS)
            if await self._is_unrevealed(duty):
                raise _pending(PART_SHOWN_BLOCKS)
        await trio.sleep_forever()

    async def _is_unrevealed(self, duty: ShowStateDuty) -> bool:
        await self._watch.trainings.read(duty.part.training)
        return self._training_of(duty).status is TrainingStatus.SEALED

    def _training_of(self, duty: TrainingDuty) -> TrainingJob:
        if (training := self._watch.trainings.records.get(duty.part.training)) is None:
            raise Unavailable("unknown_job", "the seat in the training is gone")
        return training

    def _round_of(self, duty: RoundDuty) -> WatchedRound:
        if (seen := self._watch.rounds.get((duty.task, duty.round))) is None:
            raise Unavailable("unknown_round", "the round is over")
        return seen

    def _job_of(self, duty: JobDuty) -> ComputeJob:
        if (job := self._watch.jobs.get(duty.job)) is None:
            raise Unavailable("unknown_job", "the job is over")
        return job

    async def _find_submitter(self, duty: JobDuty, job: ComputeJob) -> Address | None:
        if job.is_standing:  # The chain gives out this work, and nobody signs it.
            return duty.worker
        with self._contact.patiently():
            return await self._orders.confirm_submitter(duty.job, job.submitter, job.order)

    async def _fetch_inputs(
        self, client: Client, duty: JobDuty, cids: Sequence[Cid]
    ) -> list[bytes]:
        blobs: dict[Cid, bytes] = {}

        async def hold(cid: Cid, bytes_max: int) -> int:
            blobs[cid] = await self._fetch(client, duty, cid, bytes_max)
            return len(blobs[cid])

        await gather_inputs(cids, hold)
        return [blobs[cid] for cid in cids]

    async def _fetch(self, client: Client, duty: OwnDuty, cid: Cid, bytes_max: int) -> bytes:
        held = self._progress[duty].inputs
        if cid in self._model and len(self._model[cid]) <= bytes_max:
            held[cid] = self._model[cid]
        if cid not in held:
            held[cid] = await self._download(client, cid, bytes_max)
        return held[cid]

    async def _download(self, client: Client, cid: Cid, bytes_max: int) -> bytes:
        with self._contact.patiently(FINDING_S, bytes_max):
            return await client.get_blob(cid, bytes_max)

    async def _submit(
        self,
        client: Client,
        params: Params,
        order: Callable[[Terms], WorkRequest],
        inputs: Sequence[bytes],
    ) -> None:
        """Have the work done and signed, upload its blobs, and submit the transaction.

        The nonce is not reserved during the work, because a reveal must not wait for a training.
        """
        asked = order(terms := await self._choose_terms(params))
        answer = self._handlers[type(asked)]
        signed = await answer(asked, inputs)
        for blob in signed.blobs:
            await self._upload(client, blob)

        async def sign(latest: Terms) -> bytes:
            again = signed if latest == terms else await answer(order(latest), inputs)
            raw: bytes = again.answer.raw
            return raw

        await self._send_signed(client, params, sign)

    async def send(self, client: Client, params: Params, action: Action, *, is_free: bool) -> None:
        """Sign and submit an action. Raises as `Agent.sign_offer` and `Client.submit`."""

        async def sign(terms: Terms) -> bytes:
            fee = Amount(0) if is_free else terms.fee
            return self._agent.sign_offer(replace(terms, fee=fee), action).raw

        await self._send_signed(client, params, sign, action)

    async def upload(self, client: Client, blob: bytes, cid: Cid | None = None) -> None:
        """cid: of the blob, if it is known. Raises as `SiteLog` and `Client.put_blob`."""
        self.log.record_blob(blob, cid)
        with self._contact.patiently(size_bytes=len(blob)):
            await client.put_blob(blob)

    def forget_nonce(self) -> None:
        """Read the nonce from the chain next time, because a transaction may have been lost."""
        self._nonce = None

    @property
    def has_bond_at_stake(self) -> bool:
        return any(isinstance(duty, BONDED) for duty in self._progress)

    async def _send_signed(
        self,
        client: Client,
        params: Params,
        sign: Callable[[Terms], Awaitable[bytes]],
        action: Action | None = None,
    ) -> None:
        async with self._signing:
            for left in reversed(range(SIGNINGS_MAX)):
                raw = await sign(terms := await self._choose_terms(params, action))
                self._nonce = terms.nonce + 1
                try:
                    with self._contact.patiently():
                        await client.submit(raw)
                    return
                except (Invalid, Unavailable) as refusal:
                    if not refusal.has(Trait.OUTRUN) or not left:
                        self._nonce = None
                        raise
                self._nonce = max(terms.nonce + 1, await self._prove_nonce())

    async def _choose_terms(self, params: Params, action: Action | None = None) -> Terms:
        """They stay the same for many blocks. So a second attempt, also after a crash, is mostly
        the same transaction, and costs no second fee."""
        nonce = self._nonce
        if nonce is None:
            nonce = await self._prove_nonce()
            nonce = self._nonce = max(nonce, self._nonce or 0)
        height = self._watch.height - self._watch.height % max(1, lifetime(params) // 4)
        return choose_terms(self._agent.chain_id, params, Height(height), nonce, action)

    async def _prove_nonce(self) -> int:
        with self._contact.patiently():
            account = (await self._orders.prove(ACCOUNTS, self._agent.address)).record
        return 0 if account is None else account.nonce

    async def _upload(self, client: Client, blob: bytes) -> None:
        if (cid := cid_of(blob)) not in self._uploaded:
            await self.upload(client, blob)
            self._uploaded.add(cid)

    async def _await_proof(self, duty: RoundDuty | JobDuty) -> None:
        record = self._job_of(duty) if isinstance(duty, JobDuty) else self._round_of(duty).record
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


def _describe(duty: OwnDuty) -> str:
    if isinstance(duty, SealPartDuty | ShowStateDuty):
        return name_part(duty.part)
    if isinstance(duty, JobDuty):
        return f"job {duty.job.hex()[:16]}"
    if isinstance(duty, MaskDuty):
        return f"step {duty.step.name} of round {duty.round} of task {duty.task.hex()[:16]}"
    what = {TrainDuty: "answer for", RevealDuty: "update for", ExamineDuty: "test rows for"}
    return f"{what.get(type(duty), 'blob of')} round {duty.round} of task {duty.task.hex()[:16]}"
