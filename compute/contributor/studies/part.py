"""A site's part in one study, without the network: whether it joins, and what it answers.

Everything that it returns is in its journal already. The state of the algorithm is never stored:
after a restart, it follows again from the messages of all steps. Only `rounds` stores its own.
"""

import logging
import secrets
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property
from typing import Final, NoReturn, TypeVar

from compute.contributor.approval.definitions import list_requested
from compute.contributor.approval.desk import RequestState
from compute.contributor.approval.parties import RequestCircle
from compute.contributor.approval.request import SiteRequest, UsedData
from compute.contributor.studies.app import SiteApp
from compute.contributor.studies.asking import word_study
from compute.contributor.studies.consent import check_runnable
from compute.contributor.studies.entries import KeptAnswer, StudyStart
from compute.contributor.studies.holdings import SiteHoldings
from compute.contributor.studies.inputs import InputRefusal, OpenInput, StudyInput
from compute.contributor.studies.journal import PLAIN_RESULT, StudyJournal, state_lost
from compute.contributor.studies.order import (
    SignedStudy,
    check_records,
    check_requests,
    check_sites,
)
from compute.contributor.studies.rounds import CHECKPOINT, RoundAnswer, SiteRounds
from compute.contributor.studies.table import TableInput
from compute.privacy.budget import PrivacyCharge
from compute.privacy.study_noise import StudyPrivacy
from compute.studies.cohort import read_cohort
from compute.studies.course import StudyCourse
from compute.studies.protocol import StudyMember, join_study, privacy_of, steps_asked
from compute.studies.registry import find_algorithm, find_kind, read_asked
from compute.studies.rounds.last_round import WITHDRAWALS
from compute.studies.rounds.parcels import Parcel
from compute.studies.rows import SiteRows
from compute.studies.rules import DisclosureRules, strictest
from compute.studies.sealing import (
    SHARED_REASON,
    offer_secret,
    open_box,
    seal_reason,
)
from compute.studies.settings import read_settings
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import AiosError, Invalid, Trait, require
from p2p_aios.ledger.studies.records import StudyAgreement, StudyRecord
from p2p_aios.system.refusal import raise_full_disk
from p2p_aios.types.studies import JoinStudy, SignResult, StopCause, StopStudy
from p2p_aios.units import Cid, Hash

ENVELOPE_BYTES_MAX: Final = 4096
"""The size of a message without its vector. A message of step 0 has no vector."""

T = TypeVar("T")

log = logging.getLogger(__name__)


class StudyStopped(Exception):
    """The site has given up the study, and must send `SitePart.stop`."""


