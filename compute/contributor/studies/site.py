"""Keeps a site's offer as its owner wants it, and attends the studies that the chain lists there.

Events say when to look, and only proofs are believed. Without events, each step takes longer.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

import trio

from compute.contributor.standalone import watch
from compute.contributor.standalone.errands import Errand, NodeVisit
from compute.contributor.studies.attending import AttendedStudy
from compute.contributor.studies.holdings import SiteHoldings
from compute.contributor.studies.journal import list_journals
from compute.contributor.studies.leaving import EndedStudy
from compute.studies.rounds.last_round import gives_last_round
from compute.studies.sealing import box_key, offer_secret
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.studies.records import NAME, SITE_OFFERS, STUDIES
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.types.event import Event
from p2p_aios.types.studies import (
    OfferStudies,
    StudyEnded,
    StudyId,
    StudyStepOpened,
    StudySubmitted,
    offer_digest,
)

HEARD: Final = tuple(kind.__name__ for kind in (StudySubmitted, StudyStepOpened, StudyEnded))
CLOSING_S_MAX: Final = 5.0
"""Then the site looks at the chain again: the study that has the turn may have ended, too."""

log = logging.getLogger(__name__)


class OfferedSite:
    """The studies of one account. It outlives the change to another node."""

    def __init__(self, holdings: SiteHoldings, offered: Callable[[], None]) -> None:
        """offered: is called once, when the chain has the offer."""
        self.holdings, self._offered, self._is_offered = holdings, offered, False
        self._address = holdings.key.address
        key = box_key(offer_secret(holdings.key, holdings.chain_id))
        self._offer = OfferStudies(
            holdings.studies.offered,
            tuple(sorted(holdings.consent.submitters)) if holdings.studies.kinds else (),
            key,
            holdings.key.public_key,
            holdings.key.sign_digest(offer_digest(holdings.chain_id, key)),
            holdings.needs_approval and not holdings.consent.submitters,
        )
        self._errand = Errand("the offer of studies", self._look, is_free=False)
        self._open: dict[StudyId, AttendedStudy] = {}
        self._ended: dict[StudyId, EndedStudy] = {}
        """Those whose last round the site has handed over, or is about to."""
        self._looked = trio.Event()
        others = set(holdings.consent.partners or ()) - {self._address}
        is_limited = holdings.consent.partners and self._offer.kinds
        if is_limited and len(others) + holdings.studies.rules.allows_two_sites < 2:
            log.warning(
                "this site can join no study without a second --partner or --allow-two-sites"
            )

    async def attend(self, visit: NodeVisit) -> None:
        """Ends only by raising the reason to leave this node."""
        running: set[AttendedStudy | EndedStudy] = set()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._listen, visit)
            nursery.start_soon(self._errand.run, visit)
            while True:
                studies: set[AttendedStudy | EndedStudy] = {*self._open.values()}
                studies.update(self._ended.values())
                for study in studies - running:
                    nursery.start_soon(study.attend, visit)
                running, self._looked = studies, trio.Event()
                await self._looked.wait()

    async def _look(self, visit: NodeVisit) -> OfferStudies | None:
        listed = (await visit.watch.prove(SITE_OFFERS, self._address)).record
        ids = () if listed is None else listed.open
        for id in self._open.keys() - ids:
            self._open.pop(id).errand.end()
            self.holdings.unlisted.add(id)
        self.holdings.unlisted.difference_update(ids)
        for id in ids:
            if id not in self._open:
                self._open[id] = AttendedStudy(self.holdings, id)
        self._looked.set()
        await self._close_ended(visit)
        if listed is None and self._offer.kinds:
            with visit.contact.patiently():
                await require_newest(visit.client, "a site", NAME)
            return self._offer
        if listed is not None and listed.offer != self._offer:
            return self._offer
        if not self._is_offered:
            self._is_offered = True
            kinds = ", ".join(self.holdings.studies.offered_names)
            log.info("studies on offer: %s", kinds or "none")
            self._offered()
        return None

    async def _close_ended(self, visit: NodeVisit) -> None:
        journals = list_journals(self.holdings.folder)
        begun = {journal.study for journal in journals}
        self.holdings.unlisted &= begun  # A study without a journal runs no app.
        for id in self._ended.keys() - begun:
            self._ended.pop(id).errand.end()
        for journal in journals:
            if journal.study in self._open or journal.study in self._ended:
                continue
            # That the offer does not list it is not enough: the node may be behind.
            record = (await visit.watch.prove(STUDIES, journal.study)).record
            if record is not None and gives_last_round(record):
                self._ended[journal.study] = EndedStudy(self.holdings, journal)
                self._looked.set()
            elif record is not None and not record.status.is_open:
                with trio.move_on_after(CLOSING_S_MAX):
                    await self.holdings.in_turn(partial(self.holdings.close, journal, record))
                    log.info("study %s: %s", journal.study.hex()[:16], record.status.name.lower())

    async def _listen(self, visit: NodeVisit) -> None:
        while True:
            try:
                async with visit.client.subscribe_events(
                    HEARD, format_address(self._address)
                ) as notices:
                    self._errand.wake()
                    for study in self._open.values():
                        study.wake()
                    async for notice in notices:
                        self._hear(notice.event)
            except* Invalid, Unavailable:
                self._errand.wake()
            await trio.sleep(watch.LOOK_S)

    def _hear(self, event: Event) -> None:
        if isinstance(event, StudyStepOpened) and event.study in self._open:
            self._open[event.study].wake()
        else:
            self._errand.wake()
