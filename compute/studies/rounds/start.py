"""Brings the submitter's attachment to all sites through a sum, so that all have the same."""

from dataclasses import dataclass

from compute.studies.algorithm import Asking
from compute.studies.ring import SumLayout
from compute.studies.rounds.parcels import Parcel
from compute.studies.rows import SiteRows
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid


@dataclass(frozen=True, slots=True)
class SpellStart:
    """The first site sends the attachment as one integer, so that no bit of it is rounded."""

    TAG = "SpellStart"

    size: int

    @property
    def layout(self) -> SumLayout:
        return ((1, 8 * self.size + 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        if len(rows.attachment) != self.size:
            raise Invalid("study_malformed", "the attachment is not that of the settings")
        return [0 if rows.site else int.from_bytes(rows.attachment)]


def spell_attachment(size: int) -> Asking[bytes]:
    (spelled,) = yield SpellStart(size)
    return spelled.to_bytes(size)


def spell_parcel(size: int) -> Asking[Parcel]:
    """size: of `StartFile.attachment`."""
    return schema.decode(Parcel, (yield from spell_attachment(size)), size)
