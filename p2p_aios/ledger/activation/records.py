"""The records of the active and the adopted editions of chapters."""

from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import table
from p2p_aios.types.activation import CHAPTERS_MAX, AdoptChapter, DatedEdition, Edition

NOTICE_EPOCHS: Final = 2
"""Minimum number of epochs from an adoption to the first block with the new rules."""


@dataclass(frozen=True, slots=True)
class ActiveChapters:
    active: Annotated[tuple[DatedEdition, ...], Size(1, CHAPTERS_MAX)]
    """One edition of each active chapter, ascending by name."""
    coming: Annotated[tuple[AdoptChapter, ...], Size(0, CHAPTERS_MAX)]
    """Adopted editions that are not active yet: at most one of each chapter, ascending by name."""

    @property
    def editions(self) -> tuple[Edition, ...]:
        """The editions alone, ascending by name."""
        return tuple(dated.edition for dated in self.active)


def active_version(state: State, chapter: str) -> int | None:
    """The version of a chapter that the chain follows. None if it follows none."""
    editions = state.require(ACTIVE).editions
    return next((edition.version for edition in editions if edition.chapter == chapter), None)


def read_parameters[P](state: State, chapter: str, kind: type[P]) -> P:
    """The parameters of a chapter's active edition. They were checked when it became active."""
    edition = next(each for each in state.require(ACTIVE).editions if each.chapter == chapter)
    return schema.decode(kind, edition.parameters) if edition.parameters else kind()


ACTIVE: Final = table(b"\x0d", ActiveChapters, remembered=8)
VOTES: Final = table(b"\x0e", AdoptChapter)
"""The vote of a validator, by its address, until the edition is adopted."""
