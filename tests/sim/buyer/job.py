"""The job of a world: its real journal, and the buyer that each command makes from that."""

import sqlite3
from pathlib import Path

from compute.sdk.buying.confidential.terms import Confidentiality
from compute.sdk.buying.core import pricing, results
from compute.sdk.buying.core.course import Course
from compute.sdk.buying.core.draw import WorkerDraw, share_sample
from compute.sdk.buying.core.records import PartEntry, PartStart
from compute.sdk.buying.core.state import BoughtTrial, Buyer, Encryption, Goal, Seating
from compute.sdk.buying.journal import _CREATING, PartJournal
from compute.sdk.buying.offers import OrderedWork
from compute.sdk.buying.outcomes import goes_on
from compute.sdk.buying.prices import BatchTerms, JobTariff, count_spent
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.compute.queries import GetOffers, get_offers
from p2p_aios.ledger.compute.trainings.records import TRAININGS
from p2p_aios.types.trainings import TRAINING_SEATS, SubmitTraining, TrainingWork, training_id
from p2p_aios.units import AIOS, Amount, Cid
from tests.sim.buyer import toy
from tests.sim.buyer.chain import BUYER, CHAIN_ID, EDITIONS, PARAMS, WORKER_KEYS
from tests.sim.buyer.conditions import Kind
from tests.sim.buyer.network import Network

TARIFF = JobTariff(PARAMS, EDITIONS)
IDENTITY = sha256(b"job")
WORK_MS = 1000
WINDOW_BLOCKS = 5
TRIAL_PAYMENT = Amount(AIOS // 10)


class Job:
    def __init__(self, network: Network) -> None:
        self.network, self.conditions = network, network.conditions
        self.kind = self.conditions.kind
        self.max_cost: Amount | None = None
        self.database = sqlite3.connect(":memory:")
        self.database.executescript(_CREATING)
        self.journal = PartJournal(Path("job"), self.database)
        self.first_states: list[Cid] = []
        """Of each trial. They also stand for the recipes."""
        self.choices = self._choose_secrecy()
        self._begin()

    def open(self, goal: Goal, height: int) -> Buyer:
        """Begin a command, which knows only the journal. height: at which it reads its trials."""
        self.journal = PartJournal(Path("job"), self.database)
        spec = toy.TRAINING_SPEC if self.kind.is_training else toy.BATCH_SPEC
        buyer = Buyer(
            OrderedWork(IDENTITY, spec, "the toy"),
            BatchTerms(max_cost=self.max_cost, confidential=self.choices),
            TARIFF,
            self.journal.read_book(),
            WorkerDraw(self.network.random.random),
            goal,
            BUYER.address,
        )
        if self.choices:
            accusing_fee = pricing.price_accusation(TARIFF, 0, 1) if self.choices.may_dispute else 0
            rows = self.conditions.rows
            sample = share_sample(rows, self.choices.count_sample(sum(rows)), self._secret)
            buyer.encryption = Encryption(spec, 100, accusing_fee, sample)
        if self.kind is Kind.CONFIDENTIAL_TRAINING:
            buyer.course = self.read_course()
            buyer.seatings = [Seating(WINDOW_BLOCKS) for _ in self.first_states]
        if self.kind is Kind.PUBLIC_TRAINING:
            buyer.trials = [self._find_trial(n, height) for n in range(len(self.first_states))]
        return buyer

    def read_course(self) -> Course:
        journal = self.journal
        fetched = (number for number, part in enumerate(journal.parts) if part.is_fetched)
        states = {number: Cid(journal.read("results", number)) for number in fetched}
        starts = journal.read_records("start ", PartStart)
        course = Course(IDENTITY, starts, states, len(self.first_states))
        course.unusable = {cid for cid in states.values() if toy.is_failure(journal.load_blob(cid))}
        return course

    def quote(self, buyer: Buyer) -> Amount:
        """Add up what is spent, and what the rest costs if all goes well. Raises Invalid."""
        if buyer.trials:
            return Amount(sum(map(self._quote_trial, buyer.trials)) + self.journal.cost().fees)
        offers = get_offers.project(self.network.chain.state, PARAMS, GetOffers())
        workers = pricing.find_workers(buyer, offers, 0, BUYER.address)
        total = count_spent(self.journal.cost()) + pricing.count_later_fees(buyer)
        for number in results.list_unordered(buyer, len(buyer.book.parts)):
            count = results.count_unordered(buyer, number)
            if buyer.course:
                start = buyer.course.starts[number]
                count += TRAINING_SEATS * (self.conditions.rows[start.trial] - start.part - 1)
            order = pricing.write_order(buyer, number, workers)
            total += count * (order.payment + pricing.highest_fee(buyer, order))
        return Amount(total)

    def report_cost(self) -> int:
        """Say what the job has cost so far. The chain itself counts for a public training."""
        cost = count_spent(self.journal.cost())
        if self.kind is Kind.PUBLIC_TRAINING:
            for part in self.journal.parts:
                if part.job and (training := self.network.chain.state.get(TRAININGS, part.job)):
                    cost += training.paid + training.escrow
        return cost

    @property
    def _secret(self) -> bytes:
        return self.conditions.seed.to_bytes(8)

    def _choose_secrecy(self) -> Confidentiality | None:
        conditions = self.conditions
        if not self.kind.is_confidential:
            return None
        everybody = tuple(key.address for key in WORKER_KEYS[: len(conditions.workers)])
        named = () if conditions.may_dispute else everybody
        twice = conditions.copies == 2
        return Confidentiality(named, conditions.check, twice, conditions.may_dispute)

    def _begin(self) -> None:
        journal, sizes = self.journal, self.conditions.rows
        rows = [1] * len(sizes) if self.kind.is_training else sizes
        journal.begin(IDENTITY, [PartEntry(0, count, WORK_MS) for count in rows])
        for trial, parts in enumerate(sizes if self.kind.is_training else ()):
            state = toy.first_state(trial, parts)
            self.first_states.append(cid_of(state))
            self.network.states[cid_of(state)] = state
            if self.choices:
                journal.store([PartStart(trial, trial, 0, None)])
        if self.choices:
            journal.note_fact("key", b"key")
        elif self.kind is Kind.PUBLIC_TRAINING:
            journal.note_fact("chain", CHAIN_ID)

    def _find_trial(self, number: int, height: int) -> BoughtTrial:
        inputs, parts = toy.TRAINING_SPEC.blobs, self.conditions.rows[number]
        work = TrainingWork(self.first_states[number], inputs, parts)
        id = training_id(BUYER.address, work)
        training = self.network.chain.states[height].get(TRAININGS, id)
        trial = BoughtTrial(number, work, id, training)
        if not (trial.has_passed or (training and goes_on(training))):
            trial.order = SubmitTraining(work, TRIAL_PAYMENT, WINDOW_BLOCKS)
        return trial

    def _quote_trial(self, trial: BoughtTrial) -> int:
        cost = trial.training.paid + trial.training.escrow if trial.training else 0
        if trial.order:
            cost += (trial.parts - trial.paid_parts) * TRAINING_SEATS * TRIAL_PAYMENT
            cost += TARIFF.fee(trial.order)
        return cost