class SitePart:
    """Call its methods with `attempt`, and `review` first.

    It takes who asks what of whom from the signed order alone, and from the chain only the joins.
    """

    def __init__(self, site: SiteHoldings, order: SignedStudy) -> None:
        self._site, self._signed = site, order
        self._id, self.submitter, self.spec = order.id, order.submitter, order.spec
        self._journal = StudyJournal(site.folder, order.id)
        self.joins: tuple[JoinStudy | None, ...] = ()
        """As of the last `review`."""
        self.start: StudyStart | None = None
        self.stop: StopStudy | None = None
        self.step, self.message_bytes_max = 0, ENVELOPE_BYTES_MAX
        self.attachment: bytes | None = None
        """None until `begin` has accepted the order."""
        self.circle: RequestCircle | None = None
        self.rounds: SiteRounds | None = None
        """From the step before the rounds on, also after their end."""
        self.needs_circle = site.needs_approval
        """Its proofs are fetched only if the owner is asked."""
        self._is_charged = False
        self._request: SiteRequest | None = None
        self._concerns: list[str] = []
        """Those of `_request`."""
        self._refusal: InputRefusal | None = None
        self._unwritten: KeptAnswer | None = None
        """An answer that could not be stored yet, because the disk is full."""
        self._memo: dict[object, object] = {}

    def attempt(self, work: Callable[[], T]) -> T:
        """Raises StudyStopped and Corrupt. After Unavailable or OSError, try again."""
        if self.stop is not None:
            raise StudyStopped
        try:
            with self._stopping(StopCause.FAILED):
                return work()
        except FileNotFoundError:
            self._end(StopCause.FAILED, state_lost("the site has lost a file"))
        except StudyStopped, AiosError, OSError:
            raise
        except Exception as fault:  # noqa: BLE001  # boundary: its text may have a cell or total
            raise_full_disk(fault)
            log.error("%s", "".join(traceback.format_tb(fault.__traceback__)))
            why = f"the site's calculation has failed ({type(fault).__name__})"
            self._end(StopCause.FAILED, Invalid("study_failed", why))

    def review(self, record: StudyRecord, agreement: StudyAgreement) -> None:
        """Compare the order with the chain, the owner's consent and the journal."""
        site = self._site
        self._check_not_withdrawn()  # First, so that no fault hides it.
        with self._stopping(StopCause.DECLINED):
            check_sites(self._signed, site.key.address)
            check_records(self._signed, record, agreement)
            check_requests(self._signed, (it.request for it in site.desk.filed_for(self._id)))
        self.joins = agreement.joins
        with self._stopping(StopCause.DECLINED):
            self._check_consent()
        start = self.start = self.start or self._journal.read("start", StudyStart)
        join = self._journal.read("join", JoinStudy)
        if start is not None:
            with self._stopping(StopCause.DECLINED):
                self._check_still_allowed(start, join)
            self.attachment = start.attachment
        if start is not None and start.order != self._order:
            raise Invalid("order_differs", "the site has begun with another order than this one")
        if self.joins[self.place] not in (None, join) or (join and not start):
            raise state_lost("the site has lost the secret with which it has joined")
        may_be_of_round = self.spec.rounds and not self._journal.has(f"answer-{record.step}")
        if (message := record.messages[self.place]) is not None and not may_be_of_round:
            self.recall(record.step, message)

    def begin(self, sealed: bytes | None = None) -> None:
        """Check all that needs no rows. sealed: the attachment."""
        spec = self.spec
        self._journal.create()
        with self._stopping(StopCause.REFUSED):
            algorithm, _ = find_algorithm(spec.kind), read_cohort(spec.cohort)
            needs = algorithm.needs(asked := read_asked(spec))
            if (spec.rounds is None) != (algorithm.plan_rounds is None):
                raise Invalid("study_malformed", "the terms of rounds do not fit this kind")
            if spec.steps_max < steps_asked(
                algorithm, asked, spec.rounds.quorum if spec.rounds else 0
            ):
                raise Invalid("study_malformed", "the study allows too few steps")
            with self._stopping(StopCause.DECLINED):
                check_runnable(self._site.consent, needs)
            self.attachment = b"" if sealed is None else self._open_attachment(sealed)

    def agree(self, step: int) -> bool:
        """Whether the study may go on. step: as the chain has it.

        The rows follow the table until the site answers step 0, which binds them. Later, a site
        that was set back to a backup could send two vectors under the same masks.
        """
        site = self._site
        # The journal counts too, because a node may show an old state.
        if not self._journal.has("answer-1") and not self._is_current():
            if step == 0 and not self._journal.has("answer-0"):
                self._fix_input()
            elif site.needs_approval or not self._started.is_agreed:
                self.decline("its table has changed as the study began; submit it again")
        is_agreed = not self._refusal and self._started.is_agreed
        if is_agreed and (not site.needs_approval or site.desk.may_release(self._id)):
            return True
        if not self._is_approved():
            return False
        if self._refusal:
            with self._stopping(StopCause.REFUSED):
                raise self._refusal.fault
        if not self._privacy:
            site.memory.remember(self._id.hex(), self._used.use, self._partners)
        self._keep(replace(self._started, is_agreed=True))
        return True

    @property
    def place(self) -> int:
        """Of this site among all."""
        return self.spec.named_sites().index(self._site.key.address)

    @property
    def data(self) -> UsedData:
        return self._refusal.data if self._refusal else self._started.data

    def join(self) -> JoinStudy:
        site, join = self._site, self._journal.read("join", JoinStudy)
        if join is None:
            secret, rules = self._started.secret, site.studies.rules
            if not (self.spec.rounds and self.spec.rounds.quorum):
                rules = replace(rules, absences_max=0)
            join = join_study(site.chain_id, self._id, site.key, secret, rules)
            self._journal.write("join", join)
            kind = self.spec.kind.name
            submitter = self.circle.submitter if self.circle else format_address(self.submitter)
            log.info("study %s: joining (%s, for %s)", self._id.hex(), kind, submitter)
        return join

    def answer(self, *, is_trial: bool) -> KeptAnswer:
        """The answer to the open step. is_trial: as in `PrivacyBudget`."""
        site, start, name = self._site, self._started, f"answer-{self.step}"
        self._charge(is_trial=is_trial)
        if (kept := self._journal.read(name, KeptAnswer)) is None:
            member, rows = self._member, self._open_rows()
            if member.opened is not None:
                self._journal.keep_key(member.opened.key)
            is_last = member.opened is not None and member.opened.course.result is not None
            with self._stopping(StopCause.REFUSED, is_shared=is_last):
                kept = self._unwritten or KeptAnswer(*member.answer(rows, start.snapshot))
            self._unwritten = kept
            if isinstance(kept.action, SignResult):
                self._keep_result(kept.message)
            self._journal.write(name, kept)
        self._unwritten = None
        if isinstance(kept.action, SignResult):
            site.desk.close(self._id)  # A withdrawal comes before the next line, or is refused.
        self._check_not_withdrawn()
        return kept

    def absorb(self, messages: Sequence[bytes], cids: Sequence[Cid] = ()) -> None:
        """cids: those of the messages, if they are checked."""
        member = self._member
        self.recall(self.step, cids[self.place] if cids else cid_of(messages[self.place]))
        with self._stopping(StopCause.REFUSED, is_shared=True):
            member.absorb(messages, cids)
        self._follow_course()

    def answer_round(self, *, is_trial: bool) -> RoundAnswer | None:
        """As `SiteRounds.answer`."""
        self._charge(is_trial=is_trial)
        with self._stopping(StopCause.REFUSED):
            kept = require(self.rounds, "the rounds are due").answer()
        self._check_not_withdrawn()
        return kept

    def conclude(self, work: Callable[[], None]) -> None:
        """For work on the totals of a round, whose refusal all sites derive."""
        with self._stopping(StopCause.REFUSED, is_shared=True):
            work()

    def leave_rounds(self) -> None:
        """Once they are over."""
        rounds = require(self.rounds, "the rounds are over")
        if self.is_in_rounds:
            outcome = rounds.folder.conclude(rounds.checkpoint.state)
            with self._stopping(StopCause.REFUSED, is_shared=True):
                self._member.resume(outcome, rounds.checkpoint)
            self._follow_course()
        if not self.is_in_roster and not self._journal.kept_file(PLAIN_RESULT).exists():
            self._keep_result(require(self._member.opened, "it has ended").seal_result()[1])

    @property
    def is_in_rounds(self) -> bool:
        return self.rounds is not None and self._course.rounds is not None

    @property
    def is_in_roster(self) -> bool:
        """A site that has missed the last turn of the rounds does not sign."""
        return self.rounds is None or self.place in self._member.roster

    @property
    def parcel(self) -> Parcel | None:
        """Of the weights that go to the submitter beside the result."""
        return None if self.rounds is None else self._course.parcel

    def recall(self, step: int, shown: Cid | None = None) -> bytes:
        """The site's message of a step that it has answered, as the chain says."""
        kept = self._journal.read(f"answer-{step}", KeptAnswer)
        if kept is None or shown not in (None, kept.cid):
            raise state_lost("the site's journal lacks an answer that the chain shows")
        return kept.message

    def decline(self, why: str) -> NoReturn:
        self._end(StopCause.DECLINED, Invalid("study_rejected", why))

    def _keep_result(self, message: bytes) -> None:
        opened = require(self._member.opened, "it has ended")
        if opened.course.parcel and (outcome := opened.course.outcome):
            self._journal.keep_weights(outcome.weights.path)
        self._journal.keep_result(message, opened.salt_result())

    def _follow_course(self) -> None:
        member, course = self._member, self._course
        if course.rounds is not None:
            keys, first = member.open_rounds(), (member.step, member.transcript)
            training = course.rounds.training
            self.rounds = SiteRounds(self._journal, keys, training, first, self._open_rows)
        self.step = member.step
        self.message_bytes_max = ENVELOPE_BYTES_MAX + (
            course.vector_bytes if course.question else 0
        )

    def _charge(self, *, is_trial: bool) -> None:
        if self.step and (self._privacy or not is_trial) and not self._is_charged:
            # Another secret, or other rows, would give other noise, and must pay again.
            start = self._started
            receipt = sha256(b"receipt" + start.secret + start.snapshot).hex()
            with self._stopping(StopCause.DECLINED):
                for charge in self._input.charges(start.charge):
                    self._site.budget.pay(charge, receipt if self._privacy else None)
            self._is_charged = True

    def _open_rows(self) -> SiteRows:
        site, consent = self._site, self._site.consent
        rows = replace(self._used.rows(site.runner), site=self.place, home=site.folder)
        rows = replace(rows, modules=consent.modules, bases=consent.bases, memo=self._memo)
        return replace(rows, attachment=self._started.attachment, keep=self._journal.keep_file)

    def _open_attachment(self, sealed: bytes) -> bytes:
        """It begins with its owner's address, because anybody can name its CID."""
        secret = offer_secret(self._site.key, self._site.chain_id)
        opened = open_box(sealed, secret, self.place, len(self.spec.sites))
        if not opened.startswith(self.submitter):
            raise Invalid("study_malformed", "the attachment belongs to another submitter")
        return opened.removeprefix(self.submitter)

    def _is_current(self) -> bool:
        """Whether the rows, or the refusal, are from the table as it is now."""
        return self._input.is_current(self.data if self._refusal or self.start else None)

    def _fix_input(self) -> None:
        if self.start is not None:  # Its rows are about to go, also if the old table comes back.
            gone = replace(self.start.data, version=sha256(b"no table"))
            self._keep(replace(self.start, data=gone, is_agreed=False))
        self._request = self._refusal = self._unwritten = None
        self._memo.clear()
        with self._stopping(StopCause.DECLINED):
            fixed = self._input.fix(self._admit)
        if isinstance(fixed, InputRefusal):
            self._refusal = fixed
            return
        secret = self.start.secret if self.start else Hash(secrets.token_bytes(32))
        used = fixed.left_out, self.attachment or b"", fixed.stored, fixed.data
        self._keep(StudyStart(self._order, secret, fixed.digest, fixed.charge, *used))

    def _admit(self, charge: PrivacyCharge) -> PrivacyCharge:
        self._check_protection(charge)
        if self._privacy:
            charge = replace(charge, cost=self._privacy.cost)
            with self._stopping(StopCause.DECLINED):
                self._site.budget.check_payable(charge)
        return charge

    def _keep(self, start: StudyStart) -> None:
        self._journal.write("start", start)
        self.start = start

    def _is_approved(self) -> bool:
        """After a decision it asks the memory again: another study may have joined meanwhile."""
        site, spec = self._site, self.spec
        if site.studies.approves_all and not site.needs_approval:
            return True
        if self._request and site.desk.consider(self._request) is not RequestState.APPROVED:
            return False
        concerns = self._find_concerns()
        if self._request and set(concerns) <= set(self._concerns):
            concerns = self._concerns  # One that has ended is no reason to ask again.
        self._concerns = concerns
        # Consent to a kind of study lists no derived column, so a rule or the owner must.
        is_unusual = concerns or list_requested(read_cohort(spec.cohort), self.data)
        self.needs_circle |= bool(site.desk.latest(self._id) or (is_unusual and not self._refusal))
        if self.circle is None:
            return not self.needs_circle
        self._request = word_study(
            site, self._id, spec, self.circle, self.data, "; ".join(concerns)
        )
        return site.desk.consider(self._request) is RequestState.APPROVED

    def _find_concerns(self) -> list[str]:
        if self._refusal:
            return [f"the site cannot answer. An approval sends only why: {self._refusal.fault}"]
        if self._privacy:  # Its ε protects each row, and a hold would tell of the rows.
            return []
        rules, memory = self._site.studies.rules, self._site.memory
        least = strictest([rules]).cohort_min
        of_earlier = memory.concerns(self._used.use, self._partners, least, self._id.hex())
        if not of_earlier:
            of_earlier = memory.concerns_of_derived(self._used.use, rules.cell_min, self._id.hex())
        own = self._used.concerns(rules)
        spec = self.spec
        of_kind = find_algorithm(spec.kind).concerns(read_asked(spec), rules, len(spec.sites))
        # Few rows come close to many earlier studies. The latest one says enough.
        return [*of_kind, *own, *(of_earlier[:1] if own else of_earlier)]

    def _check_consent(self) -> None:
        site, consent, spec = self._site, self._site.consent, self.spec
        # An approval stands in for what the owner has not named.
        if site.needs_approval and not consent.partners:
            consent = replace(consent, partners=frozenset(other.address for other in spec.sites))
        if (
            site.needs_approval
            and not consent.submitters
            and self.circle
            and self.circle.is_private
        ):
            consent = replace(consent, submitters=frozenset({self.submitter}))
        site.studies.check(consent, site.key.address, self.submitter, spec)
        self._input.check_consent()

    def _check_not_withdrawn(self) -> None:
        if (filed := self._site.desk.latest(self._id)) and filed.state is RequestState.REJECTED:
            is_late = filed.status == "withdrawn"
            self.decline(f"its owner has {'withdrawn the approval' if is_late else 'rejected it'}")

    def _check_still_allowed(self, start: StudyStart, join: JoinStudy | None) -> None:
        self._check_protection(start.charge)
        rules = self._site.studies.rules
        agreed = rules if join is None else read_settings(DisclosureRules, join.rules)
        hides_more = self._input.hides_more(start.left_out)
        if hides_more or strictest([agreed, rules]) != strictest([agreed]):
            raise Invalid("study_rejected", "its owner has set stricter rules since it began")

    def _check_protection(self, charge: PrivacyCharge) -> None:
        if self._privacy:
            least = min(self._site.consent.colluders, len(self._partners))
            if self._privacy.colluders < least:
                why = f"its owner demands --colluders {least}"
                self._end(StopCause.DECLINED, Invalid("colluders_too_few", why))
        elif self._site.budget.statement_after(charge).limit is not None:
            why = "its data has a privacy budget, which allows no exact study"
            self._end(StopCause.DECLINED, Invalid("privacy_budget_spent", why))

    @property
    def _partners(self) -> list[str]:
        others = {site.address for site in self.spec.sites} - {self._site.key.address}
        return sorted(map(format_address, others))

    @property
    def _order(self) -> Hash:
        return sha256(self.submitter + schema.encode(self.spec))

    @property
    def _started(self) -> StudyStart:
        return require(self.start, "it has begun")

    @property
    def _course(self) -> StudyCourse:
        return require(self._member.opened, "step 0 opens it").course

    @cached_property
    def _privacy(self) -> StudyPrivacy | None:
        return privacy_of(self.spec)

    @cached_property
    def _input(self) -> StudyInput:
        if find_kind((spec := self.spec).kind.name).runs_app:
            return SiteApp(self._site, self._journal, spec, self._check_not_withdrawn)
        return TableInput(self._site, self._journal, spec)

    @property
    def _used(self) -> OpenInput:
        return self._input.open(self._started.snapshot)

    @cached_property
    def _member(self) -> StudyMember:
        site, agreement = self._site, StudyAgreement(self.spec, self.joins)
        return StudyMember(site.chain_id, self._id, agreement, site.key, self._started.secret)

    @contextmanager
    def _stopping(self, cause: StopCause, *, is_shared: bool = False) -> Iterator[None]:
        try:
            yield
        except Invalid as fault:
            raise_full_disk(fault)
            if fault.has(Trait.GONE, Trait.MALFORMED):
                self._end(StopCause.FAILED, fault)
            why = SHARED_REASON + fault.message if is_shared else fault.message
            self._end(cause, Invalid(fault.code, why))

    def _end(self, cause: StopCause, fault: Invalid) -> NoReturn:
        """It needs no disk: after a restart, the site finds the same cause again."""
        has_rounds = self.rounds is not None or self._journal.has(CHECKPOINT)
        if has_rounds and cause is StopCause.REFUSED and fault.code not in WITHDRAWALS:
            cause = StopCause.FAILED
        log.warning("study %s: %s, because of %s", self._id.hex(), cause.name.lower(), fault)
        reason = seal_reason(fault, self.spec.result_key, secrets.token_bytes(32))
        self.stop = StopStudy(self._id, cause, reason)
        raise StudyStopped from None
