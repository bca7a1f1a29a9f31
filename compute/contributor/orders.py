"""Checks on the chain, with proofs, who has ordered a training, and which test rows are due.

A contributor cannot trust requests. Every member of the Ray cluster can send them, and the home
node may be dishonest. So the contributor compares each request with the record in the state, and
checks the proof of this record.

A committee can certify a false record. So the submitter is known only by its signature.
"""

import logging
from collections import OrderedDict
from dataclasses import dataclass, field, replace
from typing import Any, Final, Protocol

import trio

from compute.contributor.signatures import (
    SignedOrder,
    check_keys_signed,
    check_task_signed,
    check_task_terms,
    fetch_order,
)
from compute.contributor.trust import ChainSource, is_testnet, open_checked, store_trusted
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable, require
from p2p_aios.ledger.compute.records import JOBS, ComputeJob, JobStatus
from p2p_aios.ledger.learning.approvals import TASK_TABLES
from p2p_aios.ledger.learning.budgets import BUDGETS
from p2p_aios.ledger.learning.mask_groups import SHARES, members_of, shares_key
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    ROW_OFFERS,
    TASKS,
    LearningTask,
    RoundPhase,
    RoundSeat,
    round_key,
)
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.table import Table
from p2p_aios.node.work.worker_duties import MaskDuty, find_mask_steps
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.types.action import Action
from p2p_aios.types.activation import Version
from p2p_aios.types.block import Header
from p2p_aios.types.job_work import HandBackJob, RunJob
from p2p_aios.types.learning import SubmitTask, is_plain_training
from p2p_aios.types.learning_work import MaskRound, RevealSlice, TrainRound
from p2p_aios.types.masking import MaskStep, RoundKeys
from p2p_aios.types.proof import StateProof
from p2p_aios.units import Address, Cid, Hash, Height

RETRY_S: Final = 3.0
READ_ONCE_MAX: Final = 256
"""Largest number of orders that are remembered."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class DueSlice:
    """The test rows that an examiner has to reveal for a round."""

    root: Hash
    """Root of the offer."""
    number: int
    """Of the slice in the offer."""
    submitter: Address | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class OrderedRound:
    """What the chain says about a round, and its request does not."""

    submitter: Address | None
    """None if the node lacks the signed task."""
    version: Version
    """Of the chapter `learning`, whose rules the task follows."""
    task: SubmitTask | None = field(default=None, compare=False)
    group: tuple[Address, ...] = field(default=(), compare=False)
    """In a masked round: all who have a seat in the contributor's group."""


@dataclass(frozen=True, slots=True)
class OrderedStep:
    """What the chain says about the contributor's group in a masked round."""

    task: SubmitTask
    base: Cid
    members: tuple[RoundSeat, ...]
    """Those that have keys."""
    posted: dict[Address, bytes]
    """After SHARES: the encrypted shares of those that have committed."""
    version: Version
    """As that of `OrderedRound`."""
    opened: Height

    @property
    def threshold(self) -> int:
        return require(self.task.masking, "the round is masked").threshold

    @property
    def keys(self) -> dict[Address, RoundKeys]:
        return {
            seat.worker: seat.mask.keys for seat in self.members if seat.mask and seat.mask.keys
        }


class Orders(Protocol):
    """Finds the account that has ordered a training, and the test rows that are due.

    Raises Invalid(`order_differs`) if the request differs from the chain, Invalid(`order_unsigned`)
    if the chain differs from the signed order, and Unavailable(`unknown_order`) if the order is not
    on the chain yet.
    """

    async def order_of_round(self, asked: TrainRound) -> OrderedRound: ...

    async def order_of_step(self, asked: MaskRound) -> OrderedStep: ...

    async def check_signed(self, asked: MaskRound, order: OrderedStep) -> None:
        """Raises Invalid(`order_unsigned`) unless the submitter has signed the task, and each
        member its keys."""

    async def spent_privacy(self, worker: Address) -> int:
        """The cost that the chain has recorded for the worker's updates."""

    async def is_own_testnet(self) -> bool:
        """Whether the chain is a testnet, and all nodes that get updates are on this machine."""

    async def submitter_of_job(self, asked: RunJob) -> Address | None: ...

    async def confirm_submitter(self, id: Hash, submitter: Address, spec: Action) -> Address | None:
        """The submitter of a record, if it has signed this order. None if the node lacks the
        transaction, as one does that has begun with a later snapshot."""

    async def assigned_job(self, asked: RunJob | HandBackJob) -> ComputeJob: ...

    async def due_slice(self, asked: RevealSlice) -> DueSlice: ...

    async def is_over(self, asked: TrainRound | RunJob) -> bool:
        """Whether it is proven that the result would come too late."""


@dataclass(frozen=True, slots=True)
class ProvenRecord[Record]:
    """What the latest final state has at a key."""

    record: Record | None
    proof: StateProof
    """It has been checked."""

    @property
    def header(self) -> Header:
        return self.proof.finality.headers[0]


