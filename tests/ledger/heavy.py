"""The most work that a stranger can cause with each action: full tables and the largest records."""

from dataclasses import replace

from p2p_aios.codec import cbor
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.agents import records as served
from p2p_aios.ledger.chapters import FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.compute import audits
from p2p_aios.ledger.compute.confidential.contacts import keep_contact
from p2p_aios.ledger.compute.confidential.orders import assign_part, deliver_part
from p2p_aios.ledger.compute.records import (
    ABSENCES,
    JOBS,
    WORKER_INDEX,
    WORKER_TERMS,
    WORKERS,
    WORKERS_MAX,
    AbsentWorker,
    AbsentWorkers,
    JobStatus,
    Place,
    WorkerIndex,
    WorkerTerms,
)
from p2p_aios.ledger.compute.trainings import records as trained
from p2p_aios.ledger.datasets import checks
from p2p_aios.ledger.datasets.records import DATASETS
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.fairness import records as fairness
from p2p_aios.ledger.jury import Juror, Jury
from p2p_aios.ledger.learning import mask_groups
from p2p_aios.ledger.learning.approvals import TASK_APPROVALS, TaskApprovals
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    TASK_INDEX,
    TASKS,
    LearningTask,
    RoundPhase,
    TaskStatus,
    round_key,
)
from p2p_aios.ledger.registry import records as registered
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.schedule import Due, with_due, without_due
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage import records as stored
from p2p_aios.ledger.storage.grants import GRANTS, PASSED_MAX, FileGrants
from p2p_aios.ledger.studies import records as studied
from p2p_aios.types import (
    agents,
    answers,
    audit,
    cardchecks,
    compute,
    grants,
    learning,
    masking,
    registry,
    rows,
    standards,
    storage,
    studies,
    trainings,
)
from p2p_aios.types.action import Action
from p2p_aios.types.confidential import PAID_TOGETHER_MAX, PayParts
from p2p_aios.types.datasets import SOURCES_MAX, DataUse, Purpose
from p2p_aios.types.fairness import FairnessTerms, SensitiveColumn
from p2p_aios.types.genesis import GenesisAccount
from p2p_aios.types.money import Transfer
from p2p_aios.types.sites import DescribeSite, OfferedTable, ReportPresence
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Epoch, Hash, Height, PublicKey
from tests.ledger.agents.entries import LISTING, collection, disputing, entry
from tests.ledger.compute.confidential import accusing, contact_offer, order_for
from tests.ledger.compute.test_jobs import receipt_for
from tests.ledger.compute.test_training_lineage import publishing
from tests.ledger.datasets.test_datasets import OPEN, record, register
from tests.ledger.fairness.test_standards import FAIR, MODEL, STANDARD
from tests.ledger.full_state import FAR, KINDS, crowd, fill
from tests.ledger.registry.test_committees import NOTARIZE_A, NOTARIZE_B, vote
from tests.ledger.registry.test_registration import registration_of
from tests.ledger.storage.columns import BOND, Cloud
from tests.ledger.studies import sites
from tests.ledger.world import PARAMS, VALIDATORS, World, attest, cid, inspect, key, make_task

MUCH = Amount(30 * AIOS)
SALT = bytes(cardchecks.SEALED_SALT_BYTES)
REFUSAL = learning.SeatRefusal("x" * 64, "x" * 240, is_final=True)
BANDS = tuple(map(str, range(6)))
MANY_GROUPS = FairnessTerms(tuple(SensitiveColumn(name, BANDS, True) for name in "abcd"), "yes")
USERS = tuple(sorted(map(crowd, range(64))))
KEYS, SHARES, _, UNMASK, _ = masking.MaskStep
ROUND_KEYS = masking.RoundKeys(bytes(32), bytes(32))
UNMASKING = b"\xfe" * masking.SEED_BYTES * 64


def _masked(number: int, step: masking.MaskStep) -> Hash:
    return sha256(b"masked %d %d" % (number, step))


def grant(number: int) -> grants.Grant:
    return grants.Grant(PublicKey(number.to_bytes(33, "big")), bytes(grants.WRAPPED_BYTES))


