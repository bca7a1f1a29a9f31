"""Carries the rounds of one study between a node's round store and the site's part in them."""

import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, TypeVar

import trio

from compute.contributor.signatures import unsigned_order
from compute.contributor.standalone.errands import NodeVisit
from compute.contributor.standalone.inputs import FINDING_S
from compute.contributor.studies.journal import state_lost
from compute.contributor.studies.part import SitePart
from compute.contributor.studies.rounds import HandedState, RoundAnswer, SiteRounds
from compute.studies.registry import find_algorithm, read_asked
from compute.studies.rounds.member import CALL_BYTES_MAX, Phase
from compute.studies.rounds.parcels import Parcel, ParcelDamaged
from compute.studies.rounds.transfer import AT_ONCE, RoundSlot, gather
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.ledger.studies.records import STUDY_STEPS, StudyRecord, step_key
from p2p_aios.types.action import Action
from p2p_aios.types.rounds import ITEM_BYTES_MAX, START_SLOT, Slot, add_chunk
from p2p_aios.types.studies import LeaveNote, NotePurpose, StudyId
from p2p_aios.units import Cid

HANDING_S: Final = 30.0
"""One partner gives a returning site the state. After so long, the next one does, too."""

T = TypeVar("T")

log = logging.getLogger(__name__)


