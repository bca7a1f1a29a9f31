"""The contributor agent: holds the key and the data, outside Ray, and signs what it did itself.

Any member of a Ray cluster can run code on every other, so neither key nor data may live there: a
Ray actor on the contributor's machine only passes frames on (`compute.contributor.agent_socket`).

What it answers is in `compute.contributor.requests`: one handler for each request. A handler signs
only actions about work that it did itself, with `Agent.sign`: for its own chain, within the owner's
fee limit. The agent also signs its own registration.

It trains only what the chain says was ordered, by an account that the owner allows, on a base that
singles out no rows (`orders`, `consent` and `exposure`). What a request claims proves nothing. A
request that was refused is refused again without another try: a second try might succeed by chance,
and so tell something about the data.

Work waits for its turn, but signing finished work does not. So the node may ask again on other
terms, and a reveal is in time while another round is trained.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final, TypeVar

import trio

from compute.contributor.approval.desk import RequestDesk
from compute.contributor.approval.request import UsedData
from compute.contributor.approval.task_gate import TaskGate
from compute.contributor.batches.kept_outputs import KeptOutputs
from compute.contributor.batches.outcomes import PartOutcomes
from compute.contributor.data.origin import DataOrigin, find_table
from compute.contributor.log.store import SiteLog
from compute.contributor.orders import Orders
from compute.contributor.outbox import storing
from compute.contributor.pool.process import BatchConsent, WorkPool
from compute.contributor.studies.consent import StudyConsent
from compute.contributor.training_table import TrainingTable
from compute.contributor.trainings.parts import TrainingParts
from compute.models.local_data import LocalData
from compute.models.overtime import stopping_when
from compute.privacy.accounts import ACCOUNTS, find_accounts, name_place, open_account, sum_accounts
from compute.privacy.budget import PrivacyCharge
from compute.privacy.consent import Consent
from compute.training.trainer import RowSource
from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.objects.part_keys import PartKey, unwrap_part_key
from p2p_aios.types.action import Action
from p2p_aios.types.compute import JobKind, JobKinds, RegisterWorker, Submitters
from p2p_aios.types.engines import EnginePart, ListedEngines
from p2p_aios.types.gateway import Answered, Signed, Terms, WorkRequest
from p2p_aios.types.job_work import RunJob
from p2p_aios.types.learning_work import TrainRound
from p2p_aios.types.privacy import UNBOUNDED, BudgetStatement, add_costs
from p2p_aios.types.protection import Protection
from p2p_aios.types.sites import DEFAULT_TABLE
from p2p_aios.types.transaction import TransactionBody, sign_transaction
from p2p_aios.units import Address, Amount, Cid, Hash, Height, PublicKey

REFUSED_MAX: Final = 1024
"""Refusals kept; those of rounds and jobs long over go first."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Policy:
    """What the contributor's owner allows."""

    chain_id: Hash
    """The only chain whose transactions are signed."""
    fee_max: Amount
    """Highest fee of one transaction."""
    kinds: JobKinds
    """Job kinds that may run; training rounds need TRAIN."""
    consent: Consent = field(default_factory=Consent)
    """Whom the data may serve, and how."""
    studies: StudyConsent = field(default_factory=StudyConsent)
    needs_approval: bool = False
    """Whether each task and study waits for the owner's approval, or for a standing rule."""
    batches: BatchConsent | None = None
    """For the kind BATCH. By default, it runs only models without a pretrained base."""
    accounts: Path | None = None
    """The file of privacy accounts, in place of the user's."""
    turn: trio.CapacityLimiter | None = None
    """The one thread for studies, if the sites of a process share it."""


