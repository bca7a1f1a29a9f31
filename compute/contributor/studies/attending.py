"""Carries one study between a node and the site's part in it."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, TypeVar

import trio

from compute.contributor.approval.parties import prove_circle
from compute.contributor.signatures import fetch_order, unsigned_order
from compute.contributor.standalone.errands import Errand, NodeVisit, open_tasks
from compute.contributor.standalone.inputs import FINDING_S
from compute.contributor.studies.attending_rounds import AttendedRounds, open_slot
from compute.contributor.studies.holdings import SiteHoldings
from compute.contributor.studies.journal import StudyJournal
from compute.contributor.studies.part import SitePart, StudyStopped
from compute.contributor.studies.restoring import RestoreGuard, find_repeatability
from compute.studies.protocol import privacy_of
from compute.studies.sealing import ATTACHMENT_BYTES_MAX
from compute.studies.wording import describe_disclosure, describe_request
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.ledger.studies.records import (
    AGREEMENTS,
    STUDIES,
    STUDY_STEPS,
    StudyAgreement,
    StudyRecord,
    step_key,
)
from p2p_aios.ledger.table import Table
from p2p_aios.sdk.storage.node_store import NodeStore, find_key
from p2p_aios.storage.objects.transfer import fetch_map
from p2p_aios.types.action import Action
from p2p_aios.types.rounds import RESULT_SLOT
from p2p_aios.types.studies import SignResult, StudyId, SubmitStudy
from p2p_aios.units import Cid

FETCHES_MAX: Final = 4
"""The most parallel downloads of one study. A node serves 32 transfers at once."""
BATCH_BYTES_MAX: Final = 2 << 20
STALLED_S: Final = 10.0
"""After so long without a step, the site checks that its node still has all its messages."""
IDLE_S_MAX: Final = 60.0
"""While sites are joining, proofs come ever more rarely, down to this. An event ends the wait."""

T = TypeVar("T")


class AttendedStudy:
    """A site's work on one study. It can be cancelled anywhere, and goes on with the next node."""

    def __init__(self, holdings: SiteHoldings, id: StudyId) -> None:
        self._holdings, self._id = holdings, id
        self.errand = Errand(f"study {id.hex()[:16]}", self._find_due, is_free=True)
        self._part: SitePart | None = None
        self._guard: RestoreGuard | None = None
        self._rounds: AttendedRounds | None = None
        self._journal = StudyJournal(holdings.folder, id)
        self._uploaded: Action | None = None
        self._serves_at_s = self._woken_s = self._proven_s = 0.0
        self._seen_step = 0
        self._record: StudyRecord | None = None
        self._agreement: StudyAgreement | None = None
        self._sent: dict[int, Cid] = {}
        """By step. A long step would otherwise read all earlier messages again and again."""
        self._fetched: dict[Cid, bytes] = {}
        """What has arrived of one step. A node's limits may never allow all of it in one go."""

    def wake(self) -> None:
        self._woken_s = trio.current_time()
        self.errand.wake()

    async def attend(self, visit: NodeVisit) -> None:
        self._uploaded, self._serves_at_s = None, 0.0
        if self._rounds is not None:
            self._rounds.change_node()
        self.wake()
        await self.errand.run(visit)

    async def _find_due(self, visit: NodeVisit) -> Action | None:
        record, agreement = await self._look(visit)
        if not record.status.is_open:
            return None
        part = self._part = self._part or await self._open_part(visit)
        visit.performer.log.note_submitter(self._id, part.submitter)
        if part.needs_circle and part.circle is None:
            part.circle = await prove_circle(visit.watch, part.submitter, part.spec.named_sites())
        try:
            await self._call(part, partial(part.review, record, agreement))
            if part.attachment is None:
                await self._begin(visit, part)
            if not await self._call(part, partial(self._agree, part, record.step)):
                return None
            if part.joins[part.place] is None:
                self._woken_s = trio.current_time()
                self._note(visit, part)
                return await self._call(part, part.join)
            if None in part.joins:
                return None
            return await self._answer(visit, part, record)
        except StudyStopped:
            if filed := self._holdings.desk.latest(self._id):
                visit.performer.log.note_data(self._id, None, filed.request.data)
            return part.stop

    async def _look(self, visit: NodeVisit) -> tuple[StudyRecord, StudyAgreement]:
        agreement, now_s = self._agreement, trio.current_time()
        is_idle = now_s - self._proven_s < min(IDLE_S_MAX, (now_s - self._woken_s) / 10)
        if is_idle and self._record and agreement and None in agreement.joins:
            return self._record, agreement
        record = await _prove(visit, STUDIES, self._id)
        if agreement is None or None in agreement.joins:
            agreement = await _prove(visit, AGREEMENTS, self._id)
        self._record, self._agreement, self._proven_s = record, agreement, now_s
        return record, agreement

    async def _open_part(self, visit: NodeVisit) -> SitePart:
        with visit.contact.patiently():
            order = await fetch_order(visit.client, self._holdings.chain_id, self._id, SubmitStudy)
        return SitePart(self._holdings, order)

    async def _begin(self, visit: NodeVisit, part: SitePart) -> None:
        cids = [] if part.spec.attachment is None else [part.spec.attachment]
        sealed = await _fetch(visit, cids, ATTACHMENT_BYTES_MAX, {})
        await self._call(part, partial(part.begin, *sealed))

    def _agree(self, part: SitePart, step: int) -> bool:
        self._guard_of(part).check()
        return part.agree(step)

    def _guard_of(self, part: SitePart) -> RestoreGuard:
        if self._guard is None:
            repeatability = find_repeatability(part.spec, part.attachment or b"")
            self._guard = RestoreGuard(self._journal, repeatability)
        return self._guard

    async def _answer(self, visit: NodeVisit, part: SitePart, record: StudyRecord) -> Action | None:
        has_answered = record.messages[part.place] is not None
        if record.step != self._seen_step and self._serves_at_s:
            self._serves_at_s = trio.current_time() + STALLED_S
        self._seen_step = record.step
        if trio.current_time() >= self._serves_at_s:
            await self._serve(visit, part, record)
        await self._absorb(visit, part, record)
        if part.is_in_rounds:
            rounds = self._rounds = self._rounds or self._open_rounds(part)
            if note := await rounds.follow(visit, record):
                return note
            if not require(part.rounds, "it is in them").checkpoint.state.is_over:
                if not has_answered:
                    await self._check_grant(visit, part)
                return await rounds.answer(visit, record)
            await self._call(part, part.leave_rounds)
            await self._absorb(visit, part, record)
        if has_answered or not part.is_in_roster:
            return None
        await self._check_grant(visit, part)
        with visit.contact.patiently():
            is_trial = await visit.orders.is_own_testnet()
        answer = await self._call(part, partial(part.answer, is_trial=is_trial))
        if self._uploaded != answer.action:
            await self._announce(part, visit)
            parcel = part.parcel if isinstance(answer.action, SignResult) else None
            size = parcel.size if parcel else 0
            visit.performer.log.record_action(answer.action, answer.message, more_bytes=size)
            if parcel is not None:
                slot = open_slot(visit, self._id, RESULT_SLOT)
                path = self._journal.weights_file
                await slot.put_parcel(parcel, path, part.place / len(record.sites))
            await visit.performer.upload(visit.client, answer.message, answer.cid)
            self._uploaded = answer.action
        return answer.action

    async def _absorb(self, visit: NodeVisit, part: SitePart, record: StudyRecord) -> None:
        """The steps that have closed, up to the rounds."""
        while (step := part.step) < record.step and not part.is_in_rounds:
            cids = (await _prove(visit, STUDY_STEPS, step_key(self._id, step))).messages
            if len(cids) != len(part.spec.sites):
                raise unsigned_order()
            own = await self._call(part, partial(part.recall, step, cids[part.place]))
            others = cids[: part.place] + cids[part.place + 1 :]
            messages = await _fetch(visit, others, part.message_bytes_max, self._fetched)
            self._fetched.clear()
            messages.insert(part.place, own)
            await self._call(part, partial(part.absorb, messages, cids))
            self._serves_at_s = trio.current_time() + STALLED_S

    def _open_rounds(self, part: SitePart) -> AttendedRounds:
        self._serves_at_s = 0.0  # After a restart, the node may lack answers of the open round.
        return AttendedRounds(part, partial(self._call, part), partial(self._announce, part))

    async def _announce(self, part: SitePart, visit: NodeVisit) -> None:
        """An answer is about to leave."""
        await self._call(part, self._guard_of(part).note_leaving)
        self._note(visit, part)

    async def _check_grant(self, visit: NodeVisit, part: SitePart) -> None:
        if not await has_grant(visit, self._holdings, part):
            part.decline("the grant of its data has ended")

    def _note(self, visit: NodeVisit, part: SitePart) -> None:
        spec = part.spec
        rules = self._holdings.studies.rules
        facts: dict[str, Any] = {"discloses": describe_disclosure(spec, rules)}
        if derived := describe_request(spec).get("derived"):
            facts["derived"] = derived
        if privacy := privacy_of(spec):  # Step 0 reads no rows.
            facts |= {"cost": privacy.cost if part.step else 0, "is_paid_once": True}
        visit.performer.log.note_data(self._id, None, part.data, **facts)

    async def _serve(self, visit: NodeVisit, part: SitePart, record: StudyRecord) -> None:
        """Upload what the node lacks: a site that has restarted needs the messages of all steps."""
        steps: Iterable[int] = range(record.step + (record.messages[part.place] is not None))
        if part.spec.rounds:
            steps = sorted(self._journal.list_answered().intersection(steps))
        for step in steps:
            recall = partial(part.recall, step)
            if step not in self._sent:
                self._sent[step] = cid_of(await self._call(part, recall))
            with visit.contact.patiently():
                is_held = await visit.client.has_blob(self._sent[step])
            if not is_held:
                await visit.performer.upload(visit.client, await self._call(part, recall))
        if self._rounds is not None:
            await self._rounds.serve(visit, record)
        self._serves_at_s = trio.current_time() + STALLED_S

    async def _call(self, part: SitePart, work: Callable[[], T]) -> T:
        return await self._holdings.in_turn(partial(part.attempt, work))


