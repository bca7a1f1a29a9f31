"""Carries out the buyer's effects on the node and the toy work, as the real driver does."""

from dataclasses import replace
from functools import partial

from compute.sdk.buying.core import messages as m
from compute.sdk.buying.core.records import Order, PartEntry, PartStart
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.confidential.records import check_of
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.ledger.compute.queries import GetJob, GetOffers, get_job, get_offers
from p2p_aios.ledger.compute.records import JOB_INDEX, JOBS, declines_of
from p2p_aios.ledger.compute.trainings.queries import ListPassedParts, list_passed_parts
from p2p_aios.ledger.compute.trainings.records import TRAININGS, open_trainings
from p2p_aios.ledger.signing import expiry, sign_action
from p2p_aios.types.action import Action
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import Accusation, CheckStage, DisputePart, Envelope
from p2p_aios.types.receipt import SUCCESS
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import ZERO_HASH, Amount, Cid, Hash
from tests.sim.buyer import toy
from tests.sim.buyer.chain import BUYER, CHAIN_ID, EDITIONS, OUTPUT_BYTES_MAX, PARAMS
from tests.sim.buyer.job import Job
from tests.sim.buyer.network import Network
from tests.sim.buyer.node import Node

_TARIFF = partial(RULEBOOK.fee_min, editions=EDITIONS)


