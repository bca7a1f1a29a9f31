"""What a study reads at a site: one of its tables, or whatever the owner's app reads."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from compute.contributor.approval.request import UsedData
from compute.contributor.studies.used_rows import RowUse
from compute.privacy.budget import PrivacyCharge
from compute.studies.rows import ChunkRunner, SiteRows
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.tables.dataset import DataTexts
from p2p_aios.units import Cid, Hash

AdmitCharge = Callable[[PrivacyCharge], PrivacyCharge]
"""Gives what the study costs an account, or ends the study if the account forbids it."""


@dataclass(frozen=True, slots=True)
class FixedInput:
    """One version of the input. `StudyStart` keeps it."""

    digest: Hash
    data: UsedData
    charge: PrivacyCharge
    left_out: DataTexts = ()
    stored: Cid | None = None


@dataclass(frozen=True, slots=True)
class InputRefusal:
    """It tells something about the rows, so it waits for the approval, too."""

    data: UsedData
    fault: Invalid


class OpenInput(Protocol):
    @property
    def use(self) -> RowUse: ...

    def concerns(self, rules: DisclosureRules, /) -> list[str]:
        """Why the owner must decide on exact sums of these rows, whatever came before."""

    def rows(self, runner: ChunkRunner | None, /) -> SiteRows: ...


class StudyInput(Protocol):
    """The messages of its errors are for the submitter."""

    def check_consent(self) -> None:
        """Raises Invalid if the owner does not offer this input."""

    def hides_more(self, left_out: DataTexts, /) -> bool:
        """Whether the owner now leaves out other columns, too."""

    def is_current(self, data: UsedData | None) -> bool:
        """Whether this is the input as it is now. Ask before each `fix`."""

    def fix(self, admit: AdmitCharge) -> FixedInput | InputRefusal:
        """Replace what was fixed before. Raises Invalid if the site declines, and as `admit`."""

    def open(self, digest: Hash, /) -> OpenInput:
        """What `fix` has fixed, also after a restart. Raises Invalid if it is lost."""

    def charges(self, fixed: PrivacyCharge, /) -> list[PrivacyCharge]:
        """For all accounts whose data it may read. fixed: as `fix` gave it."""