class AttendedRounds:
    """It can be cancelled anywhere, and goes on with the next node."""

    def __init__(
        self,
        part: SitePart,
        call: Callable[[Callable[[], Any]], Awaitable[Any]],
        announce: Callable[[NodeVisit], Awaitable[None]],
    ) -> None:
        """call: runs work of the part in the site's thread. announce: comes before bytes leave."""
        self._part, self._call, self._announce = part, call, announce
        self._rounds: SiteRounds = require(part.rounds, "the rounds are due")
        self._place, self._has_room = part.place, False
        self._arriving: HandedState | None = None
        self._hands_at: tuple[int, float] | None = None
        """The step in which a site has asked for the state, and when to upload it next."""
        self._handed: LeaveNote | None = None
        self._uploaded: Action | None = None

    def change_node(self) -> None:
        self._uploaded = self._hands_at = None

    async def follow(self, visit: NodeVisit, record: StudyRecord) -> LeaveNote | None:
        """Absorb all steps that have closed. Returns a note that is due before or instead."""
        rounds = self._rounds
        if not rounds.has_begun:
            await self._begin(visit, record)
        if self._is_behind(record) and not await self._catch_up(visit, record):
            return self._ask(record, NotePurpose.NEEDS_STATE)
        # A site whose app fails must not make each round wait for it.
        is_missed = self._place in record.absent and record.messages[self._place] is None
        may_return = is_missed and not rounds.is_failing and not rounds.checkpoint.state.is_over
        if may_return and (note := self._ask(record, NotePurpose.RETURNED)):
            return note
        while not rounds.checkpoint.state.is_over:
            if rounds.member.phase is Phase.COMPLETE:
                await self._run(partial(self._part.conclude, rounds.finish))
            elif rounds.member.phase is Phase.ADDING:
                await self._add(visit, record.id)
            elif rounds.member.step < record.step:
                await self._absorb(visit, record.id)
            else:
                break
        return None

    async def answer(self, visit: NodeVisit, record: StudyRecord) -> Action | None:
        """After `follow`, unless the rounds are over."""
        member = self._rounds.member
        is_open = member.step == record.step and not self._is_behind(record)
        if not is_open or self._place not in member.roster:
            return None
        if record.messages[self._place] is not None:
            return await self._hand_over(visit, record) if member.phase is Phase.CALL else None
        with visit.contact.patiently():
            is_trial = await visit.orders.is_own_testnet()
        kept = await self._run(partial(self._part.answer_round, is_trial=is_trial))
        if kept is not None and self._uploaded != kept.action:
            await self._announce(visit)
            size = await self._run(partial(self._rounds.count_chunk_bytes, record.step))
            visit.performer.log.record_action(kept.action, kept.message, more_bytes=size)
            await self._upload(visit, kept)
            self._uploaded = kept.action
            await self._run(partial(self._rounds.list_answered, record.kept_from))
        return None if kept is None else kept.action

    async def serve(self, visit: NodeVisit, record: StudyRecord) -> None:
        """Upload what the node lacks of the answers that the chain has, and others may need."""
        if not self._rounds.has_begun:
            return
        closed = record.step + (record.messages[self._place] is not None)
        for step in await self._run(partial(self._rounds.list_answered, record.kept_from)):
            kept = await self._run(partial(self._rounds.recall, step))
            if kept is not None and record.kept_from <= step < closed:
                sent = record.messages
                if step < record.step:
                    sent = await _prove_step(visit, record.id, step)
                if kept.answer.message in sent:
                    await self._upload(visit, kept)

    async def _begin(self, visit: NodeVisit, record: StudyRecord) -> None:
        rounds, spec, fetched = self._rounds, self._part.spec, None
        if record.kept_from:
            await self._fail(state_lost("the site has lost the state of its rounds"))
        if not self._has_room:
            with visit.contact.patiently():
                room = await visit.client.round_store.room()
            plan = require(find_algorithm(spec.kind).plan_rounds, "it has rounds")(read_asked(spec))
            await self._run(partial(rounds.check_room, room.free_bytes, plan.values))
            self._has_room = True
        if isinstance(start := rounds.training.start, Parcel):
            try:
                await self._download(open_slot(visit, record.id, START_SLOT), start)
            except Unavailable as fault:  # The same words are logged once.
                why = "the first weights are not here yet; the submitter may still upload them"
                raise Unavailable(fault.code, why, *fault.traits) from None
            fetched = rounds.draft_of(start)
        await self._run(partial(rounds.begin, fetched))

    async def _absorb(self, visit: NodeVisit, id: StudyId) -> None:
        member = self._rounds.member
        if len(cids := await _prove_step(visit, id, member.step)) != len(self._part.spec.sites):
            raise unsigned_order()
        size, messages = await self._run(lambda: member.message_bytes), {}
        has_lapsed = any(cids[place] is None for place in member.roster)
        if size and not has_lapsed:
            messages = await self._fetch(open_slot(visit, id, member.step), cids, size)
        await self._run(partial(self._part.conclude, partial(self._rounds.absorb, cids, messages)))

    async def _fetch(
        self, slot: RoundSlot, cids: Sequence[Cid | None], bytes_max: int
    ) -> dict[int, bytes]:
        """The messages of the other sites, by place."""
        others = {place: cid for place, cid in enumerate(cids) if cid and place != self._place}
        messages = await gather([partial(slot.get, cid, bytes_max) for cid in others.values()])
        return dict(zip(others, messages, strict=True))

    async def _add(self, visit: NodeVisit, id: StudyId) -> None:
        """Fetch the next sums of chunks. If the node's sum is false, add the chunks here."""
        member = self._rounds.member
        slot, sizes = open_slot(visit, id, member.upload_step), member.chunk_sizes

        async def ask(number: int) -> bytes | None:
            with suppress(Invalid):
                return await slot.add(member.list_terms(number), sizes[number])
            return None

        numbers = range(member.added, len(sizes))[:AT_ONCE]
        totals = await gather([partial(ask, number) for number in numbers])
        if await self._run(partial(member.take_sums, numbers[0], totals)):
            return
        total = bytearray(sizes[number := member.added])
        for cid in member.list_terms(number):
            if len(chunk := await slot.get(cid, len(total))) != len(total):
                break
            add_chunk(total, chunk)
        if not await self._run(partial(member.take_sums, number, [total])):
            why = "a site has sent a chunk that does not fit its tags"
            await self._fail(Invalid("study_unreadable", why, Trait.MALFORMED))
        url = visit.contact.url
        log.warning("study %s: %s has not given the true sum of a chunk", id.hex()[:16], url)

    async def _upload(self, visit: NodeVisit, kept: RoundAnswer) -> None:
        """The chunks come first: whoever has the message will ask for them."""
        answer = kept.answer
        slot = open_slot(visit, answer.study, answer.step)
        if kept.chunks:
            await slot.put_lacking(kept.chunks, partial(self._rounds.read_chunk, answer.step))
        await slot.put_lacking([answer.message], lambda _: kept.message)

    def _is_behind(self, record: StudyRecord) -> bool:
        """Whether nodes have dropped steps that the site needs."""
        return self._rounds.checkpoint.step < record.kept_from

    async def _catch_up(self, visit: NodeVisit, record: StudyRecord) -> bool:
        """Take the state that a partner has left, if there is one."""
        rounds = self._rounds
        if not rounds.keys.quorum:
            await self._fail(state_lost("the site's journal lacks a round that the chain shows"))
        if self._arriving is None or self._arriving.checkpoint.step < record.kept_from:
            self._arriving = await self._find_state(visit, record)
        if (handed := self._arriving) is None:
            return False
        await self._run(partial(rounds.make_room, handed))
        for parcel in handed.parcels:
            await self._download(open_slot(visit, record.id, handed.checkpoint.step), parcel)
        self._arriving = None
        await self._run(partial(rounds.adopt_state, handed))
        return True

    async def _find_state(self, visit: NodeVisit, record: StudyRecord) -> HandedState | None:
        """A slow partner's state may be of the roll call that has closed last."""
        for note in filter(None, record.notes):
            is_kept = note.step in (record.step, record.kept_from)
            if note.purpose is not NotePurpose.STATE or note.message is None or not is_kept:
                continue
            slot, cids = open_slot(visit, record.id, note.step), record.messages
            with suppress(Invalid, Unavailable):  # Another partner may have left a better one.
                if note.step < record.step:
                    cids = await _prove_step(visit, record.id, note.step)
                calls = await self._fetch(slot, cids, CALL_BYTES_MAX)
                message = await slot.get(note.message, ITEM_BYTES_MAX)
                handed = await self._run(partial(self._rounds.open_state, message, calls))
                if handed is not None and handed.checkpoint.step == note.step:
                    return handed
        return None

    async def _hand_over(self, visit: NodeVisit, record: StudyRecord) -> LeaveNote | None:
        """During a roll call, keep the state at the node for as long as a site asks for it."""
        if not any(note and note.purpose is NotePurpose.NEEDS_STATE for note in record.notes):
            return None
        if self._hands_at is None or self._hands_at[0] != record.step:
            rank = sum(cid is not None for cid in record.messages[: self._place])
            self._hands_at, self._handed = (
                (record.step, trio.current_time() + rank * HANDING_S),
                None,
            )
        if trio.current_time() >= self._hands_at[1]:
            message, handed = await self._run(self._rounds.pack_state)
            note = LeaveNote(record.id, record.step, NotePurpose.STATE, cid := cid_of(message))
            size = sum(parcel.size for parcel in handed.parcels)
            visit.performer.log.record_action(note, message, more_bytes=size)
            slot = open_slot(visit, record.id, record.step)
            for parcel in handed.parcels:
                await slot.put_parcel(parcel, self._rounds.folder.place_of(parcel.digest.hex()))
            await slot.put_lacking([cid], lambda _: message)
            self._hands_at, self._handed = (record.step, trio.current_time() + HANDING_S), note
        return None if self._handed == _note_of(record, self._place) else self._handed

    def _ask(self, record: StudyRecord, purpose: NotePurpose) -> LeaveNote | None:
        """It is the same note for a whole round, so that it is sent once."""
        known = _note_of(record, self._place)
        is_known = known is not None and known.purpose is purpose
        return None if is_known else LeaveNote(record.id, record.kept_from, purpose)

    async def _download(self, slot: RoundSlot, parcel: Parcel) -> None:
        draft = self._rounds.draft_of(parcel)
        is_resumed = draft.exists()
        try:
            await slot.get_parcel(parcel, draft)
        except ParcelDamaged as fault:
            draft.unlink()
            if not is_resumed:  # Otherwise, a crash may have damaged the draft.
                await self._fail(fault)
            raise

    async def _fail(self, fault: Invalid) -> None:
        """Raises StudyStopped."""

        def fail() -> None:
            raise fault

        await self._run(fail)

    async def _run(self, work: Callable[[], T]) -> T:
        result: T = await self._call(work)
        return result


def open_slot(visit: NodeVisit, study: StudyId, slot: Slot) -> RoundSlot:
    return RoundSlot(visit.client, study, slot, partial(visit.contact.patiently, FINDING_S))


def _note_of(record: StudyRecord, place: int) -> LeaveNote | None:
    return record.notes[place] if record.notes else None


async def _prove_step(visit: NodeVisit, id: StudyId, step: int) -> tuple[Cid | None, ...]:
    if (record := (await visit.watch.prove(STUDY_STEPS, step_key(id, step))).record) is None:
        raise Unavailable("answer_stale", "the node lacks a record of the study")
    return record.by_place
