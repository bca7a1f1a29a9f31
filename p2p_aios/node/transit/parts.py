"""The confidential parts whose blobs may be needed, and the nodes between which these travel."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.confidential.records import accusation_of, check_of, contact_of
from p2p_aios.ledger.compute.parts import brought_mib_of, envelope_of, part_of
from p2p_aios.ledger.compute.records import JOBS, ComputeJob, JobStatus
from p2p_aios.ledger.lookup import list_open_jobs, read_committee
from p2p_aios.ledger.state import State
from p2p_aios.network.identity import address_of
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.types.confidential import NOT_CHECKED, CheckStage, NodeAddress
from p2p_aios.types.trainings import is_training_part
from p2p_aios.types.transit import HELD_BYTES_MAX, largest_blob
from p2p_aios.units import Address, Cid, Hash, Height

UNCOLLECTED_BLOCKS: Final = 172_800
"""A day. For so long, a buyer that was away can still fetch an output that the chain has paid."""
CLOSED_MAX: Final = 1 << 14
"""So many of these parts stay in memory."""


@dataclass(frozen=True, slots=True)
class TransitPart:
    id: Hash
    buyer: Address
    worker: Address
    buyer_node: NodeAddress
    inputs: tuple[Cid, ...]
    """The rows, and then the model. Empty if the part is closed."""
    output: Cid | None
    kept_until: Height | None
    """None while it is open."""
    is_training: bool = False
    brought_mib: int = 0

    @property
    def held_max(self) -> int:
        """The bytes that a node holds for its buyer."""
        return HELD_BYTES_MAX + (self.brought_mib << 20)

    @property
    def blobs(self) -> tuple[Cid, ...]:
        return self.inputs if self.output is None else (*self.inputs, self.output)

    def is_model(self, cid: Cid) -> bool:
        return cid in self.inputs[1:] and cid != self.output

    def bytes_max(self, cid: Cid) -> int:
        return largest_blob(cid, self.inputs, is_training=self.is_training)


@dataclass(frozen=True, slots=True)
class PartNodes:
    """Who has or wants the blobs of a part now."""

    buyer: tuple[NodeAddress, ...]
    """That of an accusation comes before that of the order."""
    worker: tuple[NodeAddress, ...]
    """Empty if the worker has left."""
    panel: tuple[NodeAddress, ...]
    """Empty without a dispute."""
    stage: CheckStage | None

    def sources(self, is_output: bool) -> tuple[NodeAddress, ...]:
        """List whom to ask for a blob, first those that owe it. Their opponent is never asked,
        because it could use up the time with slow answers."""
        if not is_output or self.stage is CheckStage.ACCUSED:
            return (*self.buyer, *self.panel)
        is_served = self.stage is CheckStage.SERVED
        return (*self.panel, *self.worker) if is_served else (*self.worker, *self.panel)


class NeededParts:
    """Reads the open jobs at the start, and then only those that blocks write."""

    def __init__(self, chain: Chain) -> None:
        self._chain = chain
        self._open: dict[Hash, TransitPart] = {}
        self._naming: dict[Cid, set[Hash]] = {}
        self._closed: dict[Hash, TransitPart] = {}
        """Uncollected ones that were asked for."""
        with chain.state() as reader:
            for job in list_open_jobs(reader):
                self._enter(job)

    def follow(self, writes: Iterable[Mapping[bytes, bytes | None]]) -> None:
        for block in writes:
            for key, value in block.items():
                if key.startswith(JOBS.prefix) and value is not None:
                    self._enter(JOBS.decode(value))

    def find(self, id: Hash) -> TransitPart | None:
        """Find a part that is open, or whose output its buyer may still collect."""
        if id in self._open:
            return self._open[id]
        if (part := self._closed.get(id)) is None:
            job = self._read(id)
            if job is None or job.status.is_open or (part := _read_part(job)) is None:
                return None
            self._closed[id] = part
            if len(self._closed) > CLOSED_MAX:
                del self._closed[next(iter(self._closed))]
        return part if self._chain.tip.height <= (part.kept_until or 0) else None

    def require(self, id: Hash) -> TransitPart:
        """Find a part. Raises Unavailable(`part_not_open`), which is EARLY if it may still come."""
        if (part := self.find(id)) is not None:
            return part
        job = self._read(id)
        is_early = job is None or (job.status.is_open and _read_part(job) is not None)
        raise Unavailable(
            "part_not_open",
            f"this node knows no open confidential part {id.hex()}",
            Trait.EARLY if is_early else Trait.GONE,
        )

    def naming(self, cid: Cid) -> list[TransitPart]:
        """List the open parts that need a blob."""
        return [self._open[id] for id in self._naming.get(cid, ())]

    def nodes_of(self, part: TransitPart) -> PartNodes:
        with self._chain.state() as reader:
            state = State(reader)
            contact, audit = contact_of(state, part.worker), state.get(AUDITS, part.id)
            accusation, check = accusation_of(state, part.id), check_of(state, part.id)
            panel = None if audit is None else read_committee(reader, audit.panel)
            if audit is not None and panel is None:  # The state forgets old committees.
                panel = read_committee(reader, self._chain.tip.epoch)
        return PartNodes(
            (part.buyer_node,) if accusation is None else (accusation.node, part.buyer_node),
            () if contact is None else (contact.node,),
            () if panel is None else tuple(address_of("", it.peer_id) for it in panel.members),
            None if check is None else check.stage,
        )

    def _read(self, id: Hash) -> ComputeJob | None:
        with self._chain.state() as reader:
            return State(reader).get(JOBS, id)

    def _enter(self, job: ComputeJob) -> None:
        if (former := self._open.pop(job.id, None)) is not None:
            for cid in set(former.blobs):
                self._naming[cid].remove(former.id)
                if not self._naming[cid]:
                    del self._naming[cid]
        if job.status.is_open and (part := _read_part(job)) is not None:
            self._open[part.id] = part
            for cid in part.blobs:
                self._naming.setdefault(cid, set()).add(part.id)


def _read_part(job: ComputeJob) -> TransitPart | None:
    is_uncollected = job.status is JobStatus.SETTLED and job.code == NOT_CHECKED
    if not (job.status.is_open or is_uncollected) or (envelope := envelope_of(job.order)) is None:
        return None
    return TransitPart(
        job.id,
        job.submitter,
        envelope.worker,
        envelope.node,
        () if is_uncollected else job.order.inputs,
        None if job.receipt is None else job.receipt.output,
        Height(job.deadline + UNCOLLECTED_BLOCKS) if is_uncollected else None,
        is_training_part(part_of(job.order)),
        brought_mib_of(job.order),
    )
