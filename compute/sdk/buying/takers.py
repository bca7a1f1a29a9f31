"""Refuses a batch whose parts no worker would take, and says what helps."""

from collections.abc import Collection, Sequence
from functools import partial
from typing import Protocol

from compute.sdk.buying.journal import PartEntry
from compute.sdk.buying.offers import (
    advise_allowing,
    explain_engine,
    find_takers,
    needed_version,
    require_audits,
    require_opt_ins,
)
from compute.sdk.buying.prices import BatchTerms
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.pretrained import TABLES_ONLY
from p2p_aios.units import Address, Amount, format_amount


class OrderedWork(Protocol):
    """What all parts of a job have in common. A `RowTask` is one."""

    @property
    def spec(self) -> EngineSpec: ...

    @property
    def blobs(self) -> tuple[bytes, ...]: ...

    @property
    def title(self) -> str: ...

    @property
    def slowness(self) -> int: ...




