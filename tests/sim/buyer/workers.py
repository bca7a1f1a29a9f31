"""The workers of a world, each with its character. They act on what each block shows."""

from dataclasses import dataclass, replace

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.ledger.compute.records import JOBS, ComputeJob
from p2p_aios.ledger.compute.trainings.records import TRAININGS, TrainingJob, TrainingStatus
from p2p_aios.ledger.execute import BuiltBlock
from p2p_aios.types.compute import (
    DeclineJob,
    DeclineReason,
    JobAssigned,
    JobKind,
    JobReceipt,
    RegisterWorker,
    ReportWorker,
    SubmitJob,
    SubmitReceipt,
    input_digest,
)
from p2p_aios.types.confidential import Envelope, WorkerContact
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.event import Event
from p2p_aios.types.pretrained import AcceptedBases
from p2p_aios.types.trainings import (
    TRAINING_ARITHMETIC,
    TRAINING_ENGINE,
    PartAssigned,
    PartOutcome,
    PartSealed,
    RevealPart,
    SealPart,
    part_seal,
)
from p2p_aios.units import AIOS, ZERO_HASH, Address, Amount, Hash
from tests.sim.buyer import toy
from tests.sim.buyer.chain import (
    BUYER,
    CHAIN_ID,
    OUTPUT_BYTES_MAX,
    PARAMS,
    STRANGER,
    VALIDATOR,
    WORKER_KEYS,
)
from tests.sim.buyer.conditions import Character
from tests.sim.buyer.network import Delivery, Network
from tests.sim.buyer.node import Node

ENGINES = tuple(sorted((toy.ENGINE, TRAINING_ENGINE)))
_LIARS = (Character.LIAR, Character.SHY_LIAR)
_CHEATS = (*_LIARS, Character.GARBLER, Character.BLOATER)


@dataclass
class Worker:
    key: KeyPair
    character: Character
    capacity: int
    lie: bytes
    """What it writes in place of a result, or of a step."""
    has_stopped: bool = False


