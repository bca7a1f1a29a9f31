"""The records of confidential parts. Each part is also a `ComputeJob`."""

from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.compute.records import WORKERS_MAX
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import table
from p2p_aios.types.compute import JobId
from p2p_aios.types.confidential import UNPAID_MAX, Accusation, PartCheck, WorkerContact
from p2p_aios.units import Address

HOLDERS_MAX: Final = 4 * WORKERS_MAX
"""Workers with open parts. Retired ones count too, and each of them still locks its bond."""
DUE_TOGETHER_MAX: Final = 256
"""Parts with the same deadline. Further ones get a later one."""


@dataclass(frozen=True, slots=True)
class ConfidentialWorker:
    contact: WorkerContact
    is_offered: bool = True
    """If not, it takes no further parts, and the record ends with the last open one."""
    parts: Annotated[tuple[JobId, ...], Size(0, UNPAID_MAX)] = ()
    """The assigned and the delivered ones. They keep its bond locked."""


@dataclass(frozen=True, slots=True)
class PartHolders:
    workers: Annotated[tuple[Address, ...], Size(0, HOLDERS_MAX)] = ()
    """Those with open parts, ascending."""


@dataclass(frozen=True, slots=True)
class DueParts:
    jobs: Annotated[tuple[JobId, ...], Size(0, DUE_TOGETHER_MAX)] = ()


CONFIDENTIAL_WORKERS: Final = table(b"\x56", ConfidentialWorker, remembered=2 * WORKERS_MAX)
"""By address."""
PART_HOLDERS: Final = table(b"\x57", PartHolders, remembered=4)
"""It makes the open parts listable, and changes only with the first and last part of a worker."""
DUE_PARTS: Final = table(b"\x58", DueParts)
"""By the height in `ComputeJob.deadline`."""
PART_CHECKS: Final = table(b"\x59", PartCheck)
"""By job id, while the part is DELIVERED."""
ACCUSATIONS: Final = table(b"\x5a", Accusation)
"""By job id, while the part is ACCUSED."""


def contact_of(state: State, worker: Address) -> WorkerContact | None:
    """Read a worker's newest contact. It outlives the offer while parts are open."""
    known = state.get(CONFIDENTIAL_WORKERS, worker)
    return None if known is None else known.contact


def offered_contact(state: State, worker: Address) -> WorkerContact | None:
    """Read the contact of a worker that takes new confidential parts."""
    known = state.get(CONFIDENTIAL_WORKERS, worker)
    return known.contact if known is not None and known.is_offered else None


def open_parts_of(state: State, worker: Address) -> tuple[JobId, ...]:
    """List a worker's assigned and delivered confidential parts, oldest first."""
    known = state.get(CONFIDENTIAL_WORKERS, worker)
    return () if known is None else known.parts


def part_holders(state: State) -> tuple[Address, ...]:
    """List the workers that have open confidential parts, also retired ones."""
    return (state.get(PART_HOLDERS) or PartHolders()).workers


def open_parts(state: State) -> list[JobId]:
    """List all assigned and delivered confidential parts. Waiting ones are in `JOB_INDEX`."""
    return [id for worker in part_holders(state) for id in open_parts_of(state, worker)]


def check_of(state: State, id: JobId) -> PartCheck | None:
    """Read where a delivered confidential part stands. None for all other jobs."""
    return state.get(PART_CHECKS, id)


def accusation_of(state: State, id: JobId) -> Accusation | None:
    """Read the accusation that validators examine now."""
    return state.get(ACCUSATIONS, id)