class Effects:
    def __init__(self, network: Network, node: Node, job: Job) -> None:
        self.network, self.node, self.job = network, node, job
        self.signed: dict[bytes, CheckedTransaction] = {}
        """All transactions of the buyer, by their bytes."""
        self._sent: set[Hash] = set()
        """Those that a run has tried to submit, or that an earlier run has signed."""

    def carry_out(self, effect: m.Effect) -> m.Event | None:
        """Do it, and give its answer. Raises Unavailable and Invalid."""
        match effect:
            case m.Look():
                return self._look(effect)
            case m.ReadMarket():
                return self._read_market()
            case m.Upload() | m.Restore() if self.network.hinders(self.network.faults.limit):
                return m.Deferred("the quota is used", self.network.random.choice((None, 40.0)))
            case m.Upload():
                return self._upload(effect)
            case m.Restore(job, number, order):
                self.node.inputs.add(order.action.inputs[0] if order else self._first_state(number))
                return m.Restored(job)
            case m.Sign(action):
                transaction = self.sign(action)
                return m.Signed(effect, transaction.id, transaction.raw)
            case m.Submit(signed):
                return self._submit(self.signed[signed])
            case m.Fetch(order, output):
                return self._fetch(order, output)
            case m.Check():
                return self._check(effect)
            case m.PrepareAccusation(order):
                return self._prepare_accusation(order)
            case m.ShowEvidence(order):
                self._show_evidence(order)
                return m.EvidenceShown(order.job)
            case m.CollectStates():
                return self._collect_states(effect)
        raise AssertionError(f"the simulator does not know {effect}")

    def skip(self, effect: m.Effect) -> None:
        """Note an effect that has not reached the node. The buyer cannot know that."""
        if isinstance(effect, m.Submit):
            self._sent.add(self.signed[effect.signed].id)

    def begin_run(self) -> None:
        self._sent.update(transaction.id for transaction in self.signed.values())

    def sign(self, action: Action, fee: Amount | None = None) -> CheckedTransaction:
        height = self.node.draw_height()
        transaction = sign_action(
            *(BUYER, CHAIN_ID, PARAMS, action),
            nonce=self.node.next_nonce(height),
            expires=expiry(PARAMS, height),
            fee=fee,
            salt=self.network.random.getrandbits(32),
            tariff=_TARIFF,
        )
        self.signed[transaction.raw] = transaction
        return transaction

    def find_outcome(self, entry: PartEntry, height: int) -> m.Outcome | None:
        """None if a block after this height can still include the transaction."""
        transaction = self.signed[entry.signed]
        if (
            self.node.nonce_at(height) <= transaction.body.nonce
            and height < transaction.body.expires
        ):
            return None
        if transaction.id not in self.node.included:
            return m.Outcome(False)
        _, code = self.node.included[transaction.id]
        return m.Outcome(True, None if code == SUCCESS else Invalid(code, "it has failed"))

    def _look(self, look: m.Look) -> m.Seen:
        """Another node may answer each of its questions."""
        states, outcomes = self.network.chain.states, {}
        for id, entry in look.transactions.items():
            if outcome := self.find_outcome(entry, self.node.draw_height()):
                outcomes[id] = outcome
        height, jobs, lacking = self.node.draw_height(), [], []
        for order in look.orders:
            if view := get_job.project(states[height], PARAMS, GetJob(order.job)):
                jobs.append(view)
            elif order.job in look.overdue and order.signed:
                if outcome := self.find_outcome(order.entry, height):
                    outcomes[order.job] = outcome
                else:
                    lacking.append(order.job)
        trainings, declined = {}, {}
        for id, before in look.trainings.items():
            state = states[self.node.draw_height()]
            if training := state.get(TRAININGS, id):
                trainings[id] = training
            if training and training != before:
                declined[id] = declines_of(state, id)
        return m.Seen(height, outcomes, jobs, lacking, trainings, declined)

    def _read_market(self) -> m.Market:
        state = self.network.chain.states[self.node.draw_height()]
        if self.job.first_states and not self.job.choices:
            return m.Market(open_trainings=len(open_trainings(state)))
        index = state.require(JOB_INDEX)
        queue = [due.offer for due in (*index.waiting, *index.assigned)]
        return m.Market(get_offers.project(state, PARAMS, GetOffers()), queue)

    def _first_state(self, trial: int) -> Cid:
        return self.job.first_states[trial]

    def _state_before(self, number: int) -> Cid:
        start = schema.decode(PartStart, self.job.journal.read("fact", f"start {number}"))
        return start.before or self._first_state(start.trial)

    def _upload(self, upload: m.Upload) -> m.Uploaded:
        order = upload.order
        if not isinstance(order, SubmitJob):
            self.node.inputs.add(order.work.recipe)
            return m.Uploaded(upload.number, order)
        part, rows = part_of(order), b"rows of part %d" % upload.number
        if upload.worker:
            salt = self.network.random.randbytes(16)
            envelope = Envelope(upload.worker.address, salt, bytes(81), toy.NODE, 2)
            part, rows = replace(part, envelope=envelope), rows + salt
        if self.job.first_states:
            blobs = (*part.spec.blobs[:-1], self._state_before(upload.number))
            part = replace(part, spec=replace(part.spec, blobs=blobs))
        order = replace(order, inputs=(cid_of(rows), *part.spec.blobs), arguments=encode_part(part))
        self.node.inputs.add(order.inputs[0])
        return m.Uploaded(upload.number, order, len(rows))

    def _submit(self, transaction: CheckedTransaction) -> m.Event | None:
        """The refusal of a repeated transaction decides nothing: another node may have it."""
        is_new = transaction.id not in self._sent
        self._sent.add(transaction.id)
        if self.network.hinders(self.network.faults.limit):
            raise Unavailable("mempool_full", "the node has no room")
        try:
            self.node.submit(transaction)
        except Invalid as fault:
            is_outrun = fault.has(Trait.OUTRUN) or fault.has(Trait.PAST)
            return m.Refused(transaction.id, None if is_outrun else fault) if is_new else None
        return m.Sent(transaction.id) if is_new else None

    def _fetch(self, order: Order, output: Cid) -> m.Fetched:
        """The node serves outputs of any size, as that of AIOS 0.14.0 does."""
        delivery = self.network.deliveries[output]
        job = self.network.chain.state.require(JOBS, order.job)
        if self.job.choices and not job.status.is_open:
            raise Unavailable("part_not_open", "the part has ended", Trait.GONE)
        if not delivery.reaches_buyer:
            raise Unavailable("blob_absent", "nobody serves the output", Trait.UNSERVED)
        return m.Fetched(order.job, output, delivery.output, delivery.results is not None)

    def _check(self, check: m.Check) -> m.Checked:
        journal = self.job.journal
        copies = {
            it.job: toy.read_output(it.job, journal.load_output(it.job)) for it in check.orders
        }
        if unreadable := {job: 0 for job, results in copies.items() if results is None}:
            return m.Checked(check, unreadable, 0, b"")
        if check.has_results:
            known = journal.read("results", check.number)
            copies[ZERO_HASH] = journal.load_blob(known) if self.job.first_states else known
        if self.job.first_states:
            before = self.network.states[self._state_before(check.number)]
            wrong, checked = toy.check_states(toy.next_state(before), copies, check.sample_rows)
        else:
            right = toy.right_results(check.number, journal.parts[check.number].rows)
            wrong, checked = toy.check_rows(right, copies, check.sample_rows, self.network.random)
        passed = next((results for job, results in copies.items() if job not in wrong), b"")
        if not (passed and self.job.first_states):
            return m.Checked(check, wrong, checked, passed)
        return m.Checked(check, wrong, checked, passed, toy.is_last(passed), toy.is_failure(passed))

    def _show_evidence(self, order: Order) -> bool:
        """False if the node refuses the output."""
        is_shown = 0 < len(self.job.journal.load_output(order.job)) <= OUTPUT_BYTES_MAX
        if is_shown:
            self.node.evidence.add(order.job)
        return is_shown

    def _prepare_accusation(self, order: Order) -> m.Event | None:
        check = check_of(self.network.chain.states[self.node.draw_height()], order.job)
        if check is None or check.stage not in (CheckStage.CHECKING, CheckStage.SERVED):
            return None
        if not self._show_evidence(order) and check.stage is CheckStage.CHECKING:
            return m.OutputRefused(order.job)
        accusation = Accusation(order.wrong_row, 0, (bytes(145),), toy.NODE)
        return m.AccusationReady(DisputePart(order.job, accusation))

    def _collect_states(self, collect: m.CollectStates) -> m.Passed:
        state = self.network.chain.states[self.node.draw_height()]
        asked = ListPassedParts(collect.training, collect.parts.start, len(collect.parts))
        parts = list_passed_parts.project(state, PARAMS, asked)
        for part in parts:
            self.job.journal.keep_blob(part.state, self.network.states[part.state])
        return m.Passed(collect.number, collect.parts.start, parts)
