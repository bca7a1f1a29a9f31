"""What all studies of a site share: its key, its tables with their accounts, and one thread."""

import logging
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, TypeVar

import trio

from compute.contributor.agent import Policy
from compute.contributor.approval.desk import RequestDesk
from compute.contributor.approval.limits import USED
from compute.contributor.data.changes import stamp_place
from compute.contributor.data.origin import DataOrigin, find_table
from compute.contributor.standalone.own_cluster import ClusterRunner
from compute.contributor.studies.journal import StudyJournal, list_journals
from compute.contributor.studies.source import list_offered, name_data, open_source
from compute.contributor.studies.used_rows import UsedRows
from compute.contributor.studies.written import read_written_cells
from compute.contributor.training_table import BUDGET
from compute.privacy.accounts import find_accounts
from compute.privacy.budget import PrivacyBudget, PrivacyCharge
from compute.studies.registry import KINDS
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.studies.records import StudyRecord
from p2p_aios.tables.scanning import ScannedTable
from p2p_aios.types.privacy import UNBOUNDED
from p2p_aios.types.sites import DEFAULT_TABLE
from p2p_aios.types.studies import StudyId

STOPPING_S_MAX: Final = 2.0

T = TypeVar("T")

log = logging.getLogger(__name__)


class SiteHoldings:
    """Call its methods, and those of a `SitePart`, with `in_turn`."""

    def __init__(
        self, key: KeyPair, policy: Policy, origins: Sequence[DataOrigin], folder: Path
    ) -> None:
        self.key, self.folder = key, folder
        self.desk, self.needs_approval = RequestDesk(folder), policy.needs_approval
        self._origins = {origin.name: origin for origin in origins}
        self.runner: ClusterRunner | None = None
        self.chain_id, self.consent, self.studies = policy.chain_id, policy.consent, policy.studies
        (folder / USED.parent).mkdir(mode=0o700, exist_ok=True)
        self.memory = UsedRows(folder / USED)
        """One for all tables, since two of them may have the same people."""
        limit = self.consent.epsilon_max, self.consent.delta
        accounts = policy.accounts or find_accounts(folder)
        names = list(self._origins) or [DEFAULT_TABLE]
        self._budgets = {name: PrivacyBudget(accounts, *limit) for name in names}
        self.budget = find_table(self._budgets, "")
        """It pays the charges of all tables, which name their accounts."""
        self._stamps: dict[str, object] = {}
        self._turn = policy.turn or trio.CapacityLimiter(1)
        self.unlisted: set[StudyId] = set()
        """Studies that the chain has ceased to list for this site. Their apps are stopped."""
        self.is_stopped = False

    async def in_turn(self, work: Callable[[], T]) -> T:
        """One thread at a time, which ends its work also after a cancel. So no step is measured
        twice, and no two studies pass the memory of used rows without seeing each other."""
        return await trio.to_thread.run_sync(
            work,
            limiter=self._turn,
            abandon_on_cancel=True,  # type: ignore[call-arg]  # trio-typing's stubs lag behind
        )

    async def stop(self) -> None:
        """Give the thread a moment to end, because the caller may remove the folder next."""
        self.is_stopped = True
        with trio.CancelScope(deadline=trio.current_time() + STOPPING_S_MAX, shield=True):
            async with self._turn:
                pass

    def origin_of(self, table: str) -> DataOrigin:
        """Raises as `find_table`."""
        if not self._origins:
            raise Invalid("table_not_offered", "the site offers no table")
        return find_table(self._origins, table)

    @property
    def tables(self) -> list[str]:
        return list(self._origins)

    def check_data(self) -> None:
        """Try to read the data. Raises as the reader and `find_charge`, unless a grant may come."""
        private = {kind.name for kind in KINDS if kind.is_private}
        is_private = bool(self.studies.kinds) and private.issuperset(self.studies.kinds)
        for name, origin in self._origins.items():
            try:
                if self._budgets[name].limit or is_private:
                    read_written_cells(origin, self.key, self.folder)
                else:
                    with open_source(origin, self.key, self.folder) as source:
                        list_offered(origin, ScannedTable(source, lambda _: False))
                self.find_charge(origin)
            except Invalid as fault:
                if not fault.has(Trait.EARLY):
                    raise
                log.warning("nobody has granted the data to this site yet: table %s", name)
            if self._budgets[name].limit is not None:
                log.warning("table %s has a privacy budget, so exact studies are declined", name)

    def find_charge(self, origin: DataOrigin) -> PrivacyCharge:
        """What an exact study costs the privacy account. Raises as `name_data` and `belong_to`."""
        budget, stamp = self._budgets[origin.name], stamp_place(origin.place)
        if origin.name not in self._stamps:
            budget.belong_to(name_data(origin, self.key), self.folder / BUDGET)
        elif stamp != self._stamps[origin.name]:
            budget.rename(name_data(origin, self.key))
        self._stamps[origin.name] = stamp
        return budget.charge_of(UNBOUNDED)

    def charge_for_submitter(self, table: str = "") -> PrivacyCharge:
        """As `origin_of` and `find_charge`, with errors that name no cell, line or path."""
        origin = self.origin_of(table)
        try:
            return self.find_charge(origin)
        except (Invalid, Unavailable) as fault:
            if isinstance(fault, Unavailable) or fault.has(Trait.EARLY):
                raise Unavailable("data_awaited", fault.message) from None
            log.warning("the data cannot be used (%s); start again to see why", fault.code)
            raise Invalid("data_unreadable", "the site cannot read its data") from None

    def close_all(self) -> None:
        """For a removed site, which will never read how its work has ended."""
        for journal in list_journals(self.folder):
            journal.erase()
        for filed in self.desk.list_requests():
            self.desk.close(filed.request.work)

    def close(self, journal: StudyJournal, record: StudyRecord) -> None:
        """Erase an ended study. If it has ended in step 0, it has used no rows."""
        # The journal counts too: a false record must not make the site forget what it has sent.
        if record.step == 0 and not journal.has_key:
            self.memory.forget(journal.study.hex())
        self.desk.close(journal.study)
        self.unlisted.discard(journal.study)
        journal.erase()
