"""A planned training that is bought in confidence: its journal, its quote, and its run."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from compute.fitting.api import FitPlan, read_state
from compute.fitting.confidential import RECIPE_BYTES_MAX
from compute.sdk.buying.confidential import secrecy
from compute.sdk.buying.confidential.parts import EncryptedParts
from compute.sdk.buying.confidential.states import TrainingStates, begin_course
from compute.sdk.buying.confidential.terms import OR_PUBLIC, Confidentiality, PartDispute
from compute.sdk.buying.core import pricing
from compute.sdk.buying.core.book import OrderBook
from compute.sdk.buying.core.records import OrderEnd
from compute.sdk.buying.core.results import count_unordered
from compute.sdk.buying.core.state import Buyer, Seating
from compute.sdk.buying.driver import Driver, load_buyer
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.offers import find_takers
from compute.sdk.buying.outcomes import name_public, name_trial
from compute.sdk.buying.pacing import describe_bytes
from compute.sdk.buying.prices import (
    BatchTerms,
    JobTariff,
    OnOrder,
    approve_all,
    count_spent,
    require_within,
)
from compute.sdk.buying.reading import read_tariff, require_funds
from compute.sdk.buying.trial_prices import (
    TrainingQuote,
    TrainingTerms,
    choose_window,
    describe_narrow_draw,
)
from compute.sdk.buying.trials import PartTeller
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.sdk.chapters import require_newest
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
    """One plan for one journal. Its `quote` fixes the prices of its next `run`."""

    def __init__(self, plan: FitPlan, journal: PartJournal, warn: Callable[[str], None]) -> None:
        self._plan, self._on_disk, self._warn = plan, journal, warn
        self.journal = journal
        """A draft, until `run` begins a new training on disk."""
        self._new_key = JobKey.generate()
        self._seatings: Sequence[Seating] = ()
        self._states: TrainingStates | None = None

    @property
    def has_passed(self) -> bool:
        """Whether each trial has its last state."""
        return self._states is not None and all(it is None for it in self._states.course.current)

    async def quote(
        self, client: Client, account: Address, terms: TrainingTerms, *, price_only: bool
    ) -> TrainingQuote:
        """Fix the price of a part, and add up those left. Raises as `FileTraining.quote`."""
        await require_newest(client, "a training", "compute")
        self._choose_journal((await client.chain())[0], account, terms)
        driver, parts, states = await self._open(client, terms, lambda it: self._warn(it.text))
        buyer, course, unordered, payment, fees = driver.buyer, states.course, 0, 0, 0
        self._seatings = buyer.seatings
        await driver.look()
        due = {trial: it for trial, it in enumerate(course.current) if it is not None}
        workers = await driver.find_workers(0, account) if due else []
        payments = []
        for trial, number in due.items():
            later = states.count_parts(trial) - len(course.passed[trial]) - 1
            count = count_unordered(buyer, number) + TRAINING_SEATS * later
            order = pricing.write_order(buyer, number, workers)
            unordered += later + bool(count_unordered(buyer, number))
            payment += count * order.payment
            fees += count * pricing.highest_fee(buyer, order)
            payments.append(order.payment)
            if not buyer.choices.workers:
                self._warn(describe_narrow_draw(workers, order.payment))
        fees += pricing.count_later_fees(buyer)
        spent = count_spent(self.journal.cost())
        if not price_only:
            require_within(terms.max_cost, spent, payment + fees if payment else 0, "the training")
            await require_funds(client, account, payment + fees, "training")
        if due:
            await _require_room(parts, states)
        is_private = (await client.read(list_members, NoParameters())).is_private
        return TrainingQuote(
            trainings=_list_ids(states),
            parts=sum(map(states.count_parts, range(len(states.trials)))),
            unordered_parts=unordered,
            workers=min((len(find_takers(workers, it)) for it in payments), default=0),
            payment=Amount(payment),
            fees=Amount(fees),
            spent=spent,
            is_private=is_private,
            upload_bytes=sum(map(len, states.blobs)) if due else 0,
            checked_share=buyer.choices.part_share,
            readers=_describe_readers(buyer, is_trusting=not client.trusted, is_private=is_private),
            check=states.estimate_check(buyer.choices.part_share),
        )

    async def run(
        self,
        client: Client,
        key: KeyPair,
        terms: TrainingTerms,
        on_progress: ProgressListener,
        approve: OnOrder,
    ) -> BoughtStates:
        """Buy what the last `quote` has priced. Raises as `Driver.run`."""
        journal = self._on_disk
        if self.journal is not journal:
            self._begin(journal, Hash(self.journal.read("fact", "identity")), terms)
            for cid, blob in self._plan.blobs.items():
                journal.keep_blob(cid, blob)
            self.journal = journal
        secrecy.note_secrecy(journal, secrecy.require_job_key(journal), _chosen(terms))
        for ending in ("written", "cancelled"):
            journal.drop_fact(ending)
        told: set[str] = set()

        def tell_once(event: ProgressEvent) -> None:
            if event.text not in told:
                told.add(event.text)
                on_progress(event)

        def tell_progress() -> None:
            for trial, id in enumerate(ids):
                if book.of_part(trial):
                    ordered = ProgressEvent("ordered", f"ordered as {id.hex()}")
                    tell_once(name_trial(ordered, trial, len(ids), id))
            teller.tell(states.list_states(), [*map(states.count_parts, range(len(ids)))])

        driver, _, states = await self._open(client, terms, tell_once)
        for seating, quoted in zip(driver.buyer.seatings, self._seatings, strict=True):
            seating.payment = quoted.payment
        ids, book = _list_ids(states), driver.buyer.book
        teller = PartTeller(ids, lambda _, cid: read_state(states.load(cid)), on_progress)
        await driver.run(key, approve, tell_progress)
        journal.note_fact("written", b"1")
        return _summarize(states, book, self._plan.trials[0].recipe.rows.total)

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
            if not journal.has_ended:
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

    async def _open(
        self, client: Client, terms: TrainingTerms, on_news: ProgressListener
    ) -> tuple[Driver, EncryptedParts, TrainingStates]:
        choices = _chosen(terms).for_training()
        part_terms = BatchTerms(terms.price, None, terms.window_blocks, terms.max_cost, choices)
        self._states = states = TrainingStates(self.journal, self._plan)
        buyer = _load_buyer(self.journal, states, part_terms, await read_tariff(client))
        parts = EncryptedParts(client, self.journal, buyer, states)
        return Driver(client, self.journal, buyer, parts, on_news), parts, states


async def wind_up(
    client: Client, key: KeyPair, journal: PartJournal, tell: Callable[[str], None]
) -> None:
    """Check and settle the open parts of a cancelled training. Raises as `Driver.run`."""
    choices = require(secrecy.read_choices(journal), "it is confidential").for_training()
    terms = BatchTerms(max_cost=journal.read_bound(), confidential=choices)
    states = TrainingStates(journal, None)
    buyer = _load_buyer(journal, states, terms, await read_tariff(client))
    parts = EncryptedParts(client, journal, buyer, states)
    await Driver(client, journal, buyer, parts, lambda it: tell(it.text)).wind_up(key, approve_all)


def _load_buyer(
    journal: PartJournal, states: TrainingStates, terms: BatchTerms, tariff: JobTariff
) -> Buyer:
    """terms: its `price` is that of a part."""
    buyer, size = load_buyer(journal, states.work, terms, tariff), sum(map(len, states.blobs))
    windows = (choose_window(it.part_ms, it.work.base, size, tariff) for it in states.trials)
    buyer.course, buyer.seatings = states.course, [Seating(window) for window in windows]
    return buyer


def _chosen(terms: TrainingTerms) -> Confidentiality:
    """Without `twice`, which changes nothing here, so that no later run must repeat it."""
    choices = require(terms.confidential or None, "the training is confidential")
    return replace(choices, twice=False)


def _list_ids(states: TrainingStates) -> tuple[Hash, ...]:
    return tuple(map(states.course.id_of, range(len(states.trials))))


async def _require_room(parts: EncryptedParts, states: TrainingStates) -> None:
    """The node must hold the rows and one state together. Raises Invalid(`job_too_large`)."""
    trials = states.trials
    state = max((trial.checkpoint_bytes for trial in trials if trial.work.parts > 1), default=0)
    if (size := sum(map(len, states.model.blobs)) + state) > HELD_BYTES_MAX - RECIPE_BYTES_MAX:
        raise Invalid(
            "job_too_large",
            f"the prepared rows and a state have up to {describe_bytes(size)}, and nodes pass on "
            f"{describe_bytes(HELD_BYTES_MAX - RECIPE_BYTES_MAX)}; use fewer rows, or --local; "
            f"{OR_PUBLIC}",
        )
    await parts.require_room(state // TRAINING_SEATS, "use fewer rows, ")


def _describe_readers(buyer: Buyer, *, is_trusting: bool, is_private: bool) -> tuple[str, ...]:
    who = secrecy.name_readers(buyer.choices, is_private=is_private, is_trusting=is_trusting)
    whose = "of each trial" if len(buyer.seatings) > 1 else "of the training"
    dispute = "If a worker cheats, a dispute shows the validators all rows and the model"
    dispute += "; --no-dispute prevents that." if buyer.choices.workers else "."
    if not buyer.choices.may_dispute:
        dispute = "Validators are shown no row, so a worker that cheats is paid all the same."
    elif is_trusting:
        dispute += " Your node is trusted to name the true validators."
    return (
        f"The two workers {whose}, and any that replace them, can read and keep all rows with "
        f"their labels, and the model. {who}",
        dispute,
        f"{name_public(is_private=is_private)} can see the accounts, any pretrained base, and each "
        "part's size, price and time. Nodes get only encrypted bytes.",
    )


def _summarize(states: TrainingStates, book: OrderBook, rows: int) -> BoughtStates:
    numbers = [number for passed in states.course.passed for number in passed]
    accepted = [order for number in numbers for order in book.list_accepted(number)]
    return BoughtStates(
        states=states.list_states(),
        load=states.load,
        ids=_list_ids(states),
        checked_parts=len({order.number for order in accepted if order.checked_rows}),
        workers=tuple(sorted({it.worker for it in accepted if it.end is OrderEnd.PAID})),
        liars=tuple(sorted(book.liars)),
        disputes=tuple(
            replace(it, shown_rows=rows) if it.shown_rows else it for it in book.list_disputes()
        ),
    )
