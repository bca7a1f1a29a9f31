"""Keeps the chain's description of a site up to date, and sends its signs of life."""

import logging
from collections.abc import Sequence
from pathlib import Path

import trio

from compute.contributor.data.changes import stamp_place
from compute.contributor.data.origin import DataOrigin
from compute.contributor.standalone.errands import Errand, NodeVisit
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError
from p2p_aios.ledger.membership.records import PRIVATE
from p2p_aios.ledger.studies.records import NAME, SITE_DESCRIPTIONS, SITE_PRESENCES
from p2p_aios.sdk.chapters import follows_chapter
from p2p_aios.system.terminal import escape
from p2p_aios.types import sites
from p2p_aios.types.sites import DescribeSite, OfferedTable, ReportPresence

log = logging.getLogger(__name__)


class PresenceKeeper:
    """Outside a private network it acts only for an owner who has named tables, or approves
    requests. For others it withdraws an earlier description, and ends."""

    def __init__(
        self, key: KeyPair, origins: Sequence[DataOrigin], folder: Path, needs_approval: bool
    ) -> None:
        self._key, self._origins, self._folder = key, origins, folder
        self._needs_approval = needs_approval
        self._is_asked = any(needs_approval or o.name != sites.DEFAULT_TABLE for o in origins)
        self.errand = Errand("the description of this site", self._find_due, is_free=False)
        self._described = trio.Event()
        self._stamps: object = None
        self._unproven: DescribeSite | None = None

    async def wait_described(self) -> None:
        """Before that, the chain would give a worker seats that its owner has not approved."""
        if self._is_asked:
            await self._described.wait()

    async def _find_due(self, visit: NodeVisit) -> DescribeSite | ReportPresence | None:
        address, prove = self._key.address, visit.watch.prove
        if self._stamps is None:
            is_wanted = self._is_asked or (await prove(PRIVATE)).record is not None
            if not is_wanted or not self._origins:
                if (await prove(SITE_PRESENCES, address)).record is not None:
                    return DescribeSite((), needs_approval=False)
                self.errand.end()
                return None
            with visit.contact.patiently():
                if not await follows_chapter(visit.client, NAME, 1):
                    self._described.set()
                    return None
        if (stamps := [stamp_place(origin.place) for origin in self._origins]) != self._stamps:
            self._unproven, self._stamps = await trio.to_thread.run_sync(self._describe), stamps
        if self._unproven is not None:
            listed = (await prove(SITE_DESCRIPTIONS, address)).record
            if listed is None or listed.description != self._unproven:
                return self._unproven
            self._unproven = None
            self._described.set()
        proven = await prove(SITE_PRESENCES, address)
        seen, due_ms = proven.record, proven.header.timestamp_ms - sites.PRESENCE_MS
        return ReportPresence() if seen and (seen.is_missed or seen.seen_ms <= due_ms) else None

    def _describe(self) -> DescribeSite:
        return DescribeSite(tuple(map(self._offer, self._origins)), self._needs_approval)

    def _offer(self, origin: DataOrigin) -> OfferedTable:
        """With all its columns or none, since submitters take an unlisted one for absent."""
        from compute.contributor.data.listed_columns import list_columns

        bytes_max = sites.DESCRIPTION_BYTES_MAX // len(self._origins) - 16
        try:
            table = OfferedTable(origin.name, list_columns(origin, self._key, self._folder))
            if table.columns:
                log.info(
                    "table %s offers the columns %s", table.name, escape(", ".join(table.columns))
                )
            return schema.decode(OfferedTable, schema.encode(table), bytes_max)
        except (AiosError, OSError) as fault:
            log.warning("the columns of table %s are not listed: %s", origin.name, fault)
            return OfferedTable(origin.name, ())
