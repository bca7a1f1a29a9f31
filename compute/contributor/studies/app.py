"""The owner's Flower app as the `StudyInput` of one study."""

import json
import logging
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Self

from compute.contributor.approval.request import APP_TABLE, UsedData
from compute.contributor.studies.holdings import SiteHoldings
from compute.contributor.studies.inputs import AdmitCharge, FixedInput
from compute.contributor.studies.isolation import BUCKETS
from compute.contributor.studies.journal import StudyJournal
from compute.contributor.studies.used_rows import RowSketch, RowUse
from compute.flower.child import InstalledApp
from compute.privacy.accounts import name_place
from compute.privacy.budget import PrivacyCharge
from compute.studies.registry import read_asked
from compute.studies.rows import ERROR_FILE, SiteRows
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.tables.dataset import DataTexts
from p2p_aios.types.privacy import UNBOUNDED
from p2p_aios.types.studies import SubmitStudy
from p2p_aios.units import ZERO_HASH, Hash

OUTPUT: Final = "app-output"
"""What the journal keeps for the owner."""
_COLUMNS: Final = ("whatever the app reads",)
"""No standing rule that names columns covers this one."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SiteApp:
    site: SiteHoldings
    journal: StudyJournal
    spec: SubmitStudy
    check_approval: Callable[[], None]

    @property
    def use(self) -> RowUse:
        """Rows that may be those of any study, so that other partners are a concern."""
        return RowUse(1 << 40, ZERO_HASH, (RowSketch(_COLUMNS, 0, 0, bytes(8 * BUCKETS), None),))

    def check_consent(self) -> None:
        """Raises Invalid, with a message for the submitter."""
        if self._settings.app != self._app.hash:
            why = "its owner has approved an app with another hash; compare `aios worker app`"
            raise Invalid("flower_app_not_approved", why)
        if not self.site.studies.rules.allows_averaging:
            raise Invalid("flower_app_not_approved", "its owner has not given --allow-averaging")
        if self.spec.cohort or self.spec.table:
            raise Invalid("study_malformed", "an app reads its own data, and no table or cohort")

    def hides_more(self, _left_out: DataTexts) -> bool:
        return False

    def is_current(self, data: UsedData | None) -> bool:
        """The study names the hash of the app, so there is no other version to follow."""
        return data is not None

    def fix(self, admit: AdmitCharge) -> FixedInput:
        """Raises as `InstalledApp.read` and `AppProject.run_config`."""
        self._app.read().run_config(json.loads(self._settings.run_config))
        *_, own = map(admit, self.charges())
        version = Hash(bytes.fromhex(self._app.hash))
        return FixedInput(version, UsedData(APP_TABLE, version, _COLUMNS, 0), own)

    def open(self, _digest: Hash) -> Self:
        return self

    def charges(self, _fixed: PrivacyCharge | None = None) -> list[PrivacyCharge]:
        """The app may read all tables of the site, its folder, and what its node_config names."""
        site, app = self.site, self._app
        named = (app.folder / it for it in app.node_config.values() if isinstance(it, str))
        places: list[Path] = [*filter(os.path.exists, named), app.folder]
        names = (tuple(sorted(map(os.fsencode, name_place(place)))) for place in places)
        own = (PrivacyCharge(UNBOUNDED, 0, account) for account in names)
        return [*map(site.charge_for_submitter, site.tables), *own]

    def concerns(self, _rules: object) -> list[str]:
        """The site cannot see the rows of an app. The request says so."""
        return []

    def rows(self, _runner: object) -> SiteRows:
        return SiteRows(_NoChunks(), {}, 0, 0, run_app=self._take_turn)

    def _take_turn(
        self, order: Mapping[str, Any], weights: Path, own: Path | None, folder: Path
    ) -> bytes:
        order = {**order, "run": int.from_bytes(self.journal.study[:7])}
        output = self.journal.kept_file(OUTPUT)
        with self._telling_owner():
            return self._app.take_turn(order, weights, own, folder, output, self._check_going_on)

    @contextmanager
    def _telling_owner(self) -> Iterator[None]:
        """The submitter learns only the kind of an error."""
        journal = self.journal
        try:
            yield
        except Invalid as fault:
            if (whole := fault.details.get("whole")) is not None:
                journal.keep_file(ERROR_FILE, whole.encode(errors="replace"))
                printed = f"all that it has printed is in {journal.kept_file(OUTPUT)}"
                for line in [*whole.splitlines(), printed]:
                    log.error("study %s: the app: %s", journal.study.hex()[:16], line)
            raise

    def _check_going_on(self) -> None:
        self.check_approval()
        if self.site.is_stopped or self.journal.study in self.site.unlisted:
            raise Unavailable("flower_app_stopped", "the study or the site has ended")

    @property
    def _app(self) -> InstalledApp:
        return require(self.site.studies.app, "the site offers the kind")

    @property
    def _settings(self) -> Any:
        return read_asked(self.spec)


class _NoChunks:
    def map(self, *_: object, **__: object) -> Any:
        return iter(())
