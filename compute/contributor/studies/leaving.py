"""After a study has ended early: keeps its last finished round, and hands it to the submitter."""

import json
import logging
from functools import partial

from compute.contributor.approval.parties import prove_circle
from compute.contributor.signatures import fetch_order
from compute.contributor.standalone.errands import Errand, NodeVisit
from compute.contributor.studies.attending import has_grant
from compute.contributor.studies.attending_rounds import open_slot
from compute.contributor.studies.holdings import SiteHoldings
from compute.contributor.studies.journal import LAST_ROUND, StudyJournal, read_study_key
from compute.contributor.studies.part import SitePart, StudyStopped
from compute.contributor.studies.rounds import FOLDER, KeptTraining, check_files, read_checkpoint
from compute.privacy.masks import derive_key
from compute.studies.result import encode_result
from compute.studies.rounds.last_round import LastRound
from compute.studies.rounds.parcels import pack_file
from compute.studies.rounds.state import RoundFolder
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.studies.records import AGREEMENTS, STUDIES, StudyAgreement, StudyRecord
from p2p_aios.types.rounds import RESULT_SLOT
from p2p_aios.types.studies import LeaveNote, NotePurpose, SubmitStudy

log = logging.getLogger(__name__)


class EndedStudy:
    """For a study that `gives_last_round`. It closes the journal when its note is on the chain."""

    def __init__(self, holdings: SiteHoldings, journal: StudyJournal) -> None:
        self._holdings, self._journal, self._id = holdings, journal, journal.study
        self.errand = Errand(f"study {self._id.hex()[:16]}", self._find_due, is_free=True)
        self._note: LeaveNote | None = None

    async def attend(self, visit: NodeVisit) -> None:
        self._note = None
        await self.errand.run(visit)

    async def _find_due(self, visit: NodeVisit) -> LeaveNote | None:
        record = (await visit.watch.prove(STUDIES, self._id)).record
        if record is None or record.status.is_open or not self._journal.place.exists():
            return None
        place = record.sites.index(self._holdings.key.address)
        known = record.notes[place] if record.notes else None
        if known is None or known.purpose is not NotePurpose.LAST_ROUND:
            try:
                self._note = self._note or await self._hand_over(visit, record)
                return self._note
            except (Invalid, Unavailable) as fault:
                if not fault.has(Trait.GONE):  # The site has been off for too long.
                    raise
        await self._holdings.in_turn(partial(self._holdings.close, self._journal, record))
        log.info("study %s: %s", self._id.hex()[:16], record.status.name.lower())
        self.errand.end()
        return None

    async def _hand_over(self, visit: NodeVisit, record: StudyRecord) -> LeaveNote:
        """A note without a message tells the submitter not to wait for this site."""
        site = self._holdings
        with visit.contact.patiently():
            part = SitePart(
                site, await fetch_order(visit.client, site.chain_id, self._id, SubmitStudy)
            )
        if part.needs_circle:
            part.circle = await prove_circle(visit.watch, part.submitter, part.spec.named_sites())
        if (agreement := (await visit.watch.prove(AGREEMENTS, self._id)).record) is None:
            raise Unavailable("answer_stale", "the node lacks a record of the study")
        is_allowed = await site.in_turn(partial(self._still_consents, part, record, agreement))
        is_allowed = is_allowed and await has_grant(visit, site, part)
        if (
            not is_allowed
            or (kept := await site.in_turn(partial(self._keep, part, record))) is None
        ):
            return LeaveNote(self._id, record.step, NotePurpose.LAST_ROUND)
        last, message = kept
        note = LeaveNote(self._id, record.step, NotePurpose.LAST_ROUND, cid_of(message))
        visit.performer.log.record_action(note, message, more_bytes=last.parcel.size)
        slot, offset = open_slot(visit, self._id, RESULT_SLOT), part.place / len(record.sites)
        await slot.put_parcel(last.parcel, self._journal.weights_file, offset)
        await slot.put(message)
        return note

    def _still_consents(
        self, part: SitePart, record: StudyRecord, agreement: StudyAgreement
    ) -> bool:
        self._holdings.desk.close(self._id)  # A withdrawal comes before this, or is refused.
        try:
            part.attempt(partial(part.review, record, agreement))
        except StudyStopped:
            return False
        return True

    def _keep(self, part: SitePart, record: StudyRecord) -> tuple[LastRound, bytes] | None:
        """Store the last round for the owner. Returns it, and the message to the submitter.

        A site that has missed rounds returns none: beside its partners' round, its own would show
        the submitter the rounds without it.
        """
        site, journal = self._holdings, self._journal
        folder = RoundFolder(journal.place / FOLDER)
        try:
            training = journal.read(f"{FOLDER}/training", KeptTraining)
            checkpoint, key = read_checkpoint(journal), read_study_key(site.folder, self._id)
            if training is None or checkpoint is None or not checkpoint.state.rounds:
                return None
            check_files(folder, checkpoint)
        except Invalid as fault:
            log.warning("study %s: no last round: %s", self._id.hex()[:16], fault)
            return None
        outcome = folder.conclude(checkpoint.state)
        parcel = pack_file(outcome.weights.path, derive_key(key, self._id, b"last round"))
        documents = json.loads(training.documents)
        last = LastRound.of(part.spec, outcome, training.rounds, documents, parcel)
        journal.keep_weights(outcome.weights.path)
        journal.keep_file(LAST_ROUND, encode_result(last.result))
        log.info("study %s: `aios study result` saves round %d", self._id.hex()[:16], last.number)
        if checkpoint.step < record.kept_from or part.place in record.absent:
            return None
        seed = derive_key(site.key.secret, self._id + parcel.digest, b"last round box")
        return last, last.seal(site.chain_id, self._id, site.key, part.spec.result_key, seed)
