"""A planned training that is bought in confidence: its journal, its quote, and its run."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from compute.fitting.api import FitPlan, read_state
from compute.fitting.confidential import RECIPE_BYTES_MAX
from compute.sdk.buying.confidential import secrecy
from compute.sdk.buying.confidential.book import Judgement, OrderBook, OrderEnd
from compute.sdk.buying.confidential.course import TrainingCourse, begin_course
from compute.sdk.buying.confidential.terms import Confidentiality, PartDispute
from compute.sdk.buying.confidential.trials import ConfidentialTrials
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.offers import find_takers
from compute.sdk.buying.orders import ANY_ROWS, name_public
from compute.sdk.buying.pacing import describe_bytes
from compute.sdk.buying.prices import (
    BatchTerms,
    OnOrder,
    approve_all,
    bound_cost,
    count_spent,
    read_bound,
    read_tariff,
    require_funds,
    require_within,
)
from compute.sdk.buying.trial_prices import TrainingQuote, TrainingTerms, describe_narrow_draw
from compute.sdk.buying.trials import describe_part, name_trial
from compute.sdk.buying.versions import has_ended
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.sdk.chapters import require_chapter
from p2p_aios.sdk.client import Client
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.types.trainings import TRAINING_SEATS
from p2p_aios.types.transit import HELD_BYTES_MAX
from p2p_aios.units import Address, Amount, Cid, Hash


@dataclass(frozen=True, slots=True)
class BoughtStates:
    """What all runs of a confidential training have come to."""

    states: list[list[Cid]]
    """Of each trial, after each part."""
    load: Callable[[Cid], bytes]
    ids: tuple[Hash, ...]
    checked_parts: int
    workers: tuple[Address, ...]
    liars: tuple[Address, ...]
    disputes: tuple[PartDispute, ...]


class ConfidentialTraining:
    def __init__(self, plan: FitPlan, journal: PartJournal, warn: Callable[[str], None]) -> None:
        self._plan, self._on_disk, self._warn = plan, journal, warn
        self.journal = journal
        """A draft, until `run` begins a new training on disk."""
        self._new_key = JobKey.generate()
        self._payments: dict[int, Amount] = {}
        self._course: TrainingCourse | None = None

    @property
    def has_passed(self) -> bool:
        return self._course is not None and all(it is None for it in self._course.current)

    async def quote(
        self, client: Client, account: Address, terms: TrainingTerms, *, price_only: bool
    ) -> TrainingQuote:
        """Fix the price of a part, and add up those left. Raises as `FileTraining.quote`."""
        await require_chapter(client, "compute", 5, "a confidential training")
        self._choose_journal((await client.chain())[0], account, terms)
        self._payments = {}
        orders = await self._open_orders(client, terms, self._warn)
        await orders.collect()
        course, unordered, payment, fees = orders.course, 0, 0, 0
        due = {trial: it for trial, it in enumerate(course.current) if it is not None}
        workers = await orders.find_workers(0, account) if due else []
        for trial, number in due.items():
            later = course.count_parts(trial) - len(course.passed[trial]) - 1
            count = orders.count_unordered(number) + TRAINING_SEATS * later
            order = orders.write_order(number, ANY_ROWS, workers)
            unordered += later + bool(orders.count_unordered(number))
            payment += count * order.payment
            fees += count * orders.highest_fee(order)
            if not orders.choices.workers:
                self._warn(describe_narrow_draw(workers, order.payment))
        fees += await orders.read_later_fees()
        spent = count_spent(self.journal.cost())
        if not price_only:
            require_within(terms.max_cost, spent, payment + fees if payment else 0, "the training")
            await require_funds(client, account, payment + fees, "training")
        if due:
            await _require_room(orders)
        is_private = (await client.read(list_members, NoParameters())).is_private
        return TrainingQuote(
            trainings=_list_ids(course),
            parts=sum(map(course.count_parts, range(len(course.trials)))),
            unordered_parts=unordered,
            workers=min(
                (len(find_takers(workers, it)) for it in self._payments.values()), default=0
            ),
            payment=Amount(payment),
            fees=Amount(fees),
            spent=spent,
            is_private=is_private,
            upload_bytes=sum(map(len, course.blobs)) if due else 0,
            checked_share=orders.choices.part_share,
            readers=_describe_readers(
                orders, is_trusting=not client.trusted, is_private=is_private
            ),
        )

    async def run(
        self,
        client: Client,
        key: KeyPair,
        terms: TrainingTerms,
        on_progress: ProgressListener,
        approve: OnOrder,
    ) -> BoughtStates:
        """Buy what the last `quote` has priced. Raises as `ConfidentialOrders.run`."""
        journal = self._on_disk
        if self.journal is not journal:
            self._begin(journal, Hash(self.journal.read("fact", "identity")), terms)
            for cid, blob in self._plan.blobs.items():
                journal.keep_blob(cid, blob)
            self.journal = journal
        secrecy.note_secrecy(
            journal, require(secrecy.read_job_key(journal), "begun"), _chosen(terms)
        )
        for ending in ("written", "cancelled"):
            journal.drop_fact(ending)
        teller = _ProgressTeller(on_progress)
        orders = await self._open_orders(client, terms, teller.tell_note)
        within = bound_cost(journal, BatchTerms(max_cost=terms.max_cost), approve)
        await orders.run(key, lambda *_: teller.tell_parts(orders.course, orders.book), within)
        teller.tell_parts(orders.course, orders.book)
        journal.note_fact("written", b"1")
        return _summarize(orders.course, orders.book, self._plan.trials[0].recipe.rows.total)

    def _choose_journal(self, chain: Hash, account: Address, terms: TrainingTerms) -> None:
        """Go on with the training on disk, or plan this one in a draft.

        Raises Invalid: `confidentiality_differs`, `training_differs`.
        """
        journal, choices = self._on_disk, _chosen(terms)
        works = b"".join(schema.encode(trial.work) for trial in self._plan.trials)
        plain = sha256(chain + account + terms.attempt.to_bytes(8) + works)
        if (key := secrecy.read_job_key(journal)) and journal.has_orders:
            secrecy.require_same_secrecy(journal, choices)
            if journal.read("fact", "identity") == key.identify(plain):
                self.journal = journal
                for note in secrecy.describe_change(journal, choices):
                    self._warn(note)
                return
            if not has_ended(journal):
                raise Invalid(
                    "training_differs",
                    "the unfinished training for this output has other rows, other options, "
                    "another key or another chain; restore them, or end it with `aios job cancel`",
                )
        elif journal.has_orders:
            self._warn("the rows that the earlier training for this output has sent stay public")
        self.journal = journal.make_draft()
        self._begin(self.journal, self._new_key.identify(plain), terms)

    def _begin(self, journal: PartJournal, identity: Hash, terms: TrainingTerms) -> None:
        begin_course(journal, identity, self._plan)
        secrecy.note_secrecy(journal, self._new_key, _chosen(terms))

    async def _open_orders(
        self, client: Client, terms: TrainingTerms, tell: Callable[[str], None]
    ) -> ConfidentialTrials:
        choices = _chosen(terms).for_training()
        own = BatchTerms(terms.price, None, terms.window_blocks, terms.max_cost, choices)
        self._course = course = TrainingCourse(self.journal, self._plan)
        tariff = await read_tariff(client)
        return ConfidentialTrials(client, tariff, course, self.journal, own, tell, self._payments)


async def wind_up(
    client: Client, key: KeyPair, journal: PartJournal, tell: Callable[[str], None]
) -> None:
    """Check and settle the open parts of a cancelled training. Raises as `ConfidentialOrders`."""
    choices = require(secrecy.read_choices(journal), "it is confidential").for_training()
    terms = BatchTerms(max_cost=read_bound(journal), confidential=choices)
    course, tariff = TrainingCourse(journal, None), await read_tariff(client)
    orders = ConfidentialTrials(client, tariff, course, journal, terms, tell)
    await orders.wind_up(key, bound_cost(journal, terms, approve_all))
    journal.note_fact("cancelled", b"1")


class _ProgressTeller:
    """Turns what a run has done into the events of a training."""

    def __init__(self, on_progress: ProgressListener) -> None:
        self._on_progress = on_progress
        self._notes: set[str] = set()
        self._ordered: set[int] = set()
        self._passed: set[tuple[int, Cid]] = set()
        self._seen: dict[int, list[int]] = {}

    def tell_note(self, text: str) -> None:
        if text not in self._notes:
            self._notes.add(text)
            self._on_progress(ProgressEvent("note", text))

    def tell_parts(self, course: TrainingCourse, book: OrderBook) -> None:
        trials = range(len(course.trials))
        for trial, passed in enumerate(course.passed):
            if trial not in self._ordered and book.of_part(trial):
                self._ordered.add(trial)
                text = f"ordered as {course.id_of(trial).hex()}"
                self._tell(course, trial, ProgressEvent("ordered", text))
            if self._seen.get(trial) is passed:
                continue
            self._seen[trial] = passed
            done, total = sum(map(len, course.passed)), sum(map(course.count_parts, trials))
            for part, number in enumerate(passed, 1):
                cid = require(course.state_after(number), "it has passed")
                if (number, cid) not in self._passed:
                    self._passed.add((number, cid))
                    state, parts = read_state(course.load(cid)), course.count_parts(trial)
                    self._tell(course, trial, describe_part(state, cid, part, parts, done, total))

    def _tell(self, course: TrainingCourse, trial: int, event: ProgressEvent) -> None:
        self._on_progress(name_trial(event, trial, len(course.trials), course.id_of(trial)))


def _chosen(terms: TrainingTerms) -> Confidentiality:
    """Without `twice`, which changes nothing here, so that no later run must repeat it."""
    return replace(require(terms.confidential, "the training is confidential"), twice=False)


def _list_ids(course: TrainingCourse) -> tuple[Hash, ...]:
    return tuple(map(course.id_of, range(len(course.trials))))


async def _require_room(orders: ConfidentialTrials) -> None:
    """The node must hold the rows and one state together. Raises Invalid(`job_too_large`)."""
    trials = orders.course.trials
    state = max((trial.checkpoint_bytes for trial in trials if trial.work.parts > 1), default=0)
    if (size := sum(map(len, orders.model.blobs)) + state) > HELD_BYTES_MAX - RECIPE_BYTES_MAX:
        raise Invalid(
            "job_too_large",
            f"the prepared rows and a state have up to {describe_bytes(size)}, and nodes pass on "
            f"{describe_bytes(HELD_BYTES_MAX - RECIPE_BYTES_MAX)}; use fewer rows, or --local",
        )
    await orders.require_room(state // TRAINING_SEATS, "use fewer rows, ")


def _describe_readers(
    orders: ConfidentialTrials, *, is_trusting: bool, is_private: bool
) -> tuple[str, ...]:
    whose = "of each trial" if len(orders.course.trials) > 1 else "of the training"
    dispute = "If a worker cheats, a dispute shows the validators all rows and the model"
    dispute += "; --no-dispute prevents that." if orders.choices.workers else "."
    if not orders.choices.may_dispute:
        dispute = "Validators are shown no row, so a worker that cheats is paid all the same."
    elif is_trusting:
        dispute += " Your node is trusted to name the true validators."
    return (
        f"The two workers {whose}, and any that replace them, can read and keep all rows with "
        f"their labels, and the model. {orders.name_workers(is_private=is_private)}",
        dispute,
        f"{name_public(is_private=is_private)} can see the accounts, any pretrained base, and each "
        "part's size, price and time. Nodes get only encrypted bytes.",
    )


def _summarize(course: TrainingCourse, book: OrderBook, rows: int) -> BoughtStates:
    numbers = [number for passed in course.passed for number in passed]
    orders = [order for number in numbers for order in book.of_part(number)]
    accepted = [order for order in orders if order.judgement is Judgement.ACCEPTED]
    return BoughtStates(
        states=[[require(course.state_after(n), "passed") for n in it] for it in course.passed],
        load=course.load,
        ids=_list_ids(course),
        checked_parts=len({order.number for order in accepted if order.checked_rows}),
        workers=tuple(sorted({it.worker for it in accepted if it.end is OrderEnd.PAID})),
        liars=tuple(sorted(book.liars)),
        disputes=tuple(
            replace(it, shown_rows=rows) if it.shown_rows else it for it in book.list_disputes()
        ),
    )
