"""What must hold in every world, judged by what has truly happened on the chain.

1. No part is paid twice.
2. The cost stays within the bound, and equals what is reported.
3. Paid rows are returned, and a row that was found wrong never is.
4. A caught cheat is accused in time, and an honest worker never.
5. The job ends once the faults do.

Each check states its true exceptions.
"""

from collections import defaultdict
from collections.abc import Sequence
from itertools import pairwise

from compute.sdk.buying.core.messages import Checked
from compute.sdk.buying.core.records import PutOutput, Write
from compute.sdk.buying.core.state import Buyer
from compute.sdk.buying.prices import count_spent
from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.compute.confidential.records import check_of
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.compute.trainings.records import PASSED_PARTS, TRAININGS, part_key
from p2p_aios.ledger.execute import BuiltBlock
from p2p_aios.ledger.money.accounts import account_of
from p2p_aios.types.audit import WorkerStruck
from p2p_aios.types.compute import JobDelivered, JobSettled
from p2p_aios.types.confidential import NOT_CHECKED, CheckStage, DisputePart, PartDisputed, PayParts
from p2p_aios.types.event import Event
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import ZERO_HASH, Address, Hash
from tests.sim.buyer import toy
from tests.sim.buyer.chain import BUYER, CHECK_BLOCKS, FUNDS, LIFETIME_BLOCKS
from tests.sim.buyer.conditions import Kind
from tests.sim.buyer.job import Job
from tests.sim.buyer.network import Delivery, Network
from tests.sim.buyer.trace import describe

ENDING_BLOCKS = 300
"""After the last fault, the job has so long to end."""
QUIET_BLOCKS = 2 * LIFETIME_BLOCKS
"""No buyer can keep a deadline while it is away, crashes or has no node. It must keep it if it gets
so many blocks in a row without that: in the second half of its time, or after it has caught a lie.
A transaction from before may take half of them to expire."""


class Violation(AssertionError):
    def __init__(self, invariant: str, *things: object) -> None:
        super().__init__(f"{invariant}: {' '.join(map(describe, things))}")
        self.invariant = invariant