async def has_grant(visit: NodeVisit, site: SiteHoldings, part: SitePart) -> bool:
    """False if the rows are a dataset on the storage network that the site may no longer read."""
    if part.start is None or (stored := part.start.stored) is None:
        return True
    with visit.contact.patiently(FINDING_S):
        map_ = await fetch_map(NodeStore(visit.client), stored)
        try:
            await find_key(visit.client, stored, map_, site.key)
        except Invalid as fault:
            if not fault.has(Trait.EARLY):
                raise
            return False
    return True


async def _prove[Record](visit: NodeVisit, table: Table[Record], key: bytes) -> Record:
    if (record := (await visit.watch.prove(table, key)).record) is None:
        raise Unavailable("answer_stale", "the node lacks a record of the study")
    return record


async def _fetch(
    visit: NodeVisit, cids: Sequence[Cid], bytes_max: int, blobs: dict[Cid, bytes]
) -> list[bytes]:
    """Download what `blobs` lacks into it, so that the next attempt goes on after a failure."""
    # All sites fetch all messages at the same moment, perhaps from the same node.
    if not blobs and len(cids) > 2 and max(len(cids), FETCHES_MAX) * bytes_max <= BATCH_BYTES_MAX:
        # A node may limit batches, or fetch from its peers only after a new sign-in.
        with visit.contact.patiently(FINDING_S, BATCH_BYTES_MAX), suppress(Invalid, Unavailable):
            return await visit.client.blobs.get_small(cids)
    wanted = (cid for cid in cids if cid not in blobs)
    lanes = 1 if len(cids) > FETCHES_MAX else len(cids)

    async def fetch() -> None:
        for cid in wanted:
            with visit.contact.patiently(FINDING_S, lanes * bytes_max):
                blobs[cid] = await visit.client.get_blob(cid, bytes_max)

    async with open_tasks() as nursery:
        for _ in range(lanes):
            nursery.start_soon(fetch)
    return [blobs[cid] for cid in cids]