class ProvenOrders:
    """Reads tasks, rounds and jobs from a node, and checks their proofs."""

    def __init__(self, source: ChainSource) -> None:
        self._source = source
        self._client: Client | None = None
        self._turn = trio.Lock()
        self._kept: Trusted | None = None
        self._read: OrderedDict[tuple[bytes, bytes], Any] = OrderedDict()
        """Records that were read once, by table and key."""
        self._signed: OrderedDict[Hash, SignedOrder[Action]] = OrderedDict()

    @property
    def trusted(self) -> Trusted | None:
        """The newest committee that it has checked."""
        return self._kept

    def use(self, client: Client) -> None:
        """Read through this client from now on. It must check proofs."""
        self._client = client

    async def prove[Record](self, table: Table[Record], key: bytes = b"") -> ProvenRecord[Record]:
        """A record with its proof, through the client of `use`. Raises as `Client.record`."""
        client = require(self._client, "a client is in use")

        async def read() -> ProvenRecord[Record]:
            proof = await client.prove_state(table.prefix + key)
            record = await client.record(table, key, proof=proof)
            return ProvenRecord(record, proof)

        try:
            proven = await read()
        except Unavailable as fault:
            if not fault.has(Trait.UNPROVEN):
                raise
            # A later question may have got its answer first.
            proven = await read()
        self._keep(client.trusted)
        return proven

    async def order_of_round(self, asked: TrainRound) -> OrderedRound:
        task = await self.read_once(TASKS, asked.task)
        round_ = await self._record(ROUNDS, round_key(asked.task, asked.round), asked.proof)
        if task is None or round_ is None or round_.phase is not RoundPhase.COMMIT:
            raise _unknown("the round does not accept commitments")
        spec = task.spec
        ordered = (spec.model, spec.plan, spec.update_limit, round_.base, spec.momentum)
        told = (asked.model, asked.plan, asked.update_limit, asked.base, asked.momentum)
        is_specified = asked.specification == spec or (
            asked.specification is None and is_plain_training(spec)
        )
        if ordered != told or not is_specified:
            raise _differs()
        if asked.worker not in [seat.worker for seat in round_.seats]:
            raise _differs()
        if asked.round >= spec.rounds or (asked.round == 0 and asked.base != spec.base):
            raise _differs()
        if spec.masking is not None:
            await check_task_signed(await self.connect(), self._source.chain_id, asked.task, task)
        check_task_terms(spec)
        submitter = await self.confirm_submitter(asked.task, task.submitter, spec)
        groups = {seat.worker: seat.mask.group for seat in round_.seats if seat.mask}
        group = tuple(worker for worker in groups if groups[worker] == groups.get(asked.worker))
        return OrderedRound(submitter, task.version, spec, group)

    async def order_of_step(self, asked: MaskRound) -> OrderedStep:
        """A round waits for nobody whose group is below its threshold."""
        task = await self.read_once(TASKS, asked.task)
        round_ = await self._record(ROUNDS, round_key(asked.task, asked.round), asked.proof)
        duty = MaskDuty(asked.task, asked.round, asked.worker, asked.step)
        if task is None or round_ is None or duty not in find_mask_steps(round_):
            raise _unknown("the round does not wait for this step")
        (group,) = (s.mask.group for s in round_.seats if s.mask and s.worker == asked.worker)
        members, posted = members_of(round_, group), {}
        if asked.step is not MaskStep.SHARES:
            shares = await self._record(SHARES, shares_key(round_, group, MaskStep.SHARES))
            if shares is None:
                raise _unknown("the round is over")
            pairs = zip(members, shares.by_member, strict=True)
            posted = {seat.worker: sealed for seat, sealed in pairs if seat.commitment is not None}
        return OrderedStep(task.spec, round_.base, members, posted, task.version, round_.opened)

    async def check_signed(self, asked: MaskRound, order: OrderedStep) -> None:
        client, chain = await self.connect(), self._source.chain_id
        task = await self.read_once(TASKS, asked.task)
        if task is None or task.spec != order.task:
            raise _differs()
        await check_task_signed(client, chain, asked.task, task)
        await check_keys_signed(client, chain, (asked.task, asked.round), order.keys, order.opened)

    async def spent_privacy(self, worker: Address) -> int:
        recorded = await self._record(BUDGETS, worker)
        return 0 if recorded is None else recorded.spent

    async def is_own_testnet(self) -> bool:
        source = self._source
        return source.is_on_this_machine and await is_testnet(source, await self.connect())

    async def submitter_of_job(self, asked: RunJob) -> Address | None:
        job = await self.assigned_job(asked)
        return await self.confirm_submitter(asked.job, job.submitter, job.order)

    async def confirm_submitter(self, id: Hash, submitter: Address, spec: Action) -> Address | None:
        if (order := self._signed.get(id)) is None:
            try:
                order = await fetch_order(await self.connect(), self._source.chain_id, id, Action)
            except Invalid as fault:
                if fault.has(Trait.ELSEWHERE):
                    return None
                raise
            self._signed[id] = order
            if len(self._signed) > READ_ONCE_MAX:
                self._signed.popitem(last=False)
        order.check_recorded(submitter, spec)
        return order.submitter

    async def assigned_job(self, asked: RunJob | HandBackJob) -> ComputeJob:
        job = await self._record(JOBS, asked.job)
        if job is None or job.status is not JobStatus.ASSIGNED or job.nonce < asked.assignment:
            raise _unknown("the job is not assigned")
        if (job.worker, job.nonce) != (asked.worker, asked.assignment):
            raise _differs()
        ordered = (job.order.kind, job.order.inputs, job.order.arguments)
        if isinstance(asked, RunJob) and ordered != (asked.kind, asked.inputs, asked.arguments):
            raise _differs()
        return job

    async def due_slice(self, asked: RevealSlice) -> DueSlice:
        """The slice for a round. Nobody can change an update for this round any more."""
        round_ = await self._record(ROUNDS, round_key(asked.task, asked.round))
        if round_ is None or round_.phase is not RoundPhase.REVEAL:
            raise _unknown("the round does not accept test rows")
        seat = next((each for each in round_.rows if each.owner == asked.worker), None)
        if seat is None:
            raise _differs()
        offer = await self.read_once(ROW_OFFERS, seat.offer)
        if offer is None:
            raise _differs()
        task = await self.read_once(TASKS, asked.task)
        if task is None or seat.offer not in task.spec.examiners or asked.round >= task.spec.rounds:
            raise _differs()
        submitter = await self.confirm_submitter(asked.task, task.submitter, task.spec)
        return DueSlice(offer.terms.root, seat.slice, submitter)

    async def is_over(self, asked: TrainRound | RunJob) -> bool:
        if isinstance(asked, TrainRound):
            round_ = await self._record(ROUNDS, round_key(asked.task, asked.round))
            return round_ is not None and (
                round_.phase > RoundPhase.COMMIT or round_.step not in (None, MaskStep.KEYS)
            )
        job = await self._record(JOBS, asked.job)
        if job is None or job.nonce < asked.assignment:
            return False
        return job.nonce > asked.assignment or job.status is not JobStatus.ASSIGNED

    async def wait_proven(self) -> None:
        """Wait until the node proves that it has the right chain. It may still be starting.

        Raises Invalid: `chain_differs`, `checkpoint_needed`, or the codes of a wrong proof. Raises
        Unavailable(`height_pruned`) if the node no longer has the committees after the trusted one.
        """
        told = ""
        while True:
            try:
                await self._record(CHAIN, b"")
                return
            except AiosError as error:
                # A chain without blocks cannot prove anything yet.
                is_passing = isinstance(error, Unavailable) or error.has(Trait.EARLY)
                if not is_passing or error.has(Trait.GONE):
                    raise
                if str(error) != told:
                    log.warning("the chain cannot be read yet: %s", error)
                told = str(error)
            await trio.sleep(RETRY_S)

    async def aclose(self) -> None:
        if self._client is not None:
            await self._client.aclose()

    async def read_once[Record](self, table: Table[Record], key: bytes) -> Record | None:
        """A proven record, where only what never changes is needed: what somebody has ordered."""
        place = (table.prefix, key)
        if place not in self._read:
            record: Any = await self._record(table, key)
            if record is None:
                return None
            is_new = isinstance(record, LearningTask) and record.version >= 3
            if is_new and (named := await self._record(TASK_TABLES, key)):
                record = replace(record, spec=replace(record.spec, table=named.name))
            self._read[place] = record
            if len(self._read) > READ_ONCE_MAX:
                self._read.popitem(last=False)
        found: Record = self._read[place]
        return found

    async def connect(self) -> Client:
        async with self._turn:
            self._client = self._client or await open_checked(self._source)
            return self._client

    async def _record[Record](
        self, table: Table[Record], key: bytes, proof: StateProof | None = None
    ) -> Record | None:
        async with self._turn:
            if self._client is None:
                self._client = await open_checked(self._source)
            try:
                record = await self._client.record(table, key, proof=proof)
            except Unavailable:
                if proof is None:
                    raise
                # Another proof was newer. An old one could repeat an order.
                record = await self._client.record(table, key)
            self._keep(self._client.trusted)
        return record

    def _keep(self, trusted: Trusted | None) -> None:
        if trusted is None or trusted == self._kept:
            return
        store_trusted(self._source, trusted)
        self._kept = trusted


def _unknown(what: str) -> Unavailable:
    return Unavailable("unknown_order", f"{what}, as far as this contributor can check")


def _differs() -> Invalid:
    return Invalid("order_differs", "the request differs from the order on the chain")
