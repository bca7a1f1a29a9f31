"""What a site's part in a study writes into its journal."""

from dataclasses import dataclass, field
from typing import Annotated, cast

from compute.contributor.approval.request import UsedData
from compute.privacy.budget import PrivacyCharge
from compute.studies.sealing import ATTACHMENT_BYTES_MAX
from p2p_aios.codec.limits import Size
from p2p_aios.tables.dataset import DataTexts
from p2p_aios.types.action import Action
from p2p_aios.types.studies import LARGE_MESSAGE_BYTES_MAX, AnswerStep, SignResult
from p2p_aios.units import Cid, Hash


@dataclass(frozen=True, slots=True)
class StudyStart:
    """What a site fixes before it joins."""

    order: Hash
    """The hash of the submitter and its request, whose signature the site has checked."""
    secret: Hash = field(repr=False)
    snapshot: Hash
    charge: PrivacyCharge
    left_out: DataTexts
    attachment: Annotated[bytes, Size(0, ATTACHMENT_BYTES_MAX)]
    stored: Cid | None
    """The dataset on the storage network. Each answer needs its grant."""
    data: UsedData
    is_agreed: bool = False
    """Whether these rows may be used, and are in the memory of used rows."""


@dataclass(frozen=True, slots=True)
class KeptAnswer:
    action: Action
    message: Annotated[bytes, Size(1, LARGE_MESSAGE_BYTES_MAX)]

    @property
    def cid(self) -> Cid:
        return cast(AnswerStep | SignResult, self.action).message
