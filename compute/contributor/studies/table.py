"""A site's table as the `StudyInput` of one study."""

import shutil
from pathlib import Path

from compute.contributor.approval.request import UsedData
from compute.contributor.data.changes import hash_version, stamp_place
from compute.contributor.data.origin import DataOrigin
from compute.contributor.studies.holdings import SiteHoldings
from compute.contributor.studies.inputs import AdmitCharge, FixedInput, InputRefusal
from compute.contributor.studies.journal import StudyJournal, state_lost
from compute.contributor.studies.snapshot import RowSnapshot, open_snapshot, take_snapshot
from compute.privacy.budget import PrivacyCharge
from compute.studies.cohort import read_cohort
from compute.studies.registry import find_algorithm, read_asked
from p2p_aios.errors import Invalid
from p2p_aios.system.refusal import raise_full_disk
from p2p_aios.tables.dataset import DataTexts
from p2p_aios.types.studies import SubmitStudy
from p2p_aios.units import ZERO_HASH, Hash


class TableInput:
    def __init__(self, site: SiteHoldings, journal: StudyJournal, spec: SubmitStudy) -> None:
        self._site, self._folder, self._spec = site, journal.place / "rows", spec
        self._stamp: object = None
        self._version = ZERO_HASH
        """Of the table, while it has this stamp."""
        self._snapshot: RowSnapshot | None = None

    def check_consent(self) -> None:
        self._site.origin_of(self._spec.table)

    def hides_more(self, left_out: DataTexts) -> bool:
        return not set(self._origin.use.left_out) <= set(left_out)

    def is_current(self, data: UsedData | None) -> bool:
        if (stamp := (stamp_place(self._origin.place),)) != self._stamp:
            try:
                self._version = hash_version(self._origin)
            except OSError, Invalid:
                self._version = ZERO_HASH
            self._stamp = stamp
        return data is not None and data.version == self._version

    def fix(self, admit: AdmitCharge) -> FixedInput | InputRefusal:
        site, spec, origin = self._site, self._spec, self._origin
        self._snapshot = None
        if self._folder.exists():
            shutil.rmtree(self._folder)
        algorithm, cohort = find_algorithm(spec.kind), read_cohort(spec.cohort)
        asked = read_asked(spec)
        needs, terms = algorithm.needs(asked), algorithm.terms(asked)
        try:
            # Before the snapshot, because its refusals tell something about the rows.
            charge = admit(site.charge_for_submitter(spec.table))
            rows = take_snapshot(
                self._folder, origin, site.key, needs, cohort, site.memory, terms=terms
            )
        except Invalid as fault:
            raise_full_disk(fault)
            return InputRefusal(UsedData(origin.name, self._version, (), 0), fault)
        self._snapshot, self._version = rows, rows.manifest.data.version
        stored = None if isinstance(origin.place, Path) else origin.place
        return FixedInput(rows.digest, rows.manifest.data, charge, origin.use.left_out, stored)

    def open(self, digest: Hash) -> RowSnapshot:
        if self._snapshot is None:
            if (snapshot := open_snapshot(self._folder)).digest != digest:
                raise state_lost("the site no longer has the rows with which it began")
            self._snapshot = snapshot
        return self._snapshot

    def charges(self, fixed: PrivacyCharge) -> list[PrivacyCharge]:
        return [fixed]

    @property
    def _origin(self) -> DataOrigin:
        return self._site.origin_of(self._spec.table)
