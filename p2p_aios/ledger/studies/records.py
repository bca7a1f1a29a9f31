"""What the chain keeps of studies. Each tuple with a place for every site has their order."""

from collections.abc import Sequence
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Count, table
from p2p_aios.types.sites import PRESENCE_MS, DescribeSite
from p2p_aios.types.studies import (
    SITES_MAX,
    JoinStudy,
    LeaveNote,
    OfferStudies,
    RoundTerms,
    StepNumber,
    StepProgress,
    StepRole,
    StopStudy,
    StudyId,
    StudyKind,
    StudyStatus,
    SubmitStudy,
)
from p2p_aios.units import Address, Amount, Cid, Hash, Height, Millis, PublicKey, Signature

NAME: Final = "studies"
SITE_STUDIES_MAX: Final = 16
"""Open studies of one site."""
_NO_MESSAGE: Final = bytes(36)
"""As long as the CID of a message."""

SitePlaces = Annotated[tuple[Annotated[int, Range(0, SITES_MAX - 1)], ...], Size(0, SITES_MAX - 2)]
"""Places in the order of a study's sites, from 0 on and ascending."""


@dataclass(frozen=True, slots=True)
class SiteOffer:
    offer: OfferStudies
    open: Annotated[tuple[StudyId, ...], Size(0, SITE_STUDIES_MAX)]
    """If very many studies end at once, some leave this list in a later block."""


@dataclass(frozen=True, slots=True)
class SitePresence:
    """Apart from its description, because tasks read it often."""

    needs_approval: bool
    seen_ms: Millis
    is_missed: bool = False
    """Whether a round has waited for it in vain since then."""

    def is_off(self, now_ms: int) -> bool:
        return self.is_missed or now_ms - self.seen_ms > 3 * PRESENCE_MS


@dataclass(frozen=True, slots=True)
class SiteDescription:
    description: DescribeSite


@dataclass(frozen=True, slots=True)
class StudyAgreement:
    """Who agreed to what. It stays as it is once all have joined."""

    spec: SubmitStudy
    joins: Annotated[tuple[JoinStudy | None, ...], Size(2, SITES_MAX)]


@dataclass(frozen=True, slots=True)
class StudyStep:
    """A step that has closed."""

    commitment: Hash
    messages: Annotated[tuple[Cid, ...], Size(2, SITES_MAX)]
    """Of the sites that have answered."""
    height: Height
    absent: Annotated[SitePlaces, Since(6)] = ()
    """The places of the others."""

    @property
    def by_place(self) -> tuple[Cid | None, ...]:
        """The message of each site, with None for the absent."""
        messages, count = iter(self.messages), len(self.messages) + len(self.absent)
        return tuple(
            None if place in self.absent else next(messages, None) for place in range(count)
        )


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
    kind: StudyKind
    steps_max: StepNumber
    status: StudyStatus
    submitted: Height
    deadline: Height
    """It expires at the end of this block, or later if very many studies end at once. Until all
    sites have joined, this is the limit for joining."""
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
    """The site that has sent `stop`, or the member whose removal has cancelled the study."""
    stop: StopStudy | None = None
    ended: Height | None = None
    statement: Hash | None = None
    """As in `SignResult`."""
    absent: Annotated[SitePlaces, Since(6)] = ()
    """The places outside the roster: of the sites that have not answered the last step."""
    role: Annotated[StepRole, Since(6)] = StepRole.PLAIN
    """Of the open step, once a site has answered it."""
    kept_from: Annotated[StepNumber, Since(6)] = 0
    """The step that has opened the latest round. Nodes drop the uploads of earlier ones."""
    closes: Annotated[Height | None, Since(6)] = None
    """A quorum has answered the open step. It closes without the others at the end of this block,
    or later if very many steps close at once."""
    progress: Annotated[StepProgress, Since(6)] = b""
    """The latest that a site has sent with an answer."""
    notes: Annotated[tuple[LeaveNote | None, ...], Size(0, SITES_MAX), Since(6)] = ()
    """The latest of each site since the round has opened. Empty if there is none."""
    rounds: Annotated[RoundTerms | None, Since(6)] = None
    """As in `SubmitStudy`, so that an answer need not read the agreement."""

    @property
    def quorum(self) -> int:
        """0 if each step waits for all sites."""
        return self.rounds.quorum if self.rounds else 0


@dataclass(frozen=True, slots=True)
class StudyCount:
    count: Count


@dataclass(frozen=True, slots=True)
class ListedStudy:
    id: StudyId


SITE_OFFERS: Final = table(b"\x70", SiteOffer)
"""By address."""
STUDIES: Final = table(b"\x71", StudyRecord, holds=lambda study: study.locked)
AGREEMENTS: Final = table(b"\x72", StudyAgreement)
"""Both by id."""
STUDY_STEPS: Final = table(b"\x73", StudyStep)
"""By `step_key`."""
STUDY_COUNTS: Final = table(b"\x74", StudyCount)
"""By the name of a list: its length. By study and address: the late actions and notes of a site.
By study: the number of its published model. `lists` and `closing` have some more."""
LISTED_STUDIES: Final = table(b"\x75", ListedStudy)
"""By the name of a list, and the `number_key` of a place in it."""
SITE_PRESENCES: Final = table(b"\x76", SitePresence)
SITE_DESCRIPTIONS: Final = table(b"\x77", SiteDescription)
"""Both by address."""
TABLES: Final = (
    SITE_OFFERS,
    STUDIES,
    AGREEMENTS,
    STUDY_STEPS,
    STUDY_COUNTS,
    LISTED_STUDIES,
    SITE_PRESENCES,
    SITE_DESCRIPTIONS,
)


def require_study(state: State, id: StudyId) -> StudyRecord:
    """Raises Unavailable(`unknown_study`), because this node may lag."""
    if (study := state.get(STUDIES, id)) is None:
        raise Unavailable("unknown_study", "no study with this id at this height", Trait.EARLY)
    return study


def step_key(study: StudyId, step: int) -> bytes:
    return study + step.to_bytes(2, "big")


def first_transcript(agreement: StudyAgreement) -> Hash:
    return sha256(schema.encode(agreement))


def next_transcript(transcript: Hash, commitment: Hash, messages: Sequence[Cid | None]) -> Hash:
    """messages: by place, with None for an absent site."""
    return sha256(transcript + commitment + b"".join(cid or _NO_MESSAGE for cid in messages))
