"""The one validator of a world. It reports truthfully on what it can get."""

from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.confidential.records import accusation_of
from p2p_aios.ledger.compute.trainings.records import TRAINING_AUDITS, TRAININGS
from p2p_aios.ledger.execute import BuiltBlock
from p2p_aios.types.audit import AuditOpened, PartFinding
from p2p_aios.types.confidential import CheckStage, PartDisputed
from p2p_aios.types.engines import ListEngines
from p2p_aios.types.event import Event
from p2p_aios.types.trainings import PartAuditOpened, PartOutcome, ReportPart
from p2p_aios.units import Hash
from tests.sim.buyer import toy
from tests.sim.buyer.chain import VALIDATOR
from tests.sim.buyer.network import Delivery, Network
from tests.sim.buyer.node import Node
from tests.sim.buyer.workers import ENGINES

FINDS_LIE = 0.6
"""The chance that its sample of a public part has the false row."""


class Validator:
    def __init__(self, network: Network, node: Node) -> None:
        self.network, self.node = network, node
        self._accused: list[Hash] = []
        network.send(VALIDATOR, ListEngines(ENGINES))
        network.listeners.append(self._follow)

    def _follow(self, _block: BuiltBlock, events: list[Event]) -> None:
        for event in events:
            if isinstance(event, AuditOpened):
                self._audit(event.job)
            elif isinstance(event, PartDisputed) and event.stage is CheckStage.DEMANDED:
                self._fetch_demanded(event.job)
            elif isinstance(event, PartDisputed):
                self._accused.append(event.job)
            elif isinstance(event, PartAuditOpened):
                self._audit_training(event.training)
        self._accused = [job for job in self._accused if not self._judge(job)]

    def _find_delivery(self, job: Hash) -> Delivery | None:
        audit = self.network.chain.state.get(AUDITS, job)
        return None if audit is None or audit.is_decided else self.network.deliveries[audit.output]

    def _report(self, job: Hash, finding: PartFinding) -> None:
        network = self.network
        report = network.chain.state.require(AUDITS, job).report(finding)
        network.send(VALIDATOR, report, network.random.choice((1, 1, 2)))

    def _audit(self, job: Hash) -> None:
        network = self.network
        if (delivery := self._find_delivery(job)) is None:
            return
        if not delivery.reaches_validators:
            self._report(job, PartFinding.WITHHELD)
        elif network.happens(network.faults.undecided_audit):
            self._report(job, PartFinding.UNABLE)
        elif delivery.is_right or (delivery.results and network.random.random() > FINDS_LIE):
            # A node mostly gets a public output from the validators, if not from its worker.
            delivery.reaches_buyer |= network.random.random() < 0.5
            self._report(job, PartFinding.RIGHT)
        else:
            self._report(job, PartFinding.WRONG)

    def _fetch_demanded(self, job: Hash) -> None:
        if (delivery := self._find_delivery(job)) is None:
            return
        if self.network.happens(self.network.faults.undecided_audit):
            return self._report(job, PartFinding.UNABLE)
        delivery.reaches_buyer |= delivery.reaches_validators
        self._report(
            job, PartFinding.RIGHT if delivery.reaches_validators else PartFinding.WITHHELD
        )

    def _judge(self, job: Hash) -> bool:
        """False while the buyer's node does not show the evidence."""
        accusation = accusation_of(self.network.chain.state, job)
        if accusation is None or (delivery := self._find_delivery(job)) is None:
            return True
        if job not in self.node.evidence or self.node.is_down:
            return False
        finding = PartFinding.WRONG if delivery.is_wrong_at(accusation.row) else PartFinding.RIGHT
        is_unable = self.network.happens(self.network.faults.undecided_audit)
        self._report(job, PartFinding.UNABLE if is_unable else finding)
        return True

    def _audit_training(self, id: Hash) -> None:
        network, state = self.network, self.network.chain.state
        training, audit = state.require(TRAININGS, id), state.require(TRAINING_AUDITS, id)
        outcome = training.agreed
        if audit.must_repeat:
            right = toy.next_state(network.states[training.state or training.order.work.recipe])
            network.states[cid_of(right)] = right
            outcome = PartOutcome(cid_of(right), toy.is_last(right))
        network.send(VALIDATOR, ReportPart(id, audit.number, outcome, audit.must_repeat))
