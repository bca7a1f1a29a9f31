"""The events of learning tasks (paper §4.1): what happened in each phase of a round."""

from collections.abc import Iterable
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.event import Code, Event, Payment
from p2p_aios.types.learning import Amounts, Round, RoundResult, SeatRefusal, Seats, TaskId
from p2p_aios.units import Address, Amount, Cid, Hash, Height

_NOTHING: Final = Amount(0)


@dataclass(frozen=True, slots=True)
class TaskOpened(Event, tag=32):
    task: TaskId
    submitter: Address
    escrow: Amount
    """Locked amount: the budget and the price of all rounds."""

    def payments(self) -> Iterable[Payment]:
        return ((self.submitter, -self.escrow),)


@dataclass(frozen=True, slots=True)
class RoundOpened(Event, tag=33):
    """COMMIT begins. The contributors in these seats may train from `base`."""

    task: TaskId
    round: Round
    base: Cid
    seats: Seats
    deadline: Height
    price: Amount
    """Price of the panel's work. It is burned from the task's escrow."""


@dataclass(frozen=True, slots=True)
class UpdateCommitted(Event, tag=42):
    """A contributor has committed its update, and locked the bond of the task."""

    task: TaskId
    round: Round
    worker: Address
    bond: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.worker, -self.bond),)


@dataclass(frozen=True, slots=True)
class SeatDeclined(Event, tag=50, since=2):
    task: TaskId
    round: Round
    worker: Address
    refusal: SeatRefusal


@dataclass(frozen=True, slots=True)
class RevealOpened(Event, tag=34):
    """COMMIT has ended. These seats have committed and must reveal now."""

    task: TaskId
    round: Round
    seats: Seats
    deadline: Height


@dataclass(frozen=True, slots=True)
class RevealedUpdate:
    worker: Address
    update: Cid


@dataclass(frozen=True, slots=True)
class InspectOpened(Event, tag=35):
    """REVEAL has ended. The panel now fetches and inspects these updates."""

    task: TaskId
    round: Round
    base: Cid
    updates: Annotated[tuple[RevealedUpdate, ...], Size(0, 256)]
    """In the order of the seats."""
    deadline: Height


@dataclass(frozen=True, slots=True)
class SealOpened(Event, tag=44):
    """The panel has inspected the updates. It now calculates the result, and seals it."""

    task: TaskId
    round: Round
    contributors: Seats
    """Contributors whose updates are used. They got their bonds back."""
    seed: Hash
    """For random choices in the calculation. It became known after the updates were fixed."""
    deadline: Height


@dataclass(frozen=True, slots=True)
class AttestOpened(Event, tag=45):
    """Panel members with more than 2/3 of the weight have sealed a result. They now publish it."""

    task: TaskId
    round: Round
    deadline: Height


@dataclass(frozen=True, slots=True)
class UpdateRefused(Event, tag=36):
    """The update of a seat was not accepted. Its bond is lost."""

    task: TaskId
    round: Round
    worker: Address
    code: Code
    """`update_unrevealed`, or `update_` followed by the name of the verdict."""


@dataclass(frozen=True, slots=True)
class UpdateMissed(Event, tag=41):
    """A seat did not reveal its update, but blocks were full at that time. It got its bond back."""

    task: TaskId
    round: Round
    worker: Address


@dataclass(frozen=True, slots=True)
class BondsReturned(Event, tag=43):
    """Contributors got back the bonds of their updates."""

    task: TaskId
    round: Round
    workers: Seats
    bond: Amount
    """Amount for each of them."""

    def payments(self) -> Iterable[Payment]:
        return [(worker, self.bond) for worker in self.workers]


@dataclass(frozen=True, slots=True)
class AttestationRefused(Event, tag=37):
    """A panel member's verdicts or result differ from what the panel has decided."""

    task: TaskId
    round: Round
    validator: Address
    code: Code
    """`inspection_wrong` or `attestation_wrong`."""


@dataclass(frozen=True, slots=True)
class RoundSettled(Event, tag=38):
    task: TaskId
    round: Round
    result: RoundResult
    contributors: Seats
    """Contributors whose updates were accepted, in the order of `result.impacts`."""
    paid: Amounts
    """Paid to each of them from the budget of the task."""
    pash: Amounts
    """Pash value of each update, eq. (4). The epoch pays rewards for it."""

    def payments(self) -> Iterable[Payment]:
        return zip(self.contributors, self.paid, strict=True)


@dataclass(frozen=True, slots=True)
class RoundVoided(Event, tag=39):
    """The round produced no model. Bonds that were still locked went back."""

    task: TaskId
    round: Round
    code: Code
    """`too_few_updates`, `no_quorum`, `task_displaced`, `task_cancelled`, `task_unfit`, or
    `too_few_workers` (no round was opened, and the task ends)."""
    paid: Amount = _NOTHING
    """Paid from the budget to each contributor that had done its part."""
    contributors: Seats = ()
    """Contributors that were paid."""

    def payments(self) -> Iterable[Payment]:
        return [(worker, self.paid) for worker in self.contributors]


@dataclass(frozen=True, slots=True)
class TaskFinished(Event, tag=40):
    task: TaskId
    submitter: Address
    model: Cid
    refunded: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.submitter, self.refunded),)