class HeavyChain:
    """Each sender has large records of its own, so that no other one has read them before."""

    def __init__(self, count: int) -> None:
        self.senders = [key(f"heavy {number}") for number in range(count)]
        rich = tuple(GenesisAccount(each.address, Amount(200 * AIOS)) for each in self.senders)
        self.world = world = World(
            replace(PARAMS, epoch_blocks=1200), accounts=rich, chapters=FIRST_EDITIONS
        )
        world.audit_each_block = False
        self._cloud = Cloud(world, ())
        self._sources = [self._register(each) for each in self.senders]
        self._deals = [self._cloud.order(each, columns=32, leaves=1) for each in self.senders]
        world.blocks(2)
        offer = storage.OfferStorage(USERS[0], 1, Amount(1), BOND)
        world.do(*((each, offer) for each in self.senders))
        for action in (MODEL, replace(STANDARD, terms=MANY_GROUPS)):
            world.do(*((each, action) for each in self.senders))
        fill(world)
        state = State(world.state)
        self._fill_indexes(state)
        self._studies: list[list[Action]] = []
        self._trainings = [self._fill_trainings(state, number) for number in range(count)]
        for number in range(count):
            self._fill_work(state, number)
            self._fill_file(state, number)
            self._studies.append(self._fill_studies(state, number))
            for step in (KEYS, SHARES, UNMASK):
                self._fill_masked(state, number, step)
        self._parts = [self._fill_confidential(state, number) for number in range(count)]
        world.state |= {name: value for name, value in state.writes().items() if value}
        # Only the work of transactions counts, not what each block does by itself.
        kernel, *rest = (replace(each, begin_block=lambda _: None) for each in RULEBOOK.chapters)
        rest = [replace(c, end_block=lambda _: None) if c.name == studied.NAME else c for c in rest]
        world.rulebook = Rulebook(kernel, rest)

    def actions(self, number: int) -> list[Action]:
        """Of one sender. Those of a panel fail, but only after they have read their records."""
        sender, deal, sources = self.senders[number], self._deals[number], self._sources[number]
        task, job = sha256(b"task %d" % number), sha256(b"job %d" % number)
        proof = sender.sign_digest(registry.peer_claim(self.world.chain_id, sender.address))
        votes = [vote(self.world, VALIDATORS[1], each) for each in (NOTARIZE_A, NOTARIZE_B)]
        digest = compute.input_digest((cid("m"),), cbor.encode([]))
        receipt = compute.JobReceipt(job, 0, ZERO_HASH, digest, ZERO_HASH, cid("output"), 1)
        passed = replace(grant(0), reader=sender.public_key, work=task)
        check = sha256(b"check %d" % number)
        return [
            Transfer(crowd(number), MUCH),
            registration_of(sender, peer_proof=proof, bond=MUCH),
            registry.ReportEvidence(*votes),
            registry.BackValidator(VALIDATORS[0].address),
            compute.RegisterWorker(VALIDATORS[0].address, 1, KINDS, MUCH),
            compute.RetireWorker(),
            compute.SubmitJob(compute.JobKind.EVALUATE, (), b"", MUCH, 1),
            compute.SubmitReceipt(receipt),
            compute.CancelJob(sha256(b"job %d" % (number + len(self.senders)))),
            compute.DeclineJob(job, 0, compute.DeclineReason.CANNOT_RUN),
            compute.ReportWorker(is_running=False),
            audit.SealOutput(job, ZERO_HASH),
            audit.ReportOutput(job, cid("output"), ZERO_HASH, ZERO_HASH),
            record("made of many", sources=sources),
            cardchecks.OrderCheck(sources[0], deal, SALT, MUCH),
            cardchecks.SealCard(check, ZERO_HASH),
            cardchecks.ReportCard(check, cardchecks.CardFinding.RIGHT, ZERO_HASH, ZERO_HASH),
            make_task(),
            learning.CommitUpdate(task, 0, ZERO_HASH),
            learning.DeclineSeat(task, 0, REFUSAL),
            learning.DecideTask(sha256(b"held %d" % number), REFUSAL),
            learning.CancelTask(task),
            learning.RevealUpdate(task, 0, cid("update"), ZERO_HASH),
            rows.RevealRows(task, 0, cid("rows"), ()),
            inspect(task),
            learning.SealResult(task, 0, ZERO_HASH),
            attest(task),
            masking.AdvertiseKeys(_masked(number, KEYS), 0, ROUND_KEYS),
            masking.ShareSeeds(_masked(number, SHARES), 0, bytes(masking.SEALED_BYTES * 63)),
            masking.UnmaskSum(_masked(number, UNMASK), 0, UNMASKING),
            replace(STANDARD, terms=MANY_GROUPS),
            standards.OrderAudit(1 + number, 1 + number),
            standards.SealAudit(sha256(b"audit %d" % number), ZERO_HASH),
            standards.ReportAudit(sha256(b"audit %d" % number), FAIR, ZERO_HASH),
            storage.OfferStorage(USERS[0], 1, Amount(1), MUCH),
            *self._agent_actions(number),
            *self._studies[number],
            *self._trainings[number],
            *self._parts[number],
            storage.WithdrawStorage(),
            self._cloud.order_for("another", columns=1, needed=1),
            storage.ExtendStorage(deal, 1 + number),
            storage.EndStorage(deal),
            storage.ConfirmColumn(deal, 0),
            grants.GrantFile(deal, (grant(0),)),
            grants.RevokeGrants(deal, (grant(0).reader,)),
            grants.PassKey(deal, (passed,)),
            grants.PassKey(deal, (passed,) * grants.GRANTS_MAX),
        ]

    def _agent_actions(self, number: int) -> list[Action]:
        sender, agent, chain = self.senders[number], 1 + number, self.world.chain_id
        dispute = sha256(b"dispute %d" % number)
        return [
            entry(sender, name="another", bond=0),
            agents.RenewAgent(agent, LISTING),
            agents.RetireAgent(agent),
            agents.WithdrawAgentBond(agent),
            agents.FundDeposit(agent, MUCH),
            agents.CloseDeposit(agent),
            agents.WithdrawDeposit(agent),
            collection(chain, sender, 1, agent),
            disputing(chain, sender, agent=agent),
            answers.SealDispute(dispute, ZERO_HASH),
            answers.ReportDispute(dispute, answers.AnswerFinding(ZERO_HASH), ZERO_HASH),
        ]

    def _fill_studies(self, state: State, number: int) -> list[Action]:
        """The sender is the last of 64 sites for which each study waits."""
        sender = self.senders[number]
        keys = [*(key(f"site {number} {place}") for place in range(63)), sender]
        kinds = tuple(replace(sites.KIND, version=version) for version in range(128, 0, -1))
        offer = replace(sites.OFFER, kinds=kinds, submitters=(*USERS[1:], sender.address))
        spec, named = sites.request(keys, steps_max=1), tuple(site.address for site in keys)
        for site in named:
            state.put(studied.SITE_OFFERS, site, studied.SiteOffer(offer, (ZERO_HASH,) * 15))
        signature, made = studied.SiteSignature(sender.public_key, bytes(64)), []
        for status in list(studies.StudyStatus)[:3]:
            id = sha256(b"study %d %d" % (number, status))
            messages = (*[cid("result")] * 63, None)
            signed = (*[signature if status is status.SIGNING else None] * 63, None)
            rest = (status, 0, FAR, MUCH, 0, id, sites.RESULT, messages, signed)
            made.append(studied.StudyRecord(id, sender.address, named, sites.KIND, 1, *rest))
            state.put(studied.STUDIES, id, made[-1])
            joins = (*[sites.join(id)] * 63, None)
            state.put(studied.AGREEMENTS, id, studied.StudyAgreement(spec, joins))
        joining, running, signing = made
        done = replace(signing, id=sha256(signing.id), status=studies.StudyStatus.DONE)
        call = replace(
            running,
            id=sha256(running.id),
            role=studies.StepRole.ROLL_CALL,
            absent=tuple(range(2, 64)),
            notes=(studies.LeaveNote(running.id, 0, studies.NotePurpose.RETURNED, cid("a")),) * 64,
            rounds=studies.RoundTerms(1, 2, 1),
        )
        state.put(studied.STUDIES, call.id, call)
        stated = sites.publishing(done.id)
        state.put(studied.STUDIES, done.id, replace(done, statement=stated.statement.commitment))
        state.put(studied.SITE_PRESENCES, sender.address, studied.SitePresence(False, 0))
        return [
            DescribeSite(tuple(OfferedTable(str(n), ("",) * 256) for n in range(16)), False),
            ReportPresence(),
            offer,
            spec,
            sites.join(joining.id),
            studies.AnswerStep(running.id, 0, sites.RESULT, cid("last")),
            studies.AnswerStep(signing.id, 0, ZERO_HASH, cid("differs")),
            studies.AnswerStep(call.id, 0, sites.RESULT, cid("last"), call.role),
            studies.LeaveNote(call.id, 0, studies.NotePurpose.STATE),
            studies.LeaveNote(call.id, 0, studies.NotePurpose.RETURNED),
            sites.sign(self.world.chain_id, signing, sender),
            sites.stop(signing.id),
            studies.CancelStudy(running.id),
            stated,
        ]

    def _fill_agents(self, state: State, jury: Jury) -> None:
        for number, sender in enumerate(self.senders, 1):
            own = sender.address
            served.put_agent(state, served.AgentRecord(number, own, entry(sender), BOND, 0, FAR))
            deposit = served.Deposit(number, own, MUCH, 0)
            state.put(served.DEPOSITS, served.deposit_key(number, own), deposit)
        count = served.DISPUTES_OPEN_MAX - len(self.senders)
        ids = sorted(sha256(b"dispute %d" % n) for n in range(count))
        for id in ids:
            dispute = served.Dispute(id, 1, USERS[0], 1, id, answers.DisputeStatus.OPEN, jury)
            state.put(served.DISPUTES, id, dispute)
        index = served.AgentIndex(len(self.senders), tuple(Due(FAR, id, BOND) for id in ids))
        state.put(served.AGENT_INDEX, b"", index)

    def _register(self, owner: KeyPair) -> tuple[Hash, ...]:
        terms = replace(OPEN, users=USERS)
        ids = [register(self.world, owner, "data", terms=terms) for _ in range(SOURCES_MAX)]
        return tuple(sorted(ids))

    def _fill_indexes(self, state: State) -> None:
        own = [each.address for each in self.senders]
        people = sorted([*own, *map(crowd, range(len(own), stored.PROVIDERS_MAX))])
        places = tuple(stored.ProviderPlace(each, BOND) for each in people)
        state.put(stored.PROVIDER_INDEX, b"", stored.ProviderIndex(places, (), ()))
        founder = state.require(registered.VALIDATORS, VALIDATORS[0].address)
        addresses = tuple(sorted(map(crowd, range(registered.VALIDATORS_MAX))))
        for each in addresses:
            state.put(registered.VALIDATORS, each, replace(founder, address=each, influence=0))
        state.put(registered.VALIDATOR_INDEX, b"", registered.ValidatorIndex(addresses))
        checkers = tuple(map(checks.CardChecker, USERS[: checks.CHECKERS_MAX]))
        rest = (USERS[0], ZERO_HASH, SALT, checks.CheckPhase.SEALING, BOND, BOND, checkers)
        dues = [Due(FAR, sha256(b"check %d" % n), BOND) for n in range(checks.CHECKS_OPEN_MAX)]
        for due in dues:
            state.put(checks.CHECKS, due.id, checks.CardCheck(due.id, *rest))
        state.put(checks.CHECK_INDEX, b"", checks.CheckIndex(tuple(dues)))
        jury = Jury(
            Epoch(0), BOND, tuple(Juror(each, ZERO_HASH, True, ZERO_HASH) for each in USERS)
        )
        ids = [sha256(b"audit %d" % n) for n in range(fairness.AUDITS_OPEN_MAX - len(own))]
        for id in ids:
            state.put(fairness.FAIRNESS_AUDITS, id, fairness.FairnessAudit(id, 9, 1, 0, True, jury))
        index = fairness.FairnessIndex(len(own), tuple(Due(FAR, id, BOND) for id in sorted(ids)))
        state.put(fairness.FAIRNESS_INDEX, b"", index)
        self._fill_agents(state, jury)

    def _fill_work(self, state: State, number: int) -> None:
        sender, job = self.senders[number].address, sha256(b"job %d" % number)
        state.put(
            WORKERS, sender, replace(state.require(WORKERS, crowd(0)), address=sender, parts=(job,))
        )
        places = state.require(WORKER_INDEX).places
        state.put(WORKER_INDEX, b"", WorkerIndex((*places[1:], Place(sender, BOND))))
        state.put(JOBS, job, replace(state.require(JOBS, job), worker=sender))
        own = state.require(JOBS, sha256(b"job %d" % (number + len(self.senders))))
        state.put(JOBS, own.id, replace(own, submitter=sender, status=JobStatus.QUEUED))
        off = compute.WorkerCondition.STOPPED
        absent = (
            AbsentWorker(crowd(n), off, Height(0)) for n in range(WORKERS_MAX - len(self.senders))
        )
        state.put(ABSENCES, b"", AbsentWorkers(tuple(absent)))
        findings = tuple(audits.AuditFinding(each, ZERO_HASH) for each in USERS)
        state.put(audits.AUDITS, job, audits.JobAudit(job, sender, cid("o"), Epoch(0), findings))
        for seated in sorted(map(crowd, range(WORKERS_MAX)))[:256]:
            state.put(WORKERS, seated, replace(state.require(WORKERS, seated), seats=256))
        task = state.require(TASKS, sha256(b"task %d" % number))
        others = tuple(map(crowd, range(256)))
        spec = replace(task.spec, contributors=tuple(map(learning.NamedContributor, others)))
        largest = replace(task, submitter=sender, spec=spec, declined=others, version=2, settled=0)
        state.put(TASKS, task.id, largest)
        self._fill_held(state, number, largest)
        place = round_key(task.id, 0)
        found = state.require(ROUNDS, place)
        declined = (replace(seat, refusal=REFUSAL) for seat in found.seats[2:])
        seats = (*declined, found.seats[1], replace(found.seats[0], worker=sender))
        state.put(ROUNDS, place, replace(found, seats=seats))

    def _fill_confidential(self, state: State, number: int) -> list[Action]:
        """The sender has a delivered part at each of 64 workers, and orders one from itself."""
        sender, env = self.senders[number], Environment(self.world.context(), state)
        offer = contact_offer(sender)
        ids = tuple(sha256(b"part %d %d" % (number, n)) for n in range(PAID_TOGETHER_MAX))
        like = replace(state.require(JOBS, sha256(b"job 0")), submitter=sender.address, escrow=0)
        for at, id in enumerate(ids, number * len(ids)):
            keep_contact(state, crowd(at), offer.contact)
            assign_part(env, replace(like, id=id, order=order_for(crowd(at))), crowd(at))
            job = state.require(JOBS, id)
            deliver_part(env, job, crowd(at), receipt_for(job).receipt)
        worker = state.require(WORKERS, sender.address)
        state.put(WORKERS, sender.address, replace(worker, kinds=offer.kinds, capacity=1))
        state.put(WORKER_TERMS, sender.address, WorkerTerms(offer.engines, 0))
        keep_contact(state, sender.address, offer.contact)
        order = order_for(sender.address, payment=worker.bond // 2)
        return [order, PayParts(ids), PayParts(ids[:1]), accusing(ids[0])]

    def _fill_trainings(self, state: State, number: int) -> list[Action]:
        """Nearly all places are taken. The sender has one training to seal, and one to reveal."""
        sender, outcome = self.senders[number].address, trainings.PartOutcome(cid("state"), False)
        inputs = tuple(cid(str(n)) for n in range(trainings.TRAINING_INPUTS_MAX))
        order = trainings.SubmitTraining(trainings.TrainingWork(cid("recipe"), inputs, 9), 1, 1)
        ids = tuple(sha256(b"training %d" % n) for n in range(trained.TRAININGS_OPEN_MAX - 2))
        state.put(trained.TRAINING_INDEX, b"", trained.TrainingIndex(ids))
        begun, sealed = ids[2 * number : 2 * number + 2]
        seal = trainings.part_seal(self.world.chain_id, sealed, 0, sender, outcome)
        for id, status, own in (
            (begun, trained.TrainingStatus.CALCULATING, None),
            (sealed, trained.TrainingStatus.SEALED, seal),
        ):
            seats = (
                trained.TrainingSeat(USERS[0], FAR, seal),
                trained.TrainingSeat(sender, FAR, own),
            )
            record = trained.TrainingJob(id, sender, 0, order, status, 0, 0, 0, seats=seats)
            state.put(trained.TRAININGS, id, record)
        reports = tuple(trained.PartReport(each, outcome, True) for each in USERS)
        audited = trained.TrainingAudit(0, 0, FAR, True, 1, reports)
        state.put(trained.TRAINING_AUDITS, sealed, audited)
        passed = replace(record, id=sha256(sealed), status=trained.TrainingStatus.PASSED)
        state.put(trained.TRAININGS, passed.id, passed)
        datasets = (sha256(b"open" + id) for id in self._sources[number])
        use = DataUse(tuple(datasets), Purpose.RESEARCH)
        source = state.require(DATASETS, self._sources[number][0])
        for id in use.datasets:
            state.put(DATASETS, id, replace(source, id=id, terms=OPEN, sources=use.datasets))
        return [
            replace(order, data=use),
            publishing(passed.id),
            trainings.SealPart(begun, 0, seal),
            trainings.RevealPart(sealed, 0, outcome),
            trainings.ReportPart(sealed, 0, outcome, True),
        ]

    def _fill_held(self, state: State, number: int, task: LearningTask) -> None:
        """A waiting task that all workers have approved."""
        id, index = sha256(b"held %d" % number), state.require(TASK_INDEX)
        named = (*task.spec.contributors[1:], learning.NamedContributor(task.submitter))
        spec = replace(task.spec, contributors=named)
        state.put(TASKS, id, replace(task, id=id, spec=spec, version=3, status=TaskStatus.WAITING))
        state.put(TASK_APPROVALS, id, TaskApprovals(tuple(map(crowd, range(WORKERS_MAX)))))
        dues = without_due(index.open, sha256(b"task %d" % (255 - number)))
        state.put(TASK_INDEX, b"", replace(index, open=with_due(dues, Due(FAR, id, MUCH))))

    def _fill_masked(self, state: State, number: int, step: masking.MaskStep) -> None:
        """Four full groups. The sender is the last one for which its group waits."""
        id, full = _masked(number, step), sha256(b"task %d" % number)
        task, found = state.require(TASKS, full), state.require(ROUNDS, round_key(full, 0))
        spec = replace(task.spec, masking=masking.Masking(4, 64, 1))
        state.put(TASKS, id, replace(task, id=id, spec=spec))
        seats = [
            replace(
                seat,
                refusal=None,
                commitment=ZERO_HASH if step is UNMASK else None,
                verdict=learning.Verdict.ACCEPTED if step is UNMASK else None,
                mask=masking.MaskSeat(place % 4, None if step is KEYS else ROUND_KEYS),
            )
            for place, seat in enumerate(found.seats)
        ]
        phase = RoundPhase.SEAL if step is UNMASK else RoundPhase.COMMIT
        masked = replace(found, task=id, seats=tuple(seats), step=step, phase=phase)
        state.put(ROUNDS, round_key(id, 0), masked)
        posted = (UNMASKING if step is UNMASK else bytes(masking.SEALED_BYTES * 63),) * 63
        key = mask_groups.shares_key(masked, 3, step)
        state.put(mask_groups.SHARES, key, mask_groups.PostedShares((*posted, b"")))

    def _fill_file(self, state: State, number: int) -> None:
        sender, deal = self.senders[number], state.require(stored.DEALS, self._deals[number])
        columns = tuple(replace(each, heir=sender.address) for each in deal.columns)
        state.put(stored.DEALS, deal.id, replace(deal, columns=columns))
        provider = state.require(stored.PROVIDERS, sender.address)
        state.put(stored.PROVIDERS, sender.address, replace(provider, fetching=1, used=1))
        delegate = replace(grant(0), reader=sender.public_key, work=sha256(b"task %d" % number))
        given = (*map(grant, range(grants.GRANTS_MAX - 1)), delegate)
        state.put(GRANTS, deal.id, FileGrants(given, tuple(map(grant, range(PASSED_MAX)))))