class Workers:
    def __init__(self, network: Network, node: Node) -> None:
        self.network, self.node = network, node
        self.workers: dict[Address, Worker] = {}
        self._sealed: dict[tuple[Hash, Address], PartOutcome] = {}
        conditions, random = network.conditions, network.random
        shared_lie = random.choice((b"X", toy.POISON))
        for number, character in enumerate(conditions.workers):
            lie = shared_lie if conditions.liars_agree else bytes([ord("A") + number])
            worker = Worker(WORKER_KEYS[number], character, random.randint(1, 3), lie)
            self.workers[worker.key.address] = worker
            self._register(worker)
        network.listeners.append(self._follow)

    def _register(self, worker: Worker) -> None:
        """A villain has the higher bond, so that it is drawn often."""
        bond = PARAMS.worker_bond_min * (1 if worker.character is Character.HONEST else 3)
        offer = RegisterWorker(
            VALIDATOR.address,
            worker.capacity,
            (JobKind.BATCH,),
            Amount(bond),
            batches=AcceptedBases((), (), 0),
            arithmetic=TRAINING_ARITHMETIC,
            engines=ENGINES,
            contact=WorkerContact(worker.key.public_key, toy.NODE),
        )
        self.network.send(worker.key, offer)
        for _ in range(worker.capacity if worker.character is Character.BUSY else 0):
            self._keep_busy(worker)

    def _follow(self, _block: BuiltBlock, events: list[Event]) -> None:
        network, state = self.network, self.network.chain.state
        for event in events:
            if isinstance(event, JobAssigned):
                self._take_job(self.workers[event.worker], state.require(JOBS, event.job))
            elif isinstance(event, PartAssigned):
                training = state.require(TRAININGS, event.training)
                self._take_seat(self.workers[event.worker], training)
            elif isinstance(event, PartSealed):
                self._reveal(state.require(TRAININGS, event.training))
        for worker in self.workers.values():
            if worker.has_stopped and (network.is_calm or network.random.random() < 0.1):
                worker.has_stopped = False
                network.send(worker.key, ReportWorker(True))

    def _draw_conduct(self, worker: Worker) -> Character:
        is_in_character = self.network.happens(self.network.conditions.stubbornness)
        return worker.character if is_in_character else Character.HONEST

    def _draw_blocks(self) -> int:
        return self.network.random.choice((1, 1, 1, 2, 3))

    def _shirks(self, worker: Worker, conduct: Character, id: Hash, assignment: int) -> bool:
        """Decline or vanish, if that is the conduct."""
        network = self.network
        if conduct is Character.DECLINER:
            reason = network.random.choice([*DeclineReason])
            network.send(worker.key, DeclineJob(id, assignment, reason))
        elif conduct is Character.VANISHER and not worker.has_stopped:
            worker.has_stopped = True
            network.note("fault:", worker.key.address, "vanishes")
            if network.random.random() < 0.5:
                network.send(worker.key, ReportWorker(False))
        return conduct is Character.DECLINER or worker.has_stopped

    def _take_job(self, worker: Worker, job: ComputeJob) -> None:
        network, conduct = self.network, self._draw_conduct(worker)
        if job.submitter != BUYER.address:
            return self._keep_busy(worker, job.order.window_blocks)
        if self._shirks(worker, conduct, job.id, job.nonce):
            return
        if job.order.inputs[0] not in self.node.inputs:
            network.send(worker.key, DeclineJob(job.id, job.nonce, DeclineReason.INPUTS_MISSING))
            return
        delivery = self._calculate(worker, conduct, job)
        output = cid_of(delivery.output)
        network.deliveries[output] = delivery
        if conduct is not Character.HONEST:
            network.note("fault:", worker.key.address, "acts as", conduct, "in", job.id)
        digest = input_digest(job.order.inputs, job.order.arguments)
        receipt = JobReceipt(job.id, job.nonce, ZERO_HASH, digest, ZERO_HASH, output, 1)
        network.send(worker.key, SubmitReceipt(receipt), self._draw_blocks())

    def _calculate(self, worker: Worker, conduct: Character, job: ComputeJob) -> Delivery:
        network, part = self.network, part_of(job.order)
        if network.conditions.kind.is_training:
            before = network.states[part.spec.blobs[-1]]
            right, false = toy.next_state(before), before + worker.lie
        else:
            right = toy.right_results(part.part - 1, part.rows)
            row = 0 if network.conditions.liars_agree else network.random.randrange(part.rows)
            false = right[:row] + worker.lie + right[row + 1 :]
        results = false if conduct in _LIARS else right
        network.states[cid_of(results)] = results
        # A public job can go to several workers, and each delivery needs an output of its own.
        output = toy.write_output(job.id, results, job.nonce)
        delivery = Delivery(job.id, part.part - 1, worker.key.address, output, results, right)
        if conduct is Character.GARBLER:
            return replace(delivery, output=network.random.randbytes(40), results=None)
        if conduct is Character.BLOATER:
            output = network.random.randbytes(OUTPUT_BYTES_MAX + 1)
            return replace(delivery, output=output, results=None, reaches_validators=False)
        if conduct is Character.WITHHOLDER:
            delivery.reaches_validators = network.random.random() < 0.5
        delivery.reaches_buyer = conduct not in (Character.WITHHOLDER, Character.SHY_LIAR)
        return delivery

    def _keep_busy(self, worker: Worker, blocks: int = 2) -> None:
        """Let the stranger order a part that takes a place until its window is over."""
        network = self.network
        if network.height + blocks >= network.conditions.calm_height:
            return
        envelope = Envelope(worker.key.address, bytes(16), bytes(81), toy.NODE, 1)
        part = EnginePart(toy.BATCH_SPEC, 1, ZERO_HASH, 1, envelope=envelope)
        inputs, window = (cid_of(b""), *toy.BATCH_SPEC.blobs), PARAMS.window_blocks_max
        order = SubmitJob(JobKind.BATCH, inputs, encode_part(part), Amount(AIOS // 10), window)
        network.send(STRANGER, order, blocks)

    def _take_seat(self, worker: Worker, training: TrainingJob) -> None:
        network, conduct = self.network, self._draw_conduct(worker)
        if self._shirks(worker, conduct, training.id, training.part):
            return
        if training.order.work.recipe not in self.node.inputs:
            decline = DeclineJob(training.id, training.part, DeclineReason.INPUTS_MISSING)
            return network.send(worker.key, decline)
        before = network.states[training.state or training.order.work.recipe]
        state = before + worker.lie if conduct in _CHEATS else toy.next_state(before)
        network.states[cid_of(state)] = state
        outcome, address = PartOutcome(cid_of(state), toy.is_last(state)), worker.key.address
        self._sealed[training.id, address] = outcome
        seal = part_seal(CHAIN_ID, training.id, training.part, address, outcome)
        network.send(worker.key, SealPart(training.id, training.part, seal), self._draw_blocks())

    def _reveal(self, training: TrainingJob) -> None:
        if training.status is not TrainingStatus.SEALED:
            return
        for worker in (self.workers[seat.worker] for seat in training.seats):
            if self._draw_conduct(worker) is not Character.WITHHOLDER:
                outcome = self._sealed[training.id, worker.key.address]
                return self.network.send(
                    worker.key, RevealPart(training.id, training.part, outcome)
                )
