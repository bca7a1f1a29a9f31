"""What a task or a study asks of a site. It follows from the signed order and the site's data."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.table import Count
from p2p_aios.tables.dataset import DataTexts
from p2p_aios.types.membership import MemberName
from p2p_aios.types.privacy import Guarantee
from p2p_aios.types.sites import RequestPurpose, TableName
from p2p_aios.units import Address, Hash

Sentences = Annotated[str, Size(0, 1 << 20)]
TASK_REQUEST: Final = "train"
APP_TABLE: Final = "(Flower app)"
"""Stands for what an app reads. No table can have this name."""


@dataclass(frozen=True, slots=True)
class RequestParty:
    address: Address
    name: MemberName
    """As the chain has it, not as the submitter calls it."""

    def __str__(self) -> str:
        return self.name or format_address(self.address)


@dataclass(frozen=True, slots=True)
class UsedData:
    table: TableName
    version: Hash
    """It changes with the content of the table, and with its mapping."""
    columns: DataTexts
    rows: Count
    folder: Annotated[Sentences, Since(4)] = ""
    """Where its images are."""
    classes: Annotated[Sentences, Since(4)] = ""
    """Those of its images or texts, each with its number of rows."""

    @property
    def known_rows(self) -> int | None:
        return None if self.table == APP_TABLE else self.rows


@dataclass(frozen=True, slots=True)
class RequestedColumn:
    """A column that a study derives from those of the table."""

    name: Sentences
    definition: Sentences
    """As `--derive` takes it."""
    digest: Hash
    """Of its calculation from the table's own columns, whatever the derived ones are called."""
    words: Sentences
    is_tested: bool
    """Whether the condition of the cohort names it."""


@dataclass(frozen=True, slots=True)
class SiteRequest:
    chain_id: Hash
    site: Address
    work: Hash
    """The id of the task or study. It is the hash of what the submitter has signed."""
    kind: Annotated[str, Size(1, 32)]
    """`TASK_REQUEST`, or what `name_study_request` gives."""
    submitter: RequestParty
    purpose: RequestPurpose
    sites: Annotated[tuple[RequestParty, ...], Size(0, 256)]
    """All that it names, also this one."""
    data: UsedData
    question: Sentences
    """What is calculated. This and the next two are for people."""
    leaves: Sentences
    readers: Sentences
    is_masked: bool
    guarantee: Guarantee | None
    """Of all that leaves together. None: no ε holds."""
    policies: Annotated[tuple[Address, ...], Size(0, 64)] = ()
    """Contracts that have accepted it."""
    concerns: Sentences = ""
    """Why a person must decide, whatever the standing rules say."""
    cohort: Sentences = "all rows"
    is_superseded: Annotated[bool, Since(4)] = False
    """Only stored requests have it: they ask for a version that no site serves."""
    derived: Annotated[tuple[RequestedColumn, ...], Size(0, 1024), Since(4)] = ()

    @property
    def digest(self) -> Hash:
        """What an approval binds."""
        return sha256(schema.encode(self))

    def has_parties(self, submitter: Address, sites: Sequence[Address]) -> bool:
        """Whether these are the accounts that it shows to the owner."""
        shown = [site.address for site in self.sites]
        return self.submitter.address == submitter and shown == list(sites)


def name_study_request(kind: str) -> str:
    """Name a kind of study in requests and rules, so that no rule for tasks approves a study."""
    return f"study-{kind}" if kind == TASK_REQUEST else kind
