"""What was paid and what was lost, by the blocks of the chain and the files of the users."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest
from pathlib import Path
from typing import Final, NamedTuple

from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.types.action import Action
from p2p_aios.types.audit import WorkerStruck
from p2p_aios.types.compute import JobAssigned, JobDelivered, JobKind, JobSettled, SubmitJob
from p2p_aios.types.confidential import WorkerFined
from p2p_aios.types.event import Event
from p2p_aios.types.money import Transferred
from p2p_aios.types.receipt import Receipt
from p2p_aios.types.registry import EvidenceRecorded
from p2p_aios.types.studies import SiteResponded
from p2p_aios.types.trainings import PartPassed, TrainingSubmitted
from p2p_aios.units import Address, Cid, Hash

PROOFS: Final = "proofs.cbor"
"""The one file of a model that a local training does not have."""


class PaidPart(NamedTuple):
    buyer: Address
    ordered: int
    """The height of its order."""
    number: int


@dataclass(slots=True)
class BoughtJob:
    """A batch or a training. A buyer has one at a time, so its orders follow from their heights."""

    name: str
    buyer: Address
    begun: int
    """The last height before its first order."""
    rows: int
    wrong_rows: int | None = None
    """How many rows of its output differ from a local run. None until there is an output."""


@dataclass(slots=True)
class ChainTally:
    """What the accounting needs of the blocks. It gets all of them, in their order."""

    height: int = 0
    changes: Counter[Address] = field(default_factory=Counter)
    """What each account has gained since the genesis, by fees and events."""
    transfers: dict[Hash, Transferred] = field(default_factory=dict)
    paid: list[PaidPart] = field(default_factory=list)
    lost_bonds: list[str] = field(default_factory=list)
    worked: dict[Address, int] = field(default_factory=dict)
    """When each worker got the last part that it has delivered, and each site last answered."""
    public_output: Cid | None = None
    """The blob of the public part that was paid last."""
    _orders: dict[Hash, tuple[Address, int, SubmitJob]] = field(default_factory=dict)
    _trainings: dict[Hash, tuple[Address, int]] = field(default_factory=dict)
    _assigned: dict[Hash, int] = field(default_factory=dict)

    def add_transaction(self, sender: Address, action: Action, receipt: Receipt) -> None:
        self.changes[sender] -= receipt.fee
        if isinstance(action, SubmitJob) and action.kind is JobKind.BATCH:
            self._orders[receipt.transaction] = sender, self.height, action
        for event in receipt.events:
            if isinstance(event, Transferred):
                self.transfers[receipt.transaction] = event
            self.add_event(event)

    def add_event(self, event: Event) -> None:
        for account, amount in event.payments():
            self.changes[account] += amount
        match event:
            case JobAssigned() if event.job in self._orders:
                self._assigned[event.job] = self.height
            case JobDelivered():
                self.worked[event.worker] = self._assigned.get(event.job, 0)
            case SiteResponded():
                self.worked[event.site] = self.height
            case JobSettled() if event.job in self._orders:
                buyer, ordered, order = self._orders[event.job]
                part = part_of(order)
                self.paid.append(PaidPart(buyer, ordered, part.part))
                if part.envelope is None:
                    self.public_output = event.output
            case TrainingSubmitted():
                self._trainings[event.training] = event.submitter, self.height
            case PartPassed():
                self.paid.append(PaidPart(*self._trainings[event.training], event.part))
            case WorkerStruck() | WorkerFined():
                self._lose_bond(event.worker, event)
            case EvidenceRecorded():
                self._lose_bond(event.validator, event)

    def _lose_bond(self, owner: Address, event: Event) -> None:
        told = f"{format_address(owner)} in block {self.height} ({type(event).__name__})"
        self.lost_bonds.append(told)


def find_lost_payments(tally: ChainTally, confirmed: Mapping[Hash, Transferred]) -> list[str]:
    """Name the transfers that a node has confirmed, and that the chain does not have so."""
    return [id.hex() for id, transfer in confirmed.items() if tally.transfers.get(id) != transfer]


def find_wrong_balances(
    first: Mapping[Address, int], changes: Counter[Address], now: Mapping[Address, int]
) -> list[str]:
    """Name the accounts whose balances do not follow from the genesis and the tally."""
    return [
        f"{format_address(account)} has {now[account]}, not {balance + changes[account]}"
        for account, balance in first.items()
        if now[account] != balance + changes[account]
    ]


def count_payments(tally: ChainTally, jobs: Sequence[BoughtJob]) -> Counter[tuple[str, int]]:
    """Count how often each part was paid, by the name of its job and its number."""
    payments = Counter[tuple[str, int]]()
    for part in tally.paid:
        earlier = [job for job in jobs if job.buyer == part.buyer and job.begun < part.ordered]
        payments[earlier[-1].name, part.number] += 1
    return payments


def find_paid_twice(tally: ChainTally, jobs: Sequence[BoughtJob]) -> list[str]:
    payments = count_payments(tally, jobs)
    return [f"part {number} of {job}" for (job, number), times in payments.items() if times > 1]


def count_lost_rows(tally: ChainTally, jobs: Sequence[BoughtJob]) -> dict[str, int]:
    """Count the wrong rows of each job. One that has paid, and has no output, has lost all."""
    paying = {job for job, _ in count_payments(tally, jobs)}
    lost = {}
    for job in jobs:
        if job.wrong_rows:
            lost[job.name] = job.wrong_rows
        elif job.wrong_rows is None and job.name in paying:
            lost[job.name] = job.rows
    return lost


def count_wrong_rows(output: Path, local: Path, rows: int) -> int:
    """Compare the lines of two outputs. If two model folders differ, all rows count as wrong."""
    if not output.exists():
        return rows
    if local.is_dir():
        return 0 if _read_model(output) == _read_model(local) else rows
    pairs = zip_longest(output.read_bytes().splitlines(), local.read_bytes().splitlines())
    return sum(bought != calculated for bought, calculated in pairs)


def _read_model(folder: Path) -> dict[Path, bytes]:
    files = (path for path in folder.rglob("*") if path.is_file() and path.name != PROOFS)
    return {file.relative_to(folder): file.read_bytes() for file in files}
