"""What a node and the process that checks a data card tell each other (`sdk.datasets.checker`)."""

from dataclasses import dataclass, field
from typing import Annotated

from p2p_aios.codec.limits import Size
from p2p_aios.types.cardchecks import CardFinding
from p2p_aios.types.datasets import DatasetId
from p2p_aios.units import Cid, Hash


@dataclass(frozen=True, slots=True)
class CheckingOrder:
    dataset: DatasetId
    file: Cid
    """Its folder on the storage network."""
    key: Hash = field(repr=False)
    """Of this file."""
    salt: Hash = field(repr=False)
    """Of the commitment."""
    seed: Hash
    """That of the check: the trail begins with it."""
    node: Annotated[str, Size(0, 1024)]
    """URL of the validator's own node."""
    token: Annotated[str, Size(0, 1024)] | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class CardReading:
    """What the process has found."""

    finding: CardFinding
    trail: Hash
    """As in `types.cardchecks.ReportCard`."""
