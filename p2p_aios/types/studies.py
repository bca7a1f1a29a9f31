"""Studies: named sites calculate one result from masked sums (paper §4.1, §5.1).

The chain orders the steps, records who agreed to what, and pays. It knows no algorithm, and can
read neither the messages of the steps nor the result. `compute.studies.protocol` makes both.
"""

from collections.abc import Iterable
from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size, Widened
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.event import Event, Payment
from p2p_aios.types.sites import RequestPurpose, TableName
from p2p_aios.units import Address, Amount, Cid, Hash, PublicKey, Signature

SITES_MAX: Final = 64
STEPS_MAX: Final = 256
"""The most steps of a study without `rounds`."""
ROUND_STEPS_MAX: Final = 16_384
"""The most steps of a study with `rounds`."""
OFFERED_KINDS_MAX: Final = 128
"""Each version of a kind counts."""
FIRST_KINDS_MAX: Final = 32
"""Likewise, under version 1 of the chapter."""
PROGRESS_BYTES_MAX: Final = 512
MESSAGE_BYTES_MAX: Final = 4 << 20
"""Of one site in one step, and of a result, unless the study states more."""
LARGE_MESSAGE_BYTES_MAX: Final = 64 << 20
"""The most that it can state: the largest blob."""

StudyId = Hash
StepNumber = Annotated[int, Range(0, ROUND_STEPS_MAX), Widened(6, STEPS_MAX)]
StepProgress = Annotated[bytes, Size(0, PROGRESS_BYTES_MAX)]
BoxKey = Annotated[bytes, Size.exactly(32)]
"""A public key of X25519."""
SiteAddresses = Annotated[tuple[Address, ...], Size(0, SITES_MAX)]


@dataclass(frozen=True, slots=True)
class StudyParameters:
    blocks_max: Annotated[int, Range(1, 2**32)] = 5_184_000
    """Until a deadline: 30 days, for which nodes keep its messages by default."""
    waiting_blocks: Annotated[int, Range(1, 2**32)] = 15_552_000
    """Until all sites must have joined: 90 days, since their owners may have to approve."""


@dataclass(frozen=True, slots=True)
class StudyKind:
    """An algorithm."""

    name: Annotated[str, Size(1, 32)]
    version: Annotated[int, Range(1, 65535)]


@dataclass(frozen=True, slots=True)
class StudySite:
    address: Address
    name: Annotated[str, Size(1, 64)]
    """What the submitter calls it in the result."""


@dataclass(frozen=True, slots=True)
class RoundTerms:
    """The terms of a study that trains in rounds, whose messages nodes keep only for a while."""

    upload_bytes: Annotated[int, Range(1, 2**40)]
    """The most that one sender puts into one slot of the round store."""
    quorum: Annotated[int, Range(0, SITES_MAX - 1)] = 0
    """So many sites suffice for a step: at least 2, and not all. 0: each step waits for all."""
    patience: Annotated[int, Range(0, 2**32)] = 0
    """The blocks for which a step waits for the others once a quorum has answered. At least 1 with
    a quorum."""


@dataclass(frozen=True, slots=True)
class OfferStudies(Action, tag=170, since=3, later_tag=182):
    """A site says which studies may name it. Without kinds, it takes no further ones."""

    kinds: Annotated[tuple[StudyKind, ...], Size(0, OFFERED_KINDS_MAX), Widened(6, FIRST_KINDS_MAX)]
    submitters: Annotated[tuple[Address, ...], Size(0, 64)]
    """Beside its own account."""
    key: BoxKey
    """For attachments."""
    signer: PublicKey
    signature: Signature
    """Of `key`. A submitter checks it, so that it need not trust its node."""
    takes_researchers: bool = False
    """Whether every researcher may ask, too. It counts only on a private network."""


@dataclass(frozen=True, slots=True)
class SubmitStudy(Action, tag=171, since=3, later_tag=183):
    """Ask the sites for one result. All of this is public."""

    sites: Annotated[tuple[StudySite, ...], Size(2, SITES_MAX)]
    kind: StudyKind
    settings: Annotated[str, Size(0, 32768)]
    """JSON, as the algorithm defines it."""
    cohort: Annotated[str, Size(0, 8192)]
    """JSON of the conditions that select rows. Empty: all rows."""
    attachment: Cid | None
    """What the sites need beside their rows, such as a model. It is encrypted to them."""
    salt: Hash
    """The submitter derives the secret of `result_key` from the request and its account's key."""
    result_key: BoxKey
    steps_max: Annotated[int, Range(1, ROUND_STEPS_MAX), Widened(6, STEPS_MAX)]
    """At most 256 without `rounds`."""
    blocks: Annotated[int, Range(1, 2**32)]
    """From the block in which the last site joins, until the deadline."""
    budget: Amount
    """In equal shares for all sites, if the study ends with a result. Otherwise it returns."""
    purpose: RequestPurpose = ""
    table: TableName = ""
    message_bytes_max: Annotated[int, Range(1, LARGE_MESSAGE_BYTES_MAX)] = MESSAGE_BYTES_MAX
    """Of one site in one step, and of the result, which validators keep."""
    rounds: Annotated[RoundTerms | None, Since(6)] = None

    def named_sites(self) -> tuple[Address, ...]:
        return tuple(site.address for site in self.sites)


