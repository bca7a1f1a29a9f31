"""What all studies of a site share: its key, its data with the privacy account, and one thread."""

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Final, TypeVar

import trio

from compute.contributor.agent import BUDGET, Policy
from compute.contributor.data.changes import stamp_place
from compute.contributor.data.origin import DataOrigin
from compute.contributor.standalone.own_cluster import ClusterRunner
from compute.contributor.studies.journal import StudyJournal
from compute.contributor.studies.source import list_offered, name_data, open_source
from compute.contributor.studies.used_rows import UsedRows
from compute.privacy.accounts import find_accounts
from compute.privacy.budget import PrivacyBudget, PrivacyCharge
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.studies.records import StudyRecord
from p2p_aios.tables.scanning import ScannedTable
from p2p_aios.types.privacy import UNBOUNDED

USED: Final = Path("studies", "used")

T = TypeVar("T")

log = logging.getLogger(__name__)


class SiteHoldings:
    """Call its methods, and those of a `SitePart`, with `in_turn`."""

    def __init__(self, key: KeyPair, policy: Policy, origin: DataOrigin, folder: Path) -> None:
        self.key, self.origin, self.folder = key, origin, folder
        self.runner: ClusterRunner | None = None
        self.chain_id, self.consent, self.studies = policy.chain_id, policy.consent, policy.studies
        (folder / USED.parent).mkdir(mode=0o700, exist_ok=True)
        self.memory = UsedRows(folder / USED)
        limit = self.consent.epsilon_max, self.consent.delta
        self.budget = PrivacyBudget(find_accounts(folder), *limit)
        self._is_named = False
        self._stamp: object = None
        self._turn = trio.CapacityLimiter(1)

    async def in_turn(self, work: Callable[[], T]) -> T:
        """One thread at a time, which ends its work also after a cancel. So no step is measured
        twice, and no two studies pass the memory of used rows without seeing each other."""
        return await trio.to_thread.run_sync(
            work,
            limiter=self._turn,
            abandon_on_cancel=True,  # type: ignore[call-arg]  # trio-typing's stubs lag behind
        )

    def check_data(self) -> None:
        """Try to read the data. Raises as the reader and `find_charge`, unless a grant may come."""
        try:
            with open_source(self.origin, self.key, self.folder) as source:
                list_offered(self.origin, ScannedTable(source, lambda _: False))
            self.find_charge()
        except Invalid as fault:
            if not fault.has(Trait.EARLY):
                raise
            log.warning("nobody has granted the data to this site yet")
        if self.budget.limit is not None:
            log.warning("the data has a privacy budget, so every exact study will be declined")

    def find_charge(self) -> PrivacyCharge:
        """What a study costs the privacy account. Raises as `name_data` and `belong_to`."""
        stamp = stamp_place(self.origin.place)
        if not self._is_named or stamp != self._stamp:
            names = name_data(self.origin, self.key)
            if self._is_named:
                self.budget.rename(names)
            else:
                self.budget.belong_to(names, self.folder / BUDGET)
            self._is_named, self._stamp = True, stamp
        return self.budget.charge_of(UNBOUNDED)

    def charge_for_submitter(self) -> PrivacyCharge:
        """As `find_charge`, with errors that name no cell, line or path."""
        try:
            return self.find_charge()
        except (Invalid, Unavailable) as fault:
            if isinstance(fault, Unavailable) or fault.has(Trait.EARLY):
                raise Unavailable("data_awaited", fault.message) from None
            log.warning("the data cannot be used (%s); start again to see why", fault.code)
            raise Invalid("data_unreadable", "the site cannot read its data") from None

    def close(self, journal: StudyJournal, record: StudyRecord) -> None:
        """Erase an ended study. If it has ended in step 0, it has used no rows."""
        if record.step == 0:
            self.memory.forget(record.id.hex())
        journal.erase()