class Agent:
    """One contributor's key, data and rules, as the handlers of requests use them."""

    def __init__(
        self,
        key: KeyPair,
        policy: Policy,
        data: LocalData | RowSource | None,
        folder: Path,
        orders: Orders | None,
        origins: Sequence[DataOrigin] = (),
    ) -> None:
        """`data`: None if it comes later (`receive`). `orders`: finds who ordered the work;
        None believes whoever asks, and is only for a cluster that belongs to the owner.
        `origins`: its tables, of which `data` is the first.

        Raises as `PrivacyBudget`, `RequestDesk.keep_required` and `receive`."""
        self._key = key
        self._policy = policy
        self.orders = orders
        self.folder = folder
        self.pool = WorkPool(policy.batches or BatchConsent(), folder)
        self.trainings = TrainingParts(self.pool)
        self.outcomes = PartOutcomes(key.address)
        self.outputs = KeptOutputs(folder)
        self.log = SiteLog(folder, key.address)
        self.desk, consent = RequestDesk(folder), policy.consent
        if policy.kinds or policy.studies.kinds:
            self.desk.keep_required(policy.needs_approval)
        self.gate = TaskGate(folder) if policy.needs_approval else None
        if policy.needs_approval and not consent.partners:
            # An approval confirms all the sites that its task names.
            consent = replace(consent, partners=None)
        self.consent = consent
        path = folder / ACCOUNTS.name
        if JobKind.TRAIN in policy.kinds:
            path = policy.accounts or find_accounts(folder)
        self._accounts, self._origins = path, origins
        names = [origin.name for origin in origins] or [DEFAULT_TABLE]
        self.tables = {name: TrainingTable(name, consent, path, folder) for name in names}
        self.budget, self.trainer = self.table().budget, self.table().trainer
        """Of the first table. This budget pays the charges of all, which name their accounts."""
        self._settled_with_limit: bool | None = None
        # One computation at a time: the machine's cores belong to its owner. It also makes a single
        # writer of each store, so that a round has one commitment.
        self._turn = trio.CapacityLimiter(1)
        self._refused: OrderedDict[Any, Invalid] = OrderedDict()
        if data is not None:
            self.receive(data)

    @property
    def chain_id(self) -> Hash:
        return self._policy.chain_id

    @property
    def address(self) -> Address:
        return self._key.address

    @property
    def public_key(self) -> PublicKey:
        return self._key.public_key

    @property
    def kinds(self) -> JobKinds:
        """What its owner lets it run."""
        return self._policy.kinds

    @cached_property
    def engines(self) -> ListedEngines:
        """What its program can run. Finding them reads the metadata of every installed package."""
        from compute.engines import list_engines

        return list_engines()

    @property
    def submitters(self) -> Submitters:
        """Whom its owner lets the data serve, as the chain is told."""
        consent = self._policy.consent
        asks_owner = self.gate is not None and self.gate.is_private and not consent.submitters
        return None if consent.is_any_task or asks_owner else tuple(sorted(consent.submitters))

    @property
    def protection(self) -> Protection:
        """The least with which its owner lets it train."""
        return self._policy.consent.protection

    def receive(self, data: LocalData | RowSource) -> None:
        """Raises as `PrivacyBudget.belong_to`."""
        if JobKind.TRAIN in self.kinds:
            self.table().receive(data)

    def table(self, name: str = "") -> TrainingTable:
        """Raises as `find_table`."""
        return find_table(self.tables, name)

    async def open_table(self, name: str = "") -> TrainingTable:
        """Ready for a training. Raises as `table`, `TrainingTable.read` and `settle_budget`."""
        if (table := self.table(name)).unread is not None:
            await self._in_thread(partial(table.read, self._key))
        await self.settle_budget()
        return table

    async def used_data(self, name: str, features: bytes | None) -> UsedData:
        """What a task would use now. While the file stays the same, it is not read again.

        Raises as `open_table`, and as `used` and `use_rows` of the table."""
        table = await self.open_table(name)
        await self._in_thread(table.read_again)
        return await trio.to_thread.run_sync(table.used, features)

    def state_budget(self, charge: PrivacyCharge) -> BudgetStatement:
        """The chain adds up the rounds of all tables, and no limit holds for that sum."""
        stated = self.budget.statement_after(charge)
        return stated if list(self.tables) == [DEFAULT_TABLE] else replace(stated, limit=None)

    async def settle_budget(self) -> None:
        """Before a training: what the chain means for the budget. It looks once for each start, and
        again when the data gets a limit.

        Its record survives the loss of files. Raises as `Orders`.
        """
        orders, budgets = self.orders, [table.budget for table in self.tables.values()]
        has_limit = any(budget.limit is not None for budget in budgets)
        if orders is None or self._settled_with_limit == has_limit:
            return
        recorded = await orders.spent_privacy(self.address) if has_limit else 0
        if recorded == UNBOUNDED or not self.protection.noise:
            is_trial = await orders.is_own_testnet()
            for budget in budgets:
                budget.is_trial = is_trial
        recorded = 0 if self.budget.is_trial and recorded == UNBOUNDED else recorded
        if list(self.tables) == [DEFAULT_TABLE]:
            self.budget.floor = recorded
        else:
            await self._in_thread(partial(self._restore_accounts, recorded))
        self._settled_with_limit = has_limit

    @storing()
    def _restore_accounts(self, recorded: int) -> None:
        """What no account explains was lost with their file. Any table may have spent it."""
        if (lost := recorded - sum_accounts(self._accounts)) > 0:
            for names in {name_place(origin.place) for origin in self._origins}:
                with open_account(self._accounts, names) as account:
                    account.cost = add_costs(account.cost, lost)

    def admit(self, worker: Address, terms: Terms, kind: JobKind | None) -> None:
        """Whether its owner lets it do this, before any work. kind: None for revealing test rows,
        which the owner has allowed by offering them.

        Raises Invalid: `wrong_worker`, `wrong_chain`, `fee_over_limit`, `kind_not_allowed`.
        """
        if worker != self.address:
            raise Invalid(
                "wrong_worker",
                f"asked for {format_address(worker)}, this is {format_address(self.address)}",
            )
        self._check_terms(terms)
        if kind is not None and kind not in self._policy.kinds:
            raise Invalid("kind_not_allowed", f"this contributor runs no {kind.name.lower()} jobs")

    def proven_orders(self) -> Orders:
        """Masks rest on what the chain says. Raises Invalid(`order_unproven`)."""
        if self.orders is None:
            raise Invalid("order_unproven", "this contributor does not check the chain")
        return self.orders

    def check_submitter(self, submitter: Address | None, *, is_task: bool) -> None:
        """Check that the data may serve the account that has signed an order. None: it is unknown.

        Raises Invalid(`submitter_not_allowed`) and Unavailable(`unknown_order`).
        """
        if is_task and self.submitters is None:
            return
        if submitter is None:
            why = "the node lacks the signed order; use one that has the block of its submission"
            raise Unavailable("unknown_order", why)
        self.consent.check_submitter(self.address, submitter, is_task=is_task)

    def may_release(self, work: Hash) -> bool:
        """A decision also holds after the approvals were switched off."""
        filed = self.desk.latest(work)
        if self.gate is None and not (filed and filed.decisions):
            return True
        return self.desk.may_release(work)

    def check_release(self, work: Hash) -> None:
        """Before anything of a task leaves. Raises Invalid(`task_not_approved`)."""
        if not self.may_release(work):
            raise Invalid("task_not_approved", "it is not approved, or the approval was withdrawn")

    async def in_turn(self, asked: TrainRound | RunJob, work: Callable[[], T]) -> T:
        """Do it in a thread, once no other work runs.

        The work goes on if this call is cancelled, so that the next request finds its result. A
        training stops when its round or job is over.
        """
        with self.until_over(asked):
            return await self._in_thread(work)

    def until_over(self, asked: TrainRound | RunJob) -> AbstractContextManager[None]:
        """Threads that start in this block stop when the chain no longer takes their result."""

        async def is_over() -> bool:
            return self.orders is not None and await self.orders.is_over(asked)

        return stopping_when(is_over)

    async def _in_thread(self, work: Callable[[], T]) -> T:
        return await trio.to_thread.run_sync(
            work,
            limiter=self._turn,
            abandon_on_cancel=True,  # type: ignore[call-arg]  # trio-typing's stubs lag behind
        )

    def once(self, asked: WorkRequest, work: Callable[[], T]) -> T:
        """Do it, or refuse it as before."""
        refused = without_terms(asked)
        if refused in self._refused:
            raise self._refused[refused].again()
        try:
            return work()
        except Invalid as error:
            self._refused[refused] = error.again()
            if len(self._refused) > REFUSED_MAX:
                self._refused.popitem(last=False)
            raise

    def sign(self, terms: Terms, action: Action, *blobs: bytes) -> Answered[Signed]:
        """The transaction with `action`, on terms that were admitted, and the blobs it names.

        They are in the log when this returns. Raises as `SiteLog`.
        """
        body = TransactionBody(
            chain_id=self.chain_id,
            sender=self._key.public_key,
            nonce=terms.nonce,
            fee=terms.fee,
            expires=terms.expires,
            action=action,
        )
        self.log.record_signed(signed := sign_transaction(self._key, body), blobs)
        return Answered(Signed(signed.raw), blobs)

    def offer(self, home: Address, capacity: int, bond: Amount, speed: int = 0) -> RegisterWorker:
        """What it offers within its owner's limits."""
        return RegisterWorker(home, capacity, self.kinds, bond, self.submitters, speed)

    def sign_offer(self, terms: Terms, offer: Action) -> Signed:
        """For its own process alone: whoever reaches the socket must not lead the contributor to
        another home. Raises Invalid: `wrong_chain`, `fee_over_limit`.
        """
        self._check_terms(terms)
        return self.sign(terms, offer).answer

    def unwrap_part_key(self, buyer: Address, part: EnginePart) -> PartKey:
        """Open the key of a part, for its own process alone. Raises Invalid(`part_locked`)."""
        return unwrap_part_key(self.chain_id, buyer, part, self._key)

    def _check_terms(self, terms: Terms) -> None:
        if terms.chain_id != self._policy.chain_id:
            raise Invalid("wrong_chain", "this contributor signs for another chain only")
        if terms.fee > self._policy.fee_max:
            raise Invalid(
                "fee_over_limit", f"a fee of {terms.fee} units; the limit is {self._policy.fee_max}"
            )


def without_terms[T](asked: T) -> T:
    """What makes a request this work, whatever the transaction that pays for it."""
    request: Any = asked
    terms = Terms(request.terms.chain_id, 0, Amount(0), Height(0))
    same: T = replace(request, terms=terms)
    return same


def check_blobs(cids: Sequence[Cid], blobs: Sequence[bytes]) -> None:
    """Raises Invalid(`blob_mismatch`) where these are not the blobs that `cids` name."""
    if len(cids) != len(blobs):
        raise Invalid("blob_mismatch", f"{len(blobs)} blobs came with {len(cids)} names")
    for cid, blob in zip(cids, blobs, strict=True):
        if not matches(cid, blob):
            raise Invalid("blob_mismatch", f"the bytes given for {format_cid(cid)} are others")
