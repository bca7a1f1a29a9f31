"""What the chain keeps of studies. Each tuple with a place for every site has their order."""

from collections.abc import Sequence
from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.table import table
from p2p_aios.types.studies import (
    SITES_MAX,
    JoinStudy,
    OfferStudies,
    StepNumber,
    StopStudy,
    StudyId,
    SubmitStudy,
)
from p2p_aios.units import Address, Amount, Cid, Hash, Height, PublicKey, Signature

SITE_STUDIES_MAX: Final = 16
"""Open studies of one site."""


class StudyStatus(IntEnum):
    JOINING = 1
    RUNNING = 2
    SIGNING = 3
    """A site has signed a result."""
    DONE = 4
    STOPPED = 5
    """By a site."""
    DISAGREED = 6
    CANCELLED = 7
    EXPIRED = 8

    @property
    def is_open(self) -> bool:
        return self < StudyStatus.DONE


@dataclass(frozen=True, slots=True)
class SiteOffer:
    offer: OfferStudies
    open: Annotated[tuple[StudyId, ...], Size(0, SITE_STUDIES_MAX)]


@dataclass(frozen=True, slots=True)
class StudyAgreement:
    """Who agreed to what. It stays as it is once all have joined."""

    spec: SubmitStudy
    joins: Annotated[tuple[JoinStudy | None, ...], Size(2, SITES_MAX)]


@dataclass(frozen=True, slots=True)
class StudyStep:
    """A step that all sites have answered."""

    commitment: Hash
    messages: Annotated[tuple[Cid, ...], Size(2, SITES_MAX)]
    height: Height


@dataclass(frozen=True, slots=True)
class SiteSignature:
    signer: PublicKey
    signature: Signature


@dataclass(frozen=True, slots=True)
class StudyRecord:
    """The progress of a study."""

    id: StudyId
    submitter: Address
    sites: Annotated[tuple[Address, ...], Size(2, SITES_MAX)]
    status: StudyStatus
    submitted: Height
    deadline: Height
    locked: Amount
    step: StepNumber
    """So many steps are complete."""
    transcript: Hash
    """`first_transcript` once all have joined, and then `next_transcript` of each complete step."""
    commitment: Hash | None
    """Of the open step, or of the result."""
    messages: Annotated[tuple[Cid | None, ...], Size(2, SITES_MAX)]
    """Likewise."""
    signatures: Annotated[tuple[SiteSignature | None, ...], Size(2, SITES_MAX)]
    stopped_by: Address | None = None
    stop: StopStudy | None = None
    ended: Height | None = None


SITE_OFFERS: Final = table(b"\x70", SiteOffer)
"""By address."""
STUDIES: Final = table(b"\x71", StudyRecord, holds=lambda study: study.locked)
AGREEMENTS: Final = table(b"\x72", StudyAgreement)
"""Both by id."""
STUDY_STEPS: Final = table(b"\x73", StudyStep)
"""By `step_key`."""


def step_key(study: StudyId, step: int) -> bytes:
    return study + step.to_bytes(2, "big")


def first_transcript(agreement: StudyAgreement) -> Hash:
    return sha256(schema.encode(agreement))


def next_transcript(transcript: Hash, commitment: Hash, messages: Sequence[Cid]) -> Hash:
    return sha256(transcript + commitment + b"".join(messages))