class Invariants:
    def __init__(self, network: Network, job: Job) -> None:
        self.network, self.job = network, job
        self._delivered: dict[Hash, Delivery] = {}
        """The last delivery of each job."""
        self._fetched: set[Hash] = set()
        self._paid: defaultdict[int, list[Delivery]] = defaultdict(list)
        self._lost: set[Hash] = set()
        """The jobs that were paid before the buyer had their outputs, which nodes then delete."""
        self._paying: set[Hash] = set()
        self._refuted: set[Hash] = set()
        """The jobs whose results the buyer has found wrong."""
        self._accusable: dict[Hash, int] = {}
        """When it has, for those that were open then, and that it had not begun to pay."""
        self._struck: set[Address] = set()
        self._accused: set[Address] = set()
        network.listeners.append(self._follow)

    @property
    def spent(self) -> int:
        return FUNDS - account_of(self.network.chain.state, BUYER.address).balance

    def after_store(self, buyer: Buyer, writes: Sequence[Write]) -> None:
        self._fetched.update(write.job for write in writes if isinstance(write, PutOutput))
        stored = count_spent(self.job.journal.cost())
        if not buyer.trials and buyer.book.spent != stored:
            raise Violation("cost", "the core counts", buyer.book.spent, "but has stored", stored)

    def note_check(self, checked: Checked, vouching: set[Hash]) -> None:
        """A finding counts once its step is stored. One that dies with the process does not.

        vouching: the job whose results the journal had, if any.
        """
        state, number = self.network.chain.state, checked.check.number
        wrong = checked.wrong.keys() - {ZERO_HASH}
        if ZERO_HASH in checked.wrong:
            wrong |= vouching
        for job in wrong:
            self._refuted.add(job)
            if check_of(state, job) is not None and job not in self._paying:
                self._accusable.setdefault(job, self.network.height)
        self._require_no_refuted_row(number)

    def before_submit(self, transaction: CheckedTransaction) -> None:
        action = transaction.body.action
        if isinstance(action, PayParts):
            self._paying.update(action.jobs)
        if not (isinstance(action, DisputePart) and action.accusation):
            return
        if not self.network.conditions.may_dispute:
            raise Violation("accusation", "--no-dispute forbids to accuse", action.job)
        delivery = self._delivered[action.job]
        if not delivery.is_wrong_at(action.accusation.row):
            raise Violation("accusation", delivery.worker, "is accused of a right row", action.job)

    def require_progress(self) -> None:
        network = self.network
        calm_height = max([network.conditions.calm_height, *network.hindered])
        if network.height > calm_height + ENDING_BLOCKS:
            raise Violation("ending", "the job has not ended, long after the last fault")

    def after_run(self) -> None:
        """The rows in the journal may be written at any time, so this holds after every run."""
        for number in range(len(self.job.journal.parts)):
            self._require_no_refuted_row(number)

    def at_end(self, *, is_complete: bool) -> None:
        """is_complete: the job has succeeded. Else it is cancelled, and its orders have ended."""
        job = self.job
        if job.report_cost() != self.spent or job.journal.cost().locked:
            raise Violation("cost", job.journal.cost(), "is reported, but it was", self.spent)
        if job.kind is Kind.PUBLIC_TRAINING:
            return self._require_passed_states() if is_complete else None
        for number, part in enumerate(job.journal.parts):
            is_due = is_complete and not job.kind.is_training
            if not part.is_fetched and (is_due or self._list_usable(number)):
                raise Violation("rows", "part", number, "is paid, but has no results")
        if is_complete and job.kind.is_training:
            self._require_last_states()

    def _follow(self, _block: BuiltBlock, events: list[Event]) -> None:
        network = self.network
        for event in events:
            if isinstance(event, JobDelivered):
                self._delivered[event.job] = network.deliveries[event.output]
            elif isinstance(event, PartDisputed) and event.stage is CheckStage.ACCUSED:
                self._accused.add(event.worker)
            elif isinstance(event, WorkerStruck):
                self._struck.add(event.worker)
            elif isinstance(event, JobSettled):
                self._note_payment(self._delivered[event.job])
        spent, bound = self.spent, self.job.max_cost
        if bound is not None and spent > bound:
            raise Violation("bound", spent, "is spent, but the bound is", bound)
        if spent > self.job.report_cost():
            raise Violation("cost", spent, "is spent, but the journal has", self.job.journal.cost())

    def _note_payment(self, delivery: Delivery) -> None:
        job, number, height = delivery.job, delivery.number, self.network.height
        caught_height = self._accusable.get(job)
        if delivery.worker in self._accused or not self.network.conditions.may_dispute:
            caught_height = None
        if self.network.chain.state.require(JOBS, job).code == NOT_CHECKED:
            if self._had_quiet(min(caught_height or height, height - CHECK_BLOCKS // 2)):
                raise Violation("accusation", "the time to dispute", job, "has passed unused")
            if job not in self._fetched:
                self._lost.add(job)
        elif caught_height is not None:
            raise Violation("accusation", delivery.worker, "was caught, but is paid for", job)
        self._paid[number].append(delivery)
        if len(usable := self._list_usable(number)) > self.network.conditions.copies:
            raise Violation("paid twice", "part", number, [it.job for it in usable])

    def _had_quiet(self, since: int) -> bool:
        """Tell whether the buyer has had `QUIET_BLOCKS` in a row since this height."""
        now = self.network.height
        marks = sorted({since, now, *(it for it in self.network.hindered if since < it < now)})
        return any(later - earlier > QUIET_BLOCKS for earlier, later in pairwise(marks))

    def _list_usable(self, number: int) -> list[Delivery]:
        """List the paid outputs of a part that the buyer had no reason to replace.

        The reasons are that an output is lost or wrong, or that its worker was caught lying.
        """
        liars = self._list_caught() | self._struck
        return [
            it
            for it in self._paid[number]
            if it.is_right and it.worker not in liars
            if it.reaches_buyer and it.job not in self._lost
        ]

    def _require_no_refuted_row(self, number: int) -> None:
        """False results may stay only if no check has refuted them, or anything of their worker."""
        job, journal = self.job, self.job.journal
        if job.kind is Kind.PUBLIC_TRAINING or not journal.parts[number].is_fetched:
            return
        stored, caught = journal.read("results", number), self._list_caught()
        for delivery in self.network.deliveries.values():
            if delivery.number != number or delivery.results is None:
                continue
            forms = delivery.results, delivery.output, cid_of(delivery.results)
            if stored in forms and (delivery.is_right or delivery.worker not in caught):
                return
        raise Violation("rows", "part", number, "has results that were found wrong:", stored)

    def _list_caught(self) -> set[Address]:
        caught = {self._delivered[job].worker for job in self._refuted}
        return caught.union(*(part.struck for part in self.job.journal.parts))

    def _require_last_states(self) -> None:
        course = self.job.read_course()
        for trial, passed in enumerate(course.passed):
            state = self.job.journal.load_blob(course.states[passed[-1]]) if passed else b""
            if not (state and toy.is_last(state)) or toy.is_failure(state):
                raise Violation("rows", "trial", trial, "ends with the state", state)

    def _require_passed_states(self) -> None:
        state, journal = self.network.chain.state, self.job.journal
        for entry in journal.parts:
            for part in range(state.require(TRAININGS, entry.job).part):
                cid = state.require(PASSED_PARTS, part_key(entry.job, part)).state
                if not journal.load_blob(cid):
                    raise Violation("rows", "the journal lacks state", part, "of", entry.job)