@dataclass(frozen=True, slots=True)
class JoinStudy(Action, tag=172, since=3):
    """A site agrees to a study, and publishes keys that serve no other."""

    study: StudyId
    mask_key: BoxKey
    cipher_key: BoxKey
    rules: Annotated[str, Size(0, 512)]
    """JSON of its disclosure rules."""
    signer: PublicKey
    signature: Signature
    """The other sites check it, so that they need not trust the validators."""


class StepRole(IntEnum):
    """Who may answer a step, and when it closes. The roster is those who answered the last one."""

    PLAIN = 0
    """Only the roster may answer, and the step waits for all of it."""
    OPENS_ROUND = 1
    """Every site may answer, and the step waits for all. Then nodes drop earlier rounds."""
    ROLL_CALL = 2
    """It opens a round of a study with a quorum. Every site may answer. Once a quorum has, the step
    waits with patience for the roster, and for the sites that have said that they are back."""
    MAY_LAPSE = 3
    """Only the roster may answer. Once a quorum has, the step waits with patience for the rest."""


@dataclass(frozen=True, slots=True)
class AnswerStep(Action, tag=173, since=3, later_tag=184):
    """A site's message of a step."""

    study: StudyId
    step: StepNumber
    commitment: Hash
    """To its state and its question, salted. If two sites differ, the study stops."""
    message: Cid
    role: Annotated[StepRole, Since(6)] = StepRole.PLAIN
    """If two sites differ, the study stops."""
    progress: Annotated[StepProgress, Since(6)] = b""
    """How the training goes, encrypted to the submitter. Only in a study with `rounds`."""


class NotePurpose(IntEnum):
    RETURNED = 1
    """The site has missed steps, and wants to take part in the next round."""
    NEEDS_STATE = 2
    """Likewise, but it needs the state of the training from another site."""
    STATE = 3
    """The message is that state, in the slot of the note's step."""
    LAST_ROUND = 4
    """After an end without a result: the message is the last complete round, in the slot of the
    result."""


@dataclass(frozen=True, slots=True)
class LeaveNote(Action, tag=181, since=6):
    """A site of a study with `rounds` tells the others something, apart from the steps."""

    study: StudyId
    step: StepNumber
    """The chain does not check it."""
    purpose: NotePurpose
    message: Cid | None = None


@dataclass(frozen=True, slots=True)
class SignResult(Action, tag=174, since=3, later_tag=185):
    """In place of a further step. If two sites differ, the study stops."""

    study: StudyId
    step: StepNumber
    commitment: Hash
    """To the result, salted."""
    message: Cid
    """Salt and result, encrypted to the submitter. All sites make the same bytes."""
    signer: PublicKey
    signature: Signature
    """Of `result_digest`."""
    statement: Hash | None = None
    """The commitment of a `ModelStatement`, if the submitter may publish a model."""


class StopCause(IntEnum):
    """It is public, so it says little."""

    DECLINED = 1
    """The owner does not allow this study."""
    REFUSED = 2
    """The data, a disclosure rule or a limit allows no result."""
    FAILED = 3
    """A site has lost its state or its rows, or cannot use a message."""


@dataclass(frozen=True, slots=True)
class StopStudy(Action, tag=175, since=3):
    """A site ends the study for all."""

    study: StudyId
    cause: StopCause
    reason: Annotated[bytes, Size(0, 2048)]
    """Encrypted to the submitter."""


@dataclass(frozen=True, slots=True)
class CancelStudy(Action, tag=176, since=3):
    """The submitter ends the study, before a site has signed a result."""

    study: StudyId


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
class StudySubmitted(Event, tag=170, since=3):
    study: StudyId
    """The id of the transaction."""
    submitter: Address
    sites: SiteAddresses
    kind: StudyKind
    budget: Amount

    def payments(self) -> Iterable[Payment]:
        return [(self.submitter, -self.budget)]


@dataclass(frozen=True, slots=True)
class SiteResponded(Event, tag=171, since=3):
    """A site has joined, answered, signed, stopped or left a note."""

    study: StudyId
    site: Address


@dataclass(frozen=True, slots=True)
class StudyStepOpened(Event, tag=172, since=3, later_tag=174):
    """All sites have joined, or the step before has closed. A note repeats the event."""

    study: StudyId
    sites: SiteAddresses
    step: StepNumber


@dataclass(frozen=True, slots=True)
class StudyEnded(Event, tag=173, since=3):
    study: StudyId
    submitter: Address
    sites: SiteAddresses
    status: StudyStatus
    share: Amount
    """For each site."""
    refund: Amount

    def payments(self) -> Iterable[Payment]:
        paid = self.sites if self.share else ()
        return [(self.submitter, self.refund), *((site, self.share) for site in paid)]


def result_digest(chain_id: Hash, study: StudyId, transcript: Hash, commitment: Hash) -> Hash:
    """transcript: the hash of the request, the sites' agreements and all steps."""
    return signing_digest("study-result", chain_id, study + transcript + commitment)


def offer_digest(chain_id: Hash, key: BoxKey) -> Hash:
    return signing_digest("study-offer", chain_id, key)
